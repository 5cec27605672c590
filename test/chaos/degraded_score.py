"""Turns the workload's events into counts, and compares Coppice's counts with etcd's. It does no I/O."""

import collections
import dataclasses
import itertools
from typing import NamedTuple

INTERVAL_S = 0.5  # each node gets a put, a linearizable read and a readiness probe this often
TIMEOUT_S = 8  # of a request; etcd itself gives up after 7 s
HEAL_LIMIT_S = 60
HEAL_MARGIN_S = 10  # TCP's retransmission backoff alone varies the time to heal by seconds
HAND_OVER_S = 3  # writes that go into a dead connection to etcd meanwhile have unknown outcomes
REQUESTS = ("put", "read", "large put", "churn")


class Event(NamedTuple):
    kind: str
    node: str
    start: float
    end: float
    error: str = ""
    term: int = 0


@dataclasses.dataclass
class Score:
    """Score holds the counts of one store under one condition. The defaults are those of a flawless run."""

    failed_writes: int = 0
    failed_reads: int = 0
    sessions: int = 0
    leases: int = 0
    elections: int = 0
    falsely_ready: int = 0
    lost_writes: int = 0
    heal_s: float | None = 0  # None if it did not heal
    errors: dict[str, int] = dataclasses.field(default_factory=dict)


def serving_at(events, node, since):
    """Returns when the node had answered a put, a read and a probe that were sent after `since`, or None."""
    ends = [[e.end for e in events if e.node == node and e.kind == kind and e.start >= since and not e.error]
            for kind in ("put", "read", "probe")]
    return max(map(min, ends)) if all(ends) else None


def is_falsely_ready(events, node):
    """Returns whether, for TIMEOUT_S on end, the node passed every probe but failed every put or every read."""
    for kind in ("put", "read"):
        ordered = sorted((e for e in events if e.node == node and e.kind in (kind, "probe")), key=lambda e: e.start)
        for misleading, stretch in itertools.groupby(ordered, lambda e: bool(e.error) == (e.kind == kind)):
            starts = [e.start for e in stretch if e.kind == kind]
            if misleading and starts and starts[-1] - starts[0] >= TIMEOUT_S:
                return True
    return False


def score(events, nodes, began, cutoff, ended, healed):
    """Scores a condition that lasted from `began` to `ended`.

    Requests sent between `cutoff` and their node's recovery do not count. They could wait for the condition to end,
    which would beat failing at once.
    """
    back = {node: serving_at(events, node, ended) for node in nodes}
    failed = [e for e in events if e.kind in REQUESTS and e.error
              and (e.kind == "churn" or began <= e.start <= cutoff or (back[e.node] and e.start >= back[e.node]))]
    return Score(
        failed_writes=sum(e.kind != "read" for e in failed),
        failed_reads=sum(e.kind == "read" for e in failed),
        sessions=len({e.node for e in events if e.kind == "session ended"}),
        leases=len({e.node for e in events if e.kind == "lease expired"}),
        elections=max(e.term for e in events) - max(e.term for e in events if e.end <= began),
        falsely_ready=sum(is_falsely_ready(events, node) for node in nodes),
        lost_writes=len({e.error for e in events if e.kind == "write lost"}),
        heal_s=max(back.values()) - ended if healed else None,
        errors=dict(collections.Counter(f"{e.kind} at {e.node}: {e.error[:120]}" for e in failed)))


def score_attached(events, nodes, covered, members, *times):
    """Returns the counts of the worst client of the `covered` nodes, and those of the best direct client of etcd.

    Elections, readiness, lost writes and healing are those of the whole cluster.
    """
    def of(names):
        return score([e for e in events if e.node in names], names, *times)

    def pick(choose, names, among):
        scores = [of([name]) for name in among]
        return dataclasses.replace(of(names), **{
            field: choose((getattr(each, field) for each in scores), default=0)
            for field in ("failed_writes", "failed_reads", "sessions", "leases")})
    return pick(max, nodes, covered), pick(min, members, members)


def attached_losses(ours, direct, only_etcd_degraded=False):
    """Returns the measures in which a client of an attached cluster is worse off than a direct one."""
    worse = {"writes": ours.failed_writes > direct.failed_writes + HAND_OVER_S / INTERVAL_S,
             "reads": only_etcd_degraded and not direct.failed_reads and ours.failed_reads > HAND_OVER_S / INTERVAL_S,
             "sessions": ours.sessions > direct.sessions,
             "leases": ours.leases > direct.leases}
    return violations(ours) or [measure for measure, found in worse.items() if found]


def violations(ours):
    """Returns what is wrong whatever etcd does."""
    return ["lost writes"] * bool(ours.lost_writes) + ["does not heal"] * (ours.heal_s is None)


def losses(ours, etcd, nodes, leader_affected):
    """Returns the measures in which Coppice is worse. docs/internals/chaos.md states the rule."""
    if violations(ours) or etcd.heal_s is None:
        return violations(ours)
    worse = {"writes": ours.failed_writes > etcd.failed_writes + nodes,
             "reads": ours.failed_reads > etcd.failed_reads + nodes,
             "sessions": ours.sessions > etcd.sessions,
             "leases": ours.leases > etcd.leases,
             "elections": ours.elections > max(etcd.elections, int(leader_affected)),
             "readiness": ours.falsely_ready > etcd.falsely_ready,
             "healing": ours.heal_s > etcd.heal_s + HEAL_MARGIN_S}
    return [measure for measure, found in worse.items() if found]
