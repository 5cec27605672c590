"""The four ways to give each server its CPU: a whole host, a quota, a pinned core or an emulated machine."""

import math
import os
import time
from argparse import Namespace
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from measure.clients import machine_ticks
from measure.rounds import Json, progress

from . import dilation, fleet, plan
from .hosts import Host, call_all
from .plan import Cell

FACTOR_MIN = 20  # below it, the scheduler's delays are long on the emulated clock
IDLE_CORES_MIN = 0.25


def physical_cpus() -> list[int]:
    """Returns one CPU of each core that this process may use."""
    found: dict[str, int] = {}
    for cpu in sorted(os.sched_getaffinity(0)):
        siblings = Path(f"/sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list")
        found.setdefault(siblings.read_text(encoding="utf-8") if siblings.exists() else str(cpu), cpu)
    return list(found.values())


def idle_cores() -> float:
    before = machine_ticks()
    time.sleep(0.5)
    idle, total = (new - old for old, new in zip(before, machine_ticks()))
    return max(IDLE_CORES_MIN, len(physical_cpus()) * idle / total)


@dataclass
class Usage:
    """Usage is a host's counters. Times are on the servers' clock, and by the server's name."""

    time: float
    ticks: tuple[int, int]  # idle and total
    cpu_s: dict[str, float]
    threads: dict[str, Json]  # from threads.read; only in the part cores
    lost_s: dict[str, float]  # while the real machine kept it waiting


class Machines:
    """Machines lasts for the cells that are measured at once. This base class limits nothing."""

    factor = 1  # real seconds for each second of the servers' clock

    def __init__(self, hosts: Sequence[Host], args: Namespace, cells: Sequence[Cell]) -> None:
        self.hosts, self.args, self.cells = hosts, args, cells

    def cores(self, host: Host, role: str) -> float:
        """Returns the CPU that one server may use."""
        return float(host.facts["machine"]["cores"] if self.args.hosts else 1)

    def prefix(self, name: str, role: str, cores: float) -> Sequence[str]:
        """Reserves a server's CPU, and returns the words to put before its command."""
        return ()

    def generator(self, host: Host) -> fleet.Generator:
        return host.generator

    def generator_threads(self, host: Host) -> int:
        return int(host.facts["machine"]["cores"]) if host.entry.roles == ("generator",) else 1

    def limit(self) -> None:
        """Ends the setup, which runs at full speed."""

    def release(self) -> None:
        """Follows the last measurement, so that the servers may deliver their backlog at full speed."""

    def must_have_idle_time(self, host: Host) -> bool:
        """A host with only unlimited servers is meant to be the bottleneck."""
        return "generator" in host.entry.roles and not self.cells[0].cpu_only

    def usage(self) -> dict[Host, Usage]:
        counters = call_all(self.hosts, "usage", self.cells[0].part == "cores")
        return {host: Usage(**found, lost_s={}) for host, found in zip(self.hosts, counters)}


class Capped(Machines):
    def __init__(self, hosts: Sequence[Host], args: Namespace, cells: Sequence[Cell]) -> None:
        super().__init__(hosts, args, cells)
        self.by_role = plan.caps(args, cells[0].layout, cells[0].workload.writes)
        self.by_name: dict[str, float] = {}

    def cores(self, host: Host, role: str) -> float:
        return self.by_role[role]

    def prefix(self, name: str, role: str, cores: float) -> Sequence[str]:
        self.by_name[name] = cores
        return ()

    def limit(self) -> None:
        call_all(self.hosts, "cap", self.by_name)

    def must_have_idle_time(self, host: Host) -> bool:
        return True


class Pinned(Machines):
    """The generator gets the cores that are left. If none is, it shares that of the first voter."""

    def __init__(self, hosts: Sequence[Host], args: Namespace, cells: Sequence[Cell]) -> None:
        super().__init__(hosts, args, cells)
        self.cpus, self.taken = physical_cpus(), 0

    def prefix(self, name: str, role: str, cores: float) -> Sequence[str]:
        self.taken += 1
        return ("taskset", "--cpu-list", str(self.cpus[(self.taken - 1) % len(self.cpus)]))

    def generator(self, host: Host) -> fleet.Generator:
        return fleet.Generator(("taskset", "--cpu-list", ",".join(map(str, self.cpus[self.taken:] or self.cpus[:1]))))

    def generator_threads(self, host: Host) -> int:
        return max(1, len(self.cpus) - self.taken)

    def must_have_idle_time(self, host: Host) -> bool:
        return self.cells[0].part != "calibration"  # which compares CPU time, not rates


class Emulated(Machines):
    """The generators have the servers' slow clock, so their results need no conversion, but a real core's speed."""

    def __init__(self, hosts: Sequence[Host], args: Namespace, cells: Sequence[Cell]) -> None:
        super().__init__(hosts, args, cells)
        self.folder = Path(hosts[0].facts["folder"])
        self.servers: dict[str, dilation.Machine] = {}
        self.generators = dilation.Machine(self.folder, "generators", cores=0)
        if (idle := idle_cores()) <= IDLE_CORES_MIN:
            progress("warning: this machine is busy, so the run will be slow and probably invalid")
        self.factor = args.factor or max(FACTOR_MIN, math.ceil(sum(cell.demand for cell in cells) / idle))

    def prefix(self, name: str, role: str, cores: float) -> Sequence[str]:
        self.servers[name] = dilation.Machine(self.folder, name, round(cores))
        return self.servers[name].prefix

    def generator(self, host: Host) -> fleet.Generator:
        return fleet.Generator(self.generators.prefix)

    def limit(self) -> None:
        dilation.slow_down([*self.servers.values(), self.generators], self.factor)

    def release(self) -> None:
        for machine in self.servers.values():
            machine.fields[dilation.CORES] = 0

    def usage(self) -> dict[Host, Usage]:
        threads = {name: real | {"cpu_s": self.servers[name].charged_s_by_thread}
                   for name, real in super().usage()[self.hosts[0]].threads.items()}
        return {self.hosts[0]: Usage(time.monotonic() / self.factor, machine_ticks(),
                                     {name: one.charged_s for name, one in self.servers.items()}, threads,
                                     {name: one.lost_s for name, one in self.servers.items()})}


KINDS = {"unlimited": Machines, "capped": Capped, "pinned": Pinned, "emulated": Emulated}
