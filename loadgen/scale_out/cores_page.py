"""Formats the part `cores` as Markdown."""

import statistics
from collections.abc import Callable, Sequence

from measure.rounds import Json
from measure.tables import number, quotient, spread, table

from . import figures
from .dilation import SYNC_US
from .figures import Figure
from .plan import counted
from .threads import busiest, total

SHOWN_SHARE_MIN = 0.01  # of a server's CPU time, for a thread to get a column


def found_in(report: Json) -> list[Figure]:
    return [one for one in figures.of(report) if one.cell.part == "cores"]


def side(report: Json, one: Figure) -> str:
    if one.cell.layout.front == "etcd":
        return f"etcd {report['etcd']}"
    return f"Baseline {report['args']['against']}" if one.cell.baseline else "Coppice"


def servers(one: Figure) -> str:
    return ", ".join(counted(count, role.replace("etcd", "member"))
                     for role, count in one.cell.layout.processes.items())


def layout(report: Json, one: Figure) -> str:
    cell = one.cell
    cores = "one core" if cell.one_core else "all cores" if report["args"]["hosts"] else counted(
        report["args"]["cores"], "emulated core" if cell.machines == "emulated" else "loop")
    return f"{servers(one)}; {cores}"


def thread_us(one: Figure, tier: str, cores: Callable[[dict[str, list[float]]], float]) -> list[float]:
    """Returns each round's CPU time per request. `cores` chooses among the threads of the tier's busiest server."""
    return [1e6 * cores(sample["result"]["threads"][tier]) / max(sample["rate"], 1) for sample in one.samples]


def values(one: Figure) -> list[float]:
    if one.cell.cpu_only:
        return thread_us(one, "leader", busiest)
    return [sample["rate"] for sample in one.samples]


def ratio(one: Figure | None, control: Figure | None) -> str:
    if not one or not control:
        return "-"
    if one.doubts or control.doubts:
        return "inconclusive"
    return f"{number(quotient(statistics.median(values(one)), statistics.median(values(control))))}x"


def results_table(report: Json) -> str:
    """It has a column for each system, and Coppice's ratio to each other one."""
    def text(one: Figure | None) -> str:
        return spread(values(one)) + "†" * bool(one.doubts) if one else "-"

    found, rows = found_in(report), []
    others = sorted({side(report, one) for one in found} - {"Coppice"})
    for name in report["args"]["rows"]:
        many, single = ({side(report, one): one for one in found if (one.cell.mix, one.cell.one_core) == (name, small)}
                        for small in (False, True))
        for sides in (many, single):
            if ours := sides.get("Coppice"):
                rows.append([ours.cell.row, layout(report, ours), text(ours),
                             *(cell for other in map(sides.get, others) for cell in (text(other), ratio(ours, other)))])
        if many and single:
            rows.append(["", "Gain over one core", ratio(many.get("Coppice"), single.get("Coppice")),
                         *(cell for other in others for cell in (ratio(many.get(other), single.get(other)), ""))])
    return table(["Measurement", "Layout", "Coppice", *(cell for other in others for cell in (other, "Ratio"))], rows)


def busiest_thread(one: Figure) -> str:
    threads = [(max(shares), tier, name) for tier, names in one.median_result.get("threads", {}).items()
               for name, shares in names.items()]
    return "{1}'s `{2}`, {0:.0%}".format(*max(threads)) if threads else "-"


def label(report: Json, one: Figure) -> list[str]:
    return [f"`{one.cell.mix}`" + ", one core" * one.cell.one_core + "†" * bool(one.doubts), side(report, one)]


def samples_table(report: Json) -> str:
    def flushed(one: Figure) -> str:
        return number(min((size for sample in one.samples for size in sample["result"].get("flushed_mib", ())),
                          default=None), 2)

    return table(["Row", "System", "Seconds", "p99, ms", "Cores in use", "Busiest thread", "Flushed, MiB"],
                 [[*label(report, one), number(one.median_result["seconds"], 2),
                   spread([sample["p99_ms"] for sample in one.samples]),
                   number(sum(use["cores"] for use in one.median_result["cpu"] if use["name"] != "loadgen")),
                   busiest_thread(one), flushed(one)] for one in found_in(report)])


def threads_table(report: Json) -> str:
    def cost(one: Figure, tier: str, name: str) -> str:
        return number(statistics.median(thread_us(one, tier, lambda threads: sum(threads.get(name, ())))) or None)

    busy = [(one, tier, threads) for one in found_in(report) for tier in figures.TIERS
            if (threads := one.median_result.get("threads", {}).get(tier))]
    names = sorted({name for _, _, threads in busy for name, shares in threads.items()
                    if sum(shares) >= SHOWN_SHARE_MIN * total(threads)}, key=lambda name: (name != "main", name))
    return ("CPU per request by thread, in µs, at the busiest server of each tier. `main` is a node's core loop, or a "
            "proxy's first loop. Threads of one name are added up; `pool` and those with the program's name are "
            "background workers.\n\n"
            + table(["Row", "System", "Server", *(f"`{name}`" for name in names), "All"],
                    [[*label(report, one), tier, *(cost(one, tier, name) for name in names),
                      number(statistics.median(thread_us(one, tier, total)))]
                     for one, tier, _ in busy])) if busy else ""


def rounds_text(found: Sequence[Figure]) -> str:
    """Counts the samples, since a run that was cut short has fewer than it asked for."""
    fewest = min(one.rate.rounds for one in found)
    more = {one.cell.mix: one.rate.rounds for one in found if one.rate.rounds > fewest}
    return (f"Each figure is from a saturating load, in {counted(fewest, 'round')}."
            + "".join(f" The row `{name}` has {count} rounds." for name, count in more.items()))


def section(report: Json) -> list[str]:
    """Returns paragraphs."""
    if not (found := found_in(report)):
        return []
    args = report["args"]
    method = rounds_text(found)
    if any(one.cell.machines == "emulated" for one in found):
        method += (" Rates and latencies are in emulated time, and omit contention between cores. Only `put-cpu` runs "
                   "on real cores, which all its servers share, so it shows costs and not a peak rate. "
                   f"An emulated sync takes {SYNC_US} µs. A gain over one core can exceed the number of cores, "
                   "because the larger server gets more requests at once, and so works in larger batches.")
    if "proxy-reads" in args["rows"]:
        method += " The proxy's reads show how soon it uses its cores, not the rate that it may reach later."
    if not report.get("optimized"):
        method += " The programs were built without the packages' profile-guided optimization."
    if args["quick"]:
        method += (f" This is the quick form: short samples on at most {args['keys']:,} keys, with memory limits that "
                   "make the nodes flush smaller memtables more often.")
    return [method, results_table(report),
            "The p99 is that of the slowest kind of request, at the full rate. The last column is the least that any "
            "node wrote to SST files during a sample.", samples_table(report), threads_table(report)]
