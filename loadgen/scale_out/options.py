"""Finds the highest open-loop rate that keeps p99 latency within a limit, as learners are added.

On one machine every server has a CPU cap, which needs root. With --hosts the servers and generators run on your
machines, over ssh and without caps. The parts:

  reads    single keys, behind proxies; the first consistency with every number of learners
  mixes    the same with 5% and 20% writes, including flushes and compaction
  lists    ranges of 100 keys
  watches  events for 1,000 watchers of each key
  haproxy  reads and the other chosen workloads, on learners behind HAProxy
  etcd     reads and the other chosen workloads, on etcd with the same total of caps
  puts     put latency beside a saturating load of reads; runs only if --only names it

It writes run.json, README.md and plots to results/NAME, in the checkout or, if installed, in the current folder.
The default run needs idle machines for about 90 minutes. The curve alone takes under ten minutes:

  coppice-loadgen run read-scale-out --only linearizable
"""

import argparse
import math
import os
import time
from collections.abc import Sequence

from cluster import PORT_SPAN

from . import hosts_file, plan
from .hosts_file import Entry
from .plan import MODES, PARTS

CAP = 0.04
PROXY_CAPS = 20  # all proxies together, in caps of a node
LIMIT_MS, CAPPED_LIMIT_MS = 100, 250
FIT_SHARE = 0.6  # of the machine, for all servers
NUMBERS = (
    ("--rounds", int, 5, "searches for each figure"), ("--keys", int, 100_000, "in the read-only store"),
    ("--mix-keys", int, None, "in the store for writes, which each trial compacts; default: a fiftieth of --keys"),
    ("--value-size", int, 256, "in bytes"), ("--seconds", float, 2, "measured in a read-only trial"),
    ("--mix-seconds", float, 4, "measured in a trial with writes"), ("--warmup", float, 0.7, "seconds before a trial"),
    ("--settle", float, 1.5, "further seconds after a change of layout"),
    ("--voters", int, None, "default 5"), ("--proxies", int, None, "default 2"),
    ("--put-learners", int, None, "of the part puts; default 3"),
    ("--p99-ms", float, None, f"the latency limit; default {LIMIT_MS}, or {CAPPED_LIMIT_MS} with caps"),
    ("--cap", float, None, f"cores of each voter and learner; 1 turns all caps off; default {CAP}, or 1 with --hosts"),
    ("--proxy-cap", float, None, f"cores of each proxy; by default they share {PROXY_CAPS} times --cap"),
    ("--connections", int, None, "of each generator; by default 10, or 100 with --hosts, rounded up to divide evenly"),
    ("--threads", int, None, "of each generator; default 1, or one for each core of a host with no other role"),
    ("--base-port", int, None, f"each host uses up to {PORT_SPAN} ports from here; by default, free ones"),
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
        help=f"parts, or consistencies ({', '.join(MODES)}; default: the first two); without a part, reads")
    add("--learners", type=numbers, metavar="N[,N]", help="of the curve, besides 0; default 1 to 5, or to all hosts")
    add("--mix-learners", type=numbers, metavar="N[,N]", help="of mixes, besides 0; default: the most of --learners")
    for flag, kind, default, text in NUMBERS:
        add(flag, type=kind, default=default, metavar="N", help=text + (f"; default {default}" if default else ""))
    add("--fit-cap", action="store_true", help=f"lower the caps to {FIT_SHARE:.0%}% of this machine's cores in total")
    return parser


def validate(args: argparse.Namespace) -> None:
    for flag, *_ in NUMBERS:
        value = getattr(args, flag[2:].replace("-", "_"))
        if value is not None and not (0 < value < math.inf or value == 0 and flag in ("--warmup", "--settle")):
            raise ValueError(f"{flag} must be above 0")
    for flag, value, low, high in (("--cap", args.cap, 0.001, 1), ("--value-size", args.value_size, 64, 1 << 20),
                                   ("--base-port", args.base_port, 1024, 65536 - PORT_SPAN)):
        if value and not low <= value <= high:
            raise ValueError(f"{flag} must be from {low} to {high}")
    if args.hosts and (args.voters or args.proxies):
        raise ValueError("--voters and --proxies cannot be combined with --hosts, whose file sets them")
    words = set(args.only.split(",")) - {""}
    if unknown := words - {*PARTS, *MODES}:
        raise ValueError(f"--only: there is no {', '.join(sorted(unknown))}")
    args.mix_keys = args.mix_keys or math.ceil(args.keys / 50)
    args.modes = [mode for mode in MODES if mode in words] or list(MODES[:2])
    args.parts = [part for part in PARTS if (part in words if words else part != "puts")] or ["reads"]


def choose_hosts(args: argparse.Namespace) -> list[Entry]:
    """Returns the machines, and sets the numbers of processes to theirs."""
    entries = hosts_file.read(args.hosts) if args.hosts else []
    listed = hosts_file.count(entries, "learner")
    args.learners = args.learners or list(range(1, (listed or 5) + 1))
    args.put_learners = args.put_learners or min(3, listed or 3)
    most = max(*args.learners, *args.mix_learners or [], args.put_learners * ("puts" in args.parts))
    if entries and most > listed:
        raise ValueError(f"the options need {most} learners, but {args.hosts} has {listed}")
    entries = entries or [Entry(("voter",) * (args.voters or 5) + ("learner",) * most
                                + ("proxy",) * (args.proxies or 2) + ("generator",))]
    args.voters, args.proxies = hosts_file.count(entries, "voter"), hosts_file.count(entries, "proxy")
    args.etcd_members = hosts_file.count(entries, "etcd") or args.voters
    even = math.lcm(args.etcd_members, args.proxies * max(1, *args.learners))
    args.connections = args.connections or even * math.ceil((100 if args.hosts else 10) / even)
    return entries


def choose_caps(args: argparse.Namespace) -> None:
    args.cap = args.cap or (1 if args.hosts else CAP)
    if args.cap == 1 and args.proxy_cap:
        raise ValueError("--proxy-cap needs a --cap below 1")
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
        entries = choose_hosts(args)
        choose_caps(args)
    except (ValueError, OSError) as error:
        parser.exit(2, f"read-scale-out: {error}\n")
    return args, entries
