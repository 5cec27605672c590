"""Measures several sides of a comparison in alternating rounds."""

import statistics
import subprocess
import sys
import time
import traceback
from collections.abc import Callable, Mapping
from typing import Any

from cluster import ClusterError
from cluster.etcd import PeerError

from .stats import ROUNDS_MIN, summarize

Json = dict[str, Any]
Sample = dict[str, float]  # the values of one measurement, by name
Rounds = list[dict[str, Sample]]  # in each round, the sample of each side that did not fail

FAILURES = (AssertionError, RuntimeError, OSError, subprocess.SubprocessError, ClusterError, PeerError)
BEGAN = time.monotonic()


def progress(text: str) -> None:
    print(f"{time.monotonic() - BEGAN:5.0f} s  {text}", file=sys.stderr, flush=True)


def failure(what: str, error: Exception) -> str:
    """Prints a failure that the run survives, and returns the line to record."""
    if not isinstance(error, FAILURES):
        traceback.print_exception(error)
    message = " ".join(str(error).split()) or repr(error)
    progress(f"FAILED: {what}: {message}")
    return f"{what}: {message[:400]}"


def alternate(what: str, sides: Mapping[str, Callable[[], Sample]], rounds: int) -> Json:
    """Measures each side once a round, in reverse order every other round, which cancels a steady drift. Returns
    `rounds` and `failures`."""
    found: Json = {"rounds": [], "failures": []}
    for turn in range(rounds):
        samples = {}
        for side in list(sides)[::-1 if turn % 2 else 1]:
            try:
                samples[side] = sides[side]()
            except Exception as error:
                found["failures"].append(failure(f"{what}, round {turn + 1}, {side}", error))
        found["rounds"].append(samples)
    return found


def compare(what: str, sides: Mapping[str, Callable[[], Sample]], rounds: int, name: str) -> Json:
    """Like `alternate`, but repeats all rounds once if the value `name` is inconclusive. The second attempt counts,
    whatever it shows, and the first is returned as `discarded`. A run too short to publish is not repeated."""
    first = alternate(what, sides, rounds)
    if rounds < ROUNDS_MIN or first["failures"] or not inconclusive(first["rounds"], name):
        return first
    progress(f"{what}: the control varied more than twofold; measuring again")
    return alternate(what, sides, rounds) | {"discarded": first["rounds"]}


def inconclusive(rounds: Rounds, name: str) -> bool:
    """The control is the side `peer`."""
    control = summarize(values(rounds, "peer", name))
    return control is not None and control.inconclusive


def values(rounds: Rounds, side: str, name: str) -> list[float]:
    return [samples[side][name] for samples in rounds if name in samples.get(side, {})]


def ratios(rounds: Rounds, name: str, side: str = "coppice", other: str = "peer") -> list[float]:
    """Returns one side's value divided by the other's, for each round that has both."""
    return [samples[side][name] / samples[other][name] for samples in rounds
            if name in samples.get(side, {}) and samples.get(other, {}).get(name)]


def median(found: list[float]) -> float | None:
    return statistics.median(found) if found else None
