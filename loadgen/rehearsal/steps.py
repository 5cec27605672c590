"""The steps of a rehearsal. Each ends with a check of every agent, and gives one row of figures."""

import collections
import dataclasses
import time
from collections.abc import Callable, Iterator, Mapping, Sequence

from cluster.wait import eventually
from measure.rounds import Json
from measure.tables import number, table

from .agents import COUNTS, Agents, Plan, Status, agents_of
from .sites import PREFIX, Site

STEPS = ("kill", "restart", "leader")
COMPACT = "compact"  # a step that runs alone, because all agents start at one server
COLUMNS = {"moves": "Moves", "relists": "Lists", "back_s": "All back, s", "cpu_us": "CPU per move, µs",
           "p50_ms": "Events p50, ms", "p99_ms": "p99, ms", "max_ms": "Max, ms", "lost": "Lost leases",
           "overdue": "Overdue", "gaps": "Gaps", "repeats": "Repeats"}
CHURN_SHARE, CHURN_TTL_S = 10, 2  # one short-lived agent for this many of the fleet


def lateness(late_us: Mapping[int, int]) -> Json:
    """Returns the percentiles of a histogram, or nothing if it is empty."""
    found: Json = {}
    seen, total = 0, sum(late_us.values())
    for bound in sorted(late_us):
        seen += late_us[bound]
        for name, fraction in (("p50_ms", 0.5), ("p99_ms", 0.99), ("max_ms", 1)):
            if seen >= fraction * total:
                found.setdefault(name, bound / 1000)
    return found


def growth(before: Mapping[str, float], after: Mapping[str, float]) -> dict[str, float]:
    """Returns the increase for each process that is in both."""
    return {name: after[name] - before[name] for name in after if name in before}


class Rehearsal:
    """Rehearsal runs the steps on one cluster. Every step but `leader` leaves all servers running."""

    def __init__(self, site: Site, agents: Agents) -> None:
        self.site, self.agents = site, agents
        self.counted: collections.Counter[str] = collections.Counter()  # in the rows so far
        self.late_us: collections.Counter[int] = collections.Counter()
        self.idle_cores = 0.0
        self.killed = ""

    def row(self, step: str, status: Status, **figures: float) -> Json:
        counts = {name: status.counts[name] - self.counted[name] for name in COUNTS}
        late_us, self.late_us = status.late_us - self.late_us, status.late_us
        self.counted.update(counts)
        return {"step": step, **counts, **lateness(late_us), **figures}

    def start(self) -> Json:
        """Starts the agents, and measures what they cost while nothing fails."""
        site, plan = self.site, self.agents.plan
        empty, began = site.memory_kib(), time.monotonic()
        self.agents.start()
        start_s = time.monotonic() - began
        time.sleep(plan.idle_s / 3)  # for the last events of the start
        cpu_s, began = site.cpu_s(), time.monotonic()
        time.sleep(plan.idle_s)
        self.idle_cores = sum(growth(cpu_s, site.cpu_s()).values()) / (time.monotonic() - began)
        memory = growth(empty, site.memory_kib())
        self.agents.send("publish")
        return self.row("start", self.agents.check(), start_s=start_s, idle_cores=self.idle_cores,
                        agent_kib=sum(memory.values()) / plan.agents,
                        front_kib=sum(memory[name] for name in site.fronts) / plan.agents)

    def disturb(self, step: str, name: str, gracefully: bool, notes: bool = False) -> Json:
        """Ends a process, and writes the configuration while its agents move. `notes`: and then in every group."""
        site, agents = self.site, self.agents
        index = list(site.fronts).index(name) if name in site.fronts else None
        cpu_s, began = site.cpu_s(), time.time()
        site.end(name, gracefully)
        agents.send("publish")
        moved = agents.wait_for(f"the agents after '{step}'",
                                lambda status: status.all_up and not (index is not None and status.at[index]))
        used_s = sum(growth(cpu_s, site.cpu_s()).values()) - self.idle_cores * (time.time() - began)
        if notes:
            agents.send("note")
        checked = agents.check()
        # If no agent lost a stream, only the check shows that the cluster serves them again.
        back = checked.up_since_s if checked.up_since_s > began and step != "kill the leader" else time.time()
        moves = moved.counts["moves"] - self.counted["moves"]
        cost = {"cpu_us": 1e6 * used_s / moves} if moves and used_s > 0 else {}
        return self.row(step, checked, back_s=back - began, **cost)

    def churn(self) -> None:
        """Starts a second fleet under another prefix, kills it, and waits until its leases have expired."""
        plan = Plan(max(1, self.agents.plan.agents // CHURN_SHARE), CHURN_TTL_S, rate=0, prefix=f"{PREFIX}churn/")
        with agents_of(self.site, plan) as passing:
            passing.start()
        eventually(lambda: not self.site.ctl("get", "--prefix", "--limit=1", f"{plan.prefix}groups/").get("kvs"),
                   self.agents.plan.patience_s, 0.2)

    def compact(self) -> Iterator[Json]:
        name = next(iter(self.site.fronts))
        self.churn()
        self.site.compact()
        yield self.disturb(f"compact, kill {name}", name, gracefully=False, notes=True)
        self.site.start(name)

    def kill(self) -> Iterator[Json]:
        leader = self.site.leader()
        self.killed = next(name for name in self.site.fronts if name != leader)
        yield self.disturb(f"kill {self.killed}", self.killed, gracefully=False)
        self.site.start(self.killed)

    def restart(self) -> Iterator[Json]:
        for name in self.site.fronts:
            if name != self.killed:
                yield self.disturb(f"restart {name}", name, gracefully=True)
                self.site.start(name)

    def leader(self) -> Iterator[Json]:
        yield self.disturb("kill the leader", self.site.leader(), gracefully=False)


def rehearse(site: Site, plan: Plan, steps: Sequence[str], on_row: Callable[[Json], object]) -> list[str]:
    """Runs COMPACT, or the steps in the order of STEPS. Returns the failures that the agents report at the end."""
    if COMPACT in steps:
        leader = site.leader()  # it goes last, so that it is not killed
        site.fronts = dict(sorted(site.fronts.items(), key=lambda front: front[0] == leader))
        plan = dataclasses.replace(plan, program=(*plan.program, "--same-target"))
    with agents_of(site, plan) as agents:
        rehearsal = Rehearsal(site, agents)
        on_row(rehearsal.start())
        for step, rows in zip((COMPACT, *STEPS),
                              (rehearsal.compact, rehearsal.kill, rehearsal.restart, rehearsal.leader)):
            for row in rows() if step in steps else ():
                on_row(row)
        return agents.end()


def cell(value: float | None) -> str:
    return f"{value:,}" if isinstance(value, int) else number(value)


def describe(row: Json) -> str:
    return f"{row['step']}: " + ", ".join(f"{name} {cell(value)}" for name, value in row.items() if name != "step")


def report(rows: Sequence[Json]) -> str:
    start = rows[0]
    return (table(["Step", *COLUMNS.values()], [[row["step"], *(cell(row.get(name)) for name in COLUMNS)]
                                                for row in rows])
            + f"\n\nThe start took {number(start['start_s'])} s. The idle fleet took {number(start['idle_cores'])} "
            f"cores of the servers, and {number(start['agent_kib'])} KiB per agent, "
            f"{number(start['front_kib'])} of them where it connects.")
