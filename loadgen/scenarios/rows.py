"""The rows of the benchmarks, in the order in which they run: the most important first."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from measure.rounds import Sample
from measure.stats import ROUNDS_FEW, ROUNDS_MIN
from measure.systems import Store

from . import attach, breadth, everyday, joining, limits, samples
from .samples import WRITTEN, Keys, Load
from .setups import Plan, Setup, in_front, many_loops, only_etcd, shaped, two_regions

Measure = Callable[[Store, Plan], Sample]
PROXY = "proxy"  # the side of a feature's row that goes through a proxy
PEER_PROXY = "peer-proxy"  # its control, if the peer is another build


@dataclass(frozen=True)
class Row:
    name: str
    label: str  # may name fields of Plan, in braces
    setup: Setup
    measure: Measure  # of Coppice and of its peer
    keys: Keys | None = None  # written before the first round
    beside: Mapping[str, Measure] = field(default_factory=dict)  # further sides, which are given Coppice
    value: str = "cpu_us"  # the main figure of its samples
    rounds: int = ROUNDS_MIN  # in a default run; 1 is for a value that is exact
    at_peer: Mapping[str, Measure] = field(default_factory=dict)  # sides that are given the peer, "peer" included
    note: str = ""  # printed below its table in the detailed report

    def rounds_in(self, plan: Plan) -> int:
        """A plan with more rounds than the default gives them to every row that is not exact."""
        return plan.rounds if plan.rounds > ROUNDS_MIN and self.rounds > 1 else min(plan.rounds, self.rounds)


@dataclass(frozen=True)
class Section:
    name: str
    seconds: int  # about how long it takes by default on two cores
    rows: tuple[Row, ...]


TIERS, TRIO, SINGLE, LARGE = shaped(5, 5, 2), shaped(3, 1, 2), shaped(1, 0, 0), shaped(1, 0, 0)
LOCAL_WATCHES = shaped(5, 5, 2, listener_options="?watch-start=local")
HOT, SPREAD, WATCHED = Keys("hot/", 1), Keys("spread/", 10_000), Keys("watched/", 1)
SPREAD_READS = Load("range", SPREAD, 1000, 100)
PAGES = Load("pages", Keys("pages/", 50_000, 1024), operations=1)
ATTACHING, CUTOVER = attach.Disturbance(attach.attaching), attach.Disturbance(attach.cutover)


def read(name: str, label: str, load: Load) -> Row:
    return Row(name, label, TIERS, load.measure, load.keys, {"floor": load.floor})


def latency(name: str, label: str, rate: str, tier: str | None = None) -> Row:
    load = Load("range", SPREAD, connections=100, rate=rate, tier=tier)
    return Row(name, label, TIERS, load.measure, SPREAD, value="p99_ms")


def watch(name: str, label: str, keys: Keys, *flags: str, setup: Setup = TIERS) -> Row:
    return Row(name, label, setup, Load("watch-open", keys, connections=10, operations=1500, flags=flags).measure)


def front(name: str, label: str, measure: attach.Measure, value: str, keys: Keys | None = None) -> Row:
    return Row(name, label, in_front, measure, keys, value=value, at_peer={"proxied": attach.proxied(measure)})


def feature(setup: Setup, one: breadth.Feature) -> Row:
    return Row(one.name, one.label, setup, one.measure, one.keys, {PROXY: one.proxied} if one.proxied else {},
               "cpu_ms", ROUNDS_FEW)


def everyday_rows(name: str, layout: str, setup: Setup) -> list[Row]:
    """The idle row is the first, so that it pays for no flush of the others' writes."""
    def row(load: str, text: str, measure: Measure, keys: Keys | None = None) -> Row:
        return Row(f"{name}-{load}", f"{layout}, {text}", setup, measure, keys, value="cpu_ms_s", rounds=ROUNDS_FEW)

    return [row("idle", "idle", everyday.idle),
            row("low", "{low_rate:,} requests/s", partial(everyday.mixed, "low_rate"), everyday.KEYS),
            row("high", "{high_rate:,} requests/s", partial(everyday.mixed, "high_rate"), everyday.KEYS)]


def paged_list(store: Store, plan: Plan) -> Sample:
    return {"cpu_ms": PAGES.measure(store, plan)["cpu_us"] / 1000}


SECTIONS = (
    Section("reads", 380, (
        read("read", "Read of one key", Load("range", HOT, 1000, 100)),
        read("read-learners", "Read of one key, directly at learners", Load("range", HOT, 1000, 100, tier="learner")),
        Row("tool", "Read by etcd's `benchmark` tool, through proxies", TIERS, partial(samples.tool_reads, "proxy")),
        Row("tool-learners", "Read by etcd's `benchmark` tool, directly at learners", TIERS,
            partial(samples.tool_reads, "learner"),
            note="etcd's `benchmark` tool reads one key 60,000 times and does not check the values. It opens 100 "
                 "sockets to every endpoint:\n500 to etcd or the learners, and 200 to the proxies. Its rows include "
                 "the cost of connecting."),
        read("read-connections", "Read of one key, 1,000 connections", Load("range", HOT, 1000, 1000)),
        read("read-one", "Read of one key, one client", Load("range", HOT)),
        read("read-spread", "Read among 10,000 keys", SPREAD_READS),
        read("read-bounded", "Bounded read among 10,000 keys",
             Load("range", SPREAD, 1000, 100, ("--consistency", "bounded"))),
        read("read-batch", "One get in a transaction of 100", Load("batch", SPREAD, 32, 16)),
        read("list", "List of 5 MB", Load("list", Keys("large/", 500, 10_000), 4, 4)))),
    Section("latency", 85, (
        latency("latency-low", "{low_rate:,}, through proxies", "low_rate"),
        latency("latency-high", "{high_rate:,}, through proxies", "high_rate"),
        latency("latency-low-learners", "{low_rate:,}, at learners", "low_rate", "learner"),
        latency("latency-high-learners", "{high_rate:,}, at learners", "high_rate", "learner"))),
    Section("watches", 55, (
        watch("watch", "Opening a watch on a shared key", WATCHED),
        watch("watch-keys", "Opening a watch on its own key", Keys("each/", 1500)),
        watch("watch-now", "Opening a watch without a start revision", WATCHED, "--from-now"),
        Row("fan-out", "Delivering an event to one of 1,000 watchers", TIERS,
            Load("fan-out", WATCHED, connections=100, watchers=1000).measure))),
    # Writes are the last rows on these clusters, so that no other row pays for flushing them.
    Section("writes", 130, (
        Row("keepalive", "Lease keep-alive", TIERS, Load("keepalive", Keys("lease/", 500), 1000, 100).measure),
        Row("put-one", "Put, one client", TIERS, Load("put", WRITTEN).measure, WRITTEN),
        Row("put", "Put, in a short burst", TIERS, Load("put", WRITTEN, 1000, 100).measure, WRITTEN))),
    Section("local-watches", 20, (
        watch("watch-local", "Opening a watch without a start revision, with `watch-start=local`", WATCHED,
              "--from-now", setup=LOCAL_WATCHES),)),
    Section("everyday", 240, tuple(row for name, (layout, setup) in everyday.LAYOUTS.items()
                                   for row in everyday_rows(name, layout, setup))),
    Section("breadth", 520, tuple(feature(group.setup, one) for group in breadth.GROUPS for one in group.features)),
    Section("scale-out", 5400, ()),  # runs scale_out/benchmark.py instead of rows
    Section("failover", 110, (
        Row("outage", "Write outage when the leader hangs, s", TRIO, samples.outage, value="seconds"),)),
    Section("sustained", 450, (
        Row("put-sustained", "Put, sustained with flushes and compaction", shaped(3, 1, 1), samples.sustained_puts,
            WRITTEN,
            note="The sustained put compares three voters, a learner and a proxy with three etcd members. Each round "
                 "has 300,000 puts\nto 100,000 keys and three compactions, and counts CPU until the background work "
                 "has ended."),)),
    Section("footprint", 20, (
        Row("cold-start", "Cold start to the first put, s", SINGLE, samples.cold_start, value="seconds"),
        Row("idle-memory", "Idle memory, MiB", SINGLE, samples.idle_memory, value="mib"),
        Row("program-size", "Stripped program and its libraries, MiB", SINGLE, samples.program_size, value="mib",
            rounds=1))),
    Section("large", 210, (
        Row("compaction", "Compact 300,000 versions and defragment, CPU ms", LARGE, samples.compaction,
            value="cpu_ms"),
        Row("pages", "List 50,000 values of 1 KiB in pages of 500, CPU ms", LARGE, paged_list, PAGES.keys,
            value="cpu_ms"),
        Row("restart", "Restart with a million keys, to the first read, s", LARGE, samples.restart,
            samples.MILLION, value="seconds"),
        Row("du", "Count a million keys, CPU ms", LARGE, samples.key_usage, samples.MILLION,
            value="cpu_ms"))),
    Section("joining", 880, (
        Row("join", "A learner joins and restarts", joining.restored, joining.join, value="seconds"),
        Row("disk-writes", "Bytes written per byte put, for scattered updates with compactions", joining.restored,
            joining.disk_writes, value="written", rounds=ROUNDS_FEW))),
    Section("loops", 30, (
        Row("read-loops", "Read with 32 event loops in each proxy, against one loop", many_loops,
            SPREAD_READS.measure, SPREAD),)),
    Section("tls", 20, (
        Row("handshake", "Mutual TLS handshake", shaped(1, 0, 0, tls=True), samples.handshakes),)),
    Section("limits", 70, (
        Row("noisy", "Slowdown of reads beside a noisy client",
            limits.one_limited_user, limits.beside_noisy, value="slowdown"),)),
    Section("read-leases", 65, (
        Row("far-reader", "Read from a distant region", two_regions, samples.far_reader, samples.LEASED,
            {"leased": samples.leased_far_reader}, value="p50_ms"),)),
    Section("attach", 430, (
        front("attach-reads", "etcd's cores at {low_rate:,} reads/s", attach.paced(SPREAD_READS, 1), "etcd_cores",
              SPREAD),
        front("attach-tenfold", "etcd's cores at ten times that rate", attach.paced(SPREAD_READS, 10), "etcd_cores",
              SPREAD),
        front("attach-total", "Total CPU per read at full load, µs", SPREAD_READS.measure, "cpu_us", SPREAD),
        front("attach-watchers", "etcd's CPU per write with 10,000 watchers, ms", attach.fan_out, "etcd_ms"),
        front("attach-delay", "Event delay at {low_rate:,} writes/s, p99, ms", attach.watch_delay, "p99_ms"),
        front("attach-lag", "Lag behind a direct watcher, p99, ms", attach.watch_lag, "p99_ms"),
        Row("attach-load", "Direct put to etcd while Coppice attaches, p99, ms", only_etcd(1), ATTACHING.during,
            attach.GIGABYTE, value="p99_ms", at_peer={"peer": ATTACHING.without},
            note="For the direct put, one voter copies 1 GB from one etcd member that takes 200 puts/s. They share "
                 "a disk. In this row and the cutover's, etcd alone is measured for as long as Coppice took."),
        Row("attach-cutover", "Longest put during a cutover with 10,000 leases, ms", only_etcd(3), CUTOVER.during,
            attach.LEASES, value="max_ms", at_peer={"peer": CUTOVER.without}))),
)
ROWS = {row.name: row for section in SECTIONS for row in section.rows}
SCALE_OUT = "scale-out"
ORDER = [name for section in SECTIONS for name in [row.name for row in section.rows] or [SCALE_OUT]]


def names_in(*sections: str) -> list[str]:
    return [row.name for section in SECTIONS if section.name in sections for row in section.rows]


def abridged(names: Sequence[str]) -> list[str]:
    """Replaces the names of all of a section's rows, if it has several, by the section's."""
    whole = {row.name: section.name for section in SECTIONS for row in section.rows
             if len(section.rows) > 1 and all(other.name in names for other in section.rows)}
    return list(dict.fromkeys(whole.get(name, name) for name in names))
