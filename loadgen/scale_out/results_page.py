#!/usr/bin/env python3
"""Writes the page of a read-scale-out run: results_page.py results/NAME builds README.md from run.json, and
appends figures.md, unit_costs.md and notes.md if they exist."""

import collections
import json
import os
import statistics
import sys

import scale_out_costs
from bench_env import busiest, cores_of
from scale_out_samples import goals, matching, p99_ms, problems, rate, spread, valid

OTHER_FILES = (("figures.md", "The other figures"), ("unit_costs.md", "Unit costs"), ("notes.md", "Notes"))


def median(values, form="{:,.0f}"):
    return form.format(statistics.median(values)) if values else "-"


def head(report):
    args, machine = report["args"], report["machine"]
    return [
        "# Put latency under read load" if args["parts"] == ["puts"] else "# Read scale-out", "",
        f"`{report['command']}`, {report['when']}, {report['minutes']} minutes, commit "
        f"`{report['commit'][:12]}`{report['commit'][40:]}.", "",
        f"Machine: {machine['cpu']}, {machine['cores']} cores, {machine['memory']} of memory, Linux "
        f"{machine['kernel']}, fdatasync of 2 KiB in {machine['fdatasync_2k_us']} us.", "",
        f"{args['voters']} voters, {args['proxies']} proxies, and samples that alternate between N learners and "
        f"none. Each voter and learner is capped to {args['cap']:.1%} of a core, which stands for a small machine of "
        "its own; proxies and the load generator are not capped. 32,000 reads are in flight, on "
        f"{args['keys']:,} keys of 256 bytes, and every reply is checked. A ratio is taken within a round, between "
        "adjacent samples, because the machine's speed varies. The raw data is in [run.json](run.json)."]


def goals_part(report):
    rows = goals(report)
    missed = [g for g in rows if not g.reached]
    said = f"{len(rows) - len(missed)} of {len(rows)} reached."
    if missed:
        said += " Not reached: " + "; ".join(g.what for g in missed) + "."
    return ["## Goals", "",
            "| | goal | median (lowest to highest) | valid rounds | reached |", "|---" * 5 + "|",
            *[g.row() for g in rows], "", said, "",
            "The read-only goal is 90% of linear scaling. With one learner, or with writes, the goal is no loss "
            "of throughput."]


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
    for readers, who in (("all", "learners and voters"), ("learners", "learners alone")):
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
    results = [sample["result"] for sample in report["samples"] if sample["result"]]
    results += [result["reads"] for result in results if "reads" in result]
    errors, wrong = (sum(series[field] for result in results for series in result["series"])
                     for field in ("errors", "wrong"))
    lines = [f"The {total} samples had {errors:,} errors and {wrong:,} wrong replies."]
    if left_out:
        lines.append(f"**Samples excluded as invalid: {left_out}.** Reasons: "
                     + "; ".join(f"{why} ({count})" for why, count in reasons.most_common()) + ".")
    return lines


def page(report):
    parts = {s["part"] for s in report["samples"]}
    lines = [*head(report), "", *goals_part(report), "", *validity(report)]
    if "reads" in parts:
        lines += ["", "## Reads only", "", "![reads/s over learners](reads.png)", "", *rates_table(report, "reads"),
                  "", scale_out_costs.through_proxies(report).rstrip()]
    if "haproxy" in parts:
        lines += ["", "## Learners behind HAProxy", "", "![reads/s over learners](haproxy.png)", "",
                  scale_out_costs.behind_haproxy(report).rstrip()]
    if "mixes" in parts:
        lines += ["", "## With writes", "", "The leader is capped too, so writes limit the throughput "
                  "of a mixed load. 8,192 requests are in flight. The clusters run side by "
                  f"side, and a sample lasts {report['args']['mix_seconds']:.0f} s.", "",
                  "![requests/s over learners](mixes.png)", "",
                  *rates_table(report, "mixes")]
    if "puts" in parts:
        lines += ["", "## Put latency", "",
                  f"{report['args']['put_learners']} learners; a saturating load of linearizable reads, with clients "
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
