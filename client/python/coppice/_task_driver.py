"""Runs a cache in the event loop of an aetcd client."""

import asyncio
import contextlib
import contextvars
import inspect
import time
from collections.abc import Callable
from typing import Any

from ._cache import LOG, Cache, Input
from ._driving import INBOX_MAX, OUTBOX_MAX, answered, delay_until, ended, failed, history_in, received
from ._effects import Call, Change, Close, Open, Send
from ._send import time_left


def _resolve(future: "asyncio.Future[None]") -> None:
    if not future.done():
        future.set_result(None)


async def _write(stream: Any, outbox: "asyncio.Queue[Any]") -> None:
    with contextlib.suppress(Exception):  # The stream's reader reports why it has ended.
        while True:
            await stream.write(await outbox.get())


class TaskDriver:
    """TaskDriver runs a cache from each connect() of an aetcd client until its close()."""

    def __init__(self, client: Any, rpc: Any, cache: Cache) -> None:
        self._client, self._rpc, self._cache = client, rpc, cache
        self._main: asyncio.Task[None] | None = None
        self._tasks: set[asyncio.Task[None]] = set()  # of the stream and the call
        self._waiting: dict[asyncio.Future[None], Callable[[], bool]] = {}

    def start(self) -> None:
        self._kv, self._watch = self._rpc.KVStub(self._client.channel), self._rpc.WatchStub(self._client.channel)
        self._inbox: asyncio.Queue[Input | None] = asyncio.Queue(INBOX_MAX)
        self._cache._start()
        # The callbacks must not inherit the blocks of the task that happens to connect.
        self._main = contextvars.Context().run(lambda: asyncio.create_task(self._run()))
        # If something else ends the task, nothing would update the contents again.
        self._main.add_done_callback(lambda task: task is self._main and self.stop())

    def stop(self) -> "list[asyncio.Task[None]]":
        """Returns the tasks that are ending."""
        main, self._main = self._main, None
        if not main:
            return []
        self._cache._stop()
        self._announce()
        tasks = [task for task in (main, *self._tasks) if task is not asyncio.current_task()]  # A callback may close.
        for task in tasks:
            task.cancel()
        return tasks

    def wake(self) -> None:
        if main := self._main:
            with contextlib.suppress(RuntimeError):  # The loop has closed before the client.
                main.get_loop().call_soon_threadsafe(self._poke)

    async def wait(self, timeout: float | None) -> None:
        begun = time.monotonic()
        if not self._main:
            with contextlib.suppress(asyncio.TimeoutError):
                await asyncio.wait_for(self._client.connect(), timeout)
        await self.until(self._cache._is_settled, time_left(timeout, begun))
        self._cache._check_loaded()

    async def until(self, condition: Callable[[], bool], timeout: float | None) -> None:
        if condition():
            return
        loop = asyncio.get_running_loop()
        future = loop.create_future()
        self._waiting[future] = condition
        timer = None if timeout is None else loop.call_later(timeout, _resolve, future)
        try:
            await future
        finally:
            del self._waiting[future]
            if timer:
                timer.cancel()

    def _announce(self) -> None:
        for future, condition in self._waiting.items():
            if condition():
                _resolve(future)

    def _poke(self) -> None:
        if self._inbox.empty():
            self._inbox.put_nowait(None)

    async def _run(self) -> None:
        main, outcome = asyncio.current_task(), None
        while self._main is main:
            effects, deadline = self._cache._step(outcome)
            self._announce()
            for effect in effects:
                if not isinstance(effect, Change):
                    self._perform(effect)
            for effect in effects:
                if isinstance(effect, Change) and self._main is main:
                    await self._notify(effect)
            if self._main is main:
                outcome = await self._next(deadline)

    async def _next(self, deadline: float) -> Input | None:
        timer = asyncio.get_running_loop().call_later(delay_until(deadline), self._poke)
        try:
            return await self._inbox.get()
        finally:
            timer.cancel()

    def _perform(self, effect: Open | Send | Call | Close) -> None:
        if isinstance(effect, Open):
            self._outbox: asyncio.Queue[Any] = asyncio.Queue(OUTBOX_MAX)
            self._outbox.put_nowait(effect.request)
            self._own(asyncio.create_task(self._follow(effect, self._outbox)))
        elif isinstance(effect, Call):
            self._own(asyncio.create_task(self._call(effect)))
        elif isinstance(effect, Close):
            for task in self._tasks:
                task.cancel()
        elif not self._outbox.full():
            self._outbox.put_nowait(effect.request)

    def _own(self, task: "asyncio.Task[None]") -> None:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _notify(self, change: Change) -> None:
        from aetcd.rtypes import Event

        for notify in self._cache._notifications(change, lambda event: Event(event.type, event.kv)):
            try:
                if inspect.isawaitable(result := notify()):
                    await result
            except Exception:
                LOG.exception("a cache's callback failed")

    async def _call(self, effect: Call) -> None:
        try:
            metadata = self._cache._metadata(self._client.metadata, effect.metadata)
            outcome = answered(effect, await self._kv.Range(effect.request, timeout=effect.timeout, metadata=metadata))
        except Exception as error:
            outcome = failed(effect, error)
        await self._inbox.put(outcome)

    async def _follow(self, effect: Open, outbox: "asyncio.Queue[Any]") -> None:
        stream = None
        try:
            # With an iterator of requests, gRPC would start a task that outlives the stream.
            stream = self._watch.Watch(metadata=self._cache._metadata(self._client.metadata, effect.metadata))
            self._own(asyncio.create_task(_write(stream, outbox)))
            history = history_in(await stream.initial_metadata())
            async for response in stream:
                await self._inbox.put(received(effect, response, history))
            outcome = ended(effect, None)
        except Exception as error:
            outcome = ended(effect, error)
        finally:
            if stream:
                stream.cancel()
        await self._inbox.put(outcome)
