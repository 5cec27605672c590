#!/usr/bin/env python3
"""Faults on real processes. Each scenario has a cluster of its own, a recorded mixed load with
watches through its faults, the checkers over the history, and equal hashes of every store at the end.

  deploy/chaos.sh                        every scenario, 10 minutes of load in all
  deploy/chaos.sh --minutes M            M minutes in all, shared among the scenarios
  deploy/chaos.sh --short                one short round of the quick scenarios
  deploy/chaos.sh --faults               the faults of processes, network, disks and clients
  deploy/chaos.sh --hostile              clients that try to take the cluster down, each once, then together
  deploy/chaos.sh NAME [...]             these alone; with --minutes, that long in all
  deploy/chaos.sh --list                 the scenarios

As root (or where user namespaces are allowed) everything runs in network and mount namespaces of its
own: partitions are routing rules between namespaces, and small disks are tmpfs. Elsewhere the faults
of the network come from a TCP proxy between the processes, and what needs a small disk is left out,
and said so. Exit 0: no violation and everything came back. The last line is `N passed, N failed`.
"""

import argparse
import collections
import os
import signal
import sys
import time

import client_faults
import crash_faults
import disk_faults
import harness  # noqa: F401  (extends sys.path)
import hostile_apply
import hostile_edge
import hostile_misc
import hostile_reads
import hostile_store
import hostile_together
import hostile_watch
import lock_faults
import long_life
import network_faults
import process_faults
import read_lease_faults
import replaced_voters
import rig as rig_module
from namespaces import INSIDE, enter_namespaces, inside, make_network
from run_report import RunReport, markdown_table

HOSTILE = (hostile_apply.SCENARIOS + hostile_edge.SCENARIOS + hostile_misc.SCENARIOS
           + hostile_reads.SCENARIOS + hostile_store.SCENARIOS + hostile_watch.SCENARIOS)
HOSTILE += [hostile_together.together(HOSTILE)]
FAULTS = (process_faults.SCENARIOS + read_lease_faults.SCENARIOS + network_faults.SCENARIOS + disk_faults.SCENARIOS
          + client_faults.SCENARIOS + crash_faults.SCENARIOS + replaced_voters.SCENARIOS + lock_faults.SCENARIOS)
SCENARIOS = FAULTS + long_life.SCENARIOS + HOSTILE


def parse_args(words=None):
    parser = argparse.ArgumentParser(prog="deploy/chaos.sh", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=10, help="of load, in all; default 10")
    parser.add_argument("--short", action="store_true")
    parser.add_argument("--faults", action="store_true")
    parser.add_argument("--hostile", action="store_true")
    parser.add_argument("names", nargs="*", metavar="NAME", help="of a scenario")
    parser.add_argument("--only", nargs="+", metavar="NAME", default=[], help="the same as NAME")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--seed", type=int, default=int(time.time()))
    parser.add_argument("--network", choices=["auto", "proxy"], default="auto",
                        help="proxy: no namespaces, even where they are permitted")
    parser.add_argument("--keep-history", metavar="FILE", help="of the last scenario")
    parser.add_argument("--keep-log", metavar="DIR", help="that it was compared with; a new directory")
    parser.add_argument("--report", metavar="FILE", help="write the results as Markdown, with the programs' commit")
    args = parser.parse_args(words)
    args.only += args.names
    for name in set(args.only) - {s.name for s in SCENARIOS}:
        parser.error(f"no scenario {name}; --list has them")
    if args.keep_log and os.path.exists(args.keep_log):
        parser.error(f"--keep-log: {args.keep_log} exists; name a directory that does not yet")
    return args


def chosen(args):
    """Returns the scenarios to run, and a line about each that cannot run here."""
    wanted = [s for s in SCENARIOS if s.name in args.only]
    if not args.only:
        group = FAULTS if args.faults else SCENARIOS
        wanted = HOSTILE if args.hostile else [s for s in group if s.short or not args.short]
    able = [s for s in wanted if inside() or not s.needs_mounts]
    return able, [f"skip {s.name}: it needs mounts: {os.environ[INSIDE]}" for s in wanted if s not in able]


def share_out(scenarios, seconds):
    """Seconds of load for each scenario, by name: equal parts, but none less than it needs."""
    shares, left = {}, list(scenarios)
    while left:
        part = seconds / len(left)
        short = [s for s in left if s.seconds_min >= part]
        for scenario in short or left:
            shares[scenario.name] = max(part, scenario.seconds_min)
            seconds = max(seconds - shares[scenario.name], 0) if short else seconds
        left = [s for s in left if s not in short] if short else []
    return shares


def run_one(scenario, seconds, args, repeats=2):
    print(f"{scenario.name}: {scenario.what}; {seconds:.0f} s", flush=True)
    began = time.monotonic()
    try:
        rig = rig_module.run(scenario, seconds, args.seed, make_network(scenario),
                             rig_module.Keep(args.keep_history, args.keep_log))
    except Exception as error:  # one scenario's trouble is no reason not to run the others
        print(f"FAIL {scenario.name}: {error}", flush=True)
        return {"name": scenario.name, "seconds": seconds, "faults": {}, "checked": {},
                "expected": [("the cluster starts", False)]}
    failed = {what for what, holds in rig.expected if not holds}
    if repeats and failed and failed <= rig.needs_more_load:
        print(f"retry with a longer load, to reach: {'; '.join(sorted(failed))}", flush=True)
        return run_one(scenario, 2 * seconds, args, repeats - 1) | {"retried": True}
    for (what, holds), count in collections.Counter(rig.expected).items():
        print(("ok   " if holds else "FAIL ") + f"{scenario.name}: {what}"
              + (f" ({count} times)" if count > 1 else ""), flush=True)
    print_counts(rig)
    print(f"  took {time.monotonic() - began:.0f} s", flush=True)
    return {"name": scenario.name, "seconds": seconds, "faults": rig.faults,
            "checked": rig.checked, "expected": list(dict.fromkeys(rig.expected)),
            "recovery": max(rig.recovery_s, default=0)}


def print_counts(rig):
    def listed(counts):
        return ", ".join(f"{name} {count}" for name, count in counts)
    print(f"  faults: {listed(sorted(rig.faults.items()))}")
    print(f"  checked reads: {listed((m, rig.checked.get(m, 0)) for m in rig.scenario.modes)}",
          flush=True)


def summary(results):
    """Returns the cells of the closing table, with its heading and totals."""
    def cells(name, counts, *rest):
        return [name, f"{counts['minutes']:.2f}",
                *(str(counts[each]) for each in ("faults", "puts", "reads", "events", "log", "violations")), *rest]

    rows = [["scenario", "minutes", "faults", "puts", "reads", "events", "with log", "violations", "back in",
             "verdict"]]
    total = collections.Counter()
    for result in results:
        counts = collections.Counter(result["checked"], minutes=result["seconds"] / 60,
                                     faults=sum(result["faults"].values()))
        total.update(counts)
        verdict = "clean" if all(holds for _, holds in result["expected"]) else "FAILED"
        rows.append(cells(result["name"], counts, f"{result.get('recovery', 0):.1f} s",
                          verdict + (", repeated with a longer load" if result.get("retried") else "")))
    return [*rows, cells("all", total, "", "")]


def main():
    args = parse_args()
    if args.list:
        for scenario in SCENARIOS:
            print(f"{scenario.name:<18}{'short  ' if scenario.short else '       '}{scenario.what}")
        return 0
    if args.network == "proxy":
        os.environ.setdefault(INSIDE, "--network=proxy")
    enter_namespaces()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped by SIGTERM"))  # unwinding stops the cluster
    report = args.report and RunReport(args.report, "Chaos scenarios", "deploy/chaos.sh")
    scenarios, notes = chosen(args)
    if not inside():
        notes.append(f"no namespaces, so the network's faults come from a TCP proxy: {os.environ[INSIDE]}")
    for note in notes:
        print(note)
    brief = args.short or args.hostile
    seconds = share_out(scenarios, 0 if brief else args.minutes * 60)
    print(f"seed {args.seed}, {len(scenarios)} scenarios, {sum(seconds.values()):.0f} s of load",
          flush=True)
    results = [run_one(scenario, seconds[scenario.name], args) for scenario in scenarios]
    rows = summary(results)
    print()
    for row in rows:
        print("{:<18}{:>8}{:>8}{:>8}{:>9}{:>9}{:>10}{:>12}{:>9}  {}".format(*row))
    failures = [f"FAIL {r['name']}: {what}" for r in results for what, holds in r["expected"] if not holds]
    passed = sum(bool(holds) for r in results for _, holds in r["expected"])
    if report:
        report.write(f"With seed {args.seed}, {passed} checks passed and {len(failures)} failed.",
                     "\n".join(f"- {line}" for line in failures + notes), markdown_table(*rows))
    print(f"{passed} passed, {len(failures)} failed")
    return bool(failures)


if __name__ == "__main__":
    sys.exit(main())
