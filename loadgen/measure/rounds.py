"""Measures two systems in alternating rounds, and formats the comparison as Markdown."""

import math
import resource
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import bench_env
from cluster import ClusterError
from cluster.etcd import PeerError

Json = dict[str, Any]
Sample = dict[str, float]  # the values of one measurement, by name
Rounds = list[list[Sample]]  # in each round, a sample of Coppice and one of its peer
Measure = Callable[[Any], Sample]  # takes a system
env: Any = bench_env  # it has no type annotations

FAILURES = (RuntimeError, OSError, subprocess.SubprocessError, ClusterError, PeerError)
TIERS = ("voter", "learner", "proxy")
BEGAN = time.monotonic()


@dataclass(frozen=True)
class Plan:
    """Plan says how much to measure. Rounds after the first are left out if they would end after the deadline."""

    rounds: int
    seconds: float  # measured in each sample
    deadline: float = math.inf  # of time.monotonic

    @property
    def warmup(self) -> float:
        return min(1.0, self.seconds / 2)

    def share(self, fraction: float) -> "Plan":
        """Returns a plan with that fraction of the remaining time."""
        now = time.monotonic()
        return Plan(self.rounds, self.seconds, now + (self.deadline - now) * fraction)

    def turns(self) -> Iterator[int]:
        """Yields the number of each round for which there is time."""
        began = time.monotonic()
        for turn in range(self.rounds):
            now = time.monotonic()
            if turn and now + (now - began) / turn > self.deadline:
                progress(f"no time for more than {turn} of {self.rounds} rounds")
                return
            yield turn


def progress(text: str) -> None:
    print(f"{time.monotonic() - BEGAN:5.0f} s  {text}", file=sys.stderr, flush=True)


def raise_file_limit() -> None:
    """Lets this process and its children open 1,000 connections, which the usual soft limit does not."""
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def provenance() -> Json:
    """Returns what a result must record to be repeated."""
    return {"time": time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime()), "commit": env.commit(),
            "machine": env.machine(), "arguments": sys.argv[1:]}


def describe(found: Json) -> str:
    """Returns a sentence about the fields of `provenance`."""
    machine = found["machine"]
    return (f"{found['time']}, commit `{found['commit'][:7]}`{found['commit'][40:]}. {machine['cpu']}, "
            f"{machine['cores']} cores, {machine['memory']} of memory, Linux {machine['kernel']}, fdatasync in "
            f"{machine['fdatasync_2k_us']:,.0f} µs.")


def sample_of(result: Json) -> Sample:
    """Reduces a load's result to its rate, its server CPU per request by tier and in all, and its latency."""
    sample = {"per_s": result["requests_per_s"], "cpu_us": env.server_us(result)}
    for use in result["cpu"]:
        sample[f"{use['name']}_us"] = sample.get(f"{use['name']}_us", 0) + use["us_per_request"]
    for quantile in ("p50", "p99") if result["series"] else ():
        sample[f"{quantile}_ms"] = max(series["latency_us"][quantile] for series in result["series"]) / 1000
    return sample


def alternate(what: str, systems: Sequence[Any], plan: Plan, measure: Measure) -> Json:
    """Measures each system once a round, in reverse order every other round. Returns the complete `rounds`, and the
    `failures` of the others."""
    found: Json = {"what": what, "rounds": [], "failures": []}
    for turn in plan.turns():
        try:
            step = -1 if turn % 2 else 1
            found["rounds"].append([measure(system) for system in systems[::step]][::step])
        except FAILURES as error:
            found["failures"].append(str(error)[-400:])
            progress(f"{what}: round {turn + 1} FAILED: {found['failures'][-1]}")
            continue
        shown = [name for name in ("cpu_us", "cpu_ms", "per_s", "seconds") if name in found["rounds"][-1][0]]
        progress(f"{what}: round {turn + 1} of {plan.rounds}: " + ", ".join(
            f"{name} " + " against ".join(number(sample[name]) for sample in found["rounds"][-1]) for name in shown))
    return found


def compare(systems: Sequence[Any], plan: Plan, rows: Mapping[str, tuple[str, Measure]]) -> Iterator[Json]:
    """Yields the result of `alternate` for each row, with its `name`. The rows share the plan's time equally."""
    for done, (name, (what, measure)) in enumerate(rows.items()):
        yield {"name": name, **alternate(what, systems, plan.share(1 / (len(rows) - done)), measure)}


def number(value: float | None) -> str:
    """Formats a value with three significant digits."""
    if value is None:
        return "-"
    decimals = 2 - math.floor(math.log10(abs(value))) if value else 0
    return f"{round(value, decimals):,.{max(decimals, 0)}f}"


def median(rounds: Rounds, side: int, name: str) -> float | None:
    values = [pair[side][name] for pair in rounds if name in pair[side]]
    return statistics.median(values) if values else None


def ratios(rounds: Rounds, name: str) -> list[float]:
    """Returns Coppice's value divided by its peer's, for each round."""
    return [ours[name] / theirs[name] for ours, theirs in rounds if name in ours and theirs.get(name)]


def spread(values: Sequence[float]) -> str:
    """Formats the median, and the range if there are several values."""
    if not values:
        return "-"
    middle = f"{statistics.median(values):.2f}"
    return f"{middle} ({min(values):.2f} to {max(values):.2f})" if len(values) > 1 else middle


def compared(rounds: Rounds, name: str) -> list[str]:
    """Returns three cells: Coppice's median, its peer's, and the ratio."""
    return [number(median(rounds, 0, name)), number(median(rounds, 1, name)), spread(ratios(rounds, name))]


def table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    lines = ["| " + " | ".join(map(str, row)) + " |" for row in (head, *rows)]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]]) + "\n"


def failure_notes(rows: Iterable[Json]) -> str:
    """Returns a paragraph for each result of `alternate` that lost rounds."""
    return "".join(f"\n**{row['what']}: {len(row['failures'])} of {len(row['failures']) + len(row['rounds'])} rounds "
                   f"failed.** {row['failures'][0]}\n" for row in rows if row["failures"])
