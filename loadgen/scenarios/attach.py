"""Takes the samples of Coppice in front of etcd."""

import contextlib
import os
import time
from collections.abc import Callable
from dataclasses import dataclass, replace

from cluster import gateway
from measure.clients import checked, run_go, run_go_during, sample_of
from measure.rounds import Sample
from measure.systems import Attached, Store, System, grpc_proxy

from .samples import Keys, Load
from .setups import Plan

Measure = Callable[[System, Plan], Sample]


class Leases(Keys):
    """Leases is a data set of that many leases."""

    def write(self, store: Store, plan: Plan) -> None:
        checked(run_go("keepalive", store, *self.options(plan), "--operations=1"))


LEASES = Leases("lease/", 10_000)
GIGABYTE = Keys("gigabyte/", 100_000, 10_000)
FAN_OUT = Load("fan-out", Keys("watched/", 1), connections=100, watchers=10_000)
WATCH_DELAY = Load("watch-delay", Keys("delayed/", 10_000), rate="low_rate")


def proxied(measure: Measure) -> Callable[[Store, Plan], Sample]:
    """Returns the same measurement through an `etcd grpc-proxy`."""
    def through_proxy(store: Store, plan: Plan) -> Sample:
        with grpc_proxy(store) as proxy:
            return measure(proxy, plan)

    return through_proxy


def paced(load: Load, times: int) -> Measure:
    """Returns the measurement of etcd's CPU while the load has a multiple of the plan's low rate."""
    def measure(system: System, plan: Plan) -> Sample:
        sample = replace(load, rate="low_rate").measure(system, replace(plan, low_rate=times * plan.low_rate))
        return sample | {"etcd_cores": sample["etcd_us"] * sample["per_s"] / 1e6}

    return measure


def fan_out(system: System, plan: Plan) -> Sample:
    system.await_idle()  # the last sample's watches are closing
    sample = FAN_OUT.measure(system, plan)
    return sample | {"etcd_ms": sample["etcd_us"] * plan.scaled(FAN_OUT.watchers) / 1000}


def watch_delay(system: System, plan: Plan) -> Sample:
    return WATCH_DELAY.measure(system, plan, "--write-to", system.target("etcd"))


def watch_lag(system: System, plan: Plan) -> Sample:
    """Measures how much later each event arrives than at a watcher of etcd itself."""
    result = checked(run_go(WATCH_DELAY.scenario, system, *WATCH_DELAY.options(plan), "--write-to",
                            system.target("etcd"), seconds=plan.seconds, warmup=plan.warmup))
    lag, = (series["latency_us"] for series in result["series"] if series["name"] == "watch-lag")
    return {"p50_ms": lag["p50"] / 1000, "p99_ms": lag["p99"] / 1000}


def puts_during(system: System, plan: Plan, action: Callable[[], object]) -> Sample:
    """Measures 200 puts/s for as long as the action takes. Fails if one of them does."""
    os.sync()  # writing back the previous sample's files would delay the log's syncs
    system.await_idle()
    result = run_go_during(action, "put", system, "--keys=1000", "--connections=4", "--rate=200", warmup=plan.warmup)
    return {"p99_ms": sample_of(result)["p99_ms"], "max_ms": result["series"][0]["latency_us"]["max"] / 1000,
            "seconds": result["seconds"]}


@dataclass
class Disturbance:
    """Disturbance measures puts during an event, and then for as long without it. Tail latencies are comparable only
    between samples of the same length."""

    event: Callable[[Store, Plan], Sample]
    seconds: float = 0  # of the latest event

    def during(self, store: Store, plan: Plan) -> Sample:
        sample = self.event(store, plan)
        self.seconds = sample["seconds"]
        return sample

    def without(self, store: Store, plan: Plan) -> Sample:
        if not self.seconds:
            raise RuntimeError("no sample of Coppice has succeeded, so the control has no length")
        return puts_during(store, plan, lambda: time.sleep(self.seconds))


def attaching(store: Store, plan: Plan) -> Sample:
    """Measures puts at etcd, from the start of a new voter until it has counted all keys in a linearizable read."""
    keys = {"key": gateway.b64(GIGABYTE.prefix), "range_end": gateway.b64(GIGABYTE.prefix + "~"), "count_only": True}
    with contextlib.ExitStack() as stack:
        def attach() -> None:
            count = stack.enter_context(Attached(store, 1, 0, 0)).call("kv/range", keys).get("count", 0)
            if int(count) != plan.scaled(GIGABYTE.count):
                raise RuntimeError(f"the copy has {count} keys")

        sample = puts_during(store, plan, attach)
    return sample


def cutover(store: Store, plan: Plan) -> Sample:
    """A new cluster takes over from etcd, whose fence is then lifted for the next sample."""
    try:
        with Attached(store, 3, 1, 1) as ours:
            sample = puts_during(ours, plan, lambda: ours.cluster.coppicectl()(
                ours.target(), "attach", "cutover", "--yes"))
            if (count := len(ours.call("lease/leases", {}).get("leases", []))) != plan.scaled(LEASES.count):
                raise RuntimeError(f"{count} leases survived the cutover")
            return sample
    finally:
        for alarm in store.call("maintenance/alarm", {"action": "GET"}).get("alarms", []):
            store.call("maintenance/alarm", alarm | {"action": "DEACTIVATE"})
