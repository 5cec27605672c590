"""Finds the highest rate that keeps the 99th percentile of latency within a limit. It does no I/O."""

import math
from collections.abc import Callable

from measure.rounds import Json

STEP = 1.07  # the highest rate that passed and the lowest that failed differ by this factor at most
WRITE_STEP = STEP ** 2  # trials with writes are longer and noisier
STEP_MAX = STEP ** 8
SMALL_STEPS = 4  # from a near start; larger ones would amplify a few seconds of noise
LATE_MAX = 0.01


def highest_rate(passes: Callable[[float], bool], start: float, bounds: tuple[float, float], near: bool,
                 resolution: float = STEP) -> float:
    """Moves away from `start` in growing steps until the outcome changes, and then bisects. If the start is `near`,
    the first steps equal the resolution. Returns 0 if the lower bound fails."""
    passed, failed = 0.0, math.inf
    rate, step, trials = start, resolution if near else STEP ** 4, 0
    while failed > passed * resolution * 1.001 and failed > bounds[0] and passed < bounds[1]:
        rate = min(max(rate, bounds[0]), bounds[1])
        if passes(rate):
            passed = rate
        else:
            failed = rate
        rate = passed * step if failed == math.inf else math.sqrt(passed * failed) if passed else failed / step
        trials += 1
        if not near or trials >= SMALL_STEPS:
            step = min(step * step, STEP_MAX)
    return passed


def timed(result: Json) -> list[Json]:
    """Returns the series of a generator's result to which the limit applies."""
    return [result["watch"]] if result["unit"] == "event" else list(result["series"])


def delivered(result: Json) -> float:
    return float(sum(series["per_s"] for series in timed(result)))


def late_share(result: Json, rate: float, limit_ms: float) -> float:
    """Returns the share of requests or events that were slower than the limit, failed, or were overdue at the end.
    A histogram omits the last kind, so a server that stopped answering would otherwise pass."""
    buckets = [bucket for series in timed(result) for bucket in series["histogram_us"]]
    if not buckets:
        return 1
    slow = sum(count for highest, count in buckets if highest > 1000 * limit_ms) / sum(count for _, count in buckets)
    failed = result["bad"] / max(1, result["bad"] + sum(series["ok"] for series in result["series"]))
    overdue = 1 - limit_ms / 1000 / result["seconds"] - delivered(result) / rate
    return float(min(1, slow + max(failed, overdue)))


def meets(result: Json, rate: float, limit_ms: float) -> bool:
    """A short trial can end before a growing queue reaches the limit, so the rate must also have been delivered."""
    return late_share(result, rate, limit_ms) <= LATE_MAX and not result["missed_rate"]
