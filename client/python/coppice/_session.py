"""The session, and the decisions about one read. Nothing here does I/O or depends on a client library."""

import copy
import math
import re
import threading
from typing import Any

from ._scope import CONSISTENCY, MAX_STALENESS, Metadata, Served, current_scope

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

    def position(self) -> tuple[int, int]:
        """Returns the cluster ID and the highest revision seen. Both are 0 before the first response."""
        with self._lock:
            return self._cluster, self._revision

    def observe(self, response: Any) -> Any:
        """Advances the session to a response's header, and returns the response."""
        cluster, revision = response.header.cluster_id, response.header.revision
        with self._lock:
            self._cluster = self._cluster or cluster
            if self._accepts(cluster):
                self._revision = max(self._revision, revision)
            elif cluster and not self._etcd and revision > self._revision:
                self._other_cluster = cluster if self._other_cluster in (0, cluster) else _SEVERAL
                self._other_revision = max(self._other_revision, revision)
        return response

    def _accepts(self, cluster: int) -> bool:
        return cluster == self._cluster or 0 != cluster == self._etcd

    def _may_be_behind(self) -> bool:
        """Whether the session's revision may lack writes that went through an attached Coppice."""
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


def touches_keys(response: Any) -> bool:
    """Whether a response of a wrapped method reads or changes keys, and so advances the session."""
    if response.DESCRIPTOR.name == "WatchResponse":
        # A read after a watch's creation must reach its start, or a change could fall between them.
        return bool(response.events or response.created or response.compact_revision)
    return bool(response.DESCRIPTOR.name != "LeaseTimeToLiveResponse" or response.keys)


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


def _values(metadata: Metadata, key: str) -> list[str]:
    """Returns the list that a server reads from both spellings of a key."""
    return [word for name, value in metadata if name.replace("_", "-") == key
            for word in value.replace(",", " ").split()]


def _seconds(staleness: str) -> float:
    found = re.fullmatch(r"(\d+)(us|ms)", staleness)
    return int(found[1]) / (1e6 if found[2] == "us" else 1e3) if found else math.inf


class Read:
    """Read prepares one read and checks its response. Send `request` with `metadata` until accept() returns True."""

    def __init__(self, session: Session, request: Any, metadata: Metadata) -> None:
        self._session, self._scope = session, current_scope()
        if self._scope.choice:  # It replaces the client's own, and keeps the rest, such as the login token.
            kept = [pair for pair in metadata if pair[0].replace("_", "-") not in (CONSISTENCY, MAX_STALENESS)]
            metadata = (*kept, *self._scope.choice)
        consistencies = set(_values(metadata, CONSISTENCY))
        if "bounded" in consistencies and not _values(metadata, MAX_STALENESS):
            # Beside the minimum revision, a server would accept this and serve data of any age.
            raise ValueError("a bounded read needs a maximum staleness; use coppice.bounded()")
        self._given = metadata
        may_be_behind = self._scope.in_session and session._may_be_behind()
        self._take_position()
        self.request = copy.deepcopy(request)
        self._strict = bool(consistencies - {"serializable"}) or may_be_behind
        self._repeated = self._padded = False
        if self._strict:
            self._clear_serializable()

    def _take_position(self) -> None:
        self._cluster, self._revision = self._session.position() if self._scope.in_session else (0, 0)
        # A minimum of 0 asks only for the trailers.
        minimum = f"{self._cluster:x}/{self._revision}" if self._cluster else "0"
        self.metadata = (*self._given, ("coppice-min-revision", minimum))

    def follow(self, error: Any) -> bool:
        """Returns True, at most once, if gRPC's error has moved the session, and the read must be repeated."""
        found = _ATTACHED.search(error.details() or "") if hasattr(error, "details") else None
        if not found or int(found[1], 16) != self._cluster or not self._session._move(self._cluster, int(found[2], 16)):
            return False
        self._take_position()
        return True

    def accept(self, response: Any, trailers: Metadata) -> bool:
        """Returns False, at most once, if the read must be repeated. Raises SessionError if that cannot help."""
        header, said = response.header, dict(trailers)
        if self._cluster and not self._session._accepts(header.cluster_id):
            raise SessionError(f"the session belongs to cluster {self._cluster:x}, "
                               f"but cluster {header.cluster_id:x} answered")
        behind = header.revision < self._revision
        too_weak = self._strict and "coppice-served-by" not in said and self._only_compares()
        if (behind or too_weak) and not self._repeated:
            self._repeat_linearizably()
            return False
        if behind:
            raise SessionError(f"the session has seen revision {self._revision}, "
                               f"but the server answered at revision {header.revision}")
        if self._padded:
            del response.responses[:]
        self._session.observe(response)
        served = Served(said.get("coppice-served-by", f"{header.member_id:x}"), said.get("coppice-served-consistency"),
                        _seconds(said.get("coppice-staleness", "")))
        for reads in self._scope.recorders:
            reads.served = served
        return True

    def _only_compares(self) -> bool:
        """Whether this is a transaction without operations, which etcd always serves as serializable."""
        txn = self.request
        return bool(txn.DESCRIPTOR.name == "TxnRequest" and txn.compare and not txn.success and not txn.failure)

    def _clear_serializable(self) -> None:
        for each in ranges_of(self.request) or ():
            each.serializable = False

    def _repeat_linearizably(self) -> None:
        """etcd ignores the minimum revision, but a member that lags catches up for a linearizable read."""
        self._repeated = True
        self._clear_serializable()
        if self._only_compares():
            self._padded = True
            count = self.request.failure.add().request_range
            count.key, count.count_only = self.request.compare[0].key, True
