"""Turns a run into the manual's page, the README's figures, the plots, and a report with every figure."""

import json
import re
import string
from collections.abc import Sequence
from pathlib import Path

from measure import results
from measure.rounds import Json, Rounds, inconclusive, median, values
from measure.stats import ROUNDS_MIN
from measure.tables import number, quotient, spread, table
from scale_out import benchmark, results_page

from . import fleet_section, joining, scale_out_sections
from .rows import ROWS, SCALE_OUT, SECTIONS
from .setups import ROUND_TRIP_MS

RESULTS = Path("results", "benchmarks")
CORES_RUN = RESULTS / "cores" / "run.json"  # from read-scale-out --only cores --name benchmarks/cores
FLEET_RUN = RESULTS / "fleet" / "run.json"  # from benchmarks.py --fleet
PGO_RUN = RESULTS / "pgo" / "run.json"  # from benchmarks.py --pgo
README_PART = re.compile(r"(?<=<!-- loadgen/benchmarks.py writes from here -->\n).*?(?=<!-- to here -->)", re.S)
README_TEMPLATES = ("README.md.in", "README-scale-out.md.in")  # one for each part, in order
LEFT_OUT = "The section `attach` is left out: it needs etcd 3.5.18 or newer, and the peer is {peer}."
QUICKSTART = "\nThe packages have that optimization, but **the quickstart's build does not**, so expect it to use {}."
SMOKE = "\n**This is a smoke run at reduced sizes. Its figures mean nothing.**\n"
REPEATED = "This is the second attempt. In the first, the control varied more than twofold."
FIGURES = {"cpu_us": "Server CPU, µs", "voter_us": "- voters", "learner_us": "- learners", "proxy_us": "- proxies",
           "client_us": "Client CPU, µs", "per_s": "Per second", "p50_ms": "p50, ms", "p99_ms": "p99, ms",
           "write_ms": "Write p50, ms", "cpu_ms": "Server CPU, ms", "seconds": "Seconds", "mib": "MiB",
           "max_ms": "Longest, ms", "etcd_cores": "etcd's cores", "etcd_ms": "etcd's CPU per write, ms",
           "alone_ms": "p99 alone, ms", "slowdown": "p99 over p99 alone", "source_s": "Source's CPU for the join, s",
           "joiner_s": "Learner's CPU for the join, s", "restart_s": "Restart, to the first read, s",
           "restart_cpu_s": "Learner's CPU for the restart, s", "written": "Bytes written per byte put",
           "store_mib": "Largest store after a cycle, MiB"}
TIERS = "5 voters, 5 learners{}; 5 etcd members"
TRIO = "3 voters, 1 learner, {}; 3 etcd members"
# The README's table: the text, row, figure and layout of each line.
HEADLINES = (("Linearizable reads/s of 10,000 keys, through proxies", "read-spread", "per_s",
              TIERS.format(", 2 proxies")),
             ("Server CPU per read in that load, µs", "read-spread", "cpu_us", "The same"),
             ("Server CPU per read of one key, directly at learners, µs", "read-learners", "cpu_us",
              TIERS.format("")),
             ("Puts/s, sustained with compaction", "put-sustained", "per_s", TRIO.format("1 proxy")),
             ("Write outage when the leader hangs, with default timeouts, s", "outage", "seconds",
              TRIO.format("2 proxies")))
# The rows that --pgo measures, and their labels.
PGO_ROWS = {"read-spread": "Read among 10,000 keys, through proxies",
            "read-learners": "Read of one key, directly at learners", "put-sustained": "Sustained put"}
# What the README calls a row that etcd wins, if not by its label.
TOPICS = {"watch-now": "opening a watch without a start revision", "handshake": "TLS handshakes",
          "program-size": "program size", "compaction": "compaction"}
# The known reason for a row's loss.
CAUSES = {"watch-now": "It waits for a ReadIndex round, unless the listener has `watch-start=local`.",
          "far-reader": "It waits for the lease's distant holder.",
          "attach-reads": "Each ReadIndex round asks etcd too.",
          **dict.fromkeys(("attach-delay", "attach-lag"), "Events pass through both clusters."),
          "attach-load": "Coppice copies 1 GB from etcd meanwhile, on the same disk and cores.",
          "attach-cutover": "Writes pause once, and none fails. etcd's figure is without a cutover."}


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


def middle(run: Json, name: str, side: str, value: str) -> str:
    return number(median(values(rounds_of(run, name), side, value)))


def is_worse(found: float | None, value: str) -> bool:
    return found is not None and (found < 1 if value == "per_s" else found > 1)


def bold_if_worse(text: str, found: float | None, value: str) -> str:
    return f"**{text}**" if is_worse(found, value) else text


def relative(run: Json, name: str, value: str, side: str = "coppice") -> float | None:
    return quotient(*(median(values(rounds_of(run, name), each, value)) for each in (side, "peer")))


def ratio(run: Json, name: str, value: str, side: str = "coppice", unit: str = "") -> str:
    found = relative(run, name, value, side)
    text = number(found, 3 if found and 0.95 < found < 1.05 else 2) + unit * (found is not None)
    if inconclusive(rounds_of(run, name), value):
        return f"**{text}**, inconclusive" if is_worse(found, value) else "inconclusive"
    return bold_if_worse(text, found, value)


def both(run: Json, name: str, value: str, side: str = "coppice") -> list[str]:
    """Returns the medians of a side and of the peer, for a table without ratios."""
    return [bold_if_worse(middle(run, name, side, value), relative(run, name, value, side), value),
            middle(run, name, "peer", value) + (", inconclusive" if inconclusive(rounds_of(run, name), value) else "")]


def brief(run: Json, name: str, value: str, side: str = "coppice") -> list[str]:
    """Like `compared`, without the ranges."""
    return [middle(run, name, side, value), middle(run, name, "peer", value), ratio(run, name, value, side, "x")]


def compared(run: Json, name: str, value: str) -> list[str]:
    return [figure(run, name, "coppice", value), figure(run, name, "peer", value), ratio(run, name, value)]


def has_scale_out(run: Json) -> bool:
    """Runs saved before 0.14 hold a different experiment."""
    return SCALE_OUT in run and "machines" in run[SCALE_OUT]["args"]


def scale_out_fields(run: Json) -> Json:
    return scale_out_sections.fields(run[SCALE_OUT] if has_scale_out(run) else None)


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


def plain_ratio(pgo: Json, name: str, value: str) -> float | None:
    """Returns the plain build's median over the optimized one's, unless that is inconclusive."""
    rounds = rounds_of(pgo, name)
    found = quotient(*(median(values(rounds, side, value)) for side in ("peer", "coppice")))
    return None if inconclusive(rounds, value) else found


def quickstart(pgo: Json | None) -> str:
    found = sorted(filter(None, (plain_ratio(pgo, name, "cpu_us") for name in PGO_ROWS))) if pgo else []
    span = " to ".join(dict.fromkeys(f"{number(each)}x" for each in found[:1] + found[-1:]))
    return QUICKSTART.format(f"{span} the CPU per request" if found else
                             "more CPU. These results do not measure the difference")


def pgo_section(pgo: Json) -> str:
    lines = [[f"{text}, {unit}", figure(pgo, name, "coppice", value), figure(pgo, name, "peer", value),
              f"{number(found)}x" if (found := plain_ratio(pgo, name, value)) else "inconclusive"]
             for value, unit in (("cpu_us", "server CPU µs"), ("per_s", "per s")) for name, text in PGO_ROWS.items()]
    return filled("pgo.md.in", {
        "table": table(["Measurement", "Optimized", "Plain", "Ratio"], lines), "peer": pgo["peer"],
        "smoke": SMOKE * (pgo["plan"]["scale"] < 1), "provenance": results.describe(pgo),
        "rounds": pgo["plan"]["rounds"], "seconds": f"{pgo['plan']['seconds']:g}"}).rstrip()


def standalone_losses(run: Json) -> list[str]:
    """Returns the rows whose main figure etcd wins against a cluster that is not attached to it."""
    return [name for name, row in ROWS.items() if name not in names_in("attach", "loops")  # loops has no etcd
            and is_worse(relative(run, name, row.value), row.value)]


def losses_table(run: Json) -> str:
    def main(name: str, prefix: str = "") -> tuple[str, str, str, str]:
        text, value = label(run, name), ROWS[name].value
        if name in names_in("latency"):
            text = f"Read p99, ms, at {text}"
        elif value == "cpu_us" and not prefix:
            text += ", CPU µs"
        return prefix + text, name, value, "coppice"

    attached = "In front of etcd: "
    lines = [*map(main, standalone_losses(run)),
             ("Write under a read lease, p50, ms", "far-reader", "write_ms", "leased"),
             (f"{attached}Read at {run['plan']['low_rate']:,}/s, p50, ms", "attach-reads", "p50_ms", "coppice"),
             *(main(name, attached) for name in names_in("attach"))]
    return table(["Measurement", "Coppice", "etcd", "Ratio", "Why"],
                 [[text, *brief(run, name, value, side), CAUSES.get(name, "")] for text, name, value, side in lines
                  if is_worse(relative(run, name, value, side), value)])


def losses_sentence(run: Json) -> str:
    topics = [TOPICS.get(name, f'"{label(run, name)}"') for name in standalone_losses(run)]
    if is_worse(relative(run, "far-reader", "write_ms", "leased"), "write_ms"):
        topics.append("writes under a read lease")
    listed = " and ".join(filter(None, (", ".join(topics[:-1]), *topics[-1:])))
    text = f"\netcd [does better](docs/benchmarks.md#where-it-loses) at {listed}." if topics else ""
    if is_worse(relative(run, "attach-cutover", "max_ms"), "max_ms"):
        text += "\nRunning Coppice in front of etcd adds latency, and the cutover from etcd pauses writes."
    return text


def updates(run: Json) -> str:
    """Names the rows that --update measured with other programs."""
    updated: dict[str, list[str]] = {}
    for name, row in run["rows"].items():
        if own := row.get("provenance"):
            updated.setdefault(results.describe(own), []).append(f"`{name}`")
    return "".join(f" Measured separately: {', '.join(names)}. {source}" for source, names in updated.items())


def provenance(run: Json) -> str:
    return results.describe(run) + updates(run)


def incomplete(run: Json, names: Sequence[str]) -> list[str]:
    """Returns those of the rows, or SCALE_OUT, that are missing or had a failure."""
    found: Json = {**run["rows"], SCALE_OUT: run.get(SCALE_OUT)}
    return [name for name in names if name not in left_out(run) and (not found.get(name) or found[name]["failures"])]


def round_counts(run: Json) -> list[int]:
    return sorted({len(row["rounds"]) for name, row in run["rows"].items() if not ROWS[name].exact} - {0}) or [0]


def warnings(run: Json) -> str:
    text = SMOKE if run["plan"]["scale"] < 1 else ""
    if missing := incomplete(run, [*known(run, list(ROWS)), SCALE_OUT]):
        text += f"\n**Measurements with failed or missing rounds: {len(missing)}.**\n"
    if 0 < round_counts(run)[0] < ROUNDS_MIN:
        text += f"\n**Figures were measured fewer than {ROUNDS_MIN} times, so the ranges may understate the noise.**\n"
    return text


def summary(run: Json) -> str:
    """Returns the README's table."""
    def source(name: str) -> str:
        own = run["rows"].get(name, {}).get("provenance")
        return f" (commit `{own['commit']}`)" if own else ""

    return table(["On real cores", "Coppice", run["peer"], "Ratio", "Better is", "Layout"],
                 [[text + source(name), *brief(run, name, value), "Higher" if value == "per_s" else "Lower", layout]
                  for text, name, value, layout in HEADLINES])


def tables(run: Json) -> Json:
    head = ["Measurement", "Coppice", "etcd", "Ratio"]
    return {
        "summary": summary(run), "losses": losses_table(run),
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


def fields(run: Json, cores: Json | None, pgo: Json | None) -> Json:
    """Returns what the templates may name. `cores` and `pgo` are the saved runs of those parts."""
    counts = round_counts(run)
    light = [found for name in names_in("latency") if (found := relative(run, name, "cpu_us"))]
    return {
        "light_load": f"{number(min(light), 2)}x to {number(max(light), 2)}x" if light else "not measured",
        "many_connections": ratio(run, "read-connections", "cpu_us", unit="x"),
        **tables(run), **scale_out_fields(run), "attach": attach_section(run), "warnings": warnings(run),
        "many_cores": scale_out_sections.cores_section(cores), "pgo": pgo_section(pgo) if pgo else "",
        "quickstart": quickstart(pgo) * bool(run.get("optimized")),
        "provenance": provenance(run), "build": results.describe_build(run), "peer": run["peer"],
        "cores": run["machine"]["cores"], "seconds": f"{run['plan']['seconds']:g}", "round_trip": ROUND_TRIP_MS,
        "rounds": " to ".join(map(str, sorted({counts[0], counts[-1]}))), "cycles": joining.CYCLES,
        "loops": f"{number(relative(run, 'read-loops', 'cpu_us'), 2)} times", "standalone_losses": losses_sentence(run)}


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
             *(details_of(run, name) for name in ROWS if name in run["rows"])]
    if SCALE_OUT in run:
        parts += [f"## {SCALE_OUT}", scale_out_fields(run)["scale_out_details"]]
    return "\n\n".join(parts)


def filled(template: str, found: Json) -> str:
    return string.Template(Path(__file__).with_name(template).read_text(encoding="utf-8")).substitute(found)


def write_pages(run: Json, root: Path) -> None:
    """Writes the text files below `root`, in the checkout's layout."""
    results.write(root / RESULTS / "README.md", details(run))
    if not run["plan"]["against"]:  # the manual is about etcd
        cores, readme = None, root / "README.md"
        if (saved := root / CORES_RUN).exists():
            cores = scale_out_sections.without_baseline(json.loads(saved.read_bytes()))
            results.write(saved.with_name("README.md"), results_page.page(cores, ()))
        pgo = json.loads((root / PGO_RUN).read_bytes()) if (root / PGO_RUN).exists() else None
        found = fields(run, cores, pgo) | {"fleet": fleet_section.text(root / FLEET_RUN)}
        results.write(root / "docs" / "benchmarks.md", filled("benchmarks.md.in", found))
        if readme.exists():
            parts = (f"\n{filled(template, found)}\n" for template in README_TEMPLATES)
            results.write(readme, README_PART.sub(lambda _: next(parts), readme.read_text(encoding="utf-8")))


def publish(run: Json, root: Path) -> bool:
    """Writes the pages and their plots. Returns False if a plot could not be drawn."""
    write_pages(run, root)
    if not has_scale_out(run):
        return True
    benchmark.draw(run[SCALE_OUT], "proxies", root / RESULTS / scale_out_sections.PROXIES_PLOT)
    return benchmark.draw(run[SCALE_OUT], "reads", root / "docs" / "scale-out.png")
