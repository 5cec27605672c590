"""Formats a run as Markdown: its own page, and its sections of the manual and the README."""

import collections
from argparse import Namespace
from collections.abc import Sequence

from measure.results import describe
from measure.rounds import Json
from measure.tables import number, spread, table

from . import figures, plan, search
from .plan import Layout

PLOTS = {"reads": "Reads per second by number of learners", "latency": "Latency by offered rate",
         "haproxy": "Reads by layout", "mixes": "Reads and writes by layout", "lists": "Lists by layout",
         "watches": "Watch events by layout"}


def paragraphs(*parts: str) -> str:
    return "\n\n".join(filter(None, parts))


def counted(count: int, singular: str, plural: str) -> str:
    return f"{count} {singular if count == 1 else plural}"


def caps_text(report: Json, writes: bool = False) -> str:
    if not (caps := plan.caps(Namespace(**report["args"]), Layout("proxy"), writes)):
        return "No process is capped."
    return f"Each voter and learner is capped at {caps['voter']:.3g} cores, and each proxy at {caps['proxy']:.3g}."


def method(report: Json) -> str:
    args = Namespace(**report["args"])
    writes = (f"\n\nWith writes or watches, a trial lasts {args.mix_seconds:g} s and includes a compaction of the "
              f"store, which then has {args.mix_keys:,} keys. The search's step is {search.WRITE_STEP - 1:.0%}. "
              + caps_text(report, writes=True))
    return (f"Each figure is the highest open-loop rate with a p99 latency of at most {args.p99_ms:g} ms, searched "
            f"in steps of {search.STEP - 1:.0%}: the median of the rounds, with their range. The cluster has "
            f"{counted(args.voters, 'voter', 'voters')}, {counted(args.proxies, 'proxy', 'proxies')} and "
            f"{args.keys:,} keys of {args.value_size:,} bytes. {caps_text(report)} "
            f"A generator has {args.connections} connections. A trial lasts {args.seconds:g} s."
            + writes * any(one.cell.workload.writes for one in figures.of(report)))


def headline(report: Json) -> str:
    if len(curve := figures.curve(report)) < 2:
        return "The curve was not measured."
    first, last = curve[0], curve[-1]
    text = (f"Within a p99 latency of {report['args']['p99_ms']:g} ms, the cluster serves {number(first.rate.median)} "
            f"{first.cell.row.lower()} with {first.cell.layout.learners} learners and {number(last.rate.median)} with "
            f"{last.cell.layout.learners} ({figures.ratio(last, first)}). {caps_text(report)}")
    if (peak := max(curve, key=lambda one: one.rate.median)).rate.median > last.rate.median:
        text += (f" The highest median is {peak.label}, with "
                 f"{counted(peak.cell.layout.learners, 'learner', 'learners')}.")
    if etcd := figures.rows(report)[last.cell.row].get(Layout("etcd")):
        cpu = "the largest cluster's total CPU" if etcd.cores == last.cores else \
            f"{etcd.cores:g} cores instead of {last.cores:g}"
        text += f" With {cpu}, etcd serves {number(etcd.rate.median)}{' (inconclusive)' * bool(etcd.doubts)}."
    return text


def curve_table(report: Json) -> str:
    if not (curve := figures.curve(report)):
        return ""
    voters = report["args"]["voters"]
    return table(["Learners", curve[0].cell.row, "Gain", "Gain if linear", "p50, ms", "p99, ms", "Cores available",
                  "Cores used by voters and learners", "Cores used by proxies"], [
        [one.cell.layout.learners, one.text, figures.ratio(one, curve[0]),
         f"{number((voters + one.cell.layout.learners) / (voters + curve[0].cell.layout.learners))}x",
         *map(number, (one.latency_ms("p50"), one.latency_ms("p99"), one.cores, one.cores_used("voter", "learner"),
                       one.cores_used("proxy")))] for one in curve])


def layout_cell(figure: figures.Figure | None, etcd: figures.Figure | None) -> str:
    if not figure:
        return "-"
    return f"**{figure.text}**" if etcd and etcd.rate.median > figure.rate.median else figure.text


def layout_tables(report: Json) -> str:
    if len(figures.of(report)) == len(figures.curve(report)):
        return ""
    rows = figures.rows(report)
    found = [one for row in rows.values() for one in row.values()]
    cores = {one.cell.layout: " or ".join(sorted({number(other.cores) for other in found
                                                  if other.cell.layout == one.cell.layout})) for one in found}
    most, etcd = max(report["args"]["learners"]), Layout("etcd")
    pairs = {name: pair for name, pair in (("Gain from learners", (Layout("proxy", most), Layout("proxy"))),
                                           ("Proxies against etcd", (Layout("proxy", most), etcd)),
                                           ("HAProxy against etcd", (Layout("haproxy", most), etcd)))
             if set(pair) <= set(cores)}
    return paragraphs(
        table(["Workload", *(f"{layout.name}, {total} cores" for layout, total in cores.items())],
              [[name, *(layout_cell(row.get(layout), row.get(etcd)) for layout in cores)]
               for name, row in rows.items()]),
        "A layout with two CPU totals has other caps with writes or watches than without."
        * any(" or " in total for total in cores.values()),
        f"etcd {report['etcd']} has no bounded reads, so it gets serializable ones. Bold marks a median below etcd's."
        if etcd in cores else "",
        table(["Workload", *pairs, "Fastest"],
              [[name, *(figures.ratio(row.get(one), row.get(control)) for one, control in pairs.values()),
                figures.winner(row)] for name, row in rows.items()]))


def caveats(report: Json) -> str:
    counts = collections.Counter(doubt for one in figures.of(report) for doubt in one.doubts)
    reasons = "; ".join(f"{doubt} ({count} of {len(figures.of(report))} figures)" for doubt, count in counts.items())
    return paragraphs(reasons and f"† Inconclusive: {reasons}.",
                      *(f"**Left out:** {note}" for note in report["left_out"]),
                      *(f"**Failed:** {failure}" for failure in report["failures"]))


def details(report: Json) -> str:
    """Shows, for every figure, which tier reached its cap."""
    def tiers(one: figures.Figure) -> str:
        caps = plan.caps(args, one.cell.layout, one.cell.workload.writes)
        return ", ".join(f"{role} {number(one.cores_used(role), 2)}" + (f" of {count * caps[role]:.2g}" if caps else "")
                         for role, count in plan.processes(args, one.cell.layout).items() if count)

    args = Namespace(**report["args"])
    return table(["Workload", "Layout", "Rate", "Rounds", "p50, ms", "p99, ms", "Cores used", "Generators' cores",
                  "Inconclusive because"],
                 [[one.cell.row, one.cell.layout.name, one.text, one.rate.rounds, number(one.latency_ms("p50")),
                   number(one.latency_ms("p99")), tiers(one), number(one.cores_used("loadgen"), 2),
                   "; ".join(one.doubts)] for one in figures.of(report)])


def puts_table(report: Json) -> str:
    rows = []
    for readers, name in (("all", "Learners and voters"), ("learners", "Learners alone")):
        samples = [sample for sample in report["samples"] if sample.get("readers") == readers]
        if found := [sample["result"] for sample in samples]:
            rows.append([name,
                         spread([series["latency_us"]["p99"] / 1000 for one in found for series in one["series"]]),
                         spread([one["requests_per_s"] for one in found]),
                         spread([one["reads"]["requests_per_s"] for one in found]),
                         "; ".join(sorted({problem for sample in samples for problem in sample["problems"]}))])
    head = ["Reads are served by", "p99 of puts, ms", "Puts/s", "Reads/s", "Problems"]
    return paragraphs("Puts arrive at a third of their peak rate, beside a saturating load of reads.",
                      table(head, rows)) if rows else ""


def hosts_table(report: Json) -> str:
    return table(["Host", "Roles", "CPU", "Cores", "fdatasync, µs"],
                 [[host["name"], ", ".join(host["roles"]), host["cpu"], host["cores"], host["fdatasync_2k_us"]]
                  for host in report["hosts"]])


def page(report: Json, plotted: Sequence[str]) -> str:
    def images(*names: str) -> list[str]:
        return [f"![{PLOTS[name]}]({name}.png)" for name in names if name in plotted]

    sections = {
        "Adding learners": curve_table(report) and paragraphs(headline(report), curve_table(report),
                                                              *images("reads", "latency")),
        "Workloads and layouts": paragraphs(layout_tables(report), *images("haproxy", "mixes", "lists", "watches")),
        "Put latency": puts_table(report), "Details": details(report),
        "Hosts": hosts_table(report) if report["args"]["hosts"] else ""}
    return paragraphs("# Read scale-out",
                      f"`{report['command']}` took {report['minutes']:.1f} minutes. {describe(report)}",
                      f"{method(report)} [run.json](run.json) has every trial.", caveats(report),
                      *(f"## {title}\n\n{text}" for title, text in sections.items() if text))
