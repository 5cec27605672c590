"""Sends concurrent reads of single keys as one read-only transaction (docs/internals/adr/0072-fast-reads.md)."""

import asyncio
import math
import time
from typing import Any

from ._batch_sizes import BatchSizes
from ._ranges import is_lock_key
from ._scope import Reads, Scope
from ._send import send_async, time_left
from ._session import Read, Session
from ._terms import Terms

WRITE_OFF_S = 0.02  # after which a call no longer holds up the next
_WORTH_A_CALL = 32  # That many gathered reads do not wait for the callers of the previous batch to join them.

_Key = tuple[Terms, bool, bool]  # Reads share a call if they agree in metadata, `serializable` and use of the session.


def _may_share(request: Any) -> bool:
    """An empty key or an old revision can fail a transaction, and a lock's key makes it linearizable."""
    key = request.key
    return bool(key) and not (request.revision or is_lock_key(key))


class _Batch:
    """_Batch holds the callers that share one call. Each gets its response, or None if it must read alone."""

    def __init__(self, loop: asyncio.AbstractEventLoop, limit: int) -> None:
        self._loop, self.limit = loop, limit
        self.callers: list[tuple[Any, asyncio.Future[Any], float]] = []  # with request and deadline
        self.reads = Reads()
        self.task: asyncio.Task[None] | None = None
        self._expiry = math.inf
        self._timer: asyncio.TimerHandle | None = None

    def join(self, request: Any, deadline: float) -> "asyncio.Future[Any]":
        future = self._loop.create_future()
        self.callers.append((request, future, deadline))
        if deadline < self._expiry:
            self._expire_at(deadline)
        return future

    def prune(self) -> None:
        """Cancels the call once its last caller has left."""
        if self.task and all(future.done() for _, future, _ in reversed(self.callers)):
            self.task.cancel()

    def release(self) -> None:
        """Lets the callers that have no response read alone."""
        self._expire_at(math.inf)
        for _, future, _ in self.callers:
            if not future.done():
                future.set_result(None)

    def _expire_at(self, deadline: float) -> None:
        if self._timer:
            self._timer.cancel()
        self._expiry = deadline
        self._timer = self._loop.call_later(deadline - time.monotonic(), self._expire) if deadline < math.inf else None

    def _expire(self) -> None:
        """A caller that reads alone after its deadline gets gRPC's own error."""
        now = time.monotonic()
        for _, future, deadline in self.callers:
            if deadline <= now and not future.done():
                future.set_result(None)
        self._expire_at(min((deadline for _, future, deadline in self.callers if not future.done()), default=math.inf))
        self.prune()


class _Lane:
    """_Lane stands for a call in flight, and holds the reads that gather behind it."""

    __slots__ = "sent", "batch", "timer"

    def __init__(self, sent: float) -> None:
        self.sent = sent
        self.batch: _Batch | None = None
        self.timer: asyncio.TimerHandle | None = None


class Batcher:
    """Batcher serves the reads of one connection, in its event loop. No read joins a call that was already sent."""

    def __init__(self, rpc: Any, session: Session, range_method: Any, txn_method: Any) -> None:
        self._rpc, self._session, self._range, self._txn = rpc, session, range_method, txn_method
        self._loop = asyncio.get_running_loop()
        self._sizes = BatchSizes()
        self._lanes: dict[_Key, _Lane] = {}  # only of the latest call with each key, until it returns
        self._sent: dict[asyncio.Task[None], _Batch] = {}

    @staticmethod
    def takes(request: Any, terms: Terms) -> bool:
        """A transaction would lose a read lease, and a range can be too large for it."""
        return not (terms.leased or request.range_end)

    async def read(self, request: Any, terms: Terms, scope: Scope, timeout: float | None) -> Any:
        key, now = (terms, request.serializable, scope.in_session), time.monotonic()
        lane = self._lanes.get(key)
        if lane and _may_share(request) and (batch := lane.batch or self._gather(key, lane, now)):
            future = batch.join(request, math.inf if timeout is None else now + timeout)
            if len(batch.callers) >= batch.limit:
                self._flush(key, lane)
            try:
                response = await future
            except asyncio.CancelledError:
                batch.prune()
                raise
            if response is not None:
                if batch.reads.served:
                    scope.record(batch.reads.served)
                return response
            timeout, now = time_left(timeout, now), time.monotonic()
            if timeout is not None and timeout <= 0:
                timeout = -1  # gRPC rounds deadlines up, and would still send a call whose deadline has just passed.
        overlapped, lane = lane is not None, _Lane(now)
        self._lanes.setdefault(key, lane)
        try:
            response = await send_async(self._range, Read(self._session, request, terms, scope), timeout, {})
        finally:
            if lane.batch:
                self._loop.call_soon(self._flush, key, lane)  # This caller's next read can still join.
            elif self._lanes.get(key) is lane:
                del self._lanes[key]
        if overlapped or lane.batch:  # A lone caller has no use for the size.
            self._sizes.answered(1, response.ByteSize())
        return response

    def stop(self) -> "list[asyncio.Task[None]]":
        """Cancels the batched reads, as closing a channel cancels its calls. Returns the tasks that are ending."""
        lanes, self._lanes = self._lanes.values(), {}
        for lane in lanes:
            if lane.timer:
                lane.timer.cancel()
        for batch in (*(lane.batch for lane in lanes if lane.batch), *self._sent.values()):
            for _, future, _ in batch.callers:
                future.cancel()
            batch.release()
            batch.prune()
        return list(self._sent)

    def _gather(self, key: _Key, lane: _Lane, now: float) -> _Batch | None:
        if (limit := self._sizes.limit(now)) > 1:
            lane.batch = _Batch(self._loop, limit)
            lane.timer = self._loop.call_later(lane.sent + WRITE_OFF_S - now, self._flush, key, lane)
        return lane.batch

    def _flush(self, key: _Key, lane: _Lane) -> None:
        """Ends a lane, and sends the reads that have gathered in it."""
        if self._lanes.get(key) is not lane:
            return
        del self._lanes[key]
        batch, lane.batch = lane.batch, None
        if not batch or not lane.timer:
            return
        lane.timer.cancel()
        batch.callers = [caller for caller in batch.callers if not caller[1].done()]
        if len(batch.callers) < 2:
            batch.release()
            return
        following = self._lanes[key] = _Lane(time.monotonic())
        batch.task = self._loop.create_task(self._send(key, following, batch))
        self._sent[batch.task] = batch
        # A task that is canceled before it starts runs no `finally`. This also runs after the woken callers, whose
        # next reads therefore leave together.
        batch.task.add_done_callback(lambda task: self._finish(key, following, task))

    def _finish(self, key: _Key, lane: _Lane, task: "asyncio.Task[None]") -> None:
        self._sent.pop(task).release()
        self._flush(key, lane)

    async def _send(self, key: _Key, lane: _Lane, batch: _Batch) -> None:
        terms, _, in_session = key
        txn, last = self._rpc.TxnRequest(), max(deadline for _, _, deadline in batch.callers)
        try:
            add = txn.success.add
            for request, _, _ in batch.callers:
                add().request_range.CopyFrom(request)
            # The session's revision is taken only now, because it may have moved while the reads gathered.
            read = Read(self._session, txn, terms, Scope((), in_session, (batch.reads,)))
            response = await send_async(self._txn, read, last - time.monotonic() if last < math.inf else None, {})
        except Exception as error:  # It may concern only one of the reads, so each is repeated alone.
            self._sizes.failed(time.monotonic(), len(batch.callers), str(error))
            return
        self._sizes.answered(len(batch.callers), response.ByteSize())
        if lane.batch and len(lane.batch.callers) >= _WORTH_A_CALL:
            self._flush(key, lane)
            await asyncio.sleep(0)  # gRPC then sends that call first, and the server works while these callers run.
        header = response.header
        for (_, future, _), result in zip(batch.callers, response.responses):
            if not future.done():
                inner = result.response_range
                inner.header.CopyFrom(header)  # It has only the revision.
                future.set_result(inner)
