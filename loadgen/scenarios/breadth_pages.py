"""Writes the page with every feature, and the manual's sections about the features and the everyday rates."""

import itertools

from measure import results
from measure.rounds import Json
from measure.tables import table
from scale_out.plan import counted

from . import breadth, everyday
from .cells import both, brief, figure, label, ratio, relative, rounds_of
from .features import MANY, SAMPLE_SHARE
from .rows import PROXY, ROWS, names_in

VALUES = {"ms": "Time", "cpu_ms": "CPU"}
# The side and the figure of each comparison that a feature has.
COLUMNS = {(side, value): f"{text} {place}" for side, place in (("coppice", "at a voter"), (PROXY, "through a proxy"))
           for value, text in VALUES.items()}
METHOD = ("One client repeats one operation: over gRPC, as JSON or with `coppicectl`, on small and on large inputs. "
          "It talks to a single voter, to a proxy in front of that voter, and to a single etcd member, which take "
          "turns for {rounds}. The CPU is that of the servers that take part, and of the command if there is one.")
PAGE = ("Each figure is in ms per operation: the median of the rounds, with their range. A sample lasts {seconds:g} s "
        "or one operation, whichever is longer, and its time is that of its median operation. A ratio is Coppice's "
        "figure divided by the peer's. It is **bold** where the peer is better, and *inconclusive* if the peer's "
        "figure varied more than twofold. Values have {value_bytes} bytes unless the row says otherwise. "
        "[The method](../../docs/internals/benchmark-scripts.md#every-feature) has the details, and "
        "[run.json](run.json) every sample.")
EVERYDAY = (f"Few clusters run at their capacity. Here all connections use mutual TLS, and each process has "
            f"{everyday.THREADS} threads, as on a larger machine. {everyday.CONNECTIONS} connections send linearizable "
            f"reads of {everyday.KEYS.count:,} keys and {everyday.WRITES_PERCENT}% puts, to the proxies if there are "
            "any. An idle cluster has no clients. etcd gets one member for each voter, and each row has "
            "{rounds}. CPU is in ms per second, for all servers together.")
NOT_MEASURED = "The saved run lacks this section. `loadgen/benchmarks.py --update breadth` adds it."
FULL = ("A system that nearly fills the machine's cores works in larger batches, so its CPU stops growing with the "
        "rate and its latency grows instead. If it serves less than the offered rate, its CPU is scaled up to that.")


def measured(run: Json, section: str = "breadth") -> list[str]:
    return [name for name in names_in(section) if name in run["rows"]]


def rounds_text(run: Json, names: list[str]) -> str:
    return counted(min(filter(None, (len(rounds_of(run, name)) for name in names)), default=0), "round")


def tally(run: Json) -> str:
    """Counts the features by their ratio. One without a figure of both systems is in no column."""
    def line(side: str, value: str) -> list[object]:
        found = [one for name in measured(run) if (one := relative(run, name, value, side)) is not None]
        return [COLUMNS[side, value], len(found),
                *(sum(low < one <= high for one in found) for low, high in ((-1, 0.5), (0.5, 1), (1, float("inf"))))]

    return table(["Coppice's figure", "Features", "At most half", "Half to equal", "Higher"],
                 itertools.starmap(line, COLUMNS))


def everyday_table(run: Json) -> str:
    def latency(name: str, value: str) -> list[str]:
        return ["", ""] if name.endswith("idle") else both(run, name, value)

    return table(["Layout and load", "Coppice, CPU", "etcd, CPU", "Ratio", "Coppice, read p50, ms",
                  "etcd, read p50, ms", "Coppice, put p50, ms", "etcd, put p50, ms"],
                 [[label(run, name), *brief(run, name, "cpu_ms_s"), *latency(name, "p50_ms"),
                   *latency(name, "write_ms")] for name in measured(run, "everyday")])


def sections(run: Json) -> str:
    """Returns the manual's sections, or nothing for one that the run has not measured."""
    parts = []
    if names := measured(run, "everyday"):
        parts += ["### Everyday rates", EVERYDAY.format(rounds=rounds_text(run, names)), everyday_table(run), FULL]
    if names := measured(run):
        parts += ["### Every feature", METHOD.format(rounds=rounds_text(run, names)),
                  f"The table counts the {len(names)} features by how Coppice's figure compares with etcd's. "
                  "`results/benchmarks/breadth.md` lists them all, and [Where it loses](#where-it-loses) those of "
                  "the last column.", tally(run)]
    return "".join(f"\n\n{part}" for part in parts)


def group_table(run: Json, names: list[str]) -> str:
    def line(name: str, value: str) -> list[str]:
        proxied = [figure(run, name, PROXY, value), ratio(run, name, value, PROXY)]
        return [f"{label(run, name)} (`{name}`)" * (value == "ms"), VALUES[value], figure(run, name, "peer", value),
                figure(run, name, "coppice", value), ratio(run, name, value),
                *(proxied if PROXY in ROWS[name].beside else ["", ""])]

    return table(["Feature", "ms", run["peer"], "At a voter", "Ratio", "Through a proxy", "Ratio"],
                 [line(name, value) for name in names for value in VALUES])


def page(run: Json) -> str:
    if not (names := measured(run)):
        return f"# Every feature\n\n{NOT_MEASURED}"
    sources = dict.fromkeys(results.describe(run["rows"][name].get("provenance", run)) for name in names)
    parts = ["# Every feature", METHOD.format(rounds=rounds_text(run, names)),
             PAGE.format(seconds=SAMPLE_SHARE * run["plan"]["seconds"], value_bytes=MANY.value_bytes),
             *["The peer is another build of Coppice, so a proxy's ratio is to that build's proxy."]
             * bool(run["plan"]["against"]), " ".join(sources), tally(run)]
    for title, groups in itertools.groupby(breadth.GROUPS, lambda group: group.title):
        if found := [one.name for group in groups for one in group.features if one.name in names]:
            parts += [f"## {title}", group_table(run, found),
                      *(f"**Failed:** {failure}" for name in found for failure in run["rows"][name]["failures"])]
    return "\n\n".join(parts)
