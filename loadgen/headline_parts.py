"""The measurements of loadgen/headline.py. Each part starts its own clusters, and yields rows as they are complete."""

import contextlib
import importlib
import os
import time
from collections.abc import Callable, Generator
from dataclasses import dataclass
from typing import Any

import bench_env
import drivers
import read_scale_out
import real_clients
import side_by_side
import thread_sweep
import upkeep
from real_clients import LEARNERS, PROXIES, VOTERS
from side_by_side import Json, Measure, Plan, Sample, compare, progress, sample_of

env: Any = bench_env  # these have no type annotations
capped: Any = read_scale_out
restarts: Any = upkeep

Rows = Generator[Json, None, None]
SMALL = ("--connections", 64, "--value-size", 64)
MIX = ("--read-ratio", 0.8)


@dataclass(frozen=True)
class Setup:
    plan: Plan
    keys: int  # in the usual data set; the other sizes follow from it
    cap: float  # of a core, for each node in the scale-out run
    folder: str  # of the results


def loadgen(plan: Plan, scenario: str, *options: object) -> Measure:
    return lambda system: sample_of(drivers.checked(env.run_load(
        scenario, system, *drivers.options_for(system, options), seconds=plan.seconds, warmup=plan.warmup)))


@contextlib.contextmanager
def loaded(shape: tuple[int, int, int], *data: object, tls: bool = False) -> Generator[tuple[Any, Any], None, None]:
    """Starts Coppice with these voters, learners and proxies, and etcd with as many voters. Writes every key."""
    with env.Coppice(*shape, tls=tls) as ours, env.EtcdPeer(shape[0], tls=tls) as theirs:
        progress("writing the keys")
        for system in (ours, theirs):
            env.run_load("put", system, "--preload", *data, "--operations", 1)
        yield ours, theirs


def clients(setup: Setup) -> Rows:
    return real_clients.measure(list(real_clients.ROWS), setup.plan)


def throughput(setup: Setup) -> Rows:
    plan, keys, shape = setup.plan, ("--keys", setup.keys), (VOTERS, LEARNERS, PROXIES)
    plain = plan.share(0.7)
    with loaded(shape, *keys) as systems:
        yield from compare(systems, plain, {
            "read": ("Linearizable read", loadgen(plan, "range", *keys)),
            "read-bounded": ("Bounded read (etcd: serializable)",
                             loadgen(plan, "range", *keys, "--consistency", "bounded")),
            "put": ("Put", loadgen(plan, "put", *keys)),
            "kube": ("Request of a simulated kube-apiserver",
                     loadgen(plan, "kube", "--keys", setup.keys // 20, "--streams", 8, "--prefix", "kube/"))})
    with loaded(shape, *keys, tls=True) as systems:
        yield from compare(systems, plan, {"tls": ("Linearizable read, mutual TLS", loadgen(plan, "range", *keys))})


def small(setup: Setup) -> Rows:
    data = (*SMALL, "--keys", setup.keys // 10)
    count = ("--operations", setup.keys // 10)

    def go(system: Any, *options: object) -> Sample:
        return sample_of(drivers.run_go("mixed", system, *data, "--clients", 64, *MIX, *options, seconds=1, warmup=0))

    def ours(*scenario: Any) -> Measure:
        return loadgen(setup.plan, *scenario, *data, *count, "--streams", 1)

    with loaded((3, 0, 0), *data) as systems:
        for system in systems:
            go(system, "--preload", "--operations", 1)
        yield from compare(systems, setup.plan, {
            "read": ("Linearizable read", ours("range")),
            "mixed": ("80% reads, 20% puts", ours("mixed", *MIX)),
            "mixed-go": ("80% reads, 20% puts (client: Go)", lambda system: go(system, *count)),
            "put": ("Put", ours("put"))})


def failover(setup: Setup) -> Rows:
    read_tier: Any = importlib.import_module("read_tier")  # late, because it imports much of test/
    with read_tier.Ours(3, 1, 2) as ours, read_tier.Theirs(3) as theirs:
        quiet_since = {ours: time.monotonic(), theirs: 0.0}

        def outage(system: Any) -> Sample:
            # Coppice's failure detector first learns the leader's rhythm. etcd only needs its old leader back.
            time.sleep(max(0, quiet_since[system] + (read_tier.KNOWN_S if system is ours else 2) - time.monotonic()))
            sequential, open_loop = read_tier.paused_gaps_s(system)
            quiet_since[system] = time.monotonic()
            return {"seconds": open_loop, "sequential_seconds": sequential}

        yield from compare((ours, theirs), setup.plan, {"hang": ("Write outage when the leader hangs", outage)})


def scale_out(setup: Setup) -> Rows:
    """Writes the usual page and plots of that scenario into a subfolder, also after a failure."""
    minutes = max(0.1, (setup.plan.deadline - time.monotonic() - 20) / 60)  # its own clock starts after the preload
    argv = ["--only=reads,haproxy,etcd,linearizable", f"--rounds={setup.plan.rounds}", f"--keys={setup.keys}",
            f"--seconds={1.5 * setup.plan.seconds:g}", f"--warmup={1.5 * setup.plan.warmup:g}",
            f"--settle={1.5 * setup.plan.warmup:g}", f"--cap={setup.cap}", f"--minutes={minutes:.1f}"]
    args = capped.parse_args(argv)
    report = capped.new_report(args, argv)
    yield report  # `measure` fills it in
    try:
        capped.measure(args, report)
    finally:
        if report["samples"]:
            capped.publish(report, os.path.join(setup.folder, "scale-out"))
    if missing := set(args.parts) - {sample["part"] for sample in report["samples"] if sample["result"]}:
        raise RuntimeError(f"there are no samples of {', '.join(sorted(missing))}")


def threads(setup: Setup) -> Rows:
    return thread_sweep.measure(["1", "4", "32", thread_sweep.ETCD], setup.plan, thread_sweep.default_generators())


def restart(setup: Setup) -> Rows:
    """Neither system has a log to replay: Coppice has flushed its store, and etcd is restored from its backup."""
    keys = 10 * setup.keys
    with restarts.one_node_each() as systems:
        progress(f"writing {keys:,} keys")
        restarts.write_all(systems["coppice"], keys, 256)
        env.flush(systems["coppice"].running("voter"))
        progress("copying them to etcd")
        restarts.copy_to_etcd(**systems)
        yield from compare(list(systems.values()), setup.plan, {
            "restart": (f"Restart with {keys:,} keys, to the first read",
                        lambda system: {"seconds": restarts.restart_s(system)})})


# Each part, and its share of the time: about the seconds that it needs on two slow cores.
PARTS: dict[str, tuple[Callable[[Setup], Rows], int]] = {
    "clients": (clients, 250), "throughput": (throughput, 200), "small": (small, 70), "failover": (failover, 65),
    "restart": (restart, 100), "threads": (threads, 55), "scale-out": (scale_out, 400)}


def prepare(names: list[str]) -> None:
    """Builds what the parts need and is not cached. A part reports a failure when it runs."""
    with contextlib.suppress(*side_by_side.FAILURES):
        drivers.peer.find()
        if "restart" in names:
            drivers.peer.find_etcdutl()
    with contextlib.suppress(*side_by_side.FAILURES):
        if {"clients", "small"} & set(names):
            drivers.go_driver()
