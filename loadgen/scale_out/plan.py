"""Defines what is measured: workloads, layouts, and each process's CPU cap."""

from argparse import Namespace
from dataclasses import dataclass

from measure.rounds import Json

MODES = ("linearizable", "bounded", "serializable")
PARTS = ("reads", "mixes", "lists", "watches", "puts", "haproxy", "etcd")
LIST_KEYS = 100
WATCHED_KEYS = 10
FAN_OUT = 1000  # watchers of each key, for each generator; with 200, the leader's puts limit the rate
PROXY_SHARE_WITH_WRITES = 1 / 2  # of --proxy-cap; the nodes, which all apply every write, get the rest
HAPROXY_SHARE = 1 / 4  # of --proxy-cap; the learners behind HAProxy get the rest


@dataclass(frozen=True)
class Workload:
    part: str
    name: str  # of its row, with the unit
    options: tuple[str, ...]  # of coppice-loadgen run
    guess: float  # the first rate to try, for each core of the servers
    writes: bool = False


WORKLOADS = {
    "read-only": Workload("reads", "{mode} reads/s", ("range",), 40_000),
    "95/5": Workload("mixes", "requests/s, {mode} reads with 5% writes", ("mixed", "--read-ratio=0.95"), 18_000, True),
    "80/20": Workload("mixes", "requests/s, {mode} reads with 20% writes", ("mixed", "--read-ratio=0.8"), 6000, True),
    "lists": Workload("lists", f"lists/s of {LIST_KEYS} keys", ("list", f"--list-keys={LIST_KEYS}"), 5000),
    "watches": Workload("watches", "watch events/s", ("watch", f"--keys={WATCHED_KEYS}",
                                                      f"--watchers={WATCHED_KEYS * FAN_OUT}"), 500_000, True),
}


@dataclass(frozen=True)
class Layout:
    front: str  # the role to which clients connect: proxy, haproxy or etcd
    learners: int = 0

    @property
    def name(self) -> str:
        nodes = f"{self.learners} learner{'s' * (self.learners > 1)}" if self.learners else "Voters alone"
        return {"proxy": f"{nodes} behind proxies", "haproxy": f"{nodes} behind HAProxy", "etcd": "etcd"}[self.front]


@dataclass(frozen=True)
class Cell:
    """Cell is one workload on one layout. Each round gives it one sample."""

    layout: Layout
    mix: str
    mode: str

    @property
    def workload(self) -> Workload:
        return WORKLOADS[self.mix]

    @property
    def row(self) -> str:
        return self.workload.name.format(mode=self.mode).capitalize()

    @property
    def fields(self) -> Json:
        """The fields that identify its samples in a report."""
        return {"part": self.workload.part if self.layout.front == "proxy" else self.layout.front,
                "learners": self.layout.learners, "mix": self.mix, "mode": self.mode}

    def samples(self, report: Json) -> list[Json]:
        return [sample for sample in report["samples"] if self.fields.items() <= sample.items()]


def cells(args: Namespace) -> list[Cell]:
    """Returns the matrix, row by row. Only the first row, the main curve, has every number of learners."""
    most, found = max(args.learners), []
    for mix, workload in WORKLOADS.items():
        for mode in args.modes if "{mode}" in workload.name else args.modes[:1]:
            counts = (args.learners if (mix, mode) == ("read-only", args.modes[0])
                      else workload.part == "mixes" and args.mix_learners or [most])
            layouts = [Layout("proxy", count) for count in sorted({0, *counts}) if workload.part in args.parts]
            if layouts or mix == "read-only":
                layouts += [Layout("haproxy", most)] * ("haproxy" in args.parts and most > 0)
                layouts += [Layout("etcd")] * ("etcd" in args.parts)
            found += [Cell(layout, mix, mode) for layout in layouts]
    return found


def processes(args: Namespace, layout: Layout) -> dict[str, int]:
    """Returns the number of processes of each role."""
    if layout.front == "etcd":
        return {"etcd": args.etcd_members}
    return {"voter": args.voters, "learner": layout.learners, layout.front: args.proxies}


def total_cores(args: Namespace) -> float:
    return float((args.voters + max(args.learners)) * args.cap + args.proxies * args.proxy_cap)


def caps(args: Namespace, layout: Layout, writes: bool) -> dict[str, float]:
    """Returns the cores of one process of each role, or nothing without caps. Along the curve only the number of
    learners changes. HAProxy's layout and etcd have the total of the curve's last point."""
    if args.cap >= 1:
        return {}
    if layout.front == "etcd":
        return {"etcd": total_cores(args) / args.etcd_members}
    proxy = args.proxy_cap * (PROXY_SHARE_WITH_WRITES if writes else 1)
    node = (total_cores(args) - args.proxies * proxy) / (args.voters + max(args.learners))
    if layout.front == "proxy":
        return {"voter": node, "learner": node, "proxy": proxy}
    haproxy = args.proxy_cap * HAPROXY_SHARE
    return {"voter": node, "learner": node + args.proxies * (proxy - haproxy) / layout.learners, "haproxy": haproxy}
