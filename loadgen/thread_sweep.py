#!/usr/bin/env python3
"""Measures how the number of event loops changes the CPU per put, per read and when idle.

  loadgen/thread_sweep.py [--threads N[,N]] [--generators N] [--rounds N] [--seconds S] [--no-etcd] [--out DIR]

Each sample has a new cluster of 3 voters, a learner and a proxy, all with that --threads. Three etcd members, with
their default threads, take their turn in each round. The load is the same for every count.
"""

import argparse
import os
import signal
import statistics
import sys
import time
from collections.abc import Generator, Sequence
from typing import Any

import bench_env
import drivers
import fleet
import side_by_side
from side_by_side import Json, Plan, Sample, number, progress, table

env: Any = bench_env  # it has no type annotations

VOTERS = 3
KEYS = 10_000
THREADS_MAX = 64  # of --threads
ETCD = "etcd"
COLUMNS = {"idle": "Idle, % of a core", "put_us": "CPU per put, µs", "read_us": "CPU per read, µs"}


def idle_percent(system: Any, seconds: float) -> float:
    before, began = sum(drivers.cpu_us(system).values()), time.monotonic()
    time.sleep(seconds)
    return (sum(drivers.cpu_us(system).values()) - before) / (time.monotonic() - began) / 1e4


def load(system: Any, scenario: str, plan: Plan, generators: int) -> Json:
    """Runs several generators on this host, because one has a single thread. Only the first measures the servers."""
    arguments = [[scenario, f"--target={system.target()}", f"--keys={KEYS}", "--connections=64", "--streams=4",
                  f"--duration={plan.seconds}s", f"--warmup={plan.warmup}s", f"--seed={index}",
                  *(["--etcd"] if isinstance(system, env.EtcdPeer) else [])] for index in range(generators)]
    arguments[0] += ["--cpu-of", ",".join(f"{name}={pid}" for name, pids in system.tiers().items() for pid in pids)]
    arguments[0] += ["--preload"] * (scenario == "range")
    return drivers.checked(fleet.merge(fleet.run_together([fleet.Generator()] * generators, arguments)))


def sample(threads: str, plan: Plan, generators: int) -> Sample:
    flags = {role: [f"--threads={threads}"] for role in side_by_side.TIERS}
    with env.EtcdPeer(VOTERS) if threads == ETCD else env.Coppice(VOTERS, 1, 1, flags) as system:
        time.sleep(plan.warmup)
        found = {"idle": idle_percent(system, plan.seconds)}
        for name, scenario in (("read", "range"), ("put", "put")):
            result = load(system, scenario, plan, generators)
            found |= {f"{name}_us": env.server_us(result), f"{name}_per_s": result["requests_per_s"],
                      f"{name}_generator_cores": env.busiest(result, "loadgen")}
    return found


def measure(counts: Sequence[str], plan: Plan, generators: int) -> Generator[Json, None, None]:
    """Yields a sample or a failure for each count, or ETCD, in each round."""
    side_by_side.raise_file_limit()
    for turn in plan.turns():
        for threads in counts[::-1] if turn % 2 else counts:
            found: Json = {"threads": threads, "round": turn, "generators": generators}
            try:
                found["sample"] = sample(threads, plan, generators)
                progress(f"threads {threads}: " + ", ".join(f"{n} {number(found['sample'][n])}" for n in COLUMNS))
            except side_by_side.FAILURES as error:
                found["failure"] = str(error)[-400:]
                progress(f"threads {threads}: FAILED: {found['failure']}")
            yield found


def medians(rows: Sequence[Json]) -> dict[str, Sample]:
    """Returns the median of each value, by number of threads."""
    samples: dict[str, list[Sample]] = {}
    for row in rows:
        if "sample" in row:
            samples.setdefault(row["threads"], []).append(row["sample"])
    return {threads: {name: statistics.median(one[name] for one in found) for name in found[0]}
            for threads, found in samples.items()}


def markdown(rows: Sequence[Json]) -> str:
    found = medians(rows)
    first: Sample = next(iter(found.values()), {})
    lines = [[threads, *(f"{number(one[name])} ({one[name] / first[name]:.2f}x)" for name in COLUMNS),
              number(one["put_per_s"]), number(one["read_per_s"]),
              f"{max(one['put_generator_cores'], one['read_generator_cores']):.0%}"] for threads, one in found.items()]
    failures = "".join(f"\n**Threads {row['threads']}, round {row['round'] + 1}, failed.** {row['failure']}\n"
                       for row in rows if "failure" in row)
    return (f"{VOTERS} voters, a learner and a proxy, each with that `--threads`; etcd has {VOTERS} members. "
            f"{256 * rows[0]['generators']:,} requests are in flight on {64 * rows[0]['generators']:,} connections, "
            "and reads are linearizable. CPU is of all servers, and ratios are to the first row.\n\n"
            + table(["Threads", *COLUMNS.values(), "Puts/s", "Reads/s", "Busiest generator"], lines) + failures)


def thread_counts(text: str) -> list[str]:
    if not all(word.isdecimal() and 1 <= int(word) <= THREADS_MAX for word in text.split(",")):
        raise argparse.ArgumentTypeError(f"'{text}' is not a list of numbers from 1 to {THREADS_MAX}")
    return text.split(",")


def default_generators() -> int:
    return max(1, len(os.sched_getaffinity(0)) // 8)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--threads", type=thread_counts, default="1,2,4,8,16,32", metavar="N[,N]",
                        help="default 1,2,4,8,16,32")
    parser.add_argument("--generators", type=int, default=default_generators(),
                        help="load generators; default: one for every 8 CPUs")
    parser.add_argument("--rounds", type=int, default=3, help="default 3")
    parser.add_argument("--seconds", type=float, default=3, help="measured in each sample; default 3")
    parser.add_argument("--no-etcd", action="store_true", help="leave etcd out")
    parser.add_argument("--out", metavar="DIR", help="also write README.md and run.json there")
    args = parser.parse_args()
    if min(args.rounds, args.generators) < 1 or args.seconds <= 0:
        parser.error("--rounds, --generators and --seconds must be positive")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cluster is stopped
    found = side_by_side.provenance()
    counts = args.threads + [ETCD] * (not args.no_etcd)
    found["rows"] = list(measure(counts, Plan(args.rounds, args.seconds), args.generators))
    page = f"# Event loops\n\n{side_by_side.describe(found)}\n\n{markdown(found['rows'])}"
    print(page)
    if args.out:
        env.write_results(args.out, found, page)
    return 1 if any("failure" in row for row in found["rows"]) else 0


if __name__ == "__main__":
    sys.exit(main())
