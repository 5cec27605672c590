"""Measures one user's latency beside another who sends a hundred times its rate limit."""

import concurrent.futures
import contextlib
import tempfile
from collections.abc import Iterator

from cluster import gateway
from cluster.wait import eventually
from measure.clients import checked, run_load
from measure.rounds import Sample
from measure.systems import Coppice, Etcd, Store

from .setups import Pair, Plan

EXCESS = 100
PASSWORD = "benchmark"


def add_users(store: Store) -> None:
    # A new cluster refuses this until it has agreed on its version.
    eventually(lambda: gateway.request(store.target(), "/v3/auth/role/add", {"name": "root"}).status == 200)
    for user in ("root", "noisy"):
        store.call("auth/user/add", {"name": user, "password": PASSWORD})
        store.call("auth/user/grant", {"user": user, "role": "root"})
    store.call("auth/enable", {})


@contextlib.contextmanager
def one_limited_user(plan: Plan) -> Iterator[Pair]:
    """Both sides are one voter with two users. The peer has no limit."""
    with tempfile.NamedTemporaryFile("w") as file:
        print(f"noisy user=noisy requests={max(plan.high_rate // EXCESS, 1)}", file=file, flush=True)
        with (Coppice(1, 0, 0, {"voter": [f"--limits-file={file.name}"]}) as ours,
              Coppice(1, 0, 0, bin_dir=plan.against) if plan.against else Etcd(1) as peer):
            add_users(ours)
            add_users(peer)
            yield ours, peer


def beside_noisy(store: Store, plan: Plan) -> Sample:
    def reads(user: str, rate: int) -> list[object]:
        # There are enough streams to keep up the rate while refusals are delayed.
        return ["--user", f"{user}:{PASSWORD}", "--rate", rate, "--connections", 4, "--streams", rate // 2,
                "--prefix", "limited/", "--keys", 100]

    def p99_ms(*options: str) -> float:
        result = run_load("range", store, *reads("root", plan.low_rate), *options, seconds=plan.seconds,
                          warmup=2 * plan.warmup)
        return float(checked(result)["series"][0]["latency_us"]["p99"]) / 1000

    alone = p99_ms("--preload")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        noise = pool.submit(run_load, "range", store, *reads("noisy", plan.high_rate),
                            seconds=plan.seconds + plan.warmup, warmup=2 * plan.warmup)
        beside = p99_ms()
        noise.result()
    return {"slowdown": beside / alone, "p99_ms": beside, "alone_ms": alone}
