"""Measures and renders the benchmarks' section about a fleet of agents, which has a saved run of its own."""

import json
from pathlib import Path

from measure import results
from measure.rounds import FAILURES, Json, failure, progress
from measure.systems import etcd
from measure.tables import number, table
from rehearsal import sites, steps
from rehearsal.agents import Plan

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
- **Each row is a single run**, and the time until all are back includes the agents' work on the same cores."""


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
    run: Json = {**results.provenance(), "peer": f"etcd {etcd.version_of(etcd.find())}", "ttl_s": TTL_S,
                 "agents": QUICK_AGENTS if quick else AGENTS, "samples": [], "quiet": [], "failures": []}
    for kind in KINDS:
        for system in sites.SYSTEMS:
            agents = max(6, run["agents"] // HASHED_SHARE) if (system, kind) == ("etcd", "password") else run["agents"]
            try:
                run["samples"].append(sample(system, kind, agents, 0.2 if quick else Plan.idle_s))
            except FAILURES as error:
                run["failures"].append(failure(f"{system}, {kind}", error))
    for system in sites.SYSTEMS:
        try:
            run["quiet"].append(quiet_sample(system, QUICK_AGENTS if quick else QUIET_AGENTS))
        except FAILURES as error:
            run["failures"].append(failure(f"{system}, after a compaction", error))
    return run


def system_of(run: Json, found: Json) -> str:
    return "Coppice" if found["system"] == "coppice" else str(run["peer"])


def quiet_part(run: Json) -> list[str]:
    """Returns the paragraphs about a move after a compaction, or none if the run has not measured it."""
    lines = [[system_of(run, found), f"{found['compact']['moves']:,} of {found['agents']:,}",
              f"{found['compact']['relists']:,}", number(found["compact"]["back_s"], 2)]
             for found in run.get("quiet", ())]
    if not lines:
        return []
    return [QUIET, table(["System", "Moved", "Lists after the move", "All back, s"], lines),
            results.describe(run["quiet"][0]["provenance"])]


def line(run: Json, found: Json) -> list[str]:
    start, kill = found["start"], found["kill"]
    cpu_us = kill.get("cpu_us")
    return [sites.Kind.parse(found["kind"]).label(), system_of(run, found),
            f"{kill['moves']:,} of {found['agents']:,}", number(cpu_us, 2), number(cpu_us and 1e6 / cpu_us, 2),
            number(kill["back_s"], 2), f"{sum(row[name] for row in (start, kill) for name in ('lost', 'overdue')):,}",
            *(number(value, 2) if found["agents"] == run["agents"] else "n/a"
              for value in (start["agent_kib"], 1000 * start["idle_cores"]))]


def text(saved: Path) -> str:
    """Returns the section's figures and their method."""
    if not saved.exists():
        return NOT_MEASURED
    run = json.loads(saved.read_bytes())
    head = ["Agents", "System", "Moved", "CPU per move, µs", "Moves per core and second", "All back, s", "Lost leases",
            "KiB per agent", "Idle CPU, ms/s"]
    smoke = ["**This is a smoke run at a reduced size. Its figures mean nothing.**"] if run["agents"] < AGENTS else []
    return "\n\n".join([*smoke, table(head, [line(run, found) for found in run["samples"]]),
                        *(f"**Failed:** {failed}" for failed in run["failures"]), METHOD.format(**run),
                        results.describe(run), *quiet_part(run)])
