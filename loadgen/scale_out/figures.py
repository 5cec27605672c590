"""Reduces a report to its figures. The text and the plots take every number from here."""

import statistics
from argparse import Namespace
from dataclasses import dataclass

from measure import stats
from measure.rounds import Json
from measure.tables import number, quotient, spread

from . import plan
from .plan import Cell

TIERS = {"leader": "leader", "follower": "followers", "learner": "learners", "proxy": "proxies", "haproxy": "HAProxy"}
SATURATED = 0.9
FOLLOWER_SATURATED = 0.78  # a follower refuses reads to keep a fifth of its time free


@dataclass(frozen=True)
class Figure:
    """Figure is a cell that has at least one sample."""

    cell: Cell
    samples: list[Json]

    @property
    def rate(self) -> stats.Summary:
        summary = stats.summarize(sample["rate"] for sample in self.samples)
        assert summary
        return summary

    @property
    def disturbed(self) -> list[str]:
        """Why measuring it again may help. A minority of disturbed rounds cannot set the median."""
        problems = [sample["problems"] for sample in self.samples if sample["problems"]]
        found = sorted({one for some in problems for one in some}) if 2 * len(problems) >= len(self.samples) else []
        return found + ["its rounds differ more than twofold"] * self.rate.inconclusive

    @property
    def doubts(self) -> list[str]:
        """Why it is invalid; empty if it is not. Layouts that are measured in turn need rounds to cancel drift."""
        in_turn = self.cell.machines != "emulated" and self.cell.part != "calibration" and not self.cell.cpu_only
        return (self.disturbed + ["nothing was served"] * (self.rate.median == 0)
                + [f"fewer than {stats.ROUNDS_MIN} rounds"] * (in_turn and self.rate.rounds < stats.ROUNDS_MIN))

    @property
    def label(self) -> str:
        return number(self.rate.median) + "†" * bool(self.doubts)

    @property
    def text(self) -> str:
        return spread([sample["rate"] for sample in self.samples]) + "†" * bool(self.doubts)

    @property
    def cores(self) -> float:
        return float(self.samples[0]["cores"])

    def latency_ms(self, percentile: str) -> float | None:
        found = [sample["latency"][f"{percentile}_ms"] for sample in self.samples if "latency" in sample]
        return statistics.median(found) if found else None

    @property
    def latency_doubts(self) -> list[str]:
        return sorted({one for sample in self.samples for one in sample.get("latency", {}).get("problems", ())})

    def cost_us(self, *roles: str) -> float:
        """The CPU time of those roles for each request."""
        return float(statistics.median(
            sum(use["us_per_request"] for use in sample["result"]["cpu"] if use["name"] in roles)
            for sample in self.samples))

    @property
    def median_result(self) -> Json:
        by_rate = sorted(self.samples, key=lambda sample: float(sample["rate"]))
        return dict(by_rate[len(by_rate) // 2]["result"])

    @property
    def busy(self) -> dict[str, list[float]]:
        """The share of its CPU that each server used, by tier, in the median round."""
        return dict(self.median_result["busy"])

    @property
    def bottleneck(self) -> str:
        """Names the busiest saturated tier, or else those with a saturated server."""
        if self.disturbed:
            return "unknown"
        busy = {name: self.busy[tier] for tier, name in TIERS.items() if tier in self.busy}
        full = [name for name, shares in busy.items()
                if statistics.mean(shares) >= (FOLLOWER_SATURATED if name == "followers" else SATURATED)]
        if full:  # a leader fills its spare time with smaller batches, so it counts last
            return max(full, key=lambda name: (name != "leader", statistics.mean(busy[name])))
        uneven = [name for name, shares in busy.items() if max(shares) >= SATURATED]
        return f"uneven load on {' and '.join(uneven)}" if uneven else "round trips"


def of(report: Json) -> list[Figure]:
    return [Figure(cell, samples) for cell in plan.cells(Namespace(**report["args"]))
            if (samples := cell.samples(report))]


def curve(report: Json, part: str = "reads") -> list[Figure]:
    return [one for one in of(report)
            if (one.cell.part, one.cell.mix, one.cell.mode) == (part, "read-only", report["args"]["modes"][0])]


def rows(report: Json) -> dict[str, list[Figure]]:
    """Returns the figures that are on no curve, by workload."""
    found: dict[str, list[Figure]] = {}
    for one in of(report):
        if one.cell.part not in ("calibration", "cores") and one not in curve(report, one.cell.part):
            found.setdefault(one.cell.row, []).append(one)
    return found


def calibration(report: Json) -> list[tuple[Figure, Figure]]:
    """Returns each load on a real core and on an emulated one."""
    found = [one for one in of(report) if one.cell.part == "calibration"]
    real, emulated = ([one for one in found if one.cell.machines == kind] for kind in ("pinned", "emulated"))
    return list(zip(real, emulated))


def limit(report: Json, figure: Figure) -> float | None:
    """Returns the reads per second of a layout with proxies, if each read cost what it does on a real core."""
    real = next((real for real, _ in calibration(report) if real.cell.layout.proxies), None)
    layout = figure.cell.layout
    if real is None or layout.front != "proxy":
        return None
    return 1e6 * min((layout.voters + layout.learners) / real.cost_us("voter"), layout.proxies / real.cost_us("proxy"))


def ratio(figure: Figure | None, control: Figure | None) -> str:
    """Divides the medians as they are printed."""
    if not figure or not control:
        return "-"
    if figure.doubts or control.doubts:
        return "inconclusive"
    return f"{number(quotient(figure.rate.median, control.rate.median))}x"
