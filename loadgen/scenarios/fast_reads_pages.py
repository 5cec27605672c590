"""Turns a run of fast_reads.py into its section of the manual, and its rows in the README."""

import math

from measure import results
from measure.rounds import Json, median, ratios, values
from measure.stats import summarize
from measure.tables import number, quotient, spread, table
from scale_out.plan import counted

from . import fast_reads
from .cells import bold_if_worse, figure, middle, rounds_of
from .setups import Plan

NOT_MEASURED = "This section has no saved run. `loadgen/benchmarks.py --fast-reads` measures it."
SATURATED = 0.9  # of the machine's cores
# Each line has its text, its comparison, the side with the option, the control, and the control's description.
BATCHING = (("Go, 1,000 callers", "go", "batching", "package", "The package without batching"),
            ("The same", "go", "batching", "etcd", "etcd with its own client"),
            ("The same", "go", "batching", "etcd-batching", "etcd with our batching"),
            ("Go, 100 clients of 10 callers", "go-clients", "batching", "package", "The package without batching"),
            ("Go, one caller", "go-alone", "batching", "package", "The package without batching"),
            ("Python, one task", "python-alone", "batching", "package", "The package without batching"),
            ("Python, 200 tasks", "python", "batching", "plain", "Plain aetcd"))
CACHED = (("Go, 1,000 callers", "go-cache", "cache", "package", "Bounded reads at the proxy"),
          ("The same", "go-cache", "cache", "etcd", "Serializable reads at etcd, with its own client"),
          ("Python, one task, a block for each read", "python-cache", "cache", "plain", "Plain aetcd"),
          ("Python, one task, one block for all reads", "python-cache", "one-block", "plain", "Plain aetcd"))
HEADLINE = "Linearizable reads per second of one Go client with 1,000 callers: ours with batching, against {}"


def ratio(run: Json, name: str, value: str, side: str, control: str, ranged: bool = False) -> str:
    """Divides the medians. `ranged` adds the lowest and the highest ratio of a round."""
    rounds = rounds_of(run, name)
    found = quotient(*(median(values(rounds, each, value)) for each in (side, control)))
    each, noise = summarize(ratios(rounds, value, side, control)), summarize(values(rounds, control, value))
    if not (each and noise):
        return "-"
    digits = 3 if ranged else 2
    return (bold_if_worse(f"{number(found, digits)}x", found, value)
            + f" ({number(each.low, digits)} to {number(each.high, digits)})" * ranged
            + ", inconclusive" * noise.inconclusive)


def percent(value: float) -> str:
    """Rounds down, so that only a run without misses shows 100%."""
    return f"{math.floor(10 * value) / 10:g}%"


def hits(run: Json, name: str, side: str) -> str:
    rounds = rounds_of(run, name)
    errors = max(values(rounds, side, "cache_errors"), default=0)
    return spread(values(rounds, side, "hits"), percent) + f"; caches with an error: up to {errors:,}" * bool(errors)


def compared(run: Json, lines: tuple[tuple[str, str, str, str, str], ...], value: str, *others: str) -> list[list[str]]:
    return [[text, against, middle(run, name, side, value), middle(run, name, control, value),
             ratio(run, name, value, side, control, ranged=True),
             *(" / ".join(middle(run, name, each, other) for each in (side, control)) for other in others)]
            for text, name, side, control, against in lines]


def cost(run: Json, side: str, count: int) -> list[str]:
    used = sum(median(values(rounds_of(run, "caches"), side, name)) or 0 for name in ("cores", "client_cores"))
    saturated = ", inconclusive: the machine was saturated" if used > SATURATED * run["machine"]["cores"] else ""
    return [f"{count:,}", figure(run, "caches", side, "cores") + saturated, middle(run, "caches", side, "proxy_cores"),
            middle(run, "caches", side, "client_cores"), hits(run, "caches", side)]


def fields(run: Json) -> Json:
    """Returns what the section's template may name."""
    plan = Plan(**run["plan"])
    return {
        "batching": table(["Callers", "Control", "With batching, per s", "Control, per s", "Ratio", "Client CPU, µs",
                           "Server CPU, µs"], compared(run, BATCHING, "per_s", "client_us", "cpu_us")),
        "cached": table(["Callers", "Control", "With the cache, µs", "Control, µs", "Ratio", "Reads/s"],
                        compared(run, CACHED, "client_us", "per_s")),
        "caches": table(["Caches", "All servers, cores", "Of these, the proxy", "Clients, cores", "Hits"],
                        [cost(run, "many", plan.scaled(fast_reads.CACHES)), cost(run, "one", 1)]),
        "hits": table(["Client", "Hits"], [[side.capitalize(), hits(run, "hits", side)] for side in ("go", "python")]),
        "keys": f"{plan.scaled(fast_reads.KEYS.count):,}", "flags": plan.scaled(fast_reads.FLAGS.count),
        "count": f"{plan.scaled(fast_reads.CACHES):,}", "max_age": fast_reads.MAX_AGE_S, "rate": fast_reads.HIT_RATE,
        "caches_max_age": fast_reads.CACHES_MAX_AGE_S, "rounds": counted(plan.rounds, "round"),
        "seconds": f"{plan.seconds:g}",
        "peer": run["peer"], "aetcd": run["aetcd"], "provenance": results.describe(run)}


def headlines(run: Json | None, peer: str) -> list[list[str]]:
    """Returns the README's rows, or none without a run. `peer` is the etcd that the README's table names."""
    if not run:
        return []
    text = HEADLINE.format("etcd's own" + f" ({run['peer']})" * (run["peer"] != peer))
    return [[text, ratio(run, "go", "per_s", "batching", "etcd")],
            ["The same, if etcd gets our batching client too", ratio(run, "go", "per_s", "batching", "etcd-batching")]]
