"""The clusters of the benchmarks. A setup starts Coppice and its peer, and consecutive rows share them."""

import contextlib
import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from cluster import Cluster
from measure import regions
from measure.stats import ROUNDS_MIN
from measure.systems import BIN, ROLES, Attached, Coppice, Etcd, Store

ROUND_TRIP_MS = 60


@dataclass(frozen=True)
class Plan:
    """Plan says how much to measure, and against what."""

    rounds: int = ROUNDS_MIN
    seconds: float = 1.5  # measured in each sample
    scale: float = 1  # multiplies the numbers of keys, clients and watches
    low_rate: int = 1000  # reads per second in the latency rows
    high_rate: int = 5000
    cap: float = 0  # of a core, for each node of the scale-out section; 0: every server has one core
    against: str | None = None  # the folder of the Coppice programs that replace etcd

    @property
    def warmup(self) -> float:
        return min(1.0, self.seconds / 3)

    def scaled(self, count: int) -> int:
        return math.ceil(count * self.scale)


Pair = tuple[Store, Store]
Setup = Callable[[Plan], contextlib.AbstractContextManager[Pair]]


def shaped(voters: int, learners: int, proxies: int, tls: bool = False, listener_options: str = "", *,
           threads: int = 0, auth_token: str = "") -> Setup:
    """Returns the setup in which Coppice has this shape, and etcd as many members as it has voters. `threads` are
    those of each process, and `auth_token` is both systems' flag of that name."""
    untyped: Any = Cluster
    shared = [f"--auth-token={auth_token}"] * bool(auth_token)
    own = [f"--threads={threads}"] * bool(threads) + ["--client-cert-auth"] * bool(auth_token and tls)
    flags = {role: shared + own for role in ROLES}
    flags["voter"] += ["--auth-allow-unverified-peers"] * bool(auth_token and not tls)

    class WithOptions(untyped):  # type: ignore[misc]
        def command(self, node: Any) -> list[str]:
            words: list[str] = super().command(node)
            words[words.index("--listen-client-urls") + 1] += listener_options
            return words

    def coppice(bin_dir: str) -> Coppice:
        return Coppice(voters, learners, proxies, flags, tls=tls, bin_dir=bin_dir, make_cluster=WithOptions)

    @contextlib.contextmanager
    def setup(plan: Plan) -> Iterator[Pair]:
        with (coppice(BIN) as ours,
              coppice(plan.against) if plan.against else Etcd(voters, tls, flags=shared, threads=threads) as peer):
            yield ours, peer

    return setup


def only_etcd(members: int) -> Setup:
    """Returns the setup in which both sides are one etcd, to which a sample attaches a new cluster."""
    @contextlib.contextmanager
    def setup(_plan: Plan) -> Iterator[Pair]:
        with Etcd(members) as source:
            yield source, source

    return setup


@contextlib.contextmanager
def in_front(_plan: Plan) -> Iterator[Pair]:
    """The peer is a second etcd, so that Coppice does not copy its writes while it is measured."""
    with Etcd(3) as source, Attached(source, 3, 1, 1) as ours, Etcd(3) as peer:
        yield ours, peer


@contextlib.contextmanager
def many_loops(_plan: Plan) -> Iterator[Pair]:
    """The peer is the same build with one event loop in each proxy."""
    with Coppice(5, 5, 2, {"proxy": ["--threads=32"]}) as many, Coppice(5, 5, 2, {"proxy": ["--threads=1"]}) as one:
        yield many, one


@contextlib.contextmanager
def two_regions(plan: Plan) -> Iterator[Pair]:
    """Coppice has three near voters and a far learner. etcd's learners serve no linearizable reads, so one of its
    three voters is far."""
    with contextlib.ExitStack() as stack:
        def start(bin_dir: str | None) -> Store:
            relay = stack.enter_context(regions.Relay(ROUND_TRIP_MS / 1000))
            store: Store = regions.relayed_coppice(relay, 3, 1, bin_dir) if bin_dir else Etcd(3, relay=relay.forward)
            stack.enter_context(store)
            leader = store.leader_pid()
            store.far_pid = [pid for pid in store.nodes() if pid != leader][-1]
            relay.move_far(store.far_pid)
            return store

        yield start(BIN), start(plan.against)
