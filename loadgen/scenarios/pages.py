"""Turns a run into the manual's page, the README's figures, the plots, and a report with every figure."""

import json
import re
import string
from collections.abc import Sequence
from pathlib import Path

from measure import results
from measure.rounds import Json, median, values
from measure.stats import ROUNDS_FEW, ROUNDS_MIN
from measure.tables import number, quotient, table
from scale_out import benchmark, results_page
from scale_out.plan import counted

from . import breadth_pages, fast_reads_pages, fleet_section, joining, losses, scale_out_sections
from .cells import both, brief, compared, figure, is_worse, label, ratio, relative, rounds_of
from .rows import ROWS, SCALE_OUT, abridged, names_in
from .setups import ROUND_TRIP_MS

RESULTS = Path("results", "benchmarks")
CORES_RUN = RESULTS / "cores" / "run.json"  # from read-scale-out --only cores --name benchmarks/cores
FLEET_RUN = RESULTS / "fleet" / "run.json"  # from benchmarks.py --fleet
FAST_READS_RUN = RESULTS / "fast-reads" / "run.json"  # from benchmarks.py --fast-reads
PGO_RUN = RESULTS / "pgo" / "run.json"  # from benchmarks.py --pgo
BREADTH_PAGE = RESULTS / "breadth.md"
README_PART = re.compile(r"(?<=<!-- loadgen/benchmarks.py writes from here -->\n).*?(?=<!-- to here -->)", re.S)
LEFT_OUT = "The section `attach` is left out: it needs etcd 3.5.18 or newer, and the peer is {peer}."
QUICKSTART = "\nThe packages have that optimization, but the quickstart's build does not."
SMOKE = "\n**This is a smoke run at reduced sizes. Its figures mean nothing.**\n"
REPEATED = "This is the second attempt. In the first, the control varied more than twofold."
FIGURES = {"cpu_us": "Server CPU, µs", "voter_us": "- voters", "learner_us": "- learners", "proxy_us": "- proxies",
           "client_us": "Client CPU, µs", "per_s": "Per second", "p50_ms": "p50, ms", "p99_ms": "p99, ms",
           "write_ms": "Write p50, ms", "cpu_ms": "Server CPU, ms", "seconds": "Seconds", "mib": "MiB",
           "max_ms": "Longest, ms", "etcd_cores": "etcd's cores", "etcd_ms": "etcd's CPU per write, ms",
           "alone_ms": "p99 alone, ms", "slowdown": "p99 over p99 alone", "source_s": "Source's CPU for the join, s",
           "joiner_s": "Learner's CPU for the join, s", "restart_s": "Restart, to the first read, s",
           "restart_cpu_s": "Learner's CPU for the restart, s", "written": "Bytes written per byte put",
           "store_mib": "Largest store after a cycle, MiB", "cpu_ms_s": "Server CPU, ms/s",
           "served": "Served per second"}
# The README's first rows, which are at full load: the text, row and figure of each.
HEADLINES = (("Linearizable reads per second, through proxies", "read-spread", "per_s"),
             ("Server CPU per read in that load", "read-spread", "cpu_us"),
             ("Sustained puts per second", "put-sustained", "per_s"))
OUTAGE = "Write outage when the leader hangs. By default, Coppice waits for 250 ms of silence, and etcd for 1 s"
# The rows that --pgo measures, and their labels.
PGO_ROWS = {"read-spread": "Read among 10,000 keys, through proxies",
            "read-learners": "Read of one key, directly at learners", "put-sustained": "Sustained put"}
PGO_FIGURES = {"cpu_us": "server CPU µs", "per_s": "per s"}


def known(run: Json, names: Sequence[str]) -> list[str]:
    """Drops the rows that were added to the driver after the run."""
    return [name for name in names if name in run.get("known_rows", ()) or name in run["rows"]]


def left_out(run: Json) -> list[str]:
    """Returns the rows that cannot be measured with the run's peer."""
    version = re.match(r"etcd (\d+)\.(\d+)\.(\d+)", run["peer"])
    return [] if version and tuple(map(int, version.groups())) >= (3, 5, 18) else names_in("attach")


def scale_out_fields(run: Json) -> Json:
    return scale_out_sections.fields(run.get(SCALE_OUT))


def proxied(run: Json, name: str, value: str) -> str:
    """Returns grpc-proxy's median, marked if it beats Coppice's."""
    ours, theirs = (median(values(rounds_of(run, name), side, value)) for side in ("coppice", "proxied"))
    return f"**{number(theirs)}**, better than Coppice" if is_worse(quotient(ours, theirs), value) else number(theirs)


def attach_section(run: Json) -> str:
    if left_out(run):
        return LEFT_OUT.format(**run)
    lines = [(label(run, name), name, ROWS[name].value) for name in ("attach-reads", "attach-total", "attach-watchers")]
    lines.insert(1, (f"Reads/s served, of {10 * run['plan']['low_rate']:,} offered", "attach-tenfold", "per_s"))
    return filled("attach.md.in", {"attach": table(["Measurement", "Coppice", "etcd alone", "grpc-proxy"], [
        [text, *both(run, name, value), proxied(run, name, value)] for text, name, value in lines])}).rstrip()


def builds_differ(pgo: Json, name: str, value: str) -> bool:
    """Returns whether every sample of one build is below every sample of the other."""
    optimized, plain = (values(rounds_of(pgo, name), side, value) for side in ("coppice", "peer"))
    return min(len(optimized), len(plain)) > 1 and (max(optimized) < min(plain) or max(plain) < min(optimized))


def pgo_verdict(pgo: Json) -> str:
    apart = [builds_differ(pgo, name, value) for value in PGO_FIGURES for name in PGO_ROWS]
    if all(apart):
        return "The builds' ranges overlap in no row."
    return (f"**The comparison is inconclusive:** in {apart.count(False)} of {len(apart)} rows, the samples do not "
            "separate the builds.")


def pgo_section(pgo: Json) -> str:
    lines = [[f"{text}, {unit}", figure(pgo, name, "coppice", value), figure(pgo, name, "peer", value)]
             for value, unit in PGO_FIGURES.items() for name, text in PGO_ROWS.items()]
    return filled("pgo.md.in", {
        "table": table(["Measurement", "Optimized", "Plain"], lines), "verdict": pgo_verdict(pgo), "peer": pgo["peer"],
        "smoke": SMOKE * (pgo["plan"]["scale"] < 1), "provenance": results.describe(pgo),
        "rounds": pgo["plan"]["rounds"], "seconds": f"{pgo['plan']['seconds']:g}"}).rstrip()


def fast_reads_section(fast: Json | None) -> str:
    if not fast:
        return fast_reads_pages.NOT_MEASURED
    smoke = SMOKE + "\n" if fast["plan"]["scale"] < 1 else ""
    return (smoke + filled("fast_reads.md.in", fast_reads_pages.fields(fast))).strip()


def updates(run: Json) -> str:
    """Names the sections and rows that were measured with other programs or on another machine."""
    updated: dict[str, list[str]] = {}
    for name, row in run["rows"].items():
        if own := row.get("provenance"):
            updated.setdefault(results.describe(own), []).append(name)
    return "".join(f" Measured separately: `{'`, `'.join(abridged(names))}`. {source}"
                   for source, names in updated.items())


def provenance(run: Json) -> str:
    return results.describe(run) + updates(run)


def incomplete(run: Json, names: Sequence[str]) -> list[str]:
    """Returns those of the rows, or SCALE_OUT, that are missing or had a failure."""
    found: Json = {**run["rows"], SCALE_OUT: run.get(SCALE_OUT)}
    return [name for name in names if name not in left_out(run) and (not found.get(name) or found[name]["failures"])]


def round_counts(run: Json) -> list[int]:
    """Leaves out the rows that have fewer rounds by design."""
    return sorted({len(row["rounds"]) for name, row in run["rows"].items() if ROWS[name].rounds == ROUNDS_MIN} - {0})


def rounds_sentence(run: Json, fleet: Json | None) -> str:
    """Says which published figures have fewer rounds than all should."""
    fewest = {"the disk writes": len(rounds_of(run, "disk-writes")),
              "the [fleet of agents](#a-fleet-of-agents)": fleet_section.rounds_of(fleet) if fleet else 0,
              "some [scale-out](#how-it-scales) rows": run[SCALE_OUT]["args"]["rounds"] if SCALE_OUT in run else 0}
    few = [f"{text} ({counted(count, 'round')})" for text, count in fewest.items() if 0 < count < ROUNDS_FEW]
    if run["plan"]["rounds"] < ROUNDS_FEW:
        return f"Figures are medians of {counted(run['plan']['rounds'], 'round')}."
    return (f"The program's size is exact. Other figures are medians of at least {ROUNDS_FEW} rounds"
            + f", except {losses.listed(few)}" * bool(few) + ".")


def warnings(run: Json) -> str:
    text = SMOKE if run["plan"]["scale"] < 1 else ""
    if missing := incomplete(run, [*known(run, list(ROWS)), SCALE_OUT]):
        text += f"\n**Measurements with failed or missing rounds: {len(missing)}.**\n"
    if min(round_counts(run), default=ROUNDS_MIN) < ROUNDS_MIN:
        text += f"\n**Figures were measured fewer than {ROUNDS_MIN} times, so the ranges may understate the noise.**\n"
    return text


def fixed_rates(run: Json) -> str:
    """Returns the range of the CPU ratios of all rows with a fixed rate: those of read latency and everyday rates."""
    figures = [*((name, "cpu_us") for name in names_in("latency")),
               *((name, "cpu_ms_s") for name in names_in("everyday") if not name.endswith("idle"))]
    found = [each for name, value in figures if (each := relative(run, name, value))]
    return f"{number(min(found), 2)}x to {number(max(found), 2)}x" if found else "not measured"


def summary(run: Json, fast: Json | None = None) -> str:
    """Returns the README's table."""
    rates = "{low_rate:,} or {high_rate:,}".format(**run["plan"])
    return table(["Measurement", f"Coppice / {run['peer']}"], [
        *([text, ratio(run, name, value, unit="x")] for text, name, value in HEADLINES),
        [f"Server CPU at {rates} requests per second, with and without TLS and writes", fixed_rates(run)],
        [OUTAGE, ratio(run, "outage", "seconds", unit="x")], *fast_reads_pages.headlines(fast, run["peer"])])


def connections(run: Json) -> str:
    """Compares the same read on 100 and on 1,000 connections."""
    parts = (("All Coppice servers", "coppice", "cpu_us"), ("Of these, the proxies", "coppice", "proxy_us"),
             ("A server that only repeats a fixed reply", "floor", "cpu_us"), ("etcd", "peer", "cpu_us"))
    found = [(text, [median(values(rounds_of(run, name), side, value)) for name in ("read", "read-connections")])
             for text, side, value in parts]
    return table(["CPU per read of one key, µs", "100 connections", "1,000 connections", "Growth"],
                 [[text, number(few), number(many), f"{number(quotient(many, few), 2)}x"]
                  for text, (few, many) in found])


def tables(run: Json) -> Json:
    head = ["Measurement", "Coppice", "etcd", "Ratio"]
    return {
        "losses": losses.section(run),
        "requests": table(["Request", "Coppice, per s", "etcd, per s", "Ratio", "Coppice, CPU µs", "etcd, CPU µs",
                           "Ratio"],
                          [[label(run, name), *brief(run, name, "per_s"), *brief(run, name, "cpu_us")]
                           for name in known(run, names_in("reads", "watches", "local-watches", "writes", "sustained",
                                                           "tls"))]),
        "latency": table(["Reads/s", "Coppice p50, ms", "etcd p50, ms", "Coppice p99, ms", "etcd p99, ms", "CPU ratio"],
                         [[label(run, name), *both(run, name, "p50_ms"), *both(run, name, "p99_ms"),
                           ratio(run, name, "cpu_us", unit="x")] for name in names_in("latency")]),
        "operation": table(head, [[label(run, name), *brief(run, name, ROWS[name].value)]
                                  for name in known(run, names_in("failover", "footprint", "large", "limits"))]),
        "joining": table(head, [["Join, to the first read, s", *brief(run, "join", "seconds")],
                                [FIGURES["restart_s"], *brief(run, "join", "restart_s")],
                                *([FIGURES[value], *brief(run, "disk-writes", value)]
                                  for value in ("written", "store_mib"))]),
        "read_leases": table(["Latency, ms", "Leased", "Linearizable", "etcd"], [
            [text, both(run, "far-reader", value, "leased")[0], *both(run, "far-reader", value)]
            for text, value in (("Read, p50", "p50_ms"), ("Read, p99", "p99_ms"), ("Write, p50", "write_ms"))])}


def fields(run: Json, cores: Json | None, pgo: Json | None, fleet: Json | None, fast: Json | None) -> Json:
    """Returns what the templates may name. The other arguments are the saved runs of those parts."""
    counts = round_counts(run) or [0]
    return {
        "fixed_rates": fixed_rates(run), "connections": connections(run),
        **tables(run), **scale_out_fields(run), "attach": attach_section(run), "warnings": warnings(run),
        "many_cores": scale_out_sections.cores_section(cores), "pgo": pgo_section(pgo) if pgo else "",
        "quickstart": QUICKSTART * bool(run.get("optimized")),
        "provenance": provenance(run), "peer": run["peer"],
        "cores": run["machine"]["cores"], "seconds": f"{run['plan']['seconds']:g}", "round_trip": ROUND_TRIP_MS,
        "rounds": " to ".join(map(str, sorted({counts[0], counts[-1]}))), "cycles": joining.CYCLES,
        "loops": f"{number(relative(run, 'read-loops', 'cpu_us'), 2)} times", "standalone_losses": losses.sentence(run),
        "summary": summary(run, fast), "fast_reads": fast_reads_section(fast),
        "fleet": fleet_section.text(fleet), "breadth": breadth_pages.sections(run),
        "samples": rounds_sentence(run, fleet), "disk_rounds": counted(len(rounds_of(run, "disk-writes")), "round")}


def details_of(run: Json, name: str) -> str:
    rounds = rounds_of(run, name)
    beside = [side for side in (*ROWS[name].beside, *ROWS[name].at_peer) if side != "peer"]
    lines = [[text, *compared(run, name, value), *(figure(run, name, side, value) for side in beside)]
             for value, text in FIGURES.items() if values(rounds, "coppice", value) + values(rounds, "peer", value)]
    head = [f"{len(rounds)} rounds", "Coppice", "One loop" if name == "read-loops" else run["peer"], "Ratio",
            *map(str.capitalize, beside)]
    return "\n\n".join([f"## {name}: {label(run, name)}", table(head, lines), *filter(None, [ROWS[name].note]),
                        *([REPEATED] if "discarded" in run["rows"][name] else []),
                        *(f"**Failed:** {failure}" for failure in run["rows"][name]["failures"])])


def details(run: Json) -> str:
    parts = ["# Benchmarks in detail", f"{provenance(run)} Figures are medians with their range over the rounds. "
             "With one round, a figure is a single sample. [run.json](run.json) has every sample.",
             "The section `breadth` has [a page of its own](breadth.md).",
             *(details_of(run, name) for name in ROWS if name in run["rows"] and name not in names_in("breadth"))]
    if SCALE_OUT in run:
        parts += [f"## {SCALE_OUT}", scale_out_fields(run)["scale_out_details"]]
    return "\n\n".join(parts)


def filled(template: str, found: Json) -> str:
    return string.Template(Path(__file__).with_name(template).read_text(encoding="utf-8")).substitute(found)


def saved(path: Path) -> Json | None:
    return dict(json.loads(path.read_bytes())) if path.exists() else None


def write_pages(run: Json, root: Path) -> None:
    """Writes the text files below `root`, in the checkout's layout."""
    results.write(root / RESULTS / "README.md", details(run))
    results.write(root / BREADTH_PAGE, breadth_pages.page(run))
    if not run["plan"]["against"]:  # the manual is about etcd
        readme = root / "README.md"
        if cores := saved(root / CORES_RUN):
            cores = scale_out_sections.without_baseline(cores)
            results.write((root / CORES_RUN).with_name("README.md"), results_page.page(cores, ()))
        found = fields(run, cores, saved(root / PGO_RUN), saved(root / FLEET_RUN), saved(root / FAST_READS_RUN))
        results.write(root / "docs" / "benchmarks.md", filled("benchmarks.md.in", found))
        if readme.exists():
            part = f"\n{filled('README.md.in', found)}\n"
            results.write(readme, README_PART.sub(lambda _: part, readme.read_text(encoding="utf-8")))


def publish(run: Json, root: Path) -> bool:
    """Writes the pages and their plots. Returns False if a plot could not be drawn."""
    write_pages(run, root)
    if SCALE_OUT not in run:
        return True
    benchmark.draw(run[SCALE_OUT], "proxies", root / RESULTS / scale_out_sections.PROXIES_PLOT)
    return benchmark.draw(run[SCALE_OUT], "reads", root / "docs" / "scale-out.png")
