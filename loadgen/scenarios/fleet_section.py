"""Measures and renders the benchmarks' section about a fleet of agents, which has a saved run of its own."""

import functools
import statistics
from collections.abc import Callable

from measure import results
from measure.rounds import Json, alternate, progress
from measure.stats import ROUNDS_FEW
from measure.systems import etcd
from measure.tables import number, table
from rehearsal import sites, steps
from rehearsal.agents import Plan
from scale_out.plan import counted

KINDS = ("plain", "ecdsa", "rsa", "mutual", "password")
AGENTS, QUICK_AGENTS = 2400, 60
HASHED_SHARE = 30  # etcd hashes a password for every login, so it gets this many times fewer agents that log in
TTL_S = 15
QUIET_AGENTS, QUIET_TTL_S = 10_000, 60
QUIET = ("In the next table, all agents start at one server, and their prefixes stay unchanged while other leases come "
         "and go. The history is compacted, and that server is killed. An agent lists a prefix again if its watch is "
         "canceled as compacted. Each prefix is then written, and every agent must see that.")
NOT_MEASURED = "This section has no saved run. `loadgen/benchmarks.py --fleet` measures it."
METHOD = """\
- **CPU** is that of all servers together. A move is a connection, its logins, a renewal and two resumed watches.
  Its figure leaves out the idle CPU, and includes one write of the configuration that reaches every agent.
- **TLS** is version 1.3 with X25519, and without session resumption.
- **Idle** agents only renew their leases, three times in a TTL of {ttl_s} s. That figure includes what the servers
  use without any client.
- **Memory** is the growth of the servers' anonymous memory, without the kernel's socket buffers.
- **etcd hashes the password at every login**, so it gets fewer agents in that row, and too few
  to compare their memory or idle CPU.
- **A lease counts as lost** if it expired or got no renewal for a whole TTL, after which etcd's Go client gives it up.
- **Each row has {rounds}.** Lost leases are the total, and the other figures medians.
  The time until all are back includes the agents' work on the same cores."""


def sample(system: str, kind: str, agents: int, idle_s: float) -> Json:
    rows: list[Json] = []
    with sites.site_of(system, sites.Layout(), sites.Kind.parse(kind)) as site:
        plan = Plan(agents, TTL_S, rate=0, idle_s=idle_s, patience_s=30)
        failures = steps.rehearse(site, plan, ["kill"], rows.append)
    start, kill = rows
    progress(f"{system}, {kind}: {steps.describe(kill)}")
    if failures and not any(start[name] + kill[name] for name in ("lost", "overdue")):
        raise RuntimeError(failures[0])  # lost leases are a result, but a fault of a watch is not
    return {"system": system, "kind": kind, "agents": agents, "start": start, "kill": kill}


def quiet_sample(system: str, agents: int) -> Json:
    rows: list[Json] = []
    with sites.site_of(system, sites.Layout(), sites.Kind()) as site:
        failures = steps.rehearse(site, Plan(agents, QUIET_TTL_S, rate=0, idle_s=0.2), [steps.COMPACT], rows.append)
    progress(f"{system}: {steps.describe(rows[-1])}")
    if failures:
        raise RuntimeError(failures[0])
    return {"system": system, "agents": agents, "compact": rows[-1], "provenance": results.provenance()}


def measure(quick: bool) -> Json:
    """Each sample has a new cluster. The systems take turns."""
    run: Json = {**results.provenance(), "peer": f"etcd {etcd.version_of(etcd.find())}", "ttl_s": TTL_S,
                 "agents": QUICK_AGENTS if quick else AGENTS, "samples": [], "quiet": [], "failures": []}

    def add(part: str, what: str, take: Callable[[str], Json]) -> None:
        found = alternate(what, {system: functools.partial(take, system) for system in sites.SYSTEMS},
                          1 if quick else ROUNDS_FEW)
        run[part] += [one for samples in found["rounds"] for one in samples.values()]
        run["failures"] += found["failures"]

    def of_kind(kind: str, system: str) -> Json:
        agents = max(6, run["agents"] // HASHED_SHARE) if (system, kind) == ("etcd", "password") else run["agents"]
        return sample(system, kind, agents, 0.2 if quick else Plan.idle_s)

    for kind in KINDS:
        add("samples", kind, functools.partial(of_kind, kind))
    add("quiet", "after a compaction", lambda system: quiet_sample(system, QUICK_AGENTS if quick else QUIET_AGENTS))
    return run


def by_row(samples: list[Json]) -> list[list[Json]]:
    rows: dict[object, list[Json]] = {}
    for one in samples:
        rows.setdefault((one.get("kind"), one["system"]), []).append(one)
    return list(rows.values())


def rounds_of(run: Json) -> int:
    """Returns the rounds of the row that has the fewest."""
    return min(map(len, by_row(run["samples"] + run.get("quiet", []))), default=0)


def middle(row: list[Json], step: str, name: str) -> float | None:
    """Returns the median, or the higher of two, so that a count stays whole."""
    found = [one[step][name] for one in row if name in one[step]]
    return statistics.median_high(found) if found else None


def system_of(run: Json, row: list[Json]) -> str:
    return "Coppice" if row[0]["system"] == "coppice" else str(run["peer"])


def quiet_part(run: Json) -> list[str]:
    """Returns the paragraphs about a move after a compaction, or none if the run has not measured it."""
    lines = [[system_of(run, row), f"{middle(row, 'compact', 'moves'):,} of {row[0]['agents']:,}",
              f"{middle(row, 'compact', 'relists'):,}", number(middle(row, "compact", "back_s"), 2)]
             for row in by_row(run.get("quiet", []))]
    if not lines:
        return []
    return [QUIET, table(["System", "Moved", "Lists after the move", "All back, s"], lines),
            results.describe(run["quiet"][0]["provenance"])]


def line(run: Json, row: list[Json]) -> list[str]:
    cpu_us, idle_cores, agents = middle(row, "kill", "cpu_us"), middle(row, "start", "idle_cores"), row[0]["agents"]
    lost = sum(one[step][name] for one in row for step in ("start", "kill") for name in ("lost", "overdue"))
    return [sites.Kind.parse(row[0]["kind"]).label(), system_of(run, row),
            f"{middle(row, 'kill', 'moves'):,} of {agents:,}", number(cpu_us, 2), number(cpu_us and 1e6 / cpu_us, 2),
            number(middle(row, "kill", "back_s"), 2), f"{lost:,}",
            *(number(value, 2) if agents == run["agents"] else "n/a"
              for value in (middle(row, "start", "agent_kib"), idle_cores and 1000 * idle_cores))]


def text(run: Json | None) -> str:
    """Returns the section's figures and their method."""
    if not run:
        return NOT_MEASURED
    head = ["Agents", "System", "Moved", "CPU per move, µs", "Moves per core and second", "All back, s", "Lost leases",
            "KiB per agent", "Idle CPU, ms/s"]
    smoke = ["**This is a smoke run at a reduced size. Its figures mean nothing.**"] if run["agents"] < AGENTS else []
    return "\n\n".join([*smoke, table(head, [line(run, row) for row in by_row(run["samples"])]),
                        *(f"**Failed:** {failed}" for failed in run["failures"]),
                        METHOD.format(**run, rounds=counted(rounds_of(run), "round")),
                        results.describe(run), *quiet_part(run)])
