"""Formats the run.json of loadgen/headline.py as Markdown: a summary for the README, then each part's tables."""

import traceback
from collections.abc import Callable, Sequence

import capacity_model
import real_clients
import scale_out_costs
import side_by_side
import thread_sweep
from side_by_side import Json, compared, failure_notes, median, number, spread, table

LOADGEN, GO = "`coppice-loadgen`", "etcd's Go client"
# The summary's rows: what, the client, and the part, row and value that give it.
SUMMARY = (
    ("Linearizable reads/s", GO, "clients", "read-spread", "per_s"),
    ("Linearizable reads/s", LOADGEN, "throughput", "read", "per_s"),
    ("Server CPU per read, µs", GO, "clients", "read-spread", "cpu_us"),
    ("Server CPU per read, µs", LOADGEN, "throughput", "read", "cpu_us"),
    ("Puts/s", GO, "clients", "put", "per_s"),
    ("Puts/s", LOADGEN, "throughput", "put", "per_s"),
    ("Server CPU per put, µs", GO, "clients", "put", "cpu_us"),
    ("Server CPU per put, µs", LOADGEN, "throughput", "put", "cpu_us"),
    ("Median read latency of one client, ms", GO, "clients", "read-one", "p50_ms"),
    ("Linearizable reads/s over mutual TLS", LOADGEN, "throughput", "tls", "per_s"),
    ("Requests/s of a simulated kube-apiserver", LOADGEN, "throughput", "kube", "per_s"),
    ("Write outage when the leader hangs, s", LOADGEN, "failover", "hang", "seconds"),
    ("{what}, s", "Python, JSON gateway", "restart", "restart", "seconds"))


def capped_summary(report: Json) -> list[list[str]]:
    """Compares with etcd per core, not by rate, because Coppice's proxies are not capped."""
    most = max(report["args"]["learners"])
    ours, theirs = (scale_out_costs.median_of(report, scale_out_costs.rate_per_core, part=part, learners=learners)
                    for part, learners in (("reads", most), ("etcd", 0)))
    mark = scale_out_costs.mark(report, part="reads", learners=most)
    return [[f"Linearizable reads with {most} learners relative to none, nodes capped{mark}",
             spread(scale_out_costs.gains_over_none(report, "linearizable", most)), "", "", LOADGEN],
            [f"Reads/s per core in that run, proxies included{mark}", number(ours), number(theirs),
             spread([ours / theirs] if ours and theirs else []), LOADGEN]]


def summary(found: Json) -> str:
    def rows(part: str) -> list[Json]:
        return list(found["parts"].get(part, {}).get("rows", []))

    lines = [line for report in rows("scale-out") for line in capped_summary(report)]
    for what, client, part, name, value in SUMMARY:
        lines += [[what.format(what=row["what"]), *compared(row["rounds"], value), client]
                  for row in rows(part) if row["name"] == name]
    return table(["Measurement", "Coppice", f"etcd {found['etcd']}", "Ratio", "Client"], lines)


def loads(rows: Sequence[Json]) -> str:
    return table(["Request", "Coppice, per s", "etcd", "Ratio", "Coppice, CPU µs", "etcd", "Ratio", "Coppice, p99 ms",
                  "etcd"],
                 [[row["what"], *compared(row["rounds"], "per_s"), *compared(row["rounds"], "cpu_us"),
                   *(number(median(row["rounds"], side, "p99_ms")) for side in (0, 1))]
                  for row in rows]) + failure_notes(rows)


def durations(rows: Sequence[Json]) -> str:
    lines = [[row["what"], *compared(row["rounds"], "seconds")] for row in rows]
    lines += [["The same, sequential clients", *compared(row["rounds"], "sequential_seconds")]
              for row in rows if row["name"] == "hang"]
    return table(["Seconds", "Coppice", "etcd", "Ratio"], lines) + failure_notes(rows)


def scale_out(rows: Sequence[Json]) -> str:
    report, args = rows[0], rows[0]["args"]
    parts = {sample["part"] for sample in report["samples"]}
    if not parts:
        return ""
    text = (f"{args['voters']} voters and {args['proxies']} proxies serve 32,000 concurrent reads of {args['keys']:,} "
            f"keys. Each voter and learner is capped at {args['cap']:.1%} of a core to stand in for a separate "
            "machine. [Its own page](scale-out/README.md) has the plots and says which samples were excluded.\n\n")
    return text + scale_out_costs.through_proxies(report) + (
        "\n" + scale_out_costs.behind_haproxy(report) if "haproxy" in parts else "")


# Each part's title, introduction and tables.
SECTIONS: dict[str, tuple[str, str, Callable[[Sequence[Json]], str]]] = {
    "scale-out": ("Read scale-out", "", scale_out),
    "clients": ("Real clients", "", real_clients.markdown),
    "throughput": ("Load generator", "Coppice has 5 voters, 5 learners and 2 proxies, and etcd 5 voters. 256 requests "
                   "are in flight on 8 connections, over {keys:,} keys with values of 256 bytes. The kube-apiserver "
                   "has 64 in flight.\n\n", loads),
    "small": ("Three voters, 64 clients", "Both systems have 3 voters and nothing else. 64 sequential clients, each "
              "with a connection, send {tenth:,} requests over as many keys, with values of 64 bytes.\n\n", loads),
    "threads": ("Event loops", "", thread_sweep.markdown),
    "failover": ("Failover", "Both systems have 3 voters, and Coppice a learner and 2 proxies. The leader is stopped "
                 "with SIGSTOP while 200 puts/s arrive.\n\n", durations),
    "restart": ("Restart", "One voter is killed and started. Neither system has a log to replay.\n\n", durations)}


def guarded(render: Callable[[], str]) -> str:
    """Returns the text, or a note if incomplete results cannot be formatted. The other sections must still appear."""
    try:
        return render()
    except (ArithmeticError, LookupError, ValueError) as error:
        traceback.print_exc()
        return f"**These results cannot be formatted:** {error!r}\n"


def section(found: Json, name: str) -> str:
    title, introduction, render = SECTIONS[name]
    part = found["parts"][name]
    text = f"\n## {title}\n\n"
    if (part["commit"], part["machine"]["cpu"]) != (found["commit"], found["machine"]["cpu"]):
        text += f"**From another run:** {side_by_side.describe(part)}\n\n"
    if part.get("failure"):
        text += f"**This part did not finish:** {part['failure']}\n\n"
    if part["rows"]:
        text += introduction.format(keys=part["keys"], tenth=part["keys"] // 10) + guarded(lambda: render(part["rows"]))
    if counts := sorted({len(row["rounds"]) for row in part["rows"] if "rounds" in row}):
        text += f"\nRounds per row: {' or '.join(map(str, counts))}.\n"
    return text


def page(found: Json) -> str:
    minutes = sum(part["seconds"] for part in found["parts"].values()) / 60
    text = (f"# Headline figures\n\n`loadgen/headline.py`, {minutes:.1f} minutes, {side_by_side.describe(found)}\n\n"
            "All clients and servers shared this machine. Coppice and etcd took turns. Figures are medians; a ratio is "
            "Coppice's value over etcd's in one round, with the lowest and highest in brackets. "
            "[run.json](run.json) has every round.\n\n## Summary\n\n" + guarded(lambda: summary(found))
            + "\n![Coppice beside etcd](headline.png)\n")
    text += "".join(section(found, name) for name in SECTIONS if name in found["parts"])
    if model := guarded(lambda: capacity_model.markdown(found["parts"])):
        text += f"\n## Capacity model\n\n{model}"
    return text
