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
from .plan import counted
from .results_page import PLOTS, machines_text, servers_in

COLOURS = {"proxy": "tab:green", "haproxy": "tab:blue", "etcd": "tab:orange"}
THOUSANDS = "{x:,.0f}"


def ranges(found: list[figures.Figure]) -> list[list[float]]:
    return [[one.rate.median - one.rate.low for one in found], [one.rate.high - one.rate.median for one in found]]


def position(one: figures.Figure) -> int:
    """Proxies are added with the learners, so those curves count all servers."""
    return one.cell.layout.proxies if one.cell.part == "proxies" else servers_in(one)


def caption(one: figures.Figure) -> str:
    layout, cores = one.cell.layout, f"{one.cores:.3g} cores"
    if one.cell.part == "proxies":
        return f"{one.label}\n{cores}"
    front = f"{layout.proxies} HAProxy" if layout.front == "haproxy" else counted(layout.proxies, "proxy", "proxies")
    return "\n".join([one.label, counted(layout.learners, "learner"), front, *[cores] * (one.cores != servers_in(one))])


def line(axes: Any, found: list[figures.Figure], label: str) -> None:
    part, colour = found[0].cell.part, COLOURS[found[0].cell.layout.front]
    axes.errorbar([position(one) for one in found], [one.rate.median for one in found], ranges(found), fmt="o-",
                  color=colour, linewidth=2.5, elinewidth=1, label=label)
    for one in found:
        above = part == "haproxy" or (one is found[0]) == (part == "proxies")  # clear of the other lines and the axis
        lowest = part == "haproxy" and one is found[0]  # clear of the next caption
        axes.annotate(caption(one), (position(one), one.rate.median), (-5, 5) if above else (5, -5),
                      textcoords="offset points", ha="right" if above else "left", color=colour,
                      va="center" if lowest else "bottom" if above else "top", fontsize=11 if part == "proxies" else 9)


def curve(axes: Any, report: Json, part: str) -> None:
    found = figures.curve(report, part)
    counts, emulated = [position(one) for one in found], report["args"]["machines"] == "emulated"
    layout = found[0].cell.layout
    line(axes, found, "Learners and proxies" if part == "reads" else f"With {layout.learners} learners")
    ticks = list(counts)
    if part == "reads" and (balanced := figures.curve(report, "haproxy")):
        line(axes, balanced, "Learners behind HAProxy")
        ticks.append(position(balanced[0]))
    if all(limits := [figures.limit(report, one) or 0 for one in found]):
        # Real cores are several times faster, so the line starts at the first measured point.
        axes.plot(counts, [found[0].rate.median * limit / limits[0] for limit in limits], "--", color="dimgray",
                  label=f"Gain calculated for real cores: {number(limits[-1] / limits[0], 2)}x")
    for etcd in figures.curve(report, "etcd"):
        axes.axhline(etcd.rate.median, color=COLOURS["etcd"], label=f"etcd on {number(etcd.cores)} cores: {etcd.label}")
    label = (f"All servers, including {counted(layout.voters, 'voter')}" if part == "reads" else
             "Proxies (cores are those of all servers)")
    axes.set(xticks=sorted(set(ticks)), xlabel=label, xmargin=0.14,
             ylabel=found[0].cell.row + ", emulated" * emulated, ylim=(0, 1.06 * axes.get_ylim()[1]))
    axes.yaxis.set_major_formatter(ticker.StrMethodFormatter(THOUSANDS))
    axes.legend(loc="upper left", frameon=False)


def latency(axes: Any, report: Json) -> None:
    found = figures.curve(report)
    counts = [one.cell.layout.learners for one in found]
    for name in ("p99", "p50"):
        axes.plot(counts, [one.latency_ms(name) for one in found], "o-", label=name)
    axes.set_xticks(counts, [f"{at}{'†' * bool(one.latency_doubts)}" for at, one in zip(counts, found)])
    axes.set(xlabel="Learners", ylabel="ms", ylim=(0, None))
    axes.legend(frameon=False)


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
    if name in ("reads", "proxies"):
        curve(image.subplots(), report, name)
    elif name == "latency":
        latency(image.subplots(), report)
    else:
        rows = [[one for part in ("reads", "haproxy", "etcd") for one in figures.curve(report, part)],
                *figures.rows(report).values()]
        rows = [row for row in rows if row and row[0].cell.workload.part == name.replace("haproxy", "reads")]
        image.set_figheight(1 + 2 * len(rows))
        for axes, found in zip(image.subplots(len(rows), squeeze=False)[:, 0], rows):
            bars(axes, found)
    image.suptitle(PLOTS[name], fontsize=14, fontweight="bold")
    notes = [machines_text(report, writes=name in ("mixes", "watches"))]
    notes += ["† Invalid."] * any("†" in text.get_text() for text in image.findobj(Text))
    image.supxlabel(" ".join(notes), fontsize=10, color="dimgray")
    image.savefig(path, dpi=110)


if __name__ == "__main__":
    main()
