"""Plots one part of a read-scale-out report: python3 -m scale_out.plots PART FILE.png < run.json"""

import json
import statistics
import sys
from typing import Any

from matplotlib import rcParams, ticker
from matplotlib.figure import Figure

from measure.rounds import Json

from .costs import mark, rate, samples, usable

TITLES = {"reads": "Reads per second as learners are added", "mixes": "Requests per second with writes",
          "haproxy": "Reads per second of learners behind HAProxy"}


def panel(axes: Any, report: Json, part: str, mix: str, mode: str) -> None:
    wanted = {"part": part, "mix": mix, "mode": mode}
    counts = sorted({sample["learners"] for sample in samples.matching(report, **wanted)})
    rates = {count: [rate(result) for result in found.values()]
             for count in counts if (found := usable(report, learners=count, **wanted))}
    if not rates:
        return
    middle = {count: statistics.median(found) for count, found in rates.items()}
    fewest, most = min(map(len, rates.values())), max(map(len, rates.values()))
    rounds = f"{fewest} to {most}" if fewest < most else str(most)
    axes.plot(list(middle), list(middle.values()), "o-", color="tab:green", linewidth=2.5, label="Coppice, median")
    axes.fill_between(list(rates), [min(found) for found in rates.values()], [max(found) for found in rates.values()],
                      color="tab:green", alpha=0.2, linewidth=0,
                      label=f"Coppice, range of {rounds} round{'s' * (most > 1)}")
    voters, first = 0 if part == "haproxy" else report["args"]["voters"], min(middle)  # behind HAProxy they serve none
    axes.plot(list(middle), [middle[first] * (voters + count) / (voters + first) for count in middle], "--",
              color="dimgray", label="Linear in the number of serving nodes")
    axes.set_xticks(counts, [f"{count}{'*' * bool(mark(report, learners=count, **wanted))}" for count in counts])
    saturated = any(mark(report, learners=count, **wanted) for count in counts)
    axes.set_xlabel("Learners" + " (* a process or the machine was saturated)" * saturated)
    axes.set_ylabel(f"{mode.capitalize()} reads/s" if mix == "read-only" else f"Requests/s, {mix}, {mode}")
    axes.yaxis.set_major_formatter(ticker.StrMethodFormatter("{x:,.0f}"))
    axes.set_ylim(0, 1.1 * axes.get_ylim()[1])
    axes.spines[["top", "right"]].set_visible(False)
    axes.grid(axis="y", alpha=0.3)
    axes.legend(loc="lower right", edgecolor="white", framealpha=1)


def main() -> None:
    part, path = sys.argv[1:]
    report = json.load(sys.stdin)
    args = report["args"]
    panels = list(dict.fromkeys((one["mix"], one["mode"]) for one in samples.matching(report, part=part)))
    rcParams["font.size"] = 12
    figure = Figure(figsize=(8.5, 1 + 4 * len(panels)), layout="constrained")
    figure.get_layout_engine().set(h_pad=0.1, w_pad=0.15)
    figure.suptitle(TITLES[part], fontsize=16, fontweight="bold")
    column = figure.subplots(len(panels), squeeze=False)[:, 0]
    front = "HAProxy" if part == "haproxy" else f"{args['proxies']} proxies"
    caps = f"each voter and learner capped at {100 * args['cap']:g}% of a core" if args["cap"] < 1 else "no CPU caps"
    column[0].set_title(f"{args['voters']} voters and {front}; {caps}", fontsize=12, color="dimgray")
    for axes, (mix, mode) in zip(column, panels):
        panel(axes, report, part, mix, mode)
    figure.savefig(path, dpi=110)


if __name__ == "__main__":
    main()
