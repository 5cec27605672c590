#!/usr/bin/env python3
"""Derives the hardware that a read rate needs from measured CPU per read. The output is a model, not a measurement.

  loadgen/capacity_model.py [results/headline/run.json] [--linearizable RATE] [--bounded RATE] [--cores N]
"""

import argparse
import json
import math
import os
import sys
from collections.abc import Sequence
from dataclasses import dataclass

import bench_env
from side_by_side import Json, median, number, table

# The part and row of a headline run that give the unit costs. All read many keys, so proxies merge few reads.
SOURCES = (("linearizable", "`coppice-loadgen`", "throughput", "read"),
           ("linearizable", "Go", "clients", "read-spread"),
           ("bounded", "`coppice-loadgen`", "throughput", "read-bounded"),
           ("bounded", "Go", "clients", "read-bounded"))
REPLY_BYTES = 256 + 100  # the value, and an allowance for the key, header and framing
HOSTS_MIN = 2  # of each tier, so that one may fail


@dataclass(frozen=True)
class Target:
    linearizable: float = 600_000  # reads/s
    bounded: float = 1_000_000
    cores: int = 16  # of a host
    utilization: float = 0.6

    def cores_for(self, rate: float, cpu_us: float) -> int:
        return math.ceil(round(rate * cpu_us / 1e6 / self.utilization, 6))

    def hosts_for(self, cores: int) -> int:
        return max(HOSTS_MIN, math.ceil(cores / self.cores))


def derive(target: Target, rate: float, row: Json) -> list[str]:
    """Returns the cells from "CPU per read" on. Voters serve some reads in the measured cluster, so all of their CPU
    is charged to the learners. That overstates the cost of ReadIndex rounds, which does not grow with the rate."""
    def cost(side: int, *tiers: str) -> float:
        return sum(median(row["rounds"], side, f"{tier}_us") or 0 for tier in tiers)

    costs = (cost(0, "voter", "learner"), cost(0, "proxy"))
    cores = [target.cores_for(rate, cpu_us) for cpu_us in costs]
    return [" + ".join(map(number, costs)), *(f"{count} on {target.hosts_for(count)} hosts" for count in cores),
            f"{rate * REPLY_BYTES * 8 / 1e9:.1f}", f"{target.cores_for(rate, cost(1, 'etcd')):,}"]


def markdown(parts: Json, target: Target = Target()) -> str:
    """Returns the model for the `parts` of a headline run, or an empty string if they lack the unit costs."""
    lines: list[Sequence[str]] = []
    for mode, client, part, name in SOURCES:
        rate = getattr(target, mode)
        lines += [[f"{rate:,.0f} {mode}", client, *derive(target, rate, row)]
                  for row in parts.get(part, {}).get("rows", []) if row["name"] == name and row["rounds"]]
    if not lines:
        return ""
    return ("**This is a model, not a measurement.** Cores are the rate times the measured CPU per read, divided by a "
            f"utilization of {target.utilization:.0%}. Hosts have {target.cores} cores, and each tier has at least "
            f"{HOSTS_MIN}. The voters are extra.\n\n"
            + table(["Reads/s", "Client", "CPU per read of nodes + proxies, µs", "Learner cores", "Proxy cores",
                     "Replies, Gbit/s", "etcd's cores, by the same formula"], lines)
            + "\nThe model assumes that the CPU per read stays the same with more event loops and hosts, that load "
            "spreads evenly, and that values of 256 bytes are in memory. It leaves out writes, TLS and network "
            "interrupts. For bounded reads, etcd's column is of serializable ones.\n")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("run", nargs="?", default=os.path.join(bench_env.ROOT, "results", "headline", "run.json"),
                        help="the run.json of loadgen/headline.py")
    for flag, text in (("linearizable", "reads/s"), ("bounded", "reads/s"), ("cores", "of a host"),
                       ("utilization", "of each core, up to 1")):
        parser.add_argument(f"--{flag}", type=int if flag == "cores" else float, default=getattr(Target, flag),
                            help=f"{text}; default %(default)s")
    args = parser.parse_args()
    if not (args.linearizable > 0 and args.bounded > 0 and args.cores > 0 and 0 < args.utilization <= 1):
        parser.error("rates and --cores must be positive, and --utilization above 0 and at most 1")
    try:
        with open(args.run, encoding="utf-8") as file:
            parts = json.load(file).get("parts", {})
    except (OSError, ValueError) as error:
        sys.exit(f"capacity_model.py: cannot read {args.run}: {error}")
    text = markdown(parts, Target(args.linearizable, args.bounded, args.cores, args.utilization))
    if not text:
        sys.exit(f"capacity_model.py: {args.run} has no unit costs; run loadgen/headline.py --parts clients,throughput")
    print(text, end="")
    return 0


if __name__ == "__main__":
    sys.exit(main())
