"""Writes the scale-out sections of the manual, the README and the detailed report."""

from measure.rounds import Json
from scale_out import results_page as text

PLOT = "![Reads per second with 0 to 5 learners]({}scale-out.png)"


def fields(report: Json | None) -> dict[str, str]:
    if not report:
        return dict.fromkeys(("scale_out", "scale_out_summary", "scale_out_details"), "Not measured.")
    return {
        "scale_out": text.paragraphs(
            text.method(report),
            "The caps imitate separate machines, and cause most of the latency. Proxies near their cap flatten the "
            "curve and limit watch fan-out. The caps also penalize etcd's garbage collection, which raises the "
            "ratios to etcd. A first search starts at the linear estimate, and later ones at earlier "
            "results, so rounds are not independent and a nearly linear gain can appear exactly linear. "
            "[Measure scale-out](operating/scale-out.md) explains the method, and how to repeat it on your machines.",
            PLOT.format(""), text.curve_table(report), text.layout_tables(report), text.caveats(report)),
        "scale_out_summary": text.paragraphs(
            PLOT.format("docs/"), text.headline(report),
            "The caps imitate separate machines, but widen the gap to etcd, as they penalize its garbage collection. "
            "The table at the top has other rates, because it has no caps or "
            "latency limit, and uses etcd's costlier Go client. [Benchmarks](docs/benchmarks.md#read-scale-out) adds "
            "writes, lists, watches and HAProxy."),
        "scale_out_details": text.paragraphs(text.details(report), text.caveats(report))}
