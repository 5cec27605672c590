"""Defines what is measured: workloads, layouts, and which of them are compared."""

import math
from argparse import Namespace
from dataclasses import dataclass, replace

from measure.rounds import Json

from .core_rows import ROWS, Clients, Row

MODES = ("linearizable", "bounded", "serializable")
PARTS = ("reads", "proxies", "mixes", "lists", "watches", "puts", "haproxy", "etcd", "calibration", "cores")
ONE_CORE = ("emulated", "pinned")  # the kinds of machines on which every server has one core
LIST_KEYS = 100
WATCHED_KEYS = 10
FAN_OUT = 1000  # watchers of each key, for each generator; with 200, the leader's puts limit the rate
TABLE_LEARNERS = 5
GRANT_MARGIN = 320  # reads from each proxy to each node; a node first grants 256, and lowers that only slowly
WATCH_PROXIES = (2, 8)
PROXY_SHARE_WITH_WRITES = 1 / 2  # of --proxy-cap; the nodes, which all apply every write, get the rest
HAPROXY_SHARE = 1 / 4  # of --proxy-cap; the learners behind HAProxy get the rest


@dataclass(frozen=True)
class Workload:
    part: str
    name: str  # of its row, with the unit
    options: tuple[str, ...]  # of coppice-loadgen run
    writes: bool = False
    proxies_per_node: float = 4  # enough one-core proxies to keep a one-core node busy
    in_flight: int = 1000  # requests of the closed loop, at least; see Cell.in_flight


def mix(percent: int, proxies_per_node: float) -> Workload:
    return Workload("mixes", f"requests/s, {{mode}} reads with {percent}% writes",
                    ("mixed", f"--read-ratio={1 - percent / 100:g}"), True, proxies_per_node)


WORKLOADS = {
    "read-only": Workload("reads", "{mode} reads/s", ("range",)),
    "99/1": mix(1, 3.5), "95/5": mix(5, 2.5), "80/20": mix(20, 1.5),
    "lists": Workload("lists", f"lists/s of {LIST_KEYS} keys", ("list", f"--list-keys={LIST_KEYS}"), False, 2.5, 200),
    "watches": Workload("watches", "watch events/s",
                        ("watch", f"--keys={WATCHED_KEYS}", f"--watchers={WATCHED_KEYS * FAN_OUT}"), True, 1, 16),
    "puts": Workload("puts", "puts/s", ("put",), True),
}


def counted(count: int, singular: str, plural: str = "") -> str:
    return f"{count} {singular if count == 1 else plural or singular + 's'}"


@dataclass(frozen=True)
class Layout:
    front: str  # the role to which clients connect
    voters: int  # or etcd's members
    learners: int = 0
    proxies: int = 0  # or HAProxy processes

    @property
    def processes(self) -> dict[str, int]:
        """The number of each role, in the order of their start."""
        counts = {"etcd" if self.front == "etcd" else "voter": self.voters, "learner": self.learners,
                  "haproxy" if self.front == "haproxy" else "proxy": self.proxies}
        return {role: count for role, count in counts.items() if count}

    @property
    def name(self) -> str:
        nodes = counted(self.learners, "learner")
        return {"proxy": f"{nodes}, {counted(self.proxies, 'proxy', 'proxies')}", "haproxy": f"{nodes} behind HAProxy",
                "etcd": "etcd"}.get(self.front, f"{counted(self.voters, 'voter')}, {nodes}")


@dataclass(frozen=True)
class Cell:
    """Cell is one workload on one layout. Each round gives it one sample."""

    part: str
    layout: Layout
    mix: str
    mode: str
    machines: str
    # Only in the part cores, where `mix` names the row:
    one_core: bool = False  # of each server of the role `front`
    baseline: bool = False  # it runs the servers of --against

    @property
    def core_row(self) -> Row | None:
        return ROWS.get(self.mix)

    @property
    def clients(self) -> Clients | None:
        row = self.core_row
        return (row.one_core if self.one_core else row.clients) if row else None

    @property
    def cpu_only(self) -> bool:
        return bool(self.core_row and self.core_row.cpu_only)

    @property
    def workload(self) -> Workload:
        row = self.core_row
        return Workload("cores", row.title, row.options, row.flushes) if row else WORKLOADS[self.mix]

    @property
    def row(self) -> str:
        return self.core_row.title if self.core_row else self.workload.name.format(mode=self.mode).capitalize()

    @property
    def name(self) -> str:
        return f"{self.mix}, " * bool(self.core_row) + self.layout.name + (
            ", one core" * self.one_core + ", baseline" * self.baseline)

    @property
    def in_flight(self) -> int:
        """For each core that clients connect to. It fills every node's grant."""
        fills_nodes = self.layout.front == "proxy" and self.workload.part in ("reads", "mixes")
        return max(self.workload.in_flight, fills_nodes * GRANT_MARGIN * (self.layout.voters + self.layout.learners))

    @property
    def demand(self) -> float:
        """The cores that its servers and its generator can keep busy, with a margin."""
        nodes, proxies = self.layout.voters + self.layout.learners, self.layout.proxies
        if self.core_row and not self.one_core:
            return self.core_row.demand
        if self.layout.front == "proxy" and not self.workload.writes:
            nodes = min(nodes, proxies // 2 + 2)
        elif self.layout.front == "haproxy" and not self.workload.writes:
            nodes = self.layout.learners + 1
        return 1.65 * (nodes + proxies)

    @property
    def fields(self) -> Json:
        """The fields that identify its samples in a report."""
        return {"part": self.part, "learners": self.layout.learners, "proxies": self.layout.proxies,
                "front": self.layout.front, "mix": self.mix, "mode": self.mode, "machines": self.machines,
                **({"one_core": self.one_core, "baseline": self.baseline} if self.core_row else {})}

    def samples(self, report: Json) -> list[Json]:
        return [sample for sample in report["samples"] if self.fields.items() <= sample.items()]


def proxied(args: Namespace, learners: int, workload: Workload) -> Layout:
    """The leader serves few reads, so it needs no proxies."""
    enough = math.ceil(workload.proxies_per_node * max(1, args.voters - 1 + learners))
    return Layout("proxy", args.voters, learners, args.proxies or enough)


def table_learners(args: Namespace) -> int:
    return TABLE_LEARNERS if args.machines in ONE_CORE and TABLE_LEARNERS in args.learners else int(max(args.learners))


def core_cells(args: Namespace, name: str) -> list[Cell]:
    """Returns the layouts and systems of one row of the part cores."""
    row = ROWS[name]
    has_proxy = row.front == "proxy"
    layout = Layout(row.front, min(args.voters, 3) if has_proxy else args.voters,
                    table_learners(args) if row.learners is None else row.learners, int(has_proxy))
    machines = "emulated" if args.machines in ONE_CORE and not row.cpu_only else "unlimited"
    ours = [Cell("cores", layout, name, row.mode, machines)]
    ours += [replace(ours[0], one_core=True)] * bool(row.one_core)
    with_etcd = "etcd" in args.parts and not has_proxy and not row.cpu_only
    return [*ours, *(replace(cell, baseline=True) for cell in ours if args.against),
            *(replace(cell, layout=Layout("etcd", args.etcd_members)) for cell in ours if with_etcd)]


def row_cells(args: Namespace, name: str, mode: str) -> list[Cell]:
    """Returns the layouts of one workload. Only the curve has every number of learners."""
    workload, one_core = WORKLOADS[name], args.machines in ONE_CORE
    is_curve = (name, mode) == ("read-only", args.modes[0])
    most = table_learners(args)
    counts = sorted({0, *(args.learners if is_curve else workload.part == "mixes" and args.mix_learners or [most])})
    layouts = [proxied(args, count, workload) for count in counts]
    if name == "watches" and not args.proxies:  # proxies do the fan-out
        layouts = [Layout("proxy", args.voters, most, count) for count in WATCH_PROXIES]
    found = [(workload.part, layout) for layout in layouts]
    if workload.part in args.parts or name == "read-only":
        balanced = counts if one_core and is_curve else [most] * bool(args.only or not one_core)
        found += [("haproxy", Layout("haproxy", args.voters, count, args.proxies or math.ceil(count / 2)))
                  for count in balanced if count]
        found += [("etcd", Layout("etcd", args.etcd_members))]
    return [Cell(part, layout, name, mode, args.machines) for part, layout in found if part in args.parts]


def calibration(args: Namespace, machines: str) -> list[Cell]:
    """A lone voter's reads and puts, and the cost of a read that a proxy forwards."""
    loads = [(Layout("voter", 1), "read-only"), (Layout("voter", 1), "puts"), (Layout("proxy", 1, 0, 1), "read-only")]
    return [Cell("calibration", *load, args.modes[0], machines) for load in loads if "calibration" in args.parts]


def groups(args: Namespace) -> list[list[Cell]]:
    """Returns all cells. Those of a group are measured at once if they are emulated, and otherwise in turn."""
    curve, *rows = (row_cells(args, name, mode) for name, workload in WORKLOADS.items() if name != "puts"
                    for mode in args.modes[:None if name == "read-only" or "bounded" in args.only else 1]
                    if "{mode}" in workload.name or mode == args.modes[0])
    proxies = [Cell("proxies", Layout("proxy", args.voters, max(args.learners), count), "read-only", args.modes[0],
                    args.machines) for count in sorted(set(args.proxy_counts)) if "proxies" in args.parts]
    # The lone emulated voters share the caches with the curve's servers, as each of those does.
    found = [calibration(args, "pinned"), curve + calibration(args, "emulated"), proxies, *rows]
    if "cores" in args.parts:
        found += [core_cells(args, name) for name in args.rows]
    return [group for group in found if group]


def rounds(args: Namespace, group: list[Cell]) -> int:
    """The layouts that are measured with the curve share its rounds, so that they stay comparable."""
    has_curve = any((cell.part, cell.mode) == ("reads", args.modes[0]) for cell in group)
    return int(max(args.rounds, has_curve and args.curve_rounds or 0))


def cells(args: Namespace) -> list[Cell]:
    return [cell for group in groups(args) for cell in group]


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
