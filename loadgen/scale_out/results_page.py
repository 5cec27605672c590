"""The page of a read-scale-out run."""

import collections
import statistics

from measure.results import describe
from measure.rounds import Json
from measure.tables import spread

from .costs import curve
from .samples import matching, p99_ms, problems, rate, valid


def median(values, form="{:,.0f}"):
    return form.format(statistics.median(values)) if values else "-"


def head(report):
    args = report["args"]
    caps = (f"Each voter and learner is capped to {args['cap']:.1%} of a core, which stands for a small machine of its "
            "own; proxies and the load generator are not capped." if args["cap"] < 1 else "No process is capped.")
    return [
        "# Put latency under read load" if args["parts"] == ["puts"] else "# Read scale-out", "",
        f"`{report['command']}` took {report['minutes']} minutes. {describe(report)}", "",
        f"There are {args['voters']} voters, {args['proxies']} proxies and {args['keys']:,} keys of 256 bytes. {caps} "
        "Every reply is checked. Figures are medians with their range. A ratio is taken within a round, because the "
        "machine's speed varies. The raw data is in [run.json](run.json)."]


def puts_table(report):
    lines = ["| reads are answered by | p99 of puts, ms | puts/s | reads/s |", "|---" * 4 + "|"]
    for readers, who in (("all", "learners and voters"), ("learners", "learners alone")):
        results = valid(matching(report, part="puts", readers=readers))
        lines.append(f"| {who} | {spread([p99_ms(r) for r in results])} | "
                     f"{median([rate(r) for r in results])} | {median([rate(r['reads']) for r in results])} |")
    peak = median([r["peak"] for r in valid(matching(report, part="puts"))])
    return lines + ["", f"The peak is {peak} puts/s, without reads."]


def validity(report: Json) -> list[str]:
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


def page(report, plotted):
    """`plotted`: the parts that have a plot."""
    args = report["args"]
    texts = {
        "reads": ("Reads only", "32,000 reads are in flight. The proxies are not capped, so the curve shows what the "
                  "nodes can serve, not what a given machine can."),
        "haproxy": ("Learners behind HAProxy", "Clients reach the learners through HAProxy in TCP mode, which is not "
                    "capped. Voters serve no reads, and 1,536 reads per learner are in flight."),
        "mixes": ("With writes", "Every node applies every write, so writes limit the throughput of a mixed load. "
                  "8,192 requests are in flight. The clusters run side by side, and a sample lasts "
                  f"{args['mix_seconds']:.0f} s."),
        "puts": ("Put latency", f"{args['put_learners']} learners; a saturating load of linearizable reads, with "
                 "clients at the proxies or at the learners; puts through the proxies at a third of their peak rate."),
        "etcd": ("etcd", "etcd has the same voters and caps, but only 320 reads in flight, because more would time "
                 "out. **These rates cannot be compared with Coppice's**, whose batches are far larger.")}
    lines = [*head(report), "", *validity(report)]
    for part, (title, text) in texts.items():
        if matching(report, part=part):
            plot = [f"![Requests per second by number of learners]({part}.png)", ""] if part in plotted else []
            lines += ["", f"## {title}", "", text, "", *plot,
                      *(puts_table(report) if part == "puts" else [curve(report, part)])]
    return "\n".join(lines + [f"\n**Failed:** {failure}" for failure in report["failures"]]) + "\n"
