"""Runs loads against clusters at the same time, and records what the servers used meanwhile."""

import itertools
import math
import time
from collections.abc import Sequence
from dataclasses import dataclass

from cluster.gateway import b64
from measure.clients import SETUP_LIMIT_S
from measure.rounds import Json, progress

from . import core_rows, fleet, threads
from .hosts import Host
from .machines import Machines, Usage
from .servers import Server, Servers

IDLE_MIN = 0.1  # of a real machine that must not be the bottleneck
LOST_MAX = 0.05  # of an emulated server's time, or of its CPU time if that is more
PROGRESS_INTERVAL_S = 15
GENERATOR_LAG_S = 0.03  # its two timers are rounded up to 10 ms each
CONNECTIONS_PER_TARGET = 2


@dataclass(frozen=True)
class Load:
    servers: Servers
    options: Sequence[str]  # of each generator; they begin with the scenario, and override the others
    in_flight: float  # of all generators
    compacts: bool = False


class Trials:
    def __init__(self, machines: Machines) -> None:
        self.machines, self.args = machines, machines.args
        self.hosts = [host for host in machines.hosts for role in host.entry.roles if role == "generator"]
        self.seeds = itertools.count(1)

    def value_size(self, row: core_rows.Row | None) -> int:
        return int(row and row.value_size or self.args.value_size)

    def arguments(self, host: Host, load: Load) -> list[str]:
        args, cell = self.args, load.servers.cell
        targets = [server.client for server in load.servers.targets()]
        per_target = (math.ceil(cell.clients.connections / len(self.hosts)) if cell.clients else
                      cell.layout.learners if cell.layout.front == "haproxy" else CONNECTIONS_PER_TARGET)
        connections = not cell.clients and args.connections or len(targets) * per_target
        thread_count = args.threads or self.machines.generator_threads(host)
        if cell.mix == "proxy-events":  # its watchers need the threads, each of which needs a connection for puts
            connections = min(thread_count, core_rows.WATCH_CONNECTIONS)
        thread_count = min(thread_count, connections, 256)
        streams = min(100_000, math.ceil(load.in_flight / len(self.hosts) / connections))
        keys = cell.core_row and cell.core_row.keys or (args.mix_keys if cell.workload.writes else args.keys)
        return [load.options[0], f"--target={','.join(targets)}", f"--value-size={self.value_size(cell.core_row)}",
                f"--keys={keys}", f"--threads={thread_count}",
                *(f"--{name}={connections}" for name in ("connections", "watch-connections", "watch-streams")),
                f"--streams={streams}", f"--seed={next(self.seeds)}", *["--etcd"] * (cell.layout.front == "etcd"),
                *load.options[1:]]

    def preload(self, servers: Servers) -> None:
        host = self.hosts[0]
        options = ["range", "--preload", "--warmup=0s", "--duration=0.2s", f"--target={servers.leader().client}"]
        fleet.run_together([host.generator], [self.arguments(host, Load(servers, options, 1000 * len(self.hosts)))],
                           limit_s=SETUP_LIMIT_S + max(self.args.keys, self.args.mix_keys) / 500, strict=False)
        for server in servers.of("voter", "learner"):
            revision_at(server)  # waits until it has all keys
            if not servers.cell.core_row:
                server.post("maintenance/defragment")  # or a trial would pay for flushing them

    def fill_buffers(self, clusters: Sequence[Servers], row: core_rows.Row) -> None:
        """Writes until the nodes reuse their memory, because earlier puts measure page faults."""
        buffer_mib = row.quick_memory_mib // 64 if self.args.quick else core_rows.BUFFER_MIB
        host, puts = self.hosts[0], max(256, (buffer_mib << 20) // self.value_size(row))
        progress(f"writing {puts:,} values to each cluster")
        loads = [Load(one, ["put", f"--operations={puts}", f"--target={one.leader().client}"], 1000 * len(self.hosts))
                 for one in clusters]
        fleet.run_together([host.generator] * len(loads), [self.arguments(host, load) for load in loads],
                           limit_s=SETUP_LIMIT_S + puts / 500, strict=False)
        for server in (server for one in clusters for server in one.of("voter", "learner")):
            revision_at(server)

    def run(self, loads: Sequence[Load], warmup: float, seconds: float) -> list[Json]:
        """Returns each load's result, merged over the generators. Times are on the servers' clock."""
        usage: list[dict[Host, Usage]] = []
        leaders = [load.servers.leader() for load in loads]
        compacting = [leader for load, leader in zip(loads, leaders) if load.compacts]
        results = fleet.run_together(
            [self.machines.generator(host) for _ in loads for host in self.hosts],
            [[*self.arguments(host, load), f"--warmup={warmup:f}s", f"--duration={seconds:f}s"]
             for load in loads for host in self.hosts],
            lambda: usage.extend(self.observe(compacting, warmup, seconds)),
            2 * self.machines.factor * (warmup + seconds) + SETUP_LIMIT_S, strict=False)
        merged = [fleet.merge(results[at:at + len(self.hosts)]) for at in range(0, len(results), len(self.hosts))]
        for result in merged:
            check_replies(result)
        return [result | self.used(load.servers, leader, result, *usage)
                for load, leader, result in zip(loads, leaders, merged)]

    def observe(self, compacting: Sequence[Server], warmup: float, seconds: float) -> list[dict[Host, Usage]]:
        """Returns the counters around the measured time. That time compacts about as much history as it writes."""
        began = reported = time.monotonic()

        def sleep_until(offset: float) -> None:
            nonlocal reported
            while (now := time.monotonic()) < (end := began + self.machines.factor * offset):
                if now >= reported + PROGRESS_INTERVAL_S:
                    reported = now
                    progress(f"{'warming up' if offset <= warmup else 'measuring'}; this load ends in "
                             f"{max(0, began + self.machines.factor * (warmup + seconds) - now):.0f} s")
                time.sleep(min(end, reported + PROGRESS_INTERVAL_S) - now)

        sleep_until(min(seconds, 0.8 * warmup))
        revisions = [revision_at(server) for server in compacting]
        sleep_until(warmup)
        before = self.machines.usage()
        for server, revision in zip(compacting, revisions):
            server.post("kv/compaction", revision=revision)
        sleep_until(warmup + seconds)
        after = self.machines.usage()
        if self.machines.cells[0].core_row:  # no other load follows
            sleep_until(warmup + seconds + GENERATOR_LAG_S)
            self.machines.release()
        return [before, after]

    def used(self, servers: Servers, leader: Server, result: Json, before: dict[Host, Usage],
             after: dict[Host, Usage]) -> Json:
        """Returns the fields that the counters add to a result."""
        cpu, lost = [], 0.0
        busy: dict[str, list[float]] = {}
        for server in servers.of():
            first, last = before[server.host], after[server.host]
            cpu_s, seconds = last.cpu_s[server.name] - first.cpu_s[server.name], last.time - first.time
            cpu.append({"name": server.role, "processes": 1, "cpu_us": round(1e6 * cpu_s),
                        "cores": round(cpu_s / seconds, 4), "incomplete": False,
                        "us_per_request": round(1e6 * cpu_s / seconds / max(delivered(result), 1), 3)})
            busy.setdefault(tier_of(server, leader), []).append(round(cpu_s / seconds / servers.cores_of(server), 3))
            lost_s = last.lost_s.get(server.name, 0) - first.lost_s.get(server.name, 0)
            lost = max(lost, lost_s / max(seconds, cpu_s))
        idle = {host: (after[host].ticks[0] - first.ticks[0]) / max(1, after[host].ticks[1] - first.ticks[1])
                for host, first in before.items()}
        saturated = [host for host in idle if idle[host] < IDLE_MIN]
        short = lost > LOST_MAX or any(map(self.machines.must_have_idle_time, saturated))
        return {"cpu": cpu + result["cpu"], "busy": busy, "machine_idle": round(min(idle.values()), 3),
                "lost": round(lost, 3), "short_of_cpu": short, "leader_changed": servers.leader() != leader,
                **({"generator_saturated": False} if servers.cell.cpu_only else {}),
                **(by_thread(servers, leader, before, after) if servers.cell.core_row else {})}


def tier_of(server: Server, leader: Server) -> str:
    return "leader" if server == leader else "follower" if server.role == leader.role else server.role


def by_thread(servers: Servers, leader: Server, before: dict[Host, Usage], after: dict[Host, Usage]) -> Json:
    """Returns the threads of the server with each tier's busiest one, and with writes what each node flushed."""
    tiers: dict[str, list[dict[str, list[float]]]] = {}
    flushed = []
    for server in servers.of("voter", "learner", "proxy"):
        first, last = before[server.host], after[server.host]
        readings = first.threads[server.name], last.threads[server.name]
        tiers.setdefault(tier_of(server, leader), []).append(threads.busy(*readings, last.time - first.time))
        if servers.cell.workload.writes:
            flushed.append(threads.flushed_mib(*readings))
    return {"flushed_mib": flushed, "threads": {tier: max(found, key=threads.busiest) for tier, found in tiers.items()}}


def revision_at(server: Server) -> int:
    return int(server.post("kv/range", key=b64("none"))["header"]["revision"])


def timed(result: Json) -> list[Json]:
    """Returns the series whose rate and latency count."""
    return [result["watch"]] if result["unit"] == "event" else list(result["series"])


def delivered(result: Json) -> float:
    return float(sum(series["per_s"] for series in timed(result)))


def disturbances(result: Json) -> list[str]:
    """Returns why a trial is invalid."""
    return (["a generator was saturated"] * result["generator_saturated"]
            + ["the real machine was short of CPU"] * result["short_of_cpu"]
            + ["a node did not flush"] * (0 in result.get("flushed_mib", ()))
            + ["the leader changed"] * result["leader_changed"] + ["requests failed"] * bool(result["bad"]))


def check_replies(result: Json) -> None:
    """Overload excuses errors and delays, but never a wrong or missing value."""
    counts = {"wrong replies": sum(series["wrong"] for series in result["series"]),
              "missing keys": sum(series["missing"] for series in result["series"]),
              "wrong, lost or repeated events": sum(result["watch"][name] for name in ("wrong", "gaps", "repeats"))}
    if any(counts.values()):
        raise RuntimeError(", ".join(f"{count:,} {what}" for what, count in counts.items() if count))
