"""Writes the scale-out sections of the manual, the README and the detailed report."""

import re
from pathlib import Path

from cluster.layout import ROOT
from measure.rounds import Json
from scale_out import results_page as text

PLOT = "![Reads per second with 0 to 5 learners]({}scale-out.png)"
# Where each section is in the checkout.
PUBLISHED = {"scale_out": ("docs/benchmarks.md", r"^## Read scale-out\n\n(.*?)\n\n## "),
             "scale_out_summary": ("README.md", r"^## Read scale-out\n.*?-->\n\n(.*?)\n\n<!--"),
             "scale_out_details": ("results/benchmarks/README.md", r"^## scale-out\n\n(.*)\n")}


def closed_loop(report: Json) -> bool:
    """Whether the report is of the experiment before 0.12. Its published text and plot stay as they are."""
    return "p99_ms" not in report["args"]


def fields(report: Json | None) -> dict[str, str]:
    if not report:
        return dict.fromkeys(PUBLISHED, "Not measured.")
    if closed_loop(report):
        return {name: re.findall(pattern, Path(ROOT, path).read_text(encoding="utf-8"), re.M | re.S)[0]
                for name, (path, pattern) in PUBLISHED.items()}
    return {
        "scale_out": text.paragraphs(
            text.method(report),
            "The caps imitate separate machines, and cause most of the latency. "
            "[Measure scale-out](operating/scale-out.md) explains the method, and how to repeat it on your machines.",
            PLOT.format(""), text.curve_table(report), text.layout_tables(report), text.caveats(report)),
        "scale_out_summary": text.paragraphs(
            PLOT.format("docs/"), text.headline(report),
            "The caps imitate separate machines. The table at the top has other rates, because it has no caps or "
            "latency limit, and uses etcd's costlier Go client. [Benchmarks](docs/benchmarks.md#read-scale-out) adds "
            "writes, lists, watches and HAProxy."),
        "scale_out_details": text.paragraphs(text.details(report), text.caveats(report))}
