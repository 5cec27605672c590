"""Starts load generators on one signal, and merges their results. loadgen/fleet.py is its command line."""

import collections
import contextlib
import json
import math
import os
import shlex
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from measure.systems import BIN

Json = dict[str, Any]

LOADGEN = os.path.join(BIN, "coppice-loadgen")
QUANTILES = {"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99_9": 0.999}
COUNTS = ("ok", "errors", "wrong", "missing", "by_lease", "confirmed", "stricter", "wrong_consistency")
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


def ignore_ctrl_c() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)


class Running:
    """Running is one generator's process, from its start to its result."""

    def __init__(self, generator: Generator, arguments: Sequence[str], stoppable: bool = False) -> None:
        """If `stoppable`, the process ignores Ctrl-C, which would end ssh and lose the result, and obeys `stop`."""
        self.generator, self.stoppable = generator, stoppable
        self.log = tempfile.TemporaryFile("w+")
        command = generator.command([*arguments, "--await-start", "--histograms", "--quiet", "--json", "-"])
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log,
                                        text=True, preexec_fn=ignore_ctrl_c if stoppable else None)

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

    def send(self, line: bytes) -> None:
        assert self.process.stdin
        with contextlib.suppress(BrokenPipeError):  # `result` reports why
            os.write(self.process.stdin.fileno(), line)

    def start(self) -> None:
        assert self.process.stdin
        self.send(b"\n")
        if not self.stoppable:
            self.process.stdin.close()

    def stop(self) -> None:
        self.send(b"stop\n")

    def result(self, strict: bool) -> Json:
        assert self.process.stdout
        output = self.process.stdout.read()
        if self.process.wait() != 0 and not output.endswith("\n}\n"):
            raise self.failure()
        result = dict(json.loads(output))
        if self.process.returncode != 0 and strict and not (self.stoppable and result.get("partial")):
            raise self.failure()
        return result


@contextlib.contextmanager
def stopped_by_signals(running: Sequence[Running]) -> Iterator[None]:
    """Passes SIGINT and SIGTERM on to the generators. Another one, a second or more later, gives up their results."""
    times: list[float] = []

    def on_signal(*_: object) -> None:
        times.append(time.monotonic())
        if times[-1] - times[0] >= 1:
            raise KeyboardInterrupt
        for one in running:
            one.stop()

    earlier = {number: signal.signal(number, on_signal) for number in (signal.SIGINT, signal.SIGTERM)
               if signal.getsignal(number) != signal.SIG_IGN}
    try:
        yield
    finally:
        for number, handler in earlier.items():
            signal.signal(number, handler)


def run_together(generators: Sequence[Generator], arguments: Sequence[Sequence[str]],
                 meanwhile: Callable[[], object] = lambda: None, limit_s: float = 0, strict: bool = True, *,
                 stoppable: bool = False) -> list[Json]:
    """Runs each generator with its arguments. None sends load unless all are connected. Unless `strict`, it also
    returns results without a reply or with failed watches. If `stoppable`, a signal gives partial results."""
    with contextlib.ExitStack() as stack:
        running = [stack.enter_context(contextlib.closing(Running(generator, words, stoppable)))
                   for generator, words in zip(generators, arguments)]
        for one in running if limit_s else ():
            stack.enter_context(after(limit_s, one.time_out))
        for one in running:
            one.await_ready()
        for one in running:
            one.start()
        if stoppable:
            stack.enter_context(stopped_by_signals(running))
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


def merge_values(series: Sequence[Json]) -> Json:
    parts = [one["values"] for one in series if one["values"]["count"]]
    return {"count": sum(part["count"] for part in parts), "bytes": sum(part["bytes"] for part in parts),
            "min": min((part["min"] for part in parts), default=0),
            "max": max((part["max"] for part in parts), default=0)}


def merge_series(parts: Sequence[Json], seconds: float) -> Json:
    counts = {name: sum(part[name] for part in parts) for name in COUNTS}
    return {"name": parts[0]["name"], **counts, "per_s": counts["ok"] / seconds, "values": merge_values(parts),
            **merge_latency(parts)}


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
    values = merge_values(series)
    value_size = round(values["bytes"] / max(values["count"], 1))
    return {**results[0], "seconds": seconds, "requests_per_s": ok / seconds, "series": series, "watch": watch,
            **{name: max(result[name] for result in results)
               for name in ("missed_rate", "generator_busy", "generator_saturated", "partial")},
            "warnings": [f"generator {number}: {warning}" for number, result in enumerate(results, 1)
                         for warning in result["warnings"]],
            "run": {**results[0]["run"], "generators": len(results), "value_size": value_size,
                    **{name: sum(result["run"][name] for result in results) for name in ("connections", "rate")}},
            **{name: sum(result[name] for result in results) for name in ("bad", "reconnects")},
            "errors": [{"message": message, "count": count} for message, count in errors.items()],
            "cpu": [{**use, "us_per_request": use["cpu_us"] / max(units, 1)}
                    for result in results for use in result["cpu"]]}
