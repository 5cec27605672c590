"""Runs loads against clusters at the same time, and records what the servers used meanwhile."""

import itertools
import math
import time
from collections.abc import Sequence
from dataclasses import dataclass

from cluster.gateway import b64
from measure.clients import SETUP_LIMIT_S
from measure.rounds import Json

from . import fleet
from .hosts import Host
from .machines import Machines, Usage
from .servers import Server, Servers

IDLE_MIN = 0.1  # of a real machine that must not be the bottleneck
LOST_MAX = 0.05  # of an emulated server's time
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

    def arguments(self, host: Host, load: Load) -> list[str]:
        args, cell = self.args, load.servers.cell
        targets = [server.client for server in load.servers.of(cell.layout.front)]
        connections = args.connections or len(targets) * (cell.layout.learners if cell.layout.front == "haproxy"
                                                          else CONNECTIONS_PER_TARGET)
        threads = min(args.threads or self.machines.generator_threads(host), connections, 256)
        streams = min(100_000, math.ceil(load.in_flight / len(self.hosts) / connections))
        return [load.options[0], f"--target={','.join(targets)}", f"--value-size={args.value_size}",
                f"--keys={args.mix_keys if cell.workload.writes else args.keys}", f"--threads={threads}",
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
            server.post("maintenance/defragment")  # or a trial would pay for flushing them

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
        def sleep_until(offset: float) -> None:
            time.sleep(max(0, began + self.machines.factor * offset - time.monotonic()))

        began = time.monotonic()
        sleep_until(min(seconds, 0.8 * warmup))
        revisions = [revision_at(server) for server in compacting]
        sleep_until(warmup)
        before = self.machines.usage()
        for server, revision in zip(compacting, revisions):
            server.post("kv/compaction", revision=revision)
        sleep_until(warmup + seconds)
        return [before, self.machines.usage()]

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
            tier = "leader" if server == leader else "follower" if server.role == leader.role else server.role
            busy.setdefault(tier, []).append(round(cpu_s / seconds / self.machines.cores(server.host, server.role), 3))
            lost = max(lost, (last.lost_s.get(server.name, 0) - first.lost_s.get(server.name, 0)) / seconds)
        idle = {host: (after[host].ticks[0] - first.ticks[0]) / max(1, after[host].ticks[1] - first.ticks[1])
                for host, first in before.items()}
        saturated = [host for host in idle if idle[host] < IDLE_MIN]
        short = lost > LOST_MAX or any(map(self.machines.must_have_idle_time, saturated))
        return {"cpu": cpu + result["cpu"], "busy": busy, "machine_idle": round(min(idle.values()), 3),
                "lost": round(lost, 3), "short_of_cpu": short, "leader_changed": servers.leader() != leader}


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
            + ["the leader changed"] * result["leader_changed"] + ["requests failed"] * bool(result["bad"]))


def check_replies(result: Json) -> None:
    """Overload excuses errors and delays, but never a wrong or missing value."""
    counts = {"wrong replies": sum(series["wrong"] for series in result["series"]),
              "missing keys": sum(series["missing"] for series in result["series"]),
              "wrong, lost or repeated events": sum(result["watch"][name] for name in ("wrong", "gaps", "repeats"))}
    if any(counts.values()):
        raise RuntimeError(", ".join(f"{count:,} {what}" for what, count in counts.items() if count))
