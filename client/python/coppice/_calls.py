"""The wrappers of the stubs' methods. Each takes the plain method, and then gRPC's arguments."""

import asyncio
import collections
import time
from collections.abc import AsyncIterator, Iterator
from typing import Any

from ._batches import Batcher
from ._cache import Behind, Cache
from ._scope import current_scope
from ._send import send, send_async, time_left
from ._session import Read, Session, Write, ranges_of
from ._terms import terms_of

_HITS_PER_TURN = 256  # of the event loop; further hits yield, or a polling task would starve the caches' watches


class _Watches:
    """_Watches observes one Watch stream. A server confirms or refuses creations in the order of their requests."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._creating: collections.deque[Any] = collections.deque()

    def sent(self, request: Any) -> Any:
        if request.HasField("create_request"):
            self._creating.append(request.create_request)
        return request

    def received(self, response: Any) -> Any:
        created = self._creating.popleft() if response.created and self._creating else None
        self._session._observe_watch(response, created)
        return response


class BlockingCalls:
    """BlockingCalls serves an etcd3 client, from any thread."""

    def __init__(self, session: Session, caches: list[Cache]) -> None:
        self.session, self.caches = session, caches

    def range(self, method: Any, request: Any, timeout: float | None = None, metadata: Any = None,
              **options: Any) -> Any:
        scope = current_scope()
        terms = terms_of(metadata, scope.choice)
        for cache in self.caches:
            response = cache._answer(request, terms, scope)
            if isinstance(response, Behind):
                begun = time.monotonic()
                cache._catch_up(response, timeout)
                response, timeout = cache._answer(request, terms, scope, response.floor), time_left(timeout, begun)
            if response is not None:
                return response
        return send(method, Read(self.session, request, terms, scope), timeout, options)

    def unary(self, method: Any, request: Any, timeout: float | None = None, metadata: Any = None,
              **options: Any) -> Any:
        if ranges_of(request) is None:
            return Write(self.session, request).accept(method(request, timeout=timeout, metadata=metadata, **options))
        scope = current_scope()
        return send(method, Read(self.session, request, terms_of(metadata, scope.choice), scope), timeout, options)

    def watch(self, method: Any, requests: Iterator[Any], *arguments: Any, **options: Any) -> Iterator[Any]:
        watches = _Watches(self.session)
        return map(watches.received, method(map(watches.sent, requests), *arguments, **options))


class AsyncCalls:
    """AsyncCalls serves an aetcd client, in its event loop."""

    def __init__(self, session: Session, caches: list[Cache]) -> None:
        self.session, self.caches = session, caches
        self.batcher: Batcher | None = None
        self._hits = 0

    async def range(self, method: Any, request: Any, timeout: float | None = None, metadata: Any = None,
                    **options: Any) -> Any:
        scope = current_scope()
        terms = terms_of(metadata, scope.choice)
        for cache in self.caches:
            response = cache._answer(request, terms, scope)
            if isinstance(response, Behind):
                begun = time.monotonic()
                await cache._catch_up(response, timeout)
                response, timeout = cache._answer(request, terms, scope, response.floor), time_left(timeout, begun)
            if response is not None:
                self._hits += 1
                if self._hits >= _HITS_PER_TURN:
                    await self._yield()
                return response
        if self.batcher and not options and self.batcher.takes(request, terms):
            return await self.batcher.read(request, terms, scope, timeout)
        return await send_async(method, Read(self.session, request, terms, scope), timeout, options)

    async def _yield(self) -> None:
        """The count starts again only in the loop's next turn, so that many tasks cannot each use it up."""
        if self._hits == _HITS_PER_TURN:
            asyncio.get_running_loop().call_soon(setattr, self, "_hits", 0)
        await asyncio.sleep(0)

    async def unary(self, method: Any, request: Any, timeout: float | None = None, metadata: Any = None,
                    **options: Any) -> Any:
        if ranges_of(request) is None:
            write = Write(self.session, request)
            return write.accept(await method(request, timeout=timeout, metadata=metadata, **options))
        scope = current_scope()
        read = Read(self.session, request, terms_of(metadata, scope.choice), scope)
        return await send_async(method, read, timeout, options)

    async def watch(self, method: Any, requests: Any, *arguments: Any, **options: Any) -> AsyncIterator[Any]:
        watches = _Watches(self.session)
        async for response in method((watches.sent(request) async for request in requests), *arguments, **options):
            yield watches.received(response)
