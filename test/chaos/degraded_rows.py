"""The degraded conditions, and the nodes that each applies to.

A fault is a context manager that takes the cluster and the names of the affected nodes.
"""

import contextlib
import dataclasses
import math
import os
import shutil
import signal
import sys
import threading
from collections.abc import Callable
from functools import partial

import harness
from cluster import ClusterError
from packet_delay import PacketDelay

sys.path.append(os.path.join(harness.ROOT, "loadgen"))

from scale_out.caps import Caps  # noqa: E402

# These conditions stop a node, or take it out of the quorum.
DISABLING = {"full", "no-input", "no-output", "no-dial", "paused", "absent", "behind"}


@contextlib.contextmanager
def healthy(_cluster, _names):
    yield


@contextlib.contextmanager
def slow_syncs(seconds, cluster, names):
    for name in names:
        cluster.syncs[name].seconds = seconds
    yield
    assert any(cluster.syncs[name].delayed for name in names), "no sync was delayed"
    for name in names:
        cluster.syncs[name].seconds = 0


@contextlib.contextmanager
def free_space(mib, cluster, names):
    for name in names:
        # The kernel refuses a size below the usage, which must therefore stand still.
        with paused(cluster, [name]):
            cluster.mount(name, shutil.disk_usage(cluster.volume(name)).used + (mib << 20))
    yield
    for name in names:
        cluster.mount(name)


@contextlib.contextmanager
def slow_links(cluster, names):
    delay = PacketDelay(0.2)
    cluster.network.divert(names, delay.device)
    yield
    assert delay.delayed, "no packet was delayed"
    cluster.network.heal()


@contextlib.contextmanager
def narrow_links(cluster, names):
    for name in names:
        for outgoing in (False, True):
            cluster.network.throttle(name, 20_000_000 // 8, outgoing)
    yield
    cluster.network.heal()


@contextlib.contextmanager
def one_way(cluster, names, outgoing=False, peer_port=False):
    """Blocks one direction of each peer link of a node. For all nodes, the blocked directions form a ring."""
    if len(names) > 1:
        links = zip(names, names[1:] + names[:1])
    else:
        links = [(names[0], other) if outgoing else (other, names[0]) for other in cluster.names() if other != names[0]]
    for source, target in links:
        cluster.network.block(source, target, cluster.node(target).client_port + 1 if peer_port else None)
    yield
    cluster.network.heal()


@contextlib.contextmanager
def cut(cluster, names):
    cluster.network.block(*names)
    cluster.network.block(*reversed(names))
    yield
    cluster.network.heal()


@contextlib.contextmanager
def cut_from_etcd(cluster, names, one_member=False):
    for member in [cluster.member_in_use()] if one_member else cluster.etcd.names():
        for name in names:
            cluster.network.block(name, member)
            cluster.network.block(member, name)
    yield
    cluster.network.heal()


@contextlib.contextmanager
def cpu_quota(cluster, names):
    try:
        caps = cluster.after_stop.enter_context(Caps(0.01))
    except RuntimeError as error:
        raise harness.Skip(str(error).splitlines()[0]) from error
    caps.put(map(cluster.pid, names))
    caps.set(True)
    try:
        yield
    finally:
        caps.set(False)


@contextlib.contextmanager
def paused(cluster, names):
    for name in names:
        cluster.signal(name, signal.SIGSTOP)
    yield
    for name in names:
        cluster.signal(name, signal.SIGCONT)


@contextlib.contextmanager
def starved(cluster, names):
    def starve(name, offset_s):
        ended.wait(offset_s)
        while not ended.wait(0.1):
            with contextlib.suppress(ClusterError, ProcessLookupError), paused(cluster, [name]):  # it may have exited
                ended.wait(0.4)

    ended = threading.Event()
    for i, name in enumerate(names):
        threading.Thread(target=starve, args=(name, 0.5 * i / len(names))).start()
    try:
        yield
    finally:
        ended.set()


@contextlib.contextmanager
def absent(cluster, names):
    cluster.absent.update(names)
    for name in names:
        cluster.signal(name, signal.SIGSTOP)  # or those that are killed last could hold an election
    for name in names:
        cluster.kill(name)
    yield
    cluster.absent.clear()


@dataclasses.dataclass(frozen=True)
class Row:
    condition: str
    label: str
    fault: Callable
    where: str  # "all" three voters, a "lone" voter, every node of three "tiers", or roles joined by "+"
    delays_syncs: bool = False
    large_puts_per_s: float = 0
    churn: bool = False  # the other nodes rewrite and compact more than the quota meanwhile

    @property
    def name(self):
        return f"{self.condition}/{self.where}"

    @property
    def roles(self):
        return self.where.split("+")

    @property
    def layout(self):
        """The numbers of voters, learners and proxies."""
        if self.where == "lone":
            return 1, 0, 0
        return (3, 1, 1) if "etcd" in self.name or {"learner", "proxy", "tiers"} & set(self.roles) else (3, 0, 0)

    def target(self, cluster):
        return cluster.etcd if self.where.startswith("etcd") else cluster

    def covered(self, names, affected):
        """The nodes of an attached cluster that must serve as well as etcd: those that run and reach a quorum."""
        if self.condition in ("no-etcd", "no-accept"):
            return [] if self.where in ("all", "lone") else names
        return [name for name in names if name not in affected or self.condition not in DISABLING]

    def affected(self, cluster):
        if self.where == "etcd-all":
            return cluster.etcd.names()
        if self.where.startswith("etcd"):
            return [harness.leader(cluster.etcd) if self.where == "etcd-leader" else cluster.member_in_use()]
        if self.where in ("all", "lone", "tiers"):
            return cluster.names()
        leader = harness.leader(cluster)
        names = {"leader": [leader], "follower": [name for name in cluster.names("voter") if name != leader],
                 "learner": ["l1"], "proxy": ["p1"]}
        return [cluster.upstream("l1") if role == "upstream" else names[role].pop(0) for role in self.roles]


def rows(condition, label, fault, places="leader follower all lone", **options):
    return [Row(condition, label, fault, where, **options) for where in places.split()]


ROWS = {row.name: row for row in [
    *rows("healthy", "None", healthy, "all"),
    *rows("sync-1.2", "Syncs take 1.2 s", partial(slow_syncs, 1.2), delays_syncs=True),
    *rows("sync-2.5", "Syncs take 2.5 s", partial(slow_syncs, 2.5), delays_syncs=True),
    *rows("sync-busy", "Syncs take 1.2 s, with five 1 MiB puts a second", partial(slow_syncs, 1.2), "all",
          delays_syncs=True, large_puts_per_s=5),
    *rows("stalled", "Syncs never return", partial(slow_syncs, math.inf), delays_syncs=True),
    *rows("stalled", "Syncs never return", partial(slow_syncs, math.inf), "follower+follower tiers", delays_syncs=True),
    *rows("nearly-full", "50 MiB free", partial(free_space, 50)),
    *rows("filling", "50 MiB free, with five 1 MiB puts a second", partial(free_space, 50), "leader",
          large_puts_per_s=5),
    *rows("full", "No space", partial(free_space, 0)),
    *rows("slow-link", "Round trips of 400 ms", slow_links),
    *rows("narrow", "20 Mbit/s, and a 1 MiB put every 4 s", narrow_links, large_puts_per_s=0.25),
    *rows("no-input", "Packets from peers are dropped", one_way, "leader follower all"),
    *rows("no-output", "Packets to peers are dropped", partial(one_way, outgoing=True), "leader follower"),
    *rows("no-accept", "Peers cannot connect to it", partial(one_way, peer_port=True), "leader follower all"),
    *rows("no-dial", "It cannot connect to peers", partial(one_way, outgoing=True, peer_port=True), "leader follower"),
    *rows("cut", "No packets between two nodes", cut, "leader+follower follower+follower learner+upstream "
          "learner+leader proxy+leader proxy+follower proxy+learner"),
    *rows("cpu-quota", "1 ms of CPU per 100 ms", cpu_quota),
    *rows("starved", "Stopped for 400 of every 500 ms", starved),
    *rows("paused", "Stopped throughout", paused),
    *rows("absent", "Killed, and restarted at the end", absent, "all lone"),
    *rows("behind", "Absent while 100 MiB are rewritten under a 64 MiB quota", absent, "leader follower learner",
          churn=True),
]}

ATTACHED_ROWS = ROWS | {row.name: row for row in [
    *rows("no-etcd", "No packets to or from etcd", cut_from_etcd, "leader follower leader+follower all lone"),
    *rows("no-member", "No packets to or from the member in use", partial(cut_from_etcd, one_member=True), "all lone"),
    *(dataclasses.replace(ROWS[f"{condition}/all"], where=where)
      for condition in "sync-1.2 sync-2.5 stalled slow-link narrow no-input starved paused absent".split()
      for where in ("etcd-used", "etcd-leader", "etcd-all")),
]}
