#!/usr/bin/env python3
"""Compares the servers' CPU time per request in two builds, for one client and under load, in alternating pairs.

Each build runs 3 voters, 1 learner and 1 proxy. CPU time is in microseconds.
"""

import argparse
import functools
import statistics
import subprocess
from collections.abc import Sequence

from measure import clients, rounds, systems

KEYS = "--keys=100000"
ALONE = ("--connections=1", "--streams=1")
CASES = {  # the scenario and its options; the default load is 256 requests in flight on 8 connections
    "read, 1 client": ("range", *ALONE, "--operations=2000"),
    "put, 1 client": ("put", *ALONE, "--operations=400"),
    "read, 8 x 32": ("range", "--operations=60000"),
    "read, 256 x 1": ("range", "--connections=256", "--streams=1", "--operations=20000"),
    "put, 8 x 32": ("put", "--operations=20000"),
}


def cpu_time(system: systems.System, case: Sequence[str]) -> rounds.Sample:
    before = system.cpu_s()
    clients.checked(clients.run_load(case[0], system, KEYS, *case[1:]))
    return {"total": (system.cpu_s() - before) * 1e6}


def system_calls(system: systems.System, case: Sequence[str]) -> rounds.Sample:
    command = ["perf", "stat", "-x,", "-e", "raw_syscalls:sys_enter", "-p", ",".join(map(str, system.pids())), "--",
               f"{systems.BIN}/coppice-loadgen", "run", *case, KEYS, "--quiet", "--target", system.target()]
    counted = subprocess.run(command, capture_output=True, text=True, check=True).stderr
    return {"total": float(counted.split(",")[0])}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("before", help="a folder of programs")
    parser.add_argument("after", help="another one")
    parser.add_argument("--pairs", type=int, default=15)
    parser.add_argument("--threads", type=int, help="the servers' --threads")
    parser.add_argument("--system-calls", action="store_true", help="count system calls instead; needs perf and root")
    args = parser.parse_args()
    flags = {role: [f"--threads={args.threads}"] for role in systems.ROLES if args.threads}
    measure = system_calls if args.system_calls else cpu_time
    with systems.Coppice(3, 1, 1, flags, bin_dir=args.before) as before, \
            systems.Coppice(3, 1, 1, flags, bin_dir=args.after) as after:
        for system in (before, after):
            clients.checked(clients.run_load("put", system, KEYS, "--preload", "--operations=150000"))
            system.await_idle()
        print(f"{'':16}{'before':>9}{'after':>9}  median ratio (range)")
        for name, case in CASES.items():
            sides = {"before": functools.partial(measure, before, case),
                     "after": functools.partial(measure, after, case)}
            pairs = rounds.alternate(name, sides, args.pairs)["rounds"]
            requests = int(case[-1].partition("=")[2])
            old, new = (statistics.median(rounds.values(pairs, side, "total")) / requests for side in sides)
            ratios = rounds.ratios(pairs, "total", "after", "before")
            print(f"{name:16}{old:9.2f}{new:9.2f}  {statistics.median(ratios):.3f}",
                  f"({min(ratios):.2f} to {max(ratios):.2f})", flush=True)


if __name__ == "__main__":
    main()
