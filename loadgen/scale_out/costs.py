"""Formats what a read-scale-out run cost in all, including the proxies or HAProxy, which are not capped."""

import statistics
from collections.abc import Callable, Sequence
from typing import Any

import bench_env
import scale_out_samples
from side_by_side import Json, number, spread, table

env: Any = bench_env  # these have no type annotations
samples: Any = scale_out_samples


def cores(result: Json, *tiers: str) -> float:
    return float(sum(env.cores_of(result, tier) for tier in tiers))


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


def usable(report: Json, **wanted: object) -> dict[tuple[int, int], Json]:
    """Returns the results of the valid samples with these fields, by round and turn. If none is valid, it returns
    those whose only problem is saturation."""
    correct = [sample for sample in samples.matching(report, **wanted) if sample["result"]
               and all(problem.endswith("saturation") for problem in samples.problems(sample["result"]))]
    return {(sample["round"], sample["turn"]): sample["result"]
            for sample in [sample for sample in correct if samples.valid([sample])] or correct}


def mark(report: Json, **wanted: object) -> str:
    """Returns what must follow the name of a row that has only saturated samples."""
    saturated = usable(report, **wanted) and not samples.valid(samples.matching(report, **wanted))
    return " (saturated, not valid)" if saturated else ""


def median_of(report: Json, value: Callable[[Json], float], **wanted: object) -> float | None:
    results = usable(report, **wanted).values()
    return statistics.median(map(value, results)) if results else None


def row(report: Json, name: object, gains: Sequence[float], **wanted: object) -> list[object]:
    chosen = samples.matching(report, **wanted)
    return [wanted["mode"], f"{name}{mark(report, **wanted)}", number(median_of(report, rate, **wanted)), spread(gains),
            *(number(median_of(report, value, **wanted) or None)
              for value in (node_cores, front_cores, front_ratio, rate_per_core)),
            f"{len(samples.valid(chosen))} of {len(chosen)}"]


def curve(report: Json, part: str, front: str, baseline: str, gains: Callable[[str, int], Sequence[float]]) -> str:
    rows = []
    for mode in report["args"]["modes"]:
        for learners in sorted({sample["learners"] for sample in samples.matching(report, part=part, mode=mode)}):
            rows.append(row(report, learners, gains(mode, learners), part=part, mode=mode, learners=learners))
        if samples.matching(report, part="etcd", mode=mode):
            rows.append(row(report, "etcd", [], part="etcd", mode=mode))
    return table(["Reads", "Learners", "Reads/s", f"Relative to {baseline}", "Cores of voters and learners",
                  f"Cores of {front}", "Their ratio", "Reads/s per core, all servers", "Valid samples"], rows)


def gains_over_none(report: Json, mode: str, learners: int) -> list[float]:
    some, none = (usable(report, part="reads", mode=mode, learners=count) for count in (learners, 0))
    return [rate(some[key]) / rate(none[key]) for key in some if learners and key in none]


def through_proxies(report: Json) -> str:
    note = ("The proxies are not capped, so the curve shows what the nodes can serve, not what a given machine can. "
            "Reads/s per core counts the proxies too.")
    if samples.matching(report, part="etcd"):
        note += " etcd has the same voters and caps, 320 reads in flight, and was measured after Coppice."
    return f"{note}\n\n" + curve(report, "reads", "proxies", "none",
                                 lambda mode, learners: gains_over_none(report, mode, learners))


def behind_haproxy(report: Json) -> str:
    fewest = min(sample["learners"] for sample in samples.matching(report, part="haproxy"))

    def gains(mode: str, learners: int) -> list[float]:
        more, fewer = (usable(report, part="haproxy", mode=mode, learners=count) for count in (learners, fewest))
        return [rate(result) / rate(fewer[turn, fewest]) for (turn, _), result in more.items()
                if learners != fewest and (turn, fewest) in fewer]

    return ("Clients reach the learners through HAProxy in TCP mode, which is not capped. Voters serve no reads, and "
            "1,536 reads per learner are in flight.\n\n" + curve(report, "haproxy", "HAProxy", str(fewest), gains))
