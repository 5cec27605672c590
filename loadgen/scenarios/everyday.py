"""Measures what a cluster costs far below its capacity, set up as in production."""

import time

from measure.clients import checked, run_load, sample_of
from measure.rounds import Sample
from measure.systems import Store

from .samples import Keys
from .setups import Plan, shaped

THREADS, CONNECTIONS, WRITES_PERCENT = 8, 300, 5
REQUESTS_MIN = 200  # in a sample, so that it has puts
SETTLE_S = 5  # a new cluster is still agreeing on its version and filling its caches
LAYOUTS = {"voters": ("3 voters", shaped(3, 0, 0, tls=True, threads=THREADS)),
           "tiers": ("5 voters, 5 learners, 2 proxies", shaped(5, 5, 2, tls=True, threads=THREADS))}


class Preloaded(Keys):
    """Preloaded is a data set that coppice-loadgen writes, and can therefore check."""

    def write(self, store: Store, plan: Plan) -> None:
        checked(run_load("range", store, *self.options(plan), "--preload", "--operations=1"))


KEYS = Preloaded("everyday/", 10_000)


def idle(store: Store, plan: Plan) -> Sample:
    """No client is connected."""
    time.sleep(max(0, store.disturbed + SETTLE_S * plan.scale - time.monotonic()))
    began, before = time.monotonic(), store.cpu_s()
    time.sleep(3 * plan.seconds)
    return {"cpu_ms_s": 1000 * (store.cpu_s() - before) / (time.monotonic() - began)}


def mixed(field: str, store: Store, plan: Plan) -> Sample:
    """That field of Plan has the rate. Like etcd's clients, the generator sends no metadata of Coppice's."""
    rate = getattr(plan, field)
    result = checked(run_load("mixed", store, *KEYS.options(plan), *["--etcd"] * (not store.is_etcd),
                              "--rate", rate, "--read-ratio", 1 - WRITES_PERCENT / 100,
                              "--connections", plan.scaled(CONNECTIONS), "--streams=4",
                              seconds=max(2 * plan.seconds, REQUESTS_MIN / rate), warmup=2 * plan.warmup))
    latency = {series["name"]: series["latency_us"] for series in result["series"]}
    reads = latency["linearizable"]
    # A system that falls behind is charged for the rate that it was offered.
    return {"cpu_ms_s": sample_of(result)["cpu_us"] * rate / 1000,
            "served": result["requests_per_s"], "p50_ms": reads["p50"] / 1000, "p99_ms": reads["p99"] / 1000,
            "write_ms": latency["put"]["p50"] / 1000}
