"""Formats what a read-scale-out run cost in all, including the proxies or HAProxy, which are not capped."""

import statistics
from collections.abc import Callable, Sequence
from typing import Any

from measure.clients import cores_of
from measure.rounds import Json
from measure.tables import number, spread, table

from . import samples as untyped_samples

samples: Any = untyped_samples


def cores(result: Json, *tiers: str) -> float:
    return float(sum(cores_of(result, tier) for tier in tiers))


def node_cores(result: Json) -> float:
    return cores(result, "voter", "learner", "etcd")


def front_cores(result: Json) -> float:
    return cores(result, "proxy", "haproxy")


def rate(result: Json) -> float:
    return float(result["requests_per_s"])


def front_ratio(result: Json) -> float:
    return front_cores(result) / node_cores(result)


def rate_per_core(result: Json) -> float:
    return rate(result) / (node_cores(result) + front_cores(result))


def usable(report: Json, **wanted: object) -> dict[int, Json]:
    """Returns the results of the valid samples with these fields, by round. If none is valid, it returns those
    whose only problem is saturation."""
    correct = [sample for sample in samples.matching(report, **wanted) if sample["result"]
               and all(problem.endswith("saturation") for problem in samples.problems(sample["result"]))]
    return {sample["round"]: sample["result"]
            for sample in [sample for sample in correct if samples.valid([sample])] or correct}


def mark(report: Json, **wanted: object) -> str:
    """Returns what must follow the name of a row that has only saturated samples."""
    saturated = usable(report, **wanted) and not samples.valid(samples.matching(report, **wanted))
    return " (saturated, not valid)" if saturated else ""


def median_of(report: Json, value: Callable[[Json], float], **wanted: object) -> float | None:
    results = usable(report, **wanted).values()
    return statistics.median(map(value, results)) if results else None


def gains(report: Json, learners: int, **wanted: str) -> list[float]:
    """Returns, for each round, the rate with these learners divided by that with the fewest."""
    fewest = min(sample["learners"] for sample in samples.matching(report, **wanted))
    some, few = (usable(report, learners=count, **wanted) for count in (learners, fewest))
    return [rate(some[turn]) / rate(few[turn]) for turn in some if turn in few]


def row(report: Json, learners: int, **series: str) -> Sequence[object]:
    wanted: Json = {**series, "learners": learners}
    chosen = samples.matching(report, **wanted)
    return [f"{series['mix']}, {series['mode']}", f"{learners}{mark(report, **wanted)}",
            spread([rate(result) for result in usable(report, **wanted).values()]),
            spread(gains(report, learners, **series), "{:.2f}x".format),
            *(number(median_of(report, value, **wanted) or None)
              for value in (node_cores, front_cores, rate_per_core)),
            f"{len(samples.valid(chosen))} of {len(chosen)}"]


def curve(report: Json, part: str) -> str:
    points = {(sample["mix"], sample["mode"], sample["learners"]) for sample in samples.matching(report, part=part)}
    return table(["Load", "Learners", "Requests/s", "Relative to the fewest learners", "Cores of voters and learners",
                  f"Cores of {'HAProxy' if part == 'haproxy' else 'proxies'}", "Requests/s per core, all servers",
                  "Valid samples"],
                 [row(report, learners, part=part, mix=mix, mode=mode) for mix, mode, learners in sorted(points)])
