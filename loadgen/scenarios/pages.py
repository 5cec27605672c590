"""Turns a run into the manual's page, the README's table, the plot, and a report with every figure."""

import json
import re
import string
from collections.abc import Sequence
from pathlib import Path

from measure import results
from measure.rounds import Json, Rounds, inconclusive, median, values
from measure.stats import ROUNDS_MIN
from measure.tables import number, quotient, spread, table
from scale_out import benchmark

from . import joining, scale_out_sections
from .rows import ROWS, SCALE_OUT, SECTIONS
from .setups import ROUND_TRIP_MS

RESULTS = Path("results", "benchmarks")
CORES_RUN = RESULTS / "cores" / "run.json"  # from read-scale-out --only cores --name benchmarks/cores
README_PART = re.compile(r"(?<=<!-- loadgen/benchmarks.py writes from here -->\n).*?(?=<!-- to here -->)", re.S)
README_TEMPLATES = ("README.md.in", "README-scale-out.md.in")  # one for each part, in order
LEFT_OUT = "The section `attach` is left out: it needs etcd 3.5.18 or newer, and the peer is {peer}."
REPEATED = "This is the second attempt. In the first, the control varied more than twofold."
FIGURES = {"cpu_us": "Server CPU, µs", "voter_us": "- voters", "learner_us": "- learners", "proxy_us": "- proxies",
           "client_us": "Client CPU, µs", "per_s": "Per second", "p50_ms": "p50, ms", "p99_ms": "p99, ms",
           "write_ms": "Write p50, ms", "cpu_ms": "Server CPU, ms", "seconds": "Seconds", "mib": "MiB",
           "max_ms": "Longest, ms", "etcd_cores": "etcd's cores", "etcd_ms": "etcd's CPU per write, ms",
           "alone_ms": "p99 alone, ms", "slowdown": "p99 over p99 alone", "source_s": "Source's CPU for the join, s",
           "joiner_s": "Learner's CPU for the join, s", "restart_s": "Restart, to the first read, s",
           "restart_cpu_s": "Learner's CPU for the restart, s", "written": "Bytes written per byte put",
           "store_mib": "Largest store after a cycle, MiB"}


def rounds_of(run: Json, name: str) -> Rounds:
    return list(run["rows"].get(name, {}).get("rounds", []))


def label(run: Json, name: str) -> str:
    return ROWS[name].label.format(**run["plan"])


def names_in(*sections: str) -> list[str]:
    return [row.name for section in SECTIONS if section.name in sections for row in section.rows]


def known(run: Json, names: Sequence[str]) -> list[str]:
    """Drops the rows that were added to the driver after the run."""
    return [name for name in names if name in run.get("known_rows", ()) or name in run["rows"]]


def left_out(run: Json) -> list[str]:
    """Returns the rows that cannot be measured with the run's peer."""
    version = re.match(r"etcd (\d+)\.(\d+)\.(\d+)", run["peer"])
    return [] if version and tuple(map(int, version.groups())) >= (3, 5, 18) else names_in("attach")


def figure(run: Json, name: str, side: str, value: str) -> str:
    return spread(values(rounds_of(run, name), side, value))


def bold_if_worse(text: str, found: float | None, value: str) -> str:
    return f"**{text}**" if found is not None and (found < 1 if value == "per_s" else found > 1) else text


def relative(run: Json, name: str, value: str, side: str = "coppice") -> float | None:
    return quotient(*(median(values(rounds_of(run, name), each, value)) for each in (side, "peer")))


def ratio(run: Json, name: str, value: str) -> str:
    found = relative(run, name, value)
    text = number(found, 3 if found and 0.95 < found < 1.05 else 2)
    return bold_if_worse("inconclusive" if inconclusive(rounds_of(run, name), value) else text, found, value)


def both(run: Json, name: str, value: str, side: str = "coppice") -> list[str]:
    """Returns the cells of a side and of the peer, for a table without ratios."""
    return [bold_if_worse(figure(run, name, side, value), relative(run, name, value, side), value),
            figure(run, name, "peer", value) + (", inconclusive" if inconclusive(rounds_of(run, name), value) else "")]


def compared(run: Json, name: str, value: str) -> list[str]:
    return [figure(run, name, "coppice", value), figure(run, name, "peer", value), ratio(run, name, value)]


def has_scale_out(run: Json) -> bool:
    """Runs saved before 0.14 hold a different experiment."""
    return SCALE_OUT in run and "machines" in run[SCALE_OUT]["args"]


def scale_out_fields(run: Json) -> Json:
    return scale_out_sections.fields(run[SCALE_OUT] if has_scale_out(run) else None)


def attach_section(run: Json) -> str:
    if left_out(run):
        return LEFT_OUT.format(**run)
    rows = [[label(run, name), *both(run, name, ROWS[name].value),
             figure(run, name, "proxied", ROWS[name].value) if "proxied" in ROWS[name].at_peer else ""]
            for name in known(run, names_in("attach"))]
    return filled("attach.md.in", {"attach": table(["Measurement", "Coppice", "etcd alone", "grpc-proxy"], rows),
                                   "notes": notes(run, names_in("attach")),
                                   "rates": ", ".join(figure(run, "attach-tenfold", side, "per_s")
                                                      for side in ("coppice", "peer", "proxied"))})


def joining_section(run: Json) -> str:
    shown = {"join": ("seconds", "source_s", "joiner_s", "restart_s", "restart_cpu_s"),
             "disk-writes": ("written", "store_mib")}
    names, labels = known(run, list(shown)), FIGURES | {"seconds": "Join, to the first read, s"}
    if not names:
        return ""
    rows = [[labels[value], *compared(run, name, value)] for name in names for value in shown[name]]
    sources = dict.fromkeys(results.describe(run["rows"].get(name, {}).get("provenance", run)) for name in names)
    return filled("joining.md.in", {"table": table(["Measurement", "Coppice", "etcd", "Ratio"], rows),
                                    "provenance": " ".join(sources), "cycles": joining.CYCLES}).rstrip()


def provenance(run: Json) -> str:
    """Describes the run, and names the rows that --update measured with other programs."""
    updated: dict[str, list[str]] = {}
    for name, row in run["rows"].items():
        if own := row.get("provenance"):
            updated.setdefault(f"Coppice {own['release']} at `{own['commit']}`", []).append(f"`{name}`")
    return results.describe(run) + "".join(f" Measured separately, with {build}: {', '.join(names)}."
                                           for build, names in updated.items())


def incomplete(run: Json, names: Sequence[str]) -> list[str]:
    """Returns those of the rows, or SCALE_OUT, that are missing or had a failure."""
    found: Json = {**run["rows"], SCALE_OUT: run.get(SCALE_OUT)}
    return [name for name in names if name not in left_out(run) and (not found.get(name) or found[name]["failures"])]


def round_counts(run: Json) -> list[int]:
    return sorted({len(row["rounds"]) for name, row in run["rows"].items() if not ROWS[name].exact} - {0}) or [0]


def notes(run: Json, names: Sequence[str]) -> str:
    return "".join(f"\n\n{ROWS[name].note}" for name in known(run, names) if ROWS[name].note)


def warnings(run: Json) -> str:
    text = "\n**This is a smoke run at reduced sizes. Its figures mean nothing.**\n" if run["plan"]["scale"] < 1 else ""
    if missing := incomplete(run, [*known(run, list(ROWS)), SCALE_OUT]):
        text += f"\n**Measurements with failed or missing rounds: {len(missing)}.**\n"
    if 0 < round_counts(run)[0] < ROUNDS_MIN:
        text += f"\n**Figures were measured fewer than {ROUNDS_MIN} times, so the ranges may understate the noise.**\n"
    return text


def summary(run: Json, cores: Json | None = None) -> str:
    """Returns the README's table. `cores` is the saved run of that part."""
    def against_peer(text: str, name: str, value: str) -> list[str]:
        return [text, re.sub(r"[\d.,]+", r"\g<0>x", ratio(run, name, value)), run["peer"]]

    return table(["Measurement", "Coppice", "Relative to"], [
        *scale_out_sections.cluster_rows(cores),
        against_peer("Server CPU per linearizable read", "read-spread", "cpu_us"),
        against_peer("Write outage when the leader hangs", "outage", ROWS["outage"].value)])


def fields(run: Json) -> Json:
    """Returns what the templates may name."""
    counts, requests = round_counts(run), known(run, names_in("reads", "watches", "writes", "sustained", "tls"))
    head = ["Coppice", "etcd", "Ratio"]
    product = f"Coppice {run.get('release', '')}".strip()
    return {
        "warnings": warnings(run), "provenance": provenance(run), "peer": run["peer"],
        "seconds": f"{run['plan']['seconds']:g}", "round_trip": ROUND_TRIP_MS,
        "rounds": " to ".join(map(str, sorted({counts[0], counts[-1]}))),
        "loops": " against ".join(both(run, "read-loops", "cpu_us")).replace("*", ""), **scale_out_fields(run),
        "attach": attach_section(run), "joining": joining_section(run), "product": product,
        "requests": table(["Server CPU per request, µs", *head, "Floor"], [
            [label(run, name), *compared(run, name, "cpu_us"),
             figure(run, name, "floor", "cpu_us") if ROWS[name].beside else ""]
            for name in requests]) + notes(run, requests),
        "request_rates": table(["Requests per second", *head],
                               [[label(run, name), *compared(run, name, "per_s")] for name in requests]),
        "latency": table(["Reads/s", "Coppice p50", "etcd p50", "Coppice p99", "etcd p99"], [
            [label(run, name), *both(run, name, "p50_ms"), *both(run, name, "p99_ms")]
            for name in names_in("latency")]),
        "operation": table(["Measurement", *head], [
            [label(run, name), *compared(run, name, ROWS[name].value)]
            for name in known(run, names_in("failover", "footprint", "large", "limits"))]),
        "read_leases": table(["Latency, ms", "Leased", "Linearizable", "etcd"], [
            [text, both(run, "far-reader", value, "leased")[0], *both(run, "far-reader", value)]
            for text, value in (("Read, p50", "p50_ms"), ("Read, p99", "p99_ms"), ("Write, p50", "write_ms"))]),
        "build": results.describe_build(run)}


def details_of(run: Json, name: str) -> str:
    rounds = rounds_of(run, name)
    beside = [side for side in (*ROWS[name].beside, *ROWS[name].at_peer) if side != "peer"]
    lines = [[text, *compared(run, name, value), *(figure(run, name, side, value) for side in beside)]
             for value, text in FIGURES.items() if values(rounds, "coppice", value) + values(rounds, "peer", value)]
    head = [f"{len(rounds)} rounds", "Coppice", "One loop" if name == "read-loops" else run["peer"], "Ratio",
            *map(str.capitalize, beside)]
    return "\n\n".join([f"## {name}: {label(run, name)}", table(head, lines),
                        *([REPEATED] if "discarded" in run["rows"][name] else []),
                        *(f"**Failed:** {failure}" for failure in run["rows"][name]["failures"])])


def details(run: Json) -> str:
    parts = ["# Benchmarks in detail", f"{provenance(run)} Figures are medians with their range over the rounds. "
             "[run.json](run.json) has every sample.", *(details_of(run, name) for name in ROWS if name in run["rows"])]
    if SCALE_OUT in run:
        parts += [f"## {SCALE_OUT}", scale_out_fields(run)["scale_out_details"]]
    return "\n\n".join(parts)


def filled(template: str, found: Json) -> str:
    return string.Template(Path(__file__).with_name(template).read_text(encoding="utf-8")).substitute(found)


def publish(run: Json, root: Path) -> bool:
    """Writes the files below `root`, in the checkout's layout. Returns False if the plot could not be drawn."""
    results.write(root / RESULTS / "README.md", details(run))
    if not run["plan"]["against"]:  # the manual is about etcd
        found, readme = fields(run), root / "README.md"
        cores = json.loads((root / CORES_RUN).read_bytes()) if (root / CORES_RUN).exists() else None
        found |= {"many_cores": scale_out_sections.cores_section(cores), "summary": summary(run, cores)}
        results.write(root / "docs" / "benchmarks.md", filled("benchmarks.md.in", found))
        if readme.exists():
            parts = (f"\n{filled(template, found)}\n" for template in README_TEMPLATES)
            results.write(readme, README_PART.sub(lambda _: next(parts), readme.read_text(encoding="utf-8")))
    if not has_scale_out(run):
        return True
    benchmark.draw(run[SCALE_OUT], "proxies", root / "docs" / "scale-out-proxies.png")
    return benchmark.draw(run[SCALE_OUT], "reads", root / "docs" / "scale-out.png")
