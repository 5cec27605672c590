"""Reduces a report to its figures. The text and the plots take every number from here."""

import statistics
from argparse import Namespace
from dataclasses import dataclass

from measure import stats
from measure.clients import cores_of
from measure.rounds import Json
from measure.tables import number, quotient, spread

from . import plan
from .plan import Cell, Layout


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
        """Why it is inconclusive; empty if it is not."""
        return (self.disturbed + ["no rate met the limit"] * (self.rate.median == 0)
                + [f"fewer than {stats.ROUNDS_MIN} rounds"] * (self.rate.rounds < stats.ROUNDS_MIN))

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
        found = [trial[f"{percentile}_ms"] for sample in self.samples for trial in sample["trials"]
                 if trial["passed"] and trial["rate"] == sample["rate"]]
        return statistics.median(found) if found else None

    def cores_used(self, *roles: str) -> float | None:
        found = [sum(cores_of(sample["result"], role) for role in roles) for sample in self.samples if sample["result"]]
        return statistics.median(found) if found else None


def of(report: Json) -> list[Figure]:
    return [Figure(cell, samples) for cell in plan.cells(Namespace(**report["args"]))
            if (samples := cell.samples(report))]


def curve(report: Json) -> list[Figure]:
    return [one for one in of(report)
            if (one.cell.fields["part"], one.cell.mode) == ("reads", report["args"]["modes"][0])]


def rows(report: Json) -> dict[str, dict[Layout, Figure]]:
    """Returns the figures by row and layout, without the curve's inner points."""
    found: dict[str, dict[Layout, Figure]] = {}
    inner = [one.cell for one in curve(report)[1:-1]]
    for one in of(report):
        if one.cell not in inner:
            found.setdefault(one.cell.row, {})[one.cell.layout] = one
    return found


def ratio(figure: Figure | None, control: Figure | None) -> str:
    """Divides the medians as they are printed."""
    if not figure or not control:
        return "-"
    if figure.doubts or control.doubts:
        return "inconclusive"
    return f"{number(quotient(figure.rate.median, control.rate.median))}x"


def winner(row: dict[Layout, Figure]) -> str:
    """Names the layout whose slowest round beat every other layout's fastest."""
    best, *others = sorted(row.values(), key=lambda one: -one.rate.median)
    if best.doubts or any(one.doubts for one in others):
        return "inconclusive"
    return best.cell.layout.name if all(best.rate.low > one.rate.high for one in others) else "ranges overlap"
