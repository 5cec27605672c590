#!/usr/bin/env python3
"""Runs several load generators as one, and merges their results.

  loadgen/fleet.py put|range|mixed|list|watch --ssh HOST --ssh HOST --target ADDR[,ADDR] [generator options]

Each generator connects, and all start on one signal, so their clocks need not agree. --rate and --operations are
divided among them; all other options apply to each. Percentiles come from the sum of their histograms.
"""

import argparse
import collections
import contextlib
import json
import math
import os
import shlex
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from measure.systems import BIN

Json = dict[str, Any]

LOADGEN = os.path.join(BIN, "coppice-loadgen")
QUANTILES = {"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99_9": 0.999}
COUNTS = ("ok", "errors", "wrong", "missing", "by_lease")
WATCH_COUNTS = ("watchers", "events", "gaps", "repeats", "wrong", "canceled", "behind", "resumed")
SSH_OPTIONS = ("-T", "-oBatchMode=yes", "-oConnectTimeout=15", "-oServerAliveInterval=10")


@dataclass(frozen=True)
class Generator:
    """Generator says where one coppice-loadgen runs."""

    prefix: tuple[str, ...] = ()  # a command that runs its arguments there; empty for this host
    through_shell: bool = False  # the prefix passes them to a shell, as ssh does
    program: str = LOADGEN

    def command(self, arguments: Sequence[str]) -> list[str]:
        words = [self.program, "run", *arguments]
        return [*self.prefix, *([shlex.join(words)] if self.through_shell else words)]

    def failure(self, message: str) -> RuntimeError:
        return RuntimeError(f"{shlex.join(self.prefix) or 'this host'}: {message.strip() or 'the generator failed'}")


def over_ssh(host: str, program: str, config: str | None = None) -> Generator:
    return Generator(("ssh", *SSH_OPTIONS, *(("-F", config) if config else ()), "--", host), True, program)


@contextlib.contextmanager
def after(seconds: float, action: Callable[[], object]) -> Iterator[None]:
    """Calls the action on another thread if the block takes longer."""
    timer = threading.Timer(seconds, action)
    timer.daemon = True
    timer.start()
    try:
        yield
    finally:
        timer.cancel()


class Running:
    """Running is one generator's process, from its start to its result."""

    def __init__(self, generator: Generator, arguments: Sequence[str]) -> None:
        self.generator = generator
        self.log = tempfile.TemporaryFile("w+")
        command = generator.command([*arguments, "--await-start", "--histograms", "--quiet", "--json", "-"])
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log,
                                        text=True)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        self.log.close()

    def time_out(self) -> None:
        print("the generator did not finish in time", file=self.log, flush=True)
        self.process.kill()

    def failure(self) -> RuntimeError:
        self.process.wait()
        self.log.seek(0)
        return self.generator.failure(self.log.read())

    def await_ready(self) -> None:
        assert self.process.stdout
        if "ready\n" not in self.process.stdout:  # skips what a login script prints
            raise self.failure()

    def start(self) -> None:
        assert self.process.stdin
        with contextlib.suppress(BrokenPipeError):  # `result` reports why
            print(file=self.process.stdin)
            self.process.stdin.close()

    def result(self, strict: bool) -> Json:
        assert self.process.stdout
        output = self.process.stdout.read()
        if self.process.wait() != 0 and (strict or not output.endswith("\n}\n")):
            raise self.failure()
        return dict(json.loads(output))


def run_together(generators: Sequence[Generator], arguments: Sequence[Sequence[str]],
                 meanwhile: Callable[[], object] = lambda: None, limit_s: float = 0, strict: bool = True) -> list[Json]:
    """Runs each generator with its arguments. None sends load unless all are connected. Unless `strict`, it also
    returns results without a reply or with failed watches."""
    with contextlib.ExitStack() as stack:
        running = [stack.enter_context(contextlib.closing(Running(*one))) for one in zip(generators, arguments)]
        for one in running if limit_s else ():
            stack.enter_context(after(limit_s, one.time_out))
        for one in running:
            one.await_ready()
        for one in running:
            one.start()
        meanwhile()
        results = [one.result(strict) for one in running]
    return results


def merge_latency(parts: Sequence[Json]) -> Json:
    buckets: collections.Counter[int] = collections.Counter()
    for part in parts:
        buckets.update(dict(part["histogram_us"]))
    histogram = sorted(buckets.items())
    slowest = max((part["latency_us"]["max"] for part in parts), default=0)

    def quantile(fraction: float) -> int:
        left = math.ceil(fraction * sum(buckets.values()))
        for highest, count in histogram:
            left -= count
            if left <= 0:
                return int(min(highest, slowest))
        return 0

    latency = {name: quantile(fraction) for name, fraction in QUANTILES.items()}
    return {"latency_us": {**latency, "max": slowest}, "histogram_us": histogram}


def merge_series(parts: Sequence[Json], seconds: float) -> Json:
    counts = {name: sum(part.get(name, 0) for part in parts) for name in COUNTS}
    return {"name": parts[0]["name"], **counts, "per_s": counts["ok"] / seconds, **merge_latency(parts)}


def merge_watches(parts: Sequence[Json], seconds: float) -> Json:
    """A generator counts the events of all generators' puts, but times only those of its own."""
    counts = {name: sum(part[name] for part in parts) for name in WATCH_COUNTS}
    return {**counts, "per_s": counts["events"] / seconds, **merge_latency([part for part in parts if part["events"]])}


def merge(results: Sequence[Json]) -> Json:
    """Returns one result, in the format of its parts. Rates are over the time of the generator that ran longest."""
    seconds = max(result["seconds"] for result in results)
    by_name = collections.defaultdict(list)
    errors: collections.Counter[str] = collections.Counter()
    for result in results:
        for one in result["series"]:
            by_name[one["name"]].append(one)
        errors.update({error["message"]: error["count"] for error in result["errors"]})
    series = [merge_series(parts, seconds) for parts in by_name.values()]
    ok = sum(one["ok"] for one in series)
    watch = merge_watches([result["watch"] for result in results], seconds)
    units = watch["events"] if results[0]["unit"] == "event" else ok
    return {**results[0], "seconds": seconds, "requests_per_s": ok / seconds, "series": series, "watch": watch,
            **{name: max(result.get(name, False) for result in results)  # absent before 0.12
               for name in ("missed_rate", "generator_busy", "generator_saturated")},
            "warnings": [f"generator {number}: {warning}" for number, result in enumerate(results, 1)
                         for warning in result.get("warnings", [])],
            "run": {**results[0]["run"], "generators": len(results),
                    **{name: sum(result["run"][name] for result in results) for name in ("connections", "rate")}},
            **{name: sum(result[name] for result in results) for name in ("bad", "reconnects")},
            "errors": [{"message": message, "count": count} for message, count in errors.items()],
            "cpu": [{**use, "us_per_request": use["cpu_us"] / max(units, 1)}
                    for result in results for use in result["cpu"]]}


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


def main() -> int:
    args, shared, generators = parse()
    arguments = [arguments_of(args, shared, index, len(generators)) for index in range(len(generators))]
    arguments[0] += ["--preload"] * args.preload  # it becomes ready only after that
    try:
        merged = merge(run_together(generators, arguments))
        with open(args.json, "w", encoding="utf-8") if args.json else tempfile.NamedTemporaryFile("w") as out:
            json.dump(merged, out)
            out.flush()
            report = subprocess.run([LOADGEN, "report", out.name], stdout=subprocess.PIPE, text=True, check=True)
    except (RuntimeError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"fleet.py: {error}")
    print(f"generators: {len(generators)}\n" + report.stdout.partition("\n")[2].rstrip())
    return 0


if __name__ == "__main__":
    sys.exit(main())
