#!/usr/bin/env python3
"""The plots of a read-scale-out result: plots.py results/NAME. Needs matplotlib."""

import json
import os
import statistics
import sys

import matplotlib

matplotlib.use("Agg")
import matplotlib.pyplot as plt  # pylint: disable=wrong-import-position

from scale_out_samples import matching, rate, valid, wanted_ratio  # pylint: disable=wrong-import-position

COLORS = {"linearizable": "tab:blue", "bounded": "tab:orange", "serializable": "tab:green"}


def points(samples):
    """[(learners, median, lowest, highest)] of requests/s."""
    found = []
    for learners in sorted({s["learners"] for s in samples}):
        rates = [rate(r) for r in valid([s for s in samples if s["learners"] == learners])]
        if rates:
            found.append((learners, statistics.median(rates), min(rates), max(rates)))
    return found


def panel(axes, part, mode, samples):
    found = points(samples)
    if not found:
        return
    learners, middle, low, high = zip(*found)
    errors = [[m - l for m, l in zip(middle, low)], [h - m for m, h in zip(middle, high)]]
    axes.errorbar(learners, middle, yerr=errors, marker="o", capsize=4, color=COLORS[mode],
                  label="median, lowest and highest")
    if learners[0] == 0:
        axes.plot(learners, [middle[0] * (wanted_ratio(part, n) if n else 1) for n in learners], "--",
                  color="gray", label="goal")
    axes.set_xticks(range(max(learners) + 1))
    axes.set_xlabel("learners beside the voters")
    axes.grid(alpha=0.3)


def draw(report, part, path):
    """A panel for each mix and consistency of this part."""
    keys = list(dict.fromkeys((s["mix"], s["mode"]) for s in matching(report, part=part)))
    if not keys:
        return
    figure, row = plt.subplots(1, len(keys), figsize=(1 + 3.2 * len(keys), 3.8), sharey=True, squeeze=False)
    for axes, (mix, mode) in zip(row[0], keys):
        panel(axes, part, mode, matching(report, part=part, mix=mix, mode=mode))
        for _, middle, _, _ in points(matching(report, part="etcd", mix=mix, mode=mode)):
            axes.axhline(middle, color="tab:red", linestyle=":", label="etcd, same voters and caps")
        if axes.lines:
            axes.legend(fontsize=7, loc="upper left")
        axes.set_title(f"{mix}, {mode}", fontsize=10)
    row[0][0].set(ylabel="requests/s", ylim=(0, None))
    figure.tight_layout()
    figure.savefig(path)
    plt.close(figure)


def main():
    folder = sys.argv[1]
    with open(os.path.join(folder, "run.json"), encoding="utf-8") as f:
        report = json.load(f)
    for part in ("reads", "mixes", "haproxy"):
        draw(report, part, os.path.join(folder, part + ".png"))


if __name__ == "__main__":
    main()
