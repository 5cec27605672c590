#!/usr/bin/env python3
"""Draws headline.png for a result of loadgen/headline.py: headline_plot.py FOLDER. Needs matplotlib."""

import functools
import json
import sys
import textwrap
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from matplotlib.figure import Figure

import thread_sweep
from side_by_side import Json, median, number

TITLES = {"clients": "Go client and h2load", "throughput": "coppice-loadgen", "small": "3 voters, 64 clients",
          "failover": "Failover", "restart": "Restart"}
UNITS = {"cpu_us": "server CPU per request, µs", "per_s": "requests/s", "seconds": "seconds"}


def bars(rows: Sequence[Json], title: str, value: str, axes: Any) -> None:
    """Draws a pair of bars for each row. Each pair is scaled to its larger value, and labelled with both."""
    pairs = [[median(row["rounds"], side, value) or 0 for side in (0, 1)] for row in rows]
    for side, (name, color) in enumerate((("Coppice", "tab:blue"), ("etcd", "tab:red"))):
        drawn = axes.barh([place + 0.4 * side - 0.2 for place in range(len(rows))],
                          [pair[side] / (max(pair) or 1) for pair in pairs], 0.4, color=color, label=name)
        axes.bar_label(drawn, [number(pair[side]) for pair in pairs], padding=3, fontsize=8)
    axes.set_yticks(range(len(rows)), [textwrap.fill(row["what"], 42) for row in rows], fontsize=8)
    axes.set(xlim=(0, 1.5), xticks=[], ylim=(len(rows) - 0.5, -0.5))
    axes.set_title(f"{title}: {UNITS[value]}", fontsize=10)
    axes.legend(fontsize=8, loc="lower right")


def thread_curves(found: dict[str, Any], axes: Any) -> None:
    first = next(iter(found.values()))
    for name, label in thread_sweep.COLUMNS.items():
        axes.plot(list(found), [sample[name] / first[name] for sample in found.values()], marker="o",
                  label=label.partition(",")[0])
    axes.set(xlabel="--threads", ylim=(0, None))
    axes.set_title("Coppice's CPU, relative to the first count", fontsize=10)
    axes.legend(fontsize=8)


def main() -> None:
    folder = Path(sys.argv[1])
    parts = json.loads((folder / "run.json").read_text(encoding="utf-8"))["parts"]
    panels: list[tuple[float, Callable[[Any], None]]] = []  # the height in inches, and what draws it
    for name, title in TITLES.items():
        if rows := [row for row in parts.get(name, {}).get("rows", []) if row["rounds"]]:
            panels += [(0.6 + 0.4 * len(rows), functools.partial(bars, rows, title, value))
                       for value in UNITS if value in rows[0]["rounds"][0][0]]
    threads = thread_sweep.medians(parts.get("threads", {}).get("rows", []))
    threads.pop(thread_sweep.ETCD, None)
    if threads:
        panels.append((2.5, functools.partial(thread_curves, threads)))
    if not panels:
        return
    lines = [panels[i:i + 2] for i in range(0, len(panels), 2)]
    heights = [max(height for height, _ in line) for line in lines]
    figure = Figure(figsize=(14, 1 + sum(heights)), layout="constrained")
    grid = figure.add_gridspec(len(lines), 2, height_ratios=heights)
    for place, (_, draw) in enumerate(panels):
        draw(figure.add_subplot(grid[place]))
    figure.savefig(folder / "headline.png", dpi=80)


if __name__ == "__main__":
    main()
