"""A cache as a pure state machine (docs/internals/adr/0072-fast-reads.md). It has no I/O, clock or lock."""

import itertools
import math
import operator
import random
from typing import Any

from ._contents import Contents
from ._effects import Call, Change, Close, Effect, Failure, Open, Send
from ._listing import Listing
from ._proofs import STALL_S, Proofs
from ._ranges import Prefix
from ._scope import CONSISTENCY, LINEARIZABLE, MAX_STALENESS, Metadata
from ._terms import MIN_REVISION

_OPEN_TIMEOUT_S = 10.0
_PAGE_TIMEOUT_S = 30.0
_PROOF_TIMEOUT_S = 5.0
# The first and the greatest limit of a random delay, which doubles until a proof succeeds.
_OPEN_DELAYS_S = 0.2, 4.0
_LIST_DELAYS_S = 1.0, 60.0
_DENIED = {"PERMISSION_DENIED", "UNAUTHENTICATED", "INVALID_ARGUMENT"}  # The last means that a login is needed.
_REPLACED = {"FAILED_PRECONDITION", "OUT_OF_RANGE"}  # The cluster is another one, or lacks the cache's revision.


class Core:
    """Core keeps `contents` equal to the prefix at `revision`, and knows since when that is proven to be current.

    A driver passes it the outcome of each Open and Call, and then calls step(). Outcomes of closed ones are ignored.
    Times are seconds on one clock. `rpc` is the module of the library's generated messages.
    """

    def __init__(self, rpc: Any, prefix: Prefix, max_age: float, limit: int, rng: random.Random) -> None:
        self._rpc, self._prefix, self._max_age, self._limit, self._rng = rpc, prefix, max_age, limit, rng
        # etcd3's messages predate WatchRequest.progress_request, but keep it as an unknown field.
        self._progress = Send(rpc.WatchRequest.FromString(b"\x1a\x00"))
        self._effects: list[Effect] = []
        self.contents: Contents | None = None
        self.header = b""  # a serialized RangeResponse that has only the header
        self.member = ""  # the hexadecimal ID of the node that sent the header
        self.cluster = self.revision = self.last_change = self.lists = 0
        self.proven = -math.inf  # The contents have every write that was acknowledged before this time.
        self.error = ""
        self.refused = False  # The error is unlikely to pass by itself.
        self._history: str | None = None  # that of the contents; None if a new stream cannot continue them
        self._failures = self._unproven_lists = 0
        self._open_at = math.inf  # when to open a stream, or to give up the one that is opening
        self._stream: Open | None = None
        self._created: tuple[int, int, str | None] = 0, 0, None  # the stream's cluster, revision and history
        self._call: Call | None = None
        self._call_minimum = 0  # the cache's revision when the call left
        self._listing: Listing | None = None
        self._proofs: Proofs | None = None  # only while the stream continues the contents

    def start(self, now: float) -> None:
        self._open_at, self._failures, self._unproven_lists, self.error = now, 0, 0, ""
        self.refused = False

    def stop(self, reason: str) -> None:
        self.discard(math.inf, reason, refused=True)  # The next attempt is never due.
        self._effects.clear()

    def discard(self, now: float, reason: str, refused: bool = False) -> None:
        """Empties the cache, and lists again later."""
        if self.contents:
            self._effects.append(Change(0, (), True))
        self.contents, self._history, self.proven = None, None, -math.inf
        self.cluster = self.revision = self.last_change = 0
        self._retry(now, reason)
        self.refused = refused

    def step(self, now: float, floor: int) -> list[Effect]:
        """Does what is due, and returns all effects since the last step."""
        if now >= self._open_at and self._stream:
            self._retry(now, f"the watch was not created within {_OPEN_TIMEOUT_S:g} s")
        elif now >= self._open_at:
            self._open(now)
        elif self._proofs:
            self._prove(now, self._proofs, floor)
        elif self._listing and now >= self._listing.repeat_at:
            self._request_page(self._listing)
        effects, self._effects = self._effects, []
        return effects

    def deadline(self) -> float:
        """Returns when the next step is due, which may be math.inf."""
        if self._listing:
            return self._listing.repeat_at
        proofs = self._proofs
        return min(proofs.read_at, proofs.progress_at, proofs.stalled_at) if proofs else self._open_at

    def patience(self) -> float:
        """Returns how long the watch should take to reach a revision that exists, or 0 if it is broken."""
        return self._proofs.patience if self._proofs else 0

    def received(self, now: float, stream: Open, response: Any, history: str | None) -> None:
        """Takes a watch's response. `history` comes from the stream's headers."""
        if stream is not self._stream:
            return
        if response.compact_revision:
            self._relist(now, f"the watch fell behind the compaction at revision {response.compact_revision}")
        elif response.canceled:
            reason = response.cancel_reason or "no reason given"
            self.discard(now, f"the server canceled the watch: {reason}", refused="etcdserver: " in reason)
        elif response.created:
            self._begin(now, response.header, history)
        elif self._listing:
            self._listing.defer(response)
            self._fits(now, self._listing.size())
        else:
            self._apply(now, response)

    def ended(self, now: float, stream: Open, failure: Failure, history: str | None) -> None:
        """Takes the end of a stream. `history` comes from its trailers."""
        if stream is not self._stream:
            return
        if self._proofs and history:
            self._history = history
        if failure.code == "RESOURCE_EXHAUSTED":  # A resumed watch would get the same oversized response.
            self._history = None
        self._fail(now, "the watch", failure)

    def answered(self, now: float, call: Call, response: Any) -> None:
        if call is not self._call:
            return
        self._call, header = None, response.header
        # etcd ignores the minimum revision, but reads linearizably.
        if header.cluster_id != self._created[0] or header.revision < self._call_minimum:
            self._replaced(now, header)
        elif self._proofs:
            self._proofs.finish(now, header.revision)
        elif listing := self._listing:
            complete = listing.add(response)
            if not self._fits(now, listing.size()):
                return
            if complete:
                self._load(now, listing, header)
            else:
                self._request_page(listing)

    def failed(self, now: float, call: Call, failure: Failure) -> None:
        if call is not self._call:
            return
        self._call, listing = None, self._listing
        if self._proofs and failure.code not in _DENIED | _REPLACED:
            self.error = f"the proof failed: {failure.message}"
            self._proofs.fail(now)
        elif listing and "larger than max" in failure.message and listing.shrink():
            self._request_page(listing)
        elif listing and failure.code == "RESOURCE_EXHAUSTED" and "larger than max" not in failure.message:
            # A rate limit would fail every new list at the same page.
            limit = _doubled(_OPEN_DELAYS_S, listing.refusals)
            listing.postpone(now + self._rng.uniform(limit / 2, limit))
            self.error = f"the list failed: {failure.message}"
        elif listing and "compacted" in failure.message:
            self._retry(now, f"the list failed: {failure.message}")
        else:
            self._fail(now, "the list" if listing else "the proof", failure)

    def _open(self, now: float) -> None:
        create = self._rpc.WatchCreateRequest(key=self._prefix.key, range_end=self._prefix.end,
                                              start_revision=self.revision + 1 if self._history else 0)
        # A linearizable creation makes the name of the history current.
        self._stream = Open(self._rpc.WatchRequest(create_request=create), LINEARIZABLE)
        self._open_at = now + _OPEN_TIMEOUT_S
        self._effects.append(self._stream)

    def _begin(self, now: float, header: Any, history: str | None) -> None:
        self._open_at, self._created = math.inf, (header.cluster_id, header.revision, history)
        if self.contents and (header.cluster_id != self.cluster or history and header.revision < self.revision):
            self._replaced(now, header)
        elif not self._history:
            self._listing = Listing(self._rpc, self._prefix, header.revision, may_be_etcd=not history)
            self.lists += 1
            self._unproven_lists += 1
            self._request_page(self._listing)
        elif history == self._history:
            self._proofs = Proofs(self._max_age, self._rng)
        else:
            self._relist(now, "the new watch names another history")

    def _request_page(self, listing: Listing) -> None:
        listing.repeat_at = math.inf
        self._read(listing.request(), LINEARIZABLE, _PAGE_TIMEOUT_S)

    def _read(self, request: Any, choice: Metadata, timeout: float) -> None:
        self._call = Call(request, (*choice, (MIN_REVISION, f"{self._created[0]:x}/{self.revision}")), timeout)
        self._call_minimum = self.revision
        self._effects.append(self._call)

    def _load(self, now: float, listing: Listing, header: Any) -> None:
        self.contents, self.proven, self.error, self.refused = listing.contents, -math.inf, "", False
        self.cluster, _, self._history = self._created
        self.last_change = listing.revision
        self._advance(listing.revision, header)
        self._listing, self._proofs = None, Proofs(self._max_age, self._rng)
        self._effects.append(Change(listing.revision, (), True))
        for response in listing.deferred:
            self._apply(now, response)

    def _apply(self, now: float, response: Any) -> None:
        """Without `fragment`, a response holds whole revisions."""
        contents, proofs = self.contents, self._proofs
        if not contents or not proofs:
            return
        # Old releases of etcd can send progress ahead of events, so an event below `revision` may still be new.
        events = [event for event in response.events if event.kv.mod_revision > self.last_change]
        for deletes, run in itertools.groupby(events, lambda event: bool(event.type == event.DELETE)):
            if deletes:
                contents.delete([event.kv.key for event in run])
            else:
                for event in run:
                    contents.put(event.kv)
        if not self._fits(now, contents.bytes):
            return
        for self.last_change, group in itertools.groupby(events, operator.attrgetter("kv.mod_revision")):
            self._effects.append(Change(self.last_change, tuple(group), False))
        # At etcd, the header of events can be ahead of a watch that is catching up.
        revision = self.last_change if response.events else response.header.revision
        if revision > self.revision:
            self._advance(revision, response.header)
            proofs.advanced(now)

    def _advance(self, revision: int, header: Any) -> None:
        self.revision, self.member = revision, f"{header.member_id:x}"
        empty = self._rpc.RangeResponse(header=header)
        empty.header.revision = revision
        self.header = empty.SerializeToString()

    def _prove(self, now: float, proofs: Proofs, floor: int) -> None:
        if (proven := proofs.settle(self.revision)) is not None:
            self.proven = max(self.proven, proven)
            self._failures, self._unproven_lists, self.error = 0, 0, ""
        if now >= proofs.stalled_at:
            self._retry(now, f"the watch has stayed behind the cluster's revision for {STALL_S:g} s")
            return
        if now >= proofs.read_at:
            proofs.begin(now)
            self._read(self._rpc.RangeRequest(key=self._prefix.key, count_only=True),
                       ((CONSISTENCY, "bounded"), (MAX_STALENESS, f"{proofs.bound_us}us")), _PROOF_TIMEOUT_S)
        if proofs.wants_progress(now, self.revision, floor):
            self._effects.append(self._progress)

    def _fits(self, now: float, size: int) -> bool:
        if size > self._limit:
            self.discard(now, f"the prefix exceeds the cache's limit of {self._limit} bytes", refused=True)
        return size <= self._limit

    def _replaced(self, now: float, header: Any) -> None:
        self.discard(now, f"the cluster was replaced: cluster {header.cluster_id:x} is at revision {header.revision}")

    def _fail(self, now: float, subject: str, failure: Failure) -> None:
        reason = f"{subject} failed: {failure.message}"
        # After its user is deleted, a stream ends as UNAVAILABLE.
        denied = failure.code in _DENIED or "invalid auth token" in failure.message
        if denied or failure.code in _REPLACED:
            self.discard(now, reason, refused=denied)
        else:
            self._retry(now, reason)

    def _relist(self, now: float, reason: str) -> None:
        self._history = None
        self._retry(now, reason)

    def _retry(self, now: float, reason: str) -> None:
        """Closes the stream, and opens another after a random delay. The contents stay readable, and age."""
        limit = _doubled(_OPEN_DELAYS_S, self._failures)
        if not self._history and self._open_at == math.inf:  # The watch was created, so a list is likely to follow.
            limit = max(limit, _doubled(_LIST_DELAYS_S, self._unproven_lists - 1))
        self._stream = self._call = self._listing = self._proofs = None
        self._open_at, self.error = now + self._rng.uniform(limit / 10, limit), reason
        self._failures += 1
        self._effects.append(Close())


def _doubled(limits: tuple[float, float], times: int) -> float:
    return min(limits[0] * (1 << min(max(times, 0), 16)), limits[1])
