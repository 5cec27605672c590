"""Writes the scale-out sections of the manual, the README and the detailed report."""

import statistics

from measure.results import describe
from measure.rounds import Json
from measure.tables import number, table
from scale_out import cores_page, figures
from scale_out import results_page as text
from scale_out.figures import Figure
from scale_out.plan import counted
from scale_out.threads import total

PLOT = f"![{text.PLOTS['reads']}]({{}}scale-out.png)"
PROXIES_PLOT = "scale-out-proxies.png"
NO_HOSTS = "**Scale-out has not been measured on real hosts.**"
EMULATION = (
    f"{NO_HOSTS} These rates are emulated. One machine stands in for dozens: each server's clock and cores are slowed "
    "by the same factor, and rates are counted in that slower time. That [leaves out](internals/scale-out-benchmark.md#limits-of-"
    "the-method) network delay and contention between cores. A request also costs more than on a real core, which "
    "lowers the rates and can overstate the gains. etcd's clock cannot be slowed, so it is not compared here.")
BALANCED = "On the HAProxy line, a TCP balancer replaces the proxies, and only learners serve reads."
ESTIMATE = (
    "It starts from a read's CPU at one voter and one proxy on real cores. It assumes that this cost "
    "stays the same and that reads spread evenly, so the gain follows the number of servers in the busiest tier.")


def emulated(report: Json) -> bool:
    return bool(report["args"]["machines"] == "emulated")


def without_baseline(report: Json) -> Json:
    """Hides the build that --against measured too, because the published pages describe only one."""
    return report | {"args": report["args"] | {"against": None}}


def rates_in(report: Json) -> list[Figure]:
    """Returns Coppice's rates in a run of the part cores."""
    return [one for one in cores_page.found_in(report) if one.cell.layout.front != "etcd" and not one.cell.cpu_only]


def cores_conditions(report: Json) -> str:
    conditions = [f"at most {report['args']['keys']:,} keys", *["stores in memory"] * emulated(report), "no compaction"]
    if not report.get("optimized"):
        conditions.append("a build without the packages' profile-guided optimization")
    return f"{', '.join(conditions[:-1])} and {conditions[-1]}"


def busiest_server(one: Figure) -> str:
    cores, tier = max((total(threads), tier) for tier, threads in one.median_result["threads"].items())
    return f"{tier.capitalize()}, {number(cores, 2)} cores"


def cores_section(report: Json | None) -> str:
    """Returns the section that follows the curves, or nothing if the part cores has no saved rates."""
    if not report or not (found := rates_in(report)):
        return ""
    single = {one.cell.mix: one.label for one in found if one.cell.one_core}
    rows = [[one.cell.row, cores_page.servers(one), one.label,
             number(statistics.median(sample["p99_ms"] for sample in one.samples), 2), busiest_server(one),
             single.get(one.cell.mix, "")] for one in found if not one.cell.one_core]
    seconds = sorted(one.median_result["seconds"] for one in found)
    cores = counted(report["args"]["cores"], "emulated core") if emulated(report) else "all cores of its machine"
    return "\n\n" + text.paragraphs(
        "### Machines with many cores",
        "This is a quick run, so its rates do not show what a cluster sustains. " * bool(report["args"]["quick"])
        + f"Each server has {cores}. {cores_page.rounds_text(found)} Samples last {number(seconds[0], 2)} to "
        f"{number(seconds[-1], 2)} s after a warm-up, with {cores_conditions(report)}.",
        table(["Measurement", "Layout", "Rate", "p99, ms", "Busiest server", "Rate with one core"], rows),
        "The mixed loads go directly to the learners, and were not measured without them. Their rates are the "
        "cluster's total, not a gain from learners: [Read scale-out](#read-scale-out) has that gain for one-core "
        "servers. The other writes go to the leader. The gain over one core can exceed the number of cores, because a "
        "busier server works in larger batches. "
        "`results/benchmarks/cores` has the command, and the CPU of each tier and thread.",
        describe(report), text.caveats(report))


def gains_table(report: Json) -> str:
    """Compares the smallest and the largest layout of each workload, and says how many rows are single samples."""
    groups = [*(figures.curve(report, part) for part in ("reads", "haproxy", "proxies")),
              *([one for one in row if one.cell.part == row[0].cell.part] for row in figures.rows(report).values())]
    pairs = [(group[0], group[-1]) for group in groups if len(group) > 1]
    rounds = [min(first.rate.rounds, last.rate.rounds) for first, last in pairs]
    return text.paragraphs(
        table(["Workload", "From", "Rate", "To", "Rate", "Gain", "Rounds"], [
            [first.cell.row, first.cell.layout.name, first.label, last.cell.layout.name, last.label,
             figures.ratio(last, first), count] for (first, last), count in zip(pairs, rounds)]),
        f"**A row with one round ({rounds.count(1)} of {len(rounds)}) compares single samples**, so its noise is "
        "unknown. Any other row compares medians." * (1 in rounds))


def connections(report: Json) -> str:
    """Describes the connections of the curve's load."""
    loads = [one.median_result["run"] for one in figures.curve(report)]
    if not loads:
        return ""
    counts = " to ".join(dict.fromkeys(f"{load['connections']:,}" for load in (loads[0], loads[-1])))
    return (f"The load has only {counts} connections, each with at least "
            f"{min(load['streams'] for load in loads):,} reads in flight.")


def summary(report: Json) -> str:
    """Returns the README's paragraph and plot."""
    if len(curve := figures.curve(report)) < 2:
        return ""
    notice = (f"{NO_HOSTS} In this plot, one machine emulates every server with one core, and without network delay."
              if emulated(report) else text.machines_text(report))
    gain = (f"Adding {text.added(curve[0], curve[-1])}, which makes {text.growth(curve[0], curve[-1])}, gives "
            f"{figures.ratio(curve[-1], curve[0])} the reads.")
    return text.paragraphs(f"{notice}\n{gain} {text.estimate(report)}".rstrip() + f"\n{connections(report)} "
                           "With one in flight, a read takes several times the CPU.", PLOT.format("docs/"))


def fields(report: Json | None) -> dict[str, str]:
    if not report:
        return dict.fromkeys(("scale_out", "scale_out_machines", "scale_out_summary", "scale_out_details"),
                             "Not measured.")
    args = report["args"]
    load = (f"Clients read {args['keys']:,} keys at random, as fast as they can, while learners and proxies are added "
            f"to {args['voters']} voters.")
    machines = "Each server has one emulated core." if emulated(report) else text.machines_text(report)
    proxies = text.curve_table(report, "proxies")
    headline = text.headline(report) + f"\n{BALANCED}" * bool(figures.curve(report, "haproxy"))
    estimate = text.estimate(report)
    return {
        "scale_out_machines": "Emulated machines, without etcd" if emulated(report) else "Real cores",
        "scale_out": text.paragraphs(
            EMULATION * emulated(report), "[Measure scale-out](internals/scale-out-benchmark.md) on your own machines before you "
            "rely on a gain.", "### Read scale-out", f"{load} {machines}\n{headline}", PLOT.format(""),
            estimate and f"{estimate} {ESTIMATE}",
            f"{connections(report)} That is the cheapest kind of load: with one read on each of [many connections]"
            "(#many-connections), a read takes several times the CPU on real cores.",
            "Every learner applies every write, so the gain shrinks as the share of writes grows. Samples last "
            f"{args['seconds']:g} s, and the machine's speed varies between rows, so compare rates only within a row.",
            gains_table(report), describe(report), text.caveats(report)),
        "scale_out_summary": summary(report),
        "scale_out_details": text.paragraphs(
            describe(report), text.method(report), text.curve_table(report, "reads", "haproxy", "etcd"),
            proxies and f"![{text.PLOTS['proxies']}]({PROXIES_PLOT})", proxies, text.workloads_table(report),
            text.calibration_table(report) and "Emulated machines share the real one's caches, so a request costs them "
            "more. The plots' dashed lines start at the first measured point, and show the gain at the real costs in "
            "the last two rows.", text.calibration_table(report), text.details(report), text.caveats(report))}
