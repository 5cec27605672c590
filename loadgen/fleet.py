#!/usr/bin/env python3
"""Runs several load generators as one, and merges their results.

  loadgen/fleet.py put|range|mixed|list|watch --ssh HOST --ssh HOST --target ADDR[,ADDR] [generator options]

Each generator connects, and all start on one signal, so their clocks need not agree. --rate and --operations are
divided among them; all other options apply to each. Percentiles come from the sum of their histograms.
Ctrl-C stops the generators and gives a partial result.
"""

import argparse
import json
import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Sequence

from scale_out.fleet import LOADGEN, Generator, Json, merge, over_ssh, run_together

INTERRUPTED = 130  # the exit status


def arguments_of(args: argparse.Namespace, shared: Sequence[str], index: int, count: int) -> list[str]:
    """Returns the arguments of one of `count` generators."""
    own = {"--seed": args.seed + index, "--duration": args.duration, "--warmup": args.warmup,
           "--rate": args.rate and args.rate / count,
           "--operations": args.operations and len(range(index, args.operations, count))}
    return [args.scenario, *shared, *(f"{flag}={value}" for flag, value in own.items() if value is not None)]


def parse() -> tuple[argparse.Namespace, list[str], list[Generator]]:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scenario", choices=("put", "range", "mixed", "list", "watch"))
    parser.add_argument("--ssh", action="append", default=[], metavar="HOST", help="run a generator on this host")
    parser.add_argument("--on", action="append", default=[], metavar="COMMAND",
                        help="run a generator through this command, such as 'ip netns exec a'; 'env' is this host")
    parser.add_argument("--program", default=LOADGEN, help="path of coppice-loadgen on those hosts; default: as here")
    parser.add_argument("--json", metavar="FILE", help="write the merged result")
    parser.add_argument("--preload", action="store_true", help="the first generator writes every key beforehand")
    parser.add_argument("--rate", type=float, help="requests per second of all generators together")
    parser.add_argument("--operations", type=int, help="requests of all generators together")
    parser.add_argument("--seed", type=int, default=1, help="of the first generator; the others count up")
    parser.add_argument("--duration")
    parser.add_argument("--warmup")
    args, shared = parser.parse_known_args()
    generators = [*(over_ssh(host, args.program) for host in args.ssh),
                  *(Generator(tuple(shlex.split(command)), False, args.program) for command in args.on)]
    if not generators:
        parser.error("name at least one generator with --ssh or --on")
    if args.operations is not None and args.operations < len(generators):
        parser.error("--operations must be at least the number of generators")
    if any(word.partition("=")[0] == "--record" for word in shared):
        parser.error("--record needs a single generator: a history has one clock and no other writers")
    return args, shared, generators


def check_writable(path: str) -> None:
    """Raises OSError if the file cannot be written. Changes nothing."""
    if not os.path.exists(path):
        open(path, "ab").close()
        os.remove(os.path.realpath(path))
    elif os.path.isdir(path) or not os.access(path, os.W_OK):
        raise OSError(f"cannot write {path}")


def table_of(result: Json) -> str:
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump(result, file)
        file.flush()
        report = subprocess.run([LOADGEN, "report", file.name], stdout=subprocess.PIPE, text=True, check=True)
    return report.stdout.partition("\n")[2].rstrip()


def main() -> int:
    args, shared, generators = parse()
    arguments = [arguments_of(args, shared, index, len(generators)) for index in range(len(generators))]
    arguments[0] += ["--preload"] * args.preload  # it becomes ready only after that
    try:
        if args.json:
            check_writable(args.json)
        merged = merge(run_together(generators, arguments, stoppable=True))
        try:
            if args.json:
                with open(args.json, "w", encoding="utf-8") as file:
                    json.dump(merged, file)
        finally:
            print(f"generators: {len(generators)}\n{table_of(merged)}")
    except (RuntimeError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"fleet.py: {error}")
    except KeyboardInterrupt:
        return INTERRUPTED
    return INTERRUPTED if merged["partial"] else 0


if __name__ == "__main__":
    sys.exit(main())
