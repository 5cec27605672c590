#!/usr/bin/env python3
"""The page of a read-scale-out result: results_page.py results/NAME writes README.md from run.json
and, where they are there, figures.md (figures.py), unit_costs.md (unit_costs.py) and notes.md, which
is written by hand: what else there is to say about the numbers."""

import collections
import json
import os
import statistics
import sys

from bench_env import busiest, cores_of
from scale_out_samples import MODES, goals, matching, p99_ms, problems, rate, ratios, spread, valid

OTHER_FILES = (("figures.md", "The other figures"), ("unit_costs.md", "Unit costs"), ("notes.md", "Notes"))


def median(values, form="{:,.0f}"):
    return form.format(statistics.median(values)) if values else "-"


def head(report):
    args, machine = report["args"], report["machine"]
    return [
        "# What learners add to reads", "",
        f"`{report['command']}`, {report['when']}, {report['minutes']} minutes, commit "
        f"`{report['commit'][:12]}`{report['commit'][40:]}.", "",
        f"Machine: {machine['cpu']}, {machine['cores']} cores, {machine['memory']} of memory, Linux "
        f"{machine['kernel']}, fdatasync of 2 KiB in {machine['fdatasync_2k_us']} us.", "",
        f"{args['voters']} voters, {args['proxies']} proxies, and learners that take turns with none: N, none, N, "
        f"none. Each voter and learner is capped to {args['cap']:.1%} of a core, which stands for a small machine of "
        "its own; proxies and the load generator are not capped. 32,000 reads are in flight, on "
        f"{args['keys']:,} keys of 256 bytes, and every reply is checked. A ratio is taken within a round, between "
        "neighbours in time, as the speed of a shared machine changes. The raw data is in [run.json](run.json)."]


def goals_part(report):
    rows = goals(report)
    missed = [g for g in rows if not g.reached]
    said = f"{len(rows) - len(missed)} of {len(rows)} reached."
    if missed:
        said += " Not reached: " + "; ".join(g.what for g in missed) + "."
    return ["## What must show", "",
            "| | must show | median (lowest to highest) | valid rounds | reached |", "|---" * 5 + "|",
            *[g.row() for g in rows], "", said, "",
            "N learners must bring nine tenths of what so many more equal nodes could; one learner, and learners in "
            "a mix, must not cost anything."]


def meaning(report):
    """In words, for each consistency, what the most learners bring."""
    voters = report["args"]["voters"]
    lines = []
    for mode in MODES:
        turns = [s["turn"] for s in matching(report, part="reads", mode=mode)]
        found = ratios(report, "reads", max(turns), mode, "read-only") if any(turns) else []
        if found:
            most = max(turns)
            lines.append(f"- **{mode}**: {most} learners beside {voters} voters answer "
                         f"{statistics.median(found):.2f} times the reads that the voters answer alone; if nothing "
                         f"were lost it would be {(voters + most) / voters:.2f} times.")
    if lines:
        lines = ["All nodes are equally strong here, and voters help with reads where learners have no room. So "
                 "each learner should add what one more node can do, and the first must not cost anything.", "",
                 *lines]
    return ["", "## What it means", "", *lines] if lines else []


def cap_use(report, results, role, nodes):
    """The part of their caps that these nodes used."""
    return median([cores_of(r, role) / nodes / report["args"]["cap"] for r in results] if nodes else [], "{:.0%}")


def rates_cell(samples):
    found = valid(samples)
    rates = [rate(r) for r in found or [s["result"] for s in samples if s["result"]]]
    return spread(rates, "{:,.0f}") + ("" if found else " not valid")


def rates_table(report, part):
    """A row for each number of learners: requests/s, and who was how busy."""
    keys = list(dict.fromkeys((s["mix"], s["mode"]) for s in matching(report, part=part)))
    lines = ["| learners | " + " | ".join(f"{mix}, {mode}/s" for mix, mode in keys)
             + " | caps used: voters, learners, the busiest voter | busiest proxy, load generator, machine idle |",
             "|---" * (len(keys) + 3) + "|"]
    for learners in sorted({s["learners"] for s in matching(report, part=part)}):
        here = matching(report, part=part, learners=learners)
        results = [s["result"] for s in here if s["result"]]
        cells = [rates_cell([s for s in here if (s["mix"], s["mode"]) == key]) for key in keys]
        used = ", ".join(cap_use(report, results, role, nodes) for role, nodes in
                         (("voter", report["args"]["voters"]), ("learner", learners)))
        used += ", " + median([busiest(r, "voter") / report["args"]["cap"] for r in results], "{:.0%}")
        busy = ", ".join(f"{max((busiest(r, name) for r in results), default=0):.2f}"
                         for name in ("proxy", "loadgen"))
        idle = min((r["machine_idle"] for r in results), default=0)
        lines.append(f"| {learners} | " + " | ".join(cells) + f" | {used} | {busy}, {idle:.0%} |")
    return lines


def puts_table(report):
    lines = ["| reads are answered by | p99 of puts, ms | puts/s | reads/s |", "|---" * 4 + "|"]
    for readers, who in (("all", "learners, and voters that help"), ("learners", "learners alone")):
        results = valid(matching(report, part="puts", readers=readers))
        lines.append(f"| {who} | {spread([p99_ms(r) for r in results], '{:,.0f}')} | "
                     f"{median([rate(r) for r in results])} | {median([rate(r['reads']) for r in results])} |")
    peak = median([r["peak"] for r in valid(matching(report, part="puts"))])
    return lines + ["", f"The peak is {peak} puts/s, without reads."]


def validity(report):
    """How many samples are left out, and why."""
    reasons = collections.Counter()
    left_out = 0
    for sample in report["samples"]:
        found = problems(sample["result"]) if sample["result"] else ["the load generator failed"]
        left_out += bool(found)
        reasons.update(set(found))
    total = len(report["samples"])
    if not left_out:
        return [f"All {total} samples are valid: no errors, and neither a proxy nor the load generator nor the "
                "machine was near saturation."]
    return [f"**{left_out} of {total} samples are not valid** and left out above: "
            + "; ".join(f"{why} ({count})" for why, count in reasons.most_common()) + "."]


def page(report):
    parts = {s["part"] for s in report["samples"]}
    lines = [*head(report), "", *goals_part(report), "", *validity(report), *meaning(report)]
    if "reads" in parts:
        lines += ["", "## Reads only", "", "![reads/s over learners](reads.png)", "", *rates_table(report, "reads")]
    if "mixes" in parts:
        lines += ["", "## With writes", "", "The leader has its cap too, so a mix is a write figure: more learners "
                  "need not make it faster, only never slower. 8,192 requests are in flight. The clusters run side by "
                  f"side, and a sample lasts {report['args']['mix_seconds']:.0f} s.", "",
                  "![requests/s over learners](mixes.png)", "",
                  *rates_table(report, "mixes")]
    if "puts" in parts:
        lines += ["", "## Puts beside reads", "",
                  f"{report['args']['put_learners']} learners; as many linearizable reads as are answered, with clients "
                  "at the proxies or at the learners; puts through the proxies at a third of their peak rate.", "",
                  *puts_table(report)]
    return "\n".join(lines) + "\n"


def other_parts(folder):
    text = ""
    for name, title in OTHER_FILES:
        path = os.path.join(folder, name)
        if os.path.exists(path):
            with open(path, encoding="utf-8") as f:
                text += f"\n## {title}\n\n{f.read().strip()}\n"
    return text


def main():
    folder = sys.argv[1]
    with open(os.path.join(folder, "run.json"), encoding="utf-8") as f:
        report = json.load(f)
    with open(os.path.join(folder, "README.md"), "w", encoding="utf-8") as f:
        f.write(page(report) + other_parts(folder))


if __name__ == "__main__":
    main()
