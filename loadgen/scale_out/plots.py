"""Draws one plot of a report: python3 -m scale_out.plots NAME FILE.png < run.json"""

import json
import sys
from typing import Any

from matplotlib import rcParams, ticker
from matplotlib.figure import Figure
from matplotlib.text import Text

from measure.rounds import Json
from measure.tables import number

from . import figures
from .plan import Layout
from .results_page import PLOTS, caps_text

COLOURS = {"proxy": "tab:green", "haproxy": "tab:blue", "etcd": "tab:orange"}
THOUSANDS = "{x:,.0f}"


def ranges(found: list[figures.Figure]) -> list[list[float]]:
    return [[one.rate.median - one.rate.low for one in found], [one.rate.high - one.rate.median for one in found]]


def curve(axes: Any, report: Json) -> None:
    found, voters = figures.curve(report), report["args"]["voters"]
    counts = [one.cell.layout.learners for one in found]
    axes.errorbar(counts, [one.rate.median for one in found], ranges(found), fmt="o-", color=COLOURS["proxy"],
                  linewidth=2.5, elinewidth=1, capsize=4, label="Coppice, median and range")
    for count, one in zip(counts, found):
        axes.annotate(one.label, (count, one.rate.median), (6, -17), textcoords="offset points",
                      bbox={"color": "white", "pad": 0})
    axes.plot(counts, [found[0].rate.median * (voters + count) / (voters + counts[0]) for count in counts], "--",
              color="dimgray", label="Linear in voters and learners")
    if etcd := figures.rows(report)[found[0].cell.row].get(Layout("etcd")):
        axes.axhline(etcd.rate.median, color=COLOURS["etcd"], label=f"etcd on {number(etcd.cores)} cores: {etcd.label}")
        axes.axhspan(etcd.rate.low, etcd.rate.high, color=COLOURS["etcd"], alpha=0.2, linewidth=0)
    axes.set_xticks(counts, [f"{count}\n{number(one.cores)} cores" for count, one in zip(counts, found)])
    axes.set(xlabel="Learners, and the CPU of all servers", ylabel=found[0].cell.row, xmargin=0.12,
             ylim=(0, 1.25 * axes.get_ylim()[1]))
    axes.yaxis.set_major_formatter(ticker.StrMethodFormatter(THOUSANDS))
    axes.legend(loc="upper left", frameon=False)


def latency(axes: Any, report: Json) -> None:
    for one in figures.curve(report):
        trials = [trial for sample in one.samples for trial in sample["trials"] if trial["p99_ms"]]
        axes.scatter([trial["rate"] for trial in trials], [trial["p99_ms"] for trial in trials], s=20,
                     label=str(one.cell.layout.learners))
        axes.set(xlabel=f"{one.cell.row} offered", ylabel="p99 of each trial, ms", yscale="log")
    axes.axhline(report["args"]["p99_ms"], linestyle="--", color="dimgray")
    axes.yaxis.set_major_locator(ticker.LogLocator(subs=(1, 2, 5)))
    axes.yaxis.set_minor_formatter(ticker.NullFormatter())
    for axis in (axes.xaxis, axes.yaxis):
        axis.set_major_formatter(ticker.StrMethodFormatter(THOUSANDS))
    axes.legend(title="Learners", loc="upper left", bbox_to_anchor=(1, 1))


def bars(axes: Any, found: list[figures.Figure]) -> None:
    drawn = axes.barh([f"{one.cell.layout.name}, {number(one.cores)} cores" for one in found],
                      [one.rate.median for one in found], xerr=ranges(found), capsize=3,
                      color=[COLOURS[one.cell.layout.front] for one in found])
    axes.bar_label(drawn, [one.label for one in found], padding=4)
    axes.invert_yaxis()
    axes.set(xlabel=found[0].cell.row, xlim=(0, 1.2 * axes.get_xlim()[1]))
    axes.locator_params(axis="x", nbins=4)
    axes.xaxis.set_major_formatter(ticker.StrMethodFormatter(THOUSANDS))


def main() -> None:
    name, path = sys.argv[1:]
    report = json.load(sys.stdin)
    rcParams.update({"font.size": 11, "axes.spines.top": False, "axes.spines.right": False})
    image = Figure(figsize=(8.5, 5.5), layout="constrained")
    if name in ("reads", "latency"):
        (curve if name == "reads" else latency)(image.subplots(), report)
    else:
        rows = [found for row in figures.rows(report).values()
                if (found := list(row.values()))[0].cell.workload.part == name.replace("haproxy", "reads")]
        image.set_figheight(1 + 2 * len(rows))
        for axes, found in zip(image.subplots(len(rows), squeeze=False)[:, 0], rows):
            bars(axes, found)
    image.suptitle(f"{PLOTS[name]}, p99 limit {report['args']['p99_ms']:g} ms", fontsize=14, fontweight="bold")
    notes = [caps_text(report)] * (name in ("reads", "latency"))
    notes += ["† Inconclusive."] * any("†" in text.get_text() for text in image.findobj(Text))
    image.supxlabel(" ".join(notes), fontsize=10, color="dimgray")
    image.savefig(path, dpi=110)


if __name__ == "__main__":
    main()
