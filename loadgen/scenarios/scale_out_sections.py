"""Writes the scale-out sections of the manual, the README and the detailed report."""

from measure.results import describe
from measure.rounds import Json
from measure.tables import number
from scale_out import cores_page
from scale_out import results_page as text
from scale_out.plan import counted

PLOT = "![Reads per second by number of learners]({}scale-out.png)"
PROXIES_PLOT = "![Reads per second by number of proxies](scale-out-proxies.png)"


def cluster_rows(report: Json | None) -> list[list[str]]:
    """Returns the README's row for a cluster of large machines, or none if the part cores has not compared it."""
    sides = {one.cell.baseline: one for one in (cores_page.found_in(report) if report else ())
             if one.cell.mix == "mix20" and one.cell.layout.front != "etcd"}
    if not report or len(sides) < 2:
        return []
    ours, baseline = sides[False], sides[True]
    sample = f"{report['args']['mix_keys']:,} keys, {counted(ours.rate.rounds, 'round')}"
    return [[f"[{ours.cell.row}](docs/benchmarks.md#machines-with-many-cores) "
             f"({cores_page.layout(report, ours)} each; {sample}; `{report['commit']}`)",
             f"{number(ours.rate.median)}, or {cores_page.ratio(ours, baseline)}",
             f"Coppice {report['args']['against']}, not etcd"]]


def short_method(report: Json) -> str:
    args = report["args"]
    machines = ("Each server has one emulated core, which lowers the rates and can overstate the gain; the dashed "
                "line is the gain [calculated](docs/benchmarks.md#read-scale-out) from a real core's cost per read."
                if args["machines"] == "emulated" else text.machines_text(report))
    return (f"Clients read {args['keys']:,} keys at random, as fast as they can, while learners and proxies are added "
            f"to {args['voters']} voters.\n{machines}")


def cores_section(report: Json | None) -> str:
    """Returns the section that follows the curves, or nothing if the part cores has no saved run."""
    if not report:
        return ""
    return "\n\n" + text.paragraphs(
        "## Machines with many cores", f"{describe(report)} The command was `{report['command']}`. "
        "On one machine, it runs with `TMPDIR=/dev/shm`, which keeps the stores in memory. "
        "[Measure scale-out](operating/scale-out.md#machines-with-many-cores) describes the rows.",
        *cores_page.section(report, all_threads=False), text.caveats(report))


def fields(report: Json | None) -> dict[str, str]:
    if not report:
        return dict.fromkeys(("scale_out", "scale_out_summary", "scale_out_details"), "Not measured.")
    proxies, calibration = text.curve_table(report, "proxies"), text.calibration_table(report)
    return {
        "scale_out": text.paragraphs(
            describe(report), text.method(report),
            "[Measure scale-out](operating/scale-out.md) explains the method and its limits, and how to compare with "
            "etcd, whose clock cannot be slowed.",
            text.headline(report), PLOT.format(""), text.curve_table(report, "reads", "haproxy", "etcd"),
            proxies and PROXIES_PLOT, proxies, text.workloads_table(report),
            calibration and "Emulated machines share the real one's caches, so a request costs them more. The dashed "
            "lines start at the first measured point, and show the gain at the real costs in the last two rows.",
            calibration, text.caveats(report)),
        "scale_out_summary": text.paragraphs(PLOT.format("docs/"), short_method(report)),
        "scale_out_details": text.paragraphs(describe(report), text.details(report), text.caveats(report))}
