#!/usr/bin/env python3
"""Rehearses failures under a fleet of agents, on a cluster that it starts on this machine.

It kills a proxy, restarts the others in turn, and kills the leader. For etcd, the members take the proxies' place.
With --steps compact, all agents start at one proxy, which is killed after lease churn and a compaction.
It exits with status 1 if a lease was lost or overdue, a watch had a fault, or the agents did not come back.

COPPICE_BIN_DIR names Coppice's programs, and COPPICE_ETCD etcd's.
"""

import argparse
import resource
import signal
import sys
from collections.abc import Callable, Collection
from pathlib import Path

from measure import clients, results
from measure.rounds import FAILURES, Json, failure, progress
from rehearsal import sites, steps
from rehearsal.agents import Plan

EVENTS_PER_S = 2000  # that the default --rate causes at most


def some_of(names: Collection[str]) -> Callable[[str], list[str]]:
    def parse_names(text: str) -> list[str]:
        if not set(text.split(",")) <= set(names):
            raise argparse.ArgumentTypeError(f"expected one or more of {','.join(names)}")
        return text.split(",")

    return parse_names


def kinds(text: str) -> list[str]:
    for word in text.split(","):
        sites.Kind.parse(word)
    return text.split(",")


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--systems", type=some_of(sites.SYSTEMS), default=["coppice"], help="coppice (the default), etcd, or both")
    add("--kinds", type=kinds, default=["plain"],
        help="one or more of plain (the default), ecdsa, rsa, mutual and password, or pairs such as rsa+password")
    add("--steps", type=some_of((*steps.STEPS, steps.COMPACT)), default=steps.STEPS,
        help="some of kill,restart,leader (default all), or compact")
    for flag, default, text in (
            ("agents", Plan.agents, "in all"), ("ttl", Plan.ttl_s, "of the leases, in seconds"),
            ("start-rate", Plan.start_rate, "agents per second"),
            ("processes", Plan.processes, "of the generator; 0: as few as the limit of open files allows"),
            ("voters", sites.Layout.voters, "or etcd's members"), ("learners", sites.Layout.learners, "behind proxies"),
            ("proxies", sites.Layout.proxies, "that the agents connect to"),
            ("idle", Plan.idle_s, "seconds in which the idle CPU is measured"),
            ("patience", Plan.patience_s, "seconds to wait for the agents in each step")):
        add(f"--{flag}", type=int, default=default, metavar="N", help=f"{text}; default {default}")
    add("--rate", type=float,
        help=f"writes of the configuration per second; default 1, or {EVENTS_PER_S:,} / agents, or 0 with compact")
    for role in ("voter", "learner", "proxy"):
        add(f"--{role}-flag", action="append", default=[], metavar="FLAG", help=f"a further flag of each {role}")
    add("--json", type=Path, metavar="FILE", help="write the figures here too")
    add("--logs", type=Path, metavar="DIR", help="keep the logs of servers and generators below this folder")
    args = parser.parse_args()
    if (min(args.agents, args.ttl, args.start_rate, args.idle, args.patience) < 1
            or min(args.processes, args.learners, args.rate or 0) < 0):
        parser.error("numbers must be positive")
    if args.voters < 3 or args.proxies < 2:
        parser.error("to survive the steps, a cluster needs three voters and two proxies")
    if steps.COMPACT in args.steps:
        if len(args.steps) > 1:
            parser.error("the step compact runs alone")
        args.rate = args.rate or 0
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    for system in args.systems:
        left = 1 if steps.COMPACT in args.steps else (args.voters if system == "etcd" else args.proxies) - 1
        if args.agents > left * (files - min(files // 8, 512)):
            parser.error(f"{args.agents:,} agents do not fit on {left} of the servers, as these steps require, "
                         f"because the limit of open files is {files:,} (ulimit -Hn)")
    return args


def run(args: argparse.Namespace, system: str, kind: str) -> Json:
    """Rehearses one system with one kind of agent, and prints its report."""
    layout = sites.Layout(args.voters, args.learners, args.proxies,
                          {"voter": args.voter_flag, "learner": args.learner_flag, "proxy": args.proxy_flag})
    rate = min(1, EVENTS_PER_S / args.agents) if args.rate is None else args.rate
    plan = Plan(args.agents, args.ttl, rate, args.start_rate, args.processes, args.idle, args.patience)
    found: Json = {"system": system, "kind": kind, "agents": args.agents, "ttl_s": args.ttl, "rows": []}

    def on_row(row: Json) -> None:
        found["rows"].append(row)
        progress(steps.describe(row))

    try:
        with sites.site_of(system, layout, sites.Kind.parse(kind), args.logs and args.logs / system / kind) as site:
            found["system"] = site.name
            found["failures"] = steps.rehearse(site, plan, args.steps, on_row)
    except FAILURES as error:
        found["failures"] = [failure(f"{system}, {kind}", error)]
    print(f"\n{found['system']}, {kind}: {args.agents:,} agents with a TTL of {args.ttl} s\n",
          *([steps.report(found["rows"])] if found["rows"] else []),
          *(f"FAILED: {text}" for text in found["failures"]), sep="\n", flush=True)
    return found


def main() -> int:
    args = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cluster is stopped
    clients.raise_file_limit()
    runs = []
    try:
        for kind in args.kinds:
            for system in args.systems:
                runs.append(run(args, system, kind))
                if args.json:
                    results.write(args.json, results.to_json(runs))
    except KeyboardInterrupt:
        sys.exit("rehearse.py: interrupted")
    return 1 if any(found["failures"] for found in runs) else 0


if __name__ == "__main__":
    sys.exit(main())
