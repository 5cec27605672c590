"""Measures capacity with a closed loop, and latency at 70% of it, as learners and proxies are added.

On one machine every server has one core: a real one if there are enough, and otherwise an emulated one. With --hosts
the servers and generators run on your machines, over ssh. The parts:

  reads        single keys, behind proxies; the first consistency with every number of learners
  proxies      the same with the most learners, and every number of proxies
  mixes        reads with 1%, 5% and 20% writes, including compaction
  lists        ranges of 100 keys
  watches      events for 1,000 watchers of each key
  haproxy      reads and the other chosen workloads, on learners behind HAProxy
  calibration  a lone voter on a real core and on an emulated one
  etcd         reads and the other chosen workloads, on etcd; on one machine it implies --cap, which needs root
  puts         put latency beside a saturating load of reads; runs only if --only names it
  cores        servers with 16 cores each, or whole hosts; runs only if --only names it, or some of its rows:
                 mix20, mix20-bounded, mix5-bounded   reads with 20% or 5% writes, at the learners
                 put-rate, txn-rate                   puts, and Kubernetes' transactions, at the leader
                 put-cpu                              each thread's CPU time per put, on real cores
                 proxy-reads, proxy-events            reads and watch events of one proxy

It writes run.json, README.md and plots to results/NAME, in the checkout or, if installed, in the current folder.
On two idle cores, the default run takes about half an hour, and the curve alone under ten minutes:

  coppice-loadgen run read-scale-out --only linearizable --no-latency
"""

import argparse
import math
import os
import time
from collections.abc import Sequence

from cluster import PORT_SPAN

from . import core_rows, dilation, hosts_file, machines, plan
from .core_rows import ROWS
from .hosts_file import Entry
from .plan import MODES, PARTS

KEYS = 100_000
CAP = 0.04
PROXY_CAPS = 20  # all proxies together, in caps of a node
LIMIT_MS, CAPPED_LIMIT_MS = 100, 250
FIT_SHARE = 0.6  # of the machine, for all servers
LEARNERS, PROXY_COUNTS = [2, 5, 10], [1, 4, 8, 16]  # with one core each
# The defaults on real and on emulated machines, where a second takes about a minute.
DURATIONS = {"rounds": (5, 1), "seconds": (2, 1), "mix_seconds": (4, 1), "warmup": (0.7, 0.25), "settle": (10, 1.25),
             "event_rate": core_rows.EVENT_RATES}
NUMBERS = (
    ("--rounds", int, None, "samples of each figure"), ("--keys", int, None, f"in the store; default {KEYS}"),
    ("--curve-rounds", int, None, "samples of each figure on the curve of learners, if more than --rounds"),
    ("--mix-keys", int, None, "in the store for writes; default: --keys"), ("--value-size", int, 256, "in bytes"),
    ("--seconds", float, None, "measured in a read-only closed loop, and half as many in the open one"),
    ("--mix-seconds", float, None, "the same with writes"), ("--warmup", float, None, "seconds before each loop"),
    ("--settle", float, None, "further seconds before the closed loop, for the routing"),
    ("--in-flight", int, None, "requests of the closed loop; by default enough to reach every node"),
    ("--factor", int, None, "emulate machines that are so many times slower; by default, the idle cores decide"),
    ("--cores", int, None, f"of each server in the part cores; default {core_rows.CORES}"),
    ("--row-seconds", float, None, "measured in each row of the part cores; by default, enough for a flush"),
    ("--event-rate", int, None, "watch events/s that the row proxy-events offers to each core"),
    ("--voters", int, None, "default 5"),
    ("--proxies", int, None, "by default enough for each layout, or 2 with --cap"),
    ("--put-learners", int, None, "of the part puts; default 3"),
    ("--p99-ms", float, None, f"the report marks a higher p99; default {LIMIT_MS}, or {CAPPED_LIMIT_MS} with caps"),
    ("--cap", float, None, f"a CPU quota for each voter and learner, such as {CAP}; 1 turns all limits off"),
    ("--proxy-cap", float, None, f"cores of each proxy; by default they share {PROXY_CAPS} times --cap"),
    ("--connections", int, None, "of each generator; by default 2 per proxy, about 10 with --cap, or 100 with --hosts"),
    ("--threads", int, None, "of each generator; default 1, or one for each core of a host with no other role"),
    ("--base-port", int, None, f"each cluster uses up to {PORT_SPAN} ports from here; by default, free ones"),
    ("--minutes", float, None, "after this time, start only first rounds; --resume adds the others"))


def numbers(text: str) -> list[int]:
    found = [int(word) for word in text.split(",")]
    if min(found) < 0:
        raise ValueError(text)
    return found


def make_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="coppice-loadgen run read-scale-out", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--name", default=time.strftime("read-scale-out-%Y%m%d-%H%M"), help="a folder in results/, or a full path")
    add("--resume", action="store_true", help="continue the run --name, and measure its disturbed figures again")
    add("--hosts", metavar="FILE", help="lines of ROLE[,ROLE] [USER@]HOST [address=IP] [bin=DIR] [data=DIR]; the roles "
                                        f"are {', '.join(hosts_file.ROLES)}")
    add("--ssh-config", metavar="FILE", help="instead of ~/.ssh/config")
    add("--check", action="store_true", help="check and list the hosts, and start no server")
    add("--only", default="", metavar="WORD[,WORD]",
        help=f"parts, rows or consistencies ({', '.join(MODES)}; default: the first two); without a part, reads")
    add("--learners", type=numbers, metavar="N[,N]",
        help="of the curve, besides 0; default 2,5,10; with --cap 1 to 5; with --hosts 1 to all")
    add("--mix-learners", type=numbers, metavar="N[,N]", help="of mixes, besides 0; default 5, or the most")
    add("--proxy-counts", type=numbers, metavar="N[,N]",
        help="of the part proxies; default 1,4,8,16, or 1 to all hosts")
    add("--against", metavar="BIN_DIR", help="in the part cores, also measure the servers in this folder of each host")
    add("--quick", action="store_true",
        help=f"in the part cores, take short samples, with {core_rows.QUICK_KEYS} keys and small memtables")
    add("--no-latency", action="store_true", help="run only the closed loops")
    for flag, kind, default, text in NUMBERS:
        if both := DURATIONS.get(flag[2:].replace("-", "_")):
            text += f"; default {both[0]}, or {both[1]} if emulated" + " (in slowed time)" * (kind is float)
        add(flag, type=kind, default=default, metavar="N", help=text + (f"; default {default}" if default else ""))
    add("--fit-cap", action="store_true", help=f"lower the caps to {FIT_SHARE:.0%}% of this machine's cores in total")
    return parser


def validate(args: argparse.Namespace) -> None:
    for flag, *_ in NUMBERS:
        value = getattr(args, flag[2:].replace("-", "_"))
        if value is not None and not (0 < value < math.inf or value == 0 and flag in ("--warmup", "--settle")):
            raise ValueError(f"{flag} must be above 0")
    for flag, value, low, high in (("--cap", args.cap, 0.001, 1), ("--value-size", args.value_size, 64, 1 << 20),
                                   ("--factor", args.factor, 1, 1000), ("--cores", args.cores, 2, dilation.CORES_MAX),
                                   ("--base-port", args.base_port, 1024, 65536 - PORT_SPAN)):
        if value and not low <= value <= high:
            raise ValueError(f"{flag} must be from {low} to {high}")
    if args.hosts and (args.voters or args.proxies):
        raise ValueError("--voters and --proxies cannot be combined with --hosts, whose file sets them")
    words = set(args.only.split(",")) - {""}
    if unknown := words - set(known := (*PARTS, *ROWS, *MODES)):
        raise ValueError(f"--only: there is no {', '.join(sorted(unknown))}; choose from {', '.join(known)}")
    if args.hosts and args.cores:
        raise ValueError("--cores cannot be combined with --hosts, where servers use all cores")
    if (args.against or args.quick or args.cores or args.row_seconds) and not words & {"cores", *ROWS}:
        raise ValueError("--against, --quick, --cores and --row-seconds need --only cores, or some of its rows")
    if 0 in (args.proxy_counts or ()):
        raise ValueError("--proxy-counts must be above 0")


def choose_parts(args: argparse.Namespace) -> None:
    """Also sets the kind of machines, as far as the options decide it."""
    words = set(args.only.split(",")) - {""}
    if not args.hosts and ("etcd" in words or args.fit_cap or args.proxy_cap):
        args.cap = args.cap or CAP
    one_core = not (args.hosts or args.cap)
    if not one_core and (args.factor or "calibration" in words):
        raise ValueError("--factor and the part calibration cannot be combined with --hosts, caps or etcd")
    args.cap = args.cap or 1
    args.machines = "emulated" if one_core else "capped" if args.cap < 1 else "unlimited"
    args.rows = [name for name in ROWS if name in words] or list(ROWS) * ("cores" in words)
    if args.rows:
        words.add("cores")
        if args.cap < 1:
            raise ValueError("the part cores cannot run under caps; to compare it with etcd, use --hosts or --cap 1")
    unusual = ("puts", "cores", "etcd") if one_core else ("puts", "cores", "calibration", "proxies")
    args.cores = args.cores or core_rows.CORES
    args.keys = args.keys or (core_rows.QUICK_KEYS if args.quick else KEYS)
    args.mix_keys = args.mix_keys or args.keys
    args.modes = [mode for mode in MODES if mode in words] or list(MODES[:2])
    args.parts = [part for part in PARTS if (part in words if words else part not in unusual)] or ["reads"]


def choose_hosts(args: argparse.Namespace) -> list[Entry]:
    """Returns the machines, and sets the numbers of processes to theirs."""
    entries, one_core = hosts_file.read(args.hosts) if args.hosts else [], args.machines in plan.ONE_CORE
    voters, learners, proxies = (hosts_file.count(entries, role) for role in ("voter", "learner", "proxy"))
    args.learners = args.learners or (LEARNERS if one_core else list(range(1, (learners or 5) + 1)))
    args.put_learners = args.put_learners or min(3, learners or 3)
    args.voters, args.proxies = voters or args.voters or 5, proxies or args.proxies or (0 if one_core else 2)
    args.proxy_counts = args.proxy_counts or (PROXY_COUNTS if one_core else list(range(1, args.proxies + 1)))
    if args.rows and not max(args.learners):
        raise ValueError("the part cores needs --learners above 0")
    args.etcd_members = hosts_file.count(entries, "etcd") or args.voters
    most = max(*args.learners, *args.mix_learners or [], args.put_learners * ("puts" in args.parts))
    for needed, listed, role in ((most, learners, "learners"), (max(args.proxy_counts), proxies, "proxies")):
        if entries and needed > listed:
            raise ValueError(f"the options need {needed} {role}, but {args.hosts} has {listed}")
    if not one_core:
        even = math.lcm(args.etcd_members, args.proxies * max(1, *args.learners))
        args.connections = args.connections or even * math.ceil((100 if args.hosts else 10) / even)
    return entries or [Entry(hosts_file.REQUIRED)]


def choose_cores(args: argparse.Namespace) -> None:
    """Prefers real cores, if the largest layout and its generator can each have theirs."""
    largest = max((sum(cell.layout.processes.values()) for cell in plan.cells(args)), default=PORT_SPAN // 3)
    if not args.hosts and largest > PORT_SPAN // 3:
        raise ValueError(f"a layout has {largest} servers, but one machine holds {PORT_SPAN // 3} at most; "
                         "lower --learners or --proxy-counts, set --proxies, or use --hosts")
    needed = math.inf if args.parts == ["cores"] else 1.5 * largest
    if args.machines == "emulated" and not args.factor and len(machines.physical_cpus()) >= needed:
        args.machines = "pinned" if machines.idle_cores() >= needed else "emulated"
    for name, both in DURATIONS.items():
        if getattr(args, name) is None:
            setattr(args, name, both[args.machines == "emulated"])


def choose_caps(args: argparse.Namespace) -> None:
    if args.cap == 1 and args.proxy_cap:
        raise ValueError("--proxy-cap needs a --cap below 1")
    if args.cap < 1:
        args.proxy_cap = args.proxy_cap or round(PROXY_CAPS * args.cap / args.proxies, 4)
    if args.fit_cap and args.cap < 1 and not args.hosts:
        factor = min(1, FIT_SHARE * len(os.sched_getaffinity(0)) / plan.total_cores(args))
        args.cap, args.proxy_cap = round(args.cap * factor, 4), round(args.proxy_cap * factor, 4)
    args.p99_ms = args.p99_ms or (CAPPED_LIMIT_MS if args.cap < 1 else LIMIT_MS)


def parse(argv: Sequence[str]) -> tuple[argparse.Namespace, list[Entry]]:
    """Returns the options, with all defaults filled in, and the machines. Exits with status 2 on a mistake."""
    parser = make_parser()
    args = parser.parse_args(argv)
    try:
        validate(args)
        choose_parts(args)
        entries = choose_hosts(args)
        choose_cores(args)
        choose_caps(args)
    except (ValueError, OSError) as error:
        parser.exit(2, f"read-scale-out: {error}\n")
    return args, entries
