"""The session, and the decisions about one read. Nothing here does I/O or depends on a client library."""

import copy
import re
import threading
from collections.abc import Iterable
from typing import Any

from ._floors import EVERY_KEY, Floor, Seen, seen_in, seen_in_watch
from ._ranges import Prefix
from ._scope import Metadata, Scope, Served
from ._terms import MIN_REVISION, Terms, seconds

_ATTACHED = re.compile(r"cluster ([0-9a-f]+) is the attached etcd; continue the session with cluster ([0-9a-f]+)")
_SEVERAL = -1  # in place of a cluster ID


class SessionError(Exception):
    """A server that ignores the session, such as etcd, answered from older data or from another cluster."""


class Session:
    """Session gives its clients read-your-writes and monotonic reads, at any consistency.

    It tracks the highest revision of the responses that read or change keys, and no later read returns an older one.
    It stays bound to the first cluster that answers, so reads from a restored cluster fail. It can move once, to a
    Coppice that names that cluster as its attached etcd, and then accepts both. Threads, tasks and clients can share
    it.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._cluster = 0
        self._revision = 0
        self._etcd = 0  # where the session began, once it has moved
        # Until then, the newer responses of another cluster. Only a read can tell whether that one is attached.
        self._other_cluster = 0
        self._other_revision = 0
        self._floors: tuple[Floor, ...] = ()  # of its clients' caches

    def position(self) -> tuple[int, int]:
        """Returns the cluster ID and the highest revision seen. Both are 0 before the first response."""
        with self._lock:
            return self._cluster, self._revision

    def observe(self, response: Any) -> Any:
        """Advances the session and all its caches to a response's header, and returns the response."""
        self._advance(response.header.cluster_id, response.header.revision)
        self._raise_floors([(*EVERY_KEY, response.header.revision)])
        return response

    def _observe_call(self, request: Any, response: Any) -> None:
        header = response.header
        self._advance(header.cluster_id, header.revision)
        if self._floors:
            self._raise_floors(seen_in(request, response, header.revision))

    def _observe_watch(self, response: Any, created: Any) -> None:
        # A read after a watch's creation must reach its start, or a change could fall between them.
        if response.events or response.created or response.compact_revision:
            self._advance(response.header.cluster_id, response.header.revision)
            if self._floors:
                self._raise_floors(seen_in_watch(response, created))

    def _observe_cache(self, prefix: Prefix, cluster: int, last_change: int) -> None:
        self._advance(cluster, last_change)
        self._raise_floors([(prefix.key, prefix.end, last_change)])

    def _add_floor(self, floor: Floor) -> None:
        with self._lock:
            floor.revision = max(self._revision, self._other_revision)
            self._floors += (floor,)

    def _remove_floor(self, floor: Floor) -> None:
        with self._lock:
            self._floors = tuple(each for each in self._floors if each is not floor)

    def _raise_floors(self, seen: Iterable[Seen]) -> None:
        """Responses of any cluster count, because that one may turn out to be attached."""
        raised = set()
        with self._lock:
            for key, end, revision in seen:
                for floor in self._floors:
                    if revision > floor.revision and floor.prefix.overlaps(key, end):
                        floor.revision = revision
                        raised.add(floor)
        for floor in raised:
            if floor.revision > floor.held:
                floor.wake()

    def _advance(self, cluster: int, revision: int) -> None:
        if cluster == self._cluster and revision <= self._revision:
            return
        with self._lock:
            self._cluster = self._cluster or cluster
            if self._accepts(cluster):
                self._revision = max(self._revision, revision)
            elif cluster and not self._etcd and revision > self._revision:
                self._other_cluster = cluster if self._other_cluster in (0, cluster) else _SEVERAL
                self._other_revision = max(self._other_revision, revision)

    def _admits(self, cluster: int) -> bool:
        """Whether a read of the session may come from that cluster."""
        return cluster == self._cluster or not self._cluster or self._accepts(cluster)

    def _accepts(self, cluster: int) -> bool:
        return cluster == self._cluster or 0 != cluster == self._etcd

    def _may_be_behind(self) -> bool:
        """Whether the session's revision may lack writes that went through an attached Coppice."""
        if not self._other_revision:
            return False
        with self._lock:
            return not self._etcd and self._other_revision > self._revision

    def _move(self, etcd: int, coppice: int) -> bool:
        """Returns whether the session now belongs to `coppice`, which has named `etcd` as its attached etcd."""
        with self._lock:
            # A recovered cluster names the same etcd, but may lack what its predecessor has acknowledged.
            if not self._etcd and self._cluster == etcd and self._other_cluster in (0, coppice):
                self._etcd, self._cluster = etcd, coppice
                self._revision = max(self._revision, self._other_revision)
            return (self._etcd, self._cluster) == (etcd, coppice)


class Write:
    """Write observes one call that is not a range or a read-only transaction. Create it before the call leaves."""

    def __init__(self, session: Session, request: Any) -> None:
        self._session, self._request = session, request
        self._held = [(floor, floor.held) for floor in session._floors]

    def accept(self, response: Any) -> Any:
        kind = self._request.DESCRIPTOR.name
        if kind != "LeaseTimeToLiveRequest":
            # A recreated cluster counts its revisions again, so a floor alone would let a cache miss this write.
            for floor, held in self._held:
                if held and response.header.revision < held + (kind == "PutRequest"):
                    floor.lost = True
                    floor.wake()
        elif not response.keys:
            return response
        self._session._observe_call(self._request, response)
        return response


def ranges_of(request: Any) -> list[Any] | None:
    """Returns the ranges of a range or read-only transaction, and None for any other request."""
    if request.DESCRIPTOR.name == "RangeRequest":
        return [request]
    if request.DESCRIPTOR.name != "TxnRequest":
        return None
    ranges = []
    for op in (*request.success, *request.failure):
        kind = op.WhichOneof("request")
        more = ranges_of(getattr(op, kind)) if kind else None
        if more is None:
            return None
        ranges += more
    return ranges


def served_of(response: Any, trailers: Metadata) -> Served:
    said = dict(trailers)
    return Served(said.get("coppice-served-by") or f"{response.header.member_id:x}",
                  said.get("coppice-served-consistency"), seconds(said.get("coppice-staleness", "")))


class Read:
    """Read prepares one read and checks its response. Send `request` with `metadata` until accept() returns True."""

    def __init__(self, session: Session, request: Any, terms: Terms, scope: Scope) -> None:
        self._session, self._scope, self._given = session, scope, terms.metadata
        self.request = self._original = request  # It is copied before any change.
        strict = terms.strict or scope.in_session and session._may_be_behind()
        self._take_position()
        self._repeated = self._padded = False
        self._may_be_weak = strict and self._only_compares()
        self.needs_trailers = bool(scope.recorders) or self._may_be_weak
        if strict:
            self._clear_serializable()

    def _take_position(self) -> None:
        self._cluster, self._revision = self._session.position() if self._scope.in_session else (0, 0)
        # A minimum of 0 asks only for the trailers.
        minimum = f"{self._cluster:x}/{self._revision}" if self._cluster else "0"
        self.metadata = (*self._given, (MIN_REVISION, minimum))

    def follow(self, error: Any) -> bool:
        """Returns True, at most once, if gRPC's error has moved the session, and the read must be repeated."""
        found = _ATTACHED.search(error.details() or "") if hasattr(error, "details") else None
        if not found or int(found[1], 16) != self._cluster or not self._session._move(self._cluster, int(found[2], 16)):
            return False
        self._take_position()
        return True

    def accept(self, response: Any, trailers: Metadata) -> bool:
        """Returns False, at most once, if the read must be repeated. Raises SessionError if that cannot help."""
        header = response.header
        if self._cluster and not self._session._accepts(header.cluster_id):
            raise SessionError(f"the session belongs to cluster {self._cluster:x}, "
                               f"but cluster {header.cluster_id:x} answered")
        behind = header.revision < self._revision
        too_weak = self._may_be_weak and "coppice-served-by" not in dict(trailers)
        if (behind or too_weak) and not self._repeated:
            self._repeat_linearizably()
            return False
        if behind:
            raise SessionError(f"the session has seen revision {self._revision}, "
                               f"but the server answered at revision {header.revision}")
        if self._padded:
            del response.responses[:]
        self._session._observe_call(self._original, response)
        if self._scope.recorders:
            self._scope.record(served_of(response, trailers))
        return True

    def _only_compares(self) -> bool:
        """Whether this is a transaction without operations, which etcd always serves as serializable."""
        txn = self.request
        return bool(txn.DESCRIPTOR.name == "TxnRequest" and txn.compare and not txn.success and not txn.failure)

    def _clear_serializable(self) -> None:
        for each in ranges_of(self.request) or ():
            if each.serializable:
                break
        else:
            return
        self.request = copy.deepcopy(self.request)
        for each in ranges_of(self.request) or ():
            each.serializable = False

    def _repeat_linearizably(self) -> None:
        """etcd ignores the minimum revision, but a member that lags catches up for a linearizable read."""
        self._repeated = True
        self._clear_serializable()
        if self._only_compares():
            self._padded, self.request = True, copy.deepcopy(self.request)
            count = self.request.failure.add().request_range
            count.key, count.count_only = self.request.compare[0].key, True
