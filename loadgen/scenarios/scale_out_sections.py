"""Writes the scale-out sections of the manual, the README and the detailed report."""

from measure.results import describe
from measure.rounds import Json
from scale_out import results_page as text

PLOT = "![Reads per second by number of learners]({}scale-out.png)"
PROXIES_PLOT = "![Reads per second by number of proxies](scale-out-proxies.png)"


def fields(report: Json | None) -> dict[str, str]:
    if not report:
        return dict.fromkeys(("scale_out", "scale_out_summary", "scale_out_details"), "Not measured.")
    proxies, calibration = text.curve_table(report, "proxies"), text.calibration_table(report)
    return {
        "scale_out": text.paragraphs(
            describe(report), text.method(report),
            "[Measure scale-out](operating/scale-out.md) explains the method and its limits, and how to compare with "
            "etcd, whose clock cannot be slowed.",
            PLOT.format(""), text.curve_table(report, "reads", "haproxy", "etcd"), proxies and PROXIES_PLOT, proxies,
            text.workloads_table(report),
            calibration and "Emulated machines share the real one's caches, so a request costs them more. The dashed "
            "lines follow from the real costs in the last two rows.", calibration, text.caveats(report)),
        "scale_out_summary": text.paragraphs(
            PLOT.format("docs/"), text.headline(report),
            "The table at the top has other rates, because there all servers share one real machine with etcd's "
            "costlier Go client. [Benchmarks](docs/benchmarks.md#read-scale-out) adds latency, bottlenecks, writes, "
            "lists and watches, and compares emulated cores with real ones."),
        "scale_out_details": text.paragraphs(describe(report), text.details(report), text.caveats(report))}
