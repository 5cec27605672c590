"""Runs the generators against a layout for one trial, and records what the servers used meanwhile."""

import contextlib
import itertools
import math
import threading
import time
from argparse import Namespace
from collections.abc import Sequence

from cluster.gateway import b64
from measure.clients import SETUP_LIMIT_S
from measure.rounds import Json

from . import fleet, plan
from .hosts import Host
from .plan import Cell, Layout
from .servers import Servers

IDLE_MIN = 0.1  # of a machine that runs a generator or capped servers


class Trials:
    def __init__(self, servers: Servers, args: Namespace) -> None:
        self.servers, self.args = servers, args
        self.hosts = [host for host in servers.hosts for role in host.entry.roles if role == "generator"]
        self.seeds = itertools.count(1)

    @property
    def keys(self) -> int:
        return int(self.args.mix_keys if self.servers.writes else self.args.keys)

    def fan_out(self, cell: Cell) -> int:
        """Returns how many of the cell's units one request yields."""
        return plan.FAN_OUT * len(self.hosts) if cell.mix == "watches" else 1

    def arguments(self, host: Host, layout: Layout, options: Sequence[str], in_flight: float) -> list[str]:
        """Returns one generator's arguments. `options` begin with the scenario, and override the others."""
        args = self.args
        threads = args.threads or (host.facts["machine"]["cores"] if host.entry.roles == ("generator",) else 1)
        targets = ",".join(server.client for server in self.servers.of(layout, layout.front))
        streams = min(100_000, math.ceil(in_flight / len(self.hosts) / args.connections))
        return [options[0], f"--target={targets}", f"--keys={self.keys}", f"--value-size={args.value_size}",
                f"--threads={min(threads, args.connections, 256)}", f"--streams={streams}",
                *(f"--{name}={args.connections}" for name in ("connections", "watch-connections", "watch-streams")),
                f"--seed={next(self.seeds)}", *["--etcd"] * (layout.front == "etcd"), *options[1:]]

    def preload(self, layout: Layout) -> None:
        host = self.hosts[0]
        options = ["range", "--preload", "--warmup=0s", "--duration=0.5s"]
        fleet.run_together([host.generator], [self.arguments(host, layout, options, 1000 * len(self.hosts))],
                           limit_s=SETUP_LIMIT_S + self.keys / 500)
        for server in self.servers.of(layout, "voter", "learner"):  # or a trial would pay for flushing the preload
            server.post("maintenance/defragment")

    def at_rate(self, cell: Cell, rate: float, warmup: float) -> Json:
        """Runs an open loop. A request waits in the generator only once latency is at twice the limit."""
        args, requests = self.args, rate / self.fan_out(cell)
        mode = "serializable" if (cell.layout.front, cell.mode) == ("etcd", "bounded") else cell.mode
        options = [*cell.workload.options, f"--consistency={mode}", f"--rate={requests / len(self.hosts):.3f}",
                   f"--send-interval={round(10 * args.p99_ms)}us"]
        writes = cell.workload.writes
        return self.run(cell.layout, options, 2 * requests * args.p99_ms / 1000,
                        (warmup, args.mix_seconds if writes else args.seconds), compact=writes)

    def run(self, layout: Layout, options: Sequence[str], in_flight: float, times: tuple[float, float],
            compact: bool = False) -> Json:
        """Returns the generators' merged result. `times` are the warm-up and the measured time."""
        usage: list[list[Json]] = []
        revision = compact and self.servers.of(layout)[0].post("kv/put", key=b64("trial"))["header"]["revision"]
        compacted = threading.Event()
        compaction = threading.Thread(target=self.compact, args=(layout, revision, compacted), daemon=True)

        def observe() -> None:
            self.servers.cap(layout)
            time.sleep(times[0])
            usage.append(self.servers.call_all("usage"))
            if compact:
                compaction.start()
            time.sleep(times[1])
            usage.append(self.servers.call_all("usage"))

        options = [*options, f"--warmup={times[0]:f}s", f"--duration={times[1]:f}s"]
        result = fleet.merge(fleet.run_together(
            [host.generator for host in self.hosts],
            [self.arguments(host, layout, options, in_flight) for host in self.hosts],
            observe, sum(times) + SETUP_LIMIT_S, strict=False))
        if compact:
            compaction.join()
        return result | self.used(layout, result, *usage) | {"compacted": compacted.is_set()}

    def compact(self, layout: Layout, revision: int, done: threading.Event) -> None:
        """Compacts up to the revision before the trial, which none of its watchers needs."""
        with contextlib.suppress(RuntimeError):  # an overloaded cluster may refuse, which fails the trial
            self.servers.of(layout)[0].post("kv/compaction", revision=revision)
            done.set()

    def used(self, layout: Layout, result: Json, before: list[Json], after: list[Json]) -> Json:
        """Returns the fields that the agents' counters add to a result."""
        counters = dict(zip(self.servers.hosts, zip(before, after)))
        units = result["watch"]["per_s"] if result["unit"] == "event" else result["requests_per_s"]
        cpu, flushes = [], 0
        for server in self.servers.of(layout):
            first, last = counters[server.host]
            cpu_s = last["cpu_s"][server.name] - first["cpu_s"][server.name]
            cores = cpu_s / (last["time"] - first["time"])
            cpu.append({"name": server.role, "processes": 1, "cpu_us": round(1e6 * cpu_s), "cores": round(cores, 4),
                        "us_per_request": round(1e6 * cores / max(units, 1), 3), "incomplete": False})
            flushes += last["table"][server.name] > first["table"][server.name]
        # A machine with only uncapped servers is meant to be the limit.
        idle = min((last["ticks"][0] - first["ticks"][0]) / max(1, last["ticks"][1] - first["ticks"][1])
                   for host, (first, last) in counters.items() if self.args.cap < 1 or host in self.hosts)
        return {"cpu": cpu + result["cpu"], "flushes": flushes, "machine_idle": round(idle, 3)}


def disturbances(result: Json) -> list[str]:
    """Returns what, other than the servers, may have limited a trial."""
    return (["a generator was saturated"] * result["generator_saturated"]
            + ["a machine was saturated"] * (result["machine_idle"] < IDLE_MIN))


def check_replies(result: Json) -> None:
    """Overload excuses errors and delays, but never a wrong or missing value."""
    counts = {"wrong replies": sum(series["wrong"] for series in result["series"]),
              "missing keys": sum(series["missing"] for series in result["series"]),
              "wrong, lost or repeated events": sum(result["watch"][name] for name in ("wrong", "gaps", "repeats"))}
    if any(counts.values()):
        raise RuntimeError(", ".join(f"{count:,} {what}" for what, count in counts.items() if count))
