"""Finds every row that etcd wins, for the manual's section "Where it loses" and the README's sentence."""

from collections.abc import Sequence

from measure.rounds import Json
from measure.tables import table

from . import breadth_pages
from .cells import brief, is_worse, label, ratio, relative
from .rows import ROWS, names_in

# The figures that can make a row a loss, besides its main one, and how a line names them.
UNITS = {"cpu_us": "CPU µs", "cpu_ms_s": "CPU ms/s", "per_s": "per s", "p50_ms": "p50, ms", "write_ms": "put p50, ms",
         "p99_ms": "p99, ms"}
# What the README calls a row that etcd wins, if not by its label.
TOPICS = {**dict.fromkeys(("watch-keys", "watch-now"), "opening some watches"), "handshake": "TLS handshakes",
          "program-size": "program size", "compaction": "compaction", "disk-writes": "bytes written to disk",
          **{name: "idle CPU" if name.endswith("idle") else "some everyday rates" for name in names_in("everyday")}}
# The known reason for a row's loss.
CAUSES = {**dict.fromkeys(("watch-now", "one-watch-now"),
                          "It waits for a ReadIndex round, unless the listener has `watch-start=local`."),
          "tiers-idle": "Twelve processes run timers and send heartbeats, against etcd's five.",
          **dict.fromkeys(("mib-put", "mib-json-put", "cert-mib-put"),
                          "Most of the CPU goes to the kernel, which zeroes new pages for the caches and files."),
          "many-restore": "Coppice converts and compresses each row. etcd copies and hashes its file.",
          "far-reader": "It waits for the lease's distant holder.",
          "attach-reads": "Each ReadIndex round asks etcd too.",
          **dict.fromkeys(("attach-delay", "attach-lag"), "Events pass through both clusters."),
          "attach-load": "Coppice copies 1 GB from etcd meanwhile, on the same disk and cores.",
          "attach-cutover": "Writes pause once, and none fails. etcd's figure is without a cutover."}
FEATURES = ("etcd also wins these [features](#every-feature), in time or in CPU. Each cell is Coppice's figure divided "
            "by etcd's.\nA proxy adds a hop and a process, while etcd's client always talks to the member itself.")


def listed(words: Sequence[str]) -> str:
    return " and ".join(filter(None, (", ".join(words[:-1]), *words[-1:])))


def loses(run: Json, name: str, value: str, side: str = "coppice") -> bool:
    return is_worse(relative(run, name, value, side), value)


def standalone(run: Json) -> dict[str, str]:
    """Returns the rows that etcd wins against a cluster that is not attached to it, each with the first lost figure."""
    others = names_in("attach", "breadth", "loops")  # loops has no etcd
    lost = {name: [value for value in (row.value, *UNITS) if loses(run, name, value)
                   and not (value == "per_s" and name in names_in("latency"))]  # their rate is fixed
            for name, row in ROWS.items() if name not in others}
    return {name: values[0] for name, values in lost.items() if values}


def features(run: Json) -> list[str]:
    return [name for name in breadth_pages.measured(run)
            if any(loses(run, name, value, side) for side, value in breadth_pages.COLUMNS)]


def rows_table(run: Json) -> str:
    def line(name: str, value: str) -> tuple[str, str, str, str]:
        text = label(run, name)
        if name in names_in("latency"):
            return f"Read {UNITS[value]}, at {text}", name, value, "coppice"
        return text + (f", {UNITS[value]}" if value in UNITS else ""), name, value, "coppice"

    attached = "In front of etcd: "
    lines = [*(line(name, value) for name, value in standalone(run).items()),
             ("Write under a read lease, p50, ms", "far-reader", "write_ms", "leased"),
             (f"{attached}Read at {run['plan']['low_rate']:,}/s, p50, ms", "attach-reads", "p50_ms", "coppice"),
             *((attached + label(run, name), name, ROWS[name].value, "coppice") for name in names_in("attach"))]
    return table(["Measurement", "Coppice", "etcd", "Ratio", "Why"],
                 [[text, *brief(run, name, value, side), CAUSES.get(name, "")] for text, name, value, side in lines
                  if loses(run, name, value, side)])


def features_table(run: Json) -> str:
    def line(name: str) -> list[str]:
        return [label(run, name), *(ratio(run, name, value, side, "x") if relative(run, name, value, side) else ""
                                    for side, value in breadth_pages.COLUMNS),
                CAUSES.get(name, "")]

    return table(["Feature", *breadth_pages.COLUMNS.values(), "Why"], map(line, features(run)))


def section(run: Json) -> str:
    return "\n\n".join([rows_table(run), *[FEATURES, features_table(run)] * bool(features(run))])


def sentence(run: Json) -> str:
    topics = list(dict.fromkeys(TOPICS.get(name, f'"{label(run, name)}"') for name in standalone(run)))
    if loses(run, "far-reader", "write_ms", "leased"):
        topics.append("writes under a read lease")
    if lost := features(run):
        topics.append(f"{len(lost)} of {len(breadth_pages.measured(run))} single operations")
    return f" etcd does better at {listed(topics)}." if topics else ""
