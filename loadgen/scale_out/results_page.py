"""Formats a run as Markdown: its own page, and its sections of the manual and the README."""

import collections
import statistics
from argparse import Namespace
from collections.abc import Sequence

from measure.results import describe
from measure.rounds import Json
from measure.tables import number, quotient, spread, table

from . import cores_page, figures, plan
from .experiment import OPEN_LOOP_SHARE
from .figures import Figure
from .plan import Layout, counted

PLOTS = {"reads": "Reads per second by number of servers", "proxies": "Reads per second by number of proxies",
         "latency": f"Latency at {OPEN_LOOP_SHARE:.0%} of capacity",
         "haproxy": "Reads by layout", "mixes": "Reads and writes by layout", "lists": "Lists by layout",
         "watches": "Watch events by layout"}


def paragraphs(*parts: str) -> str:
    return "\n\n".join(filter(None, parts))


def machines_text(report: Json, writes: bool = False) -> str:
    args = Namespace(**report["args"])
    if caps := plan.caps(args, Layout("proxy", args.voters), writes):
        return f"Each voter and learner is capped at {caps['voter']:.3g} cores, and each proxy at {caps['proxy']:.3g}."
    return {"emulated": "Every server runs on an emulated one-core machine; rates and latencies are in emulated time.",
            "pinned": "Every server is pinned to a real core.", "unlimited": "No process is limited."}[args.machines]


def method(report: Json) -> str:
    args = Namespace(**report["args"])
    text = (f"{machines_text(report)} A cluster has {counted(args.voters, 'voter')} and {args.keys:,} keys of "
            f"{args.value_size:,} bytes. Capacity is the rate of a closed loop over {args.seconds:g} s, after "
            f"{args.settle + args.warmup:g} s of warm-up. Compared layouts run "
            f"{'at the same time' if args.machines == 'emulated' else 'in turn'}, in {counted(args.rounds, 'round')}.")
    if (curve := figures.curve(report)) and curve[0].rate.rounds > args.rounds:
        text += f" The curve of learners, and any layout compared with it, has {curve[0].rate.rounds} rounds."
    if args.machines == "emulated" and "calibration" not in args.parts:
        text += (" Clocks and cores are slowed by the factor under Details. Emulation lowers the rates and can "
                 "overstate the gains; `--only reads,calibration` shows by how much.")
    if not args.no_latency:
        text += (f" Latency is that of an open loop at {OPEN_LOOP_SHARE:.0%} of the capacity; bold marks a p99 above "
                 f"{args.p99_ms:g} ms.")
    if any(one.cell.workload.writes and not one.cell.core_row for one in figures.of(report)):
        text += f" With writes, the closed loop lasts {args.mix_seconds:g} s, on {args.mix_keys:,} keys."
        text += f" {machines_text(report, writes=True)}" * (args.machines == "capped")
    return text


def servers_in(one: Figure) -> int:
    return sum(one.cell.layout.processes.values())


def growth(first: Figure, last: Figure) -> str:
    return f"{number(servers_in(last) / servers_in(first), 2)} times the servers"


def added(first: Figure, last: Figure) -> str:
    before, after = first.cell.layout, last.cell.layout
    proxies = after.proxies - before.proxies
    return (counted(after.learners - before.learners, "learner")
            + f" and {counted(proxies, 'proxy', 'proxies')}" * bool(proxies))


def estimate(report: Json) -> str:
    """Returns the curve's gain as calculated for real cores, or nothing if the run has no calibration."""
    curve = figures.curve(report)
    if len(curve) < 2 or not (gain := quotient(figures.limit(report, curve[-1]), figures.limit(report, curve[0]))):
        return ""
    return f"The dashed line is a calculation for real cores, and gives {number(gain, 2)}x."


def headline(report: Json) -> str:
    sentences = []
    if len(curve := figures.curve(report)) > 1:
        first, last = curve[0], curve[-1]
        small, large = (one.cell.layout.name.replace(", ", " and ") for one in (first, last))
        sentences.append(f"From {small} to {large}, {first.cell.row.lower()} go from {first.label} to {last.label} "
                         f"({figures.ratio(last, first)}). That takes {growth(first, last)}: {servers_in(last)} "
                         f"instead of {servers_in(first)}, after adding {added(first, last)}.")
    sentences += [f"On {etcd.cores:g} cores, etcd serves {etcd.label}." for etcd in figures.curve(report, "etcd")]
    return " ".join(sentences)


def latency_cells(report: Json, one: Figure) -> list[str]:
    p50, p99 = (number(one.latency_ms(name), 2) + "†" * bool(one.latency_doubts) for name in ("p50", "p99"))
    return [p50, f"**{p99}**" if (one.latency_ms("p99") or 0) > report["args"]["p99_ms"] else p99]


def points_table(report: Json, groups: Sequence[Sequence[Figure]]) -> str:
    """A gain is over the first layout of the group. Several groups get a column for their workloads."""
    found = [one for group in groups for one in group]
    tiers = [tier for tier in figures.TIERS if any(tier in one.busy for one in found)]
    named, timed = len(groups) > 1, not report["args"]["no_latency"]
    return table(
        [*["Workload"] * named, "Layout", "Capacity" if named else found[0].cell.row, "Gain",
         *["p50, ms", "p99, ms"] * timed, f"Busy, %: {' / '.join(figures.TIERS[tier] for tier in tiers)}",
         "Bottleneck"],
        [[*[one.cell.row * (one is group[0])] * named, one.cell.layout.name, one.text,
          figures.ratio(one, group[0]) * (one is not group[0]), *latency_cells(report, one) * timed,
          " / ".join(f"{100 * statistics.mean(one.busy[tier]):.0f}" if tier in one.busy else "-" for tier in tiers),
          one.bottleneck] for group in groups for one in group]) if found else ""


def curve_table(report: Json, *parts: str) -> str:
    return points_table(report, [[one for part in parts for one in figures.curve(report, part)]])


def workloads_table(report: Json) -> str:
    rows = list(figures.rows(report).values())
    substitutes = any((one.cell.part, one.cell.mode) == ("etcd", "bounded") for row in rows for one in row)
    return paragraphs(points_table(report, rows),
                      "Workloads run one after another, while a shared machine's speed can change twofold. Compare "
                      "rates only within a workload." * (len(rows) > 1 and not report["args"]["hosts"]),
                      f"etcd {report['etcd']} has no bounded reads, so it gets serializable ones." * substitutes)


def calibration_table(report: Json) -> str:
    rows = []
    for pair in figures.calibration(report):
        cell, mark = pair[0].cell, "†" * any(one.doubts for one in pair)
        values = ({f"CPU of the {role} for a read through a proxy, µs": [one.cost_us(role) for one in pair]
                   for role in ("voter", "proxy")} if cell.layout.proxies else
                  {cell.row: [one.rate.median for one in pair]})
        rows += [[name + mark, number(real), number(emulated), number(quotient(emulated, real), 2)]
                 for name, (real, emulated) in values.items()]
    return table(["A lone voter", "Real core", "Emulated core", "Ratio"], rows) if rows else ""


def caveats(report: Json) -> str:
    found = figures.of(report)
    # No table shows the calibration's latency.
    doubts = [{*one.doubts, *(() if one.cell.part == "calibration" else one.latency_doubts)} for one in found]
    counts = collections.Counter(doubt for each in doubts for doubt in sorted(each))
    reasons = "; ".join(f"{doubt} ({count} of {len(found)} figures)" for doubt, count in counts.items())
    return paragraphs(reasons and f"† Invalid: {reasons}.", *(f"**Left out:** {note}" for note in report["left_out"]),
                      *(f"**Failed:** {failure}" for failure in report["failures"]))


def details(report: Json) -> str:
    def factors(one: Figure) -> str:
        return " and ".join(map(str, sorted({sample["factor"] for sample in one.samples})))

    def tiers(one: Figure) -> str:
        return ", ".join(f"{name} {spread(one.busy[tier], lambda share: f'{100 * share:.0f}')}"
                         for tier, name in figures.TIERS.items() if tier in one.busy)

    return table(["Workload", "Layout", "Rate", "Machines", "Cores", "Busy, %: median and range", "CPU per request, µs",
                  "Real machine idle", "Invalid because"],
                 [["Puts/s" if one.cell.cpu_only else one.cell.row, one.cell.name, one.text,
                   one.cell.machines + f", factor {factors(one)}" * (one.cell.machines == "emulated"),
                   f"{one.cores:g}", tiers(one),
                   ", ".join(f"{role} {number(one.cost_us(role), 2)}"
                             for role in (*one.cell.layout.processes, "loadgen")),
                   f"{min(sample['result']['machine_idle'] for sample in one.samples):.0%}",
                   "; ".join(one.doubts + [f"latency: {doubt}" for doubt in one.latency_doubts])]
                  for one in figures.of(report)])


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
        "Adding learners": paragraphs(curve_table(report, "reads", "haproxy", "etcd"),
                                      *images("reads", "latency", "haproxy")),
        "Adding proxies": paragraphs(curve_table(report, "proxies"), *images("proxies")),
        "Other workloads": paragraphs(workloads_table(report), *images("mixes", "lists", "watches")),
        "Machines with many cores": paragraphs(*cores_page.section(report)),
        "Emulated and real cores": calibration_table(report),
        "Put latency": puts_table(report), "Details": details(report),
        "Hosts": hosts_table(report) if report["args"]["hosts"] else ""}
    return paragraphs("# Read scale-out",
                      f"`{report['command']}` took {report['minutes']:.1f} minutes. {describe(report)}",
                      f"{method(report)} " * (report["args"]["parts"] != ["cores"])
                      + "[run.json](run.json) has every sample.", caveats(report),
                      *(f"## {title}\n\n{text}" for title, text in sections.items() if text))
