"""Routes the calls of an etcd3 or aetcd client through a session, by wrapping the methods of its gRPC stubs.

Neither library accepts interceptors, so this file uses private attributes of theirs. pyproject.toml limits it to
the releases that have them.
"""

import asyncio
import functools
import math
from collections.abc import Callable, Mapping
from datetime import timedelta
from typing import Any, TypeVar

from ._batches import Batcher
from ._cache import Cache, Driver
from ._calls import AsyncCalls, BlockingCalls
from ._session import Session
from ._task_driver import TaskDriver
from ._thread_driver import ThreadDriver
from ._watches import raise_cancellations_in_aetcd, raise_cancellations_in_etcd3

Client = TypeVar("Client")

_MAX_AGE_MIN_S = 0.01  # A cache makes two calls in each such period.


def attach(client: Client, session: Session | None = None, *, tls: Any = None, batching: bool = False,
           cache: Mapping[Any, float | timedelta] | None = None, cache_limit: int = 64 << 20) -> Client:
    """Adds consistencies and a session to an aetcd.Client or an etcd3 client, and returns that client.

    Call it before the client's first watch. Without `session`, the client gets a new one.
    aetcd has no TLS of its own: pass `tls`, a grpc.ChannelCredentials, before the client connects.
    With `batching`, which needs aetcd, concurrent reads of single keys share calls.
    `cache` maps each prefix to cache, as bytes or text, to the age in seconds below which a healthy cache keeps itself.
    Each cache holds at most `cache_limit` bytes, and runs until the client's close().
    """
    target: Any = client
    if hasattr(target, "coppice_session"):
        raise ValueError("this client is already attached")
    session = session or Session()
    max_ages = {_prefix(prefix): _max_age(age) for prefix, age in (cache or {}).items()}
    if not isinstance(cache_limit, int) or cache_limit <= 0:
        raise ValueError(f"cache_limit must be a positive number of bytes, not {cache_limit!r}")
    if hasattr(target, "_watcher") and hasattr(target, "connect"):
        if tls is not None and target.channel is not None:
            raise ValueError("this client has already connected without TLS")
        from aetcd import rpc
        caches = _caches(target, rpc, session, max_ages, cache_limit, TaskDriver)
        _attach_aetcd(target, AsyncCalls(session, caches), rpc if batching else None, tls)
    elif hasattr(getattr(target, "watcher", None), "_watch_stub"):
        if tls is not None:
            raise ValueError("tls is only for aetcd; give etcd3.client() its ca_cert, cert_cert and cert_key")
        if batching:
            raise ValueError("batching needs aetcd; etcd3's calls block")
        from etcd3 import etcdrpc
        caches = _caches(target, etcdrpc, session, max_ages, cache_limit, ThreadDriver)
        _attach_etcd3(target, BlockingCalls(session, caches))
    else:
        raise TypeError(f"expected a client of aetcd or etcd3, not {type(client).__name__}")
    target.coppice_session, target._coppice_caches = session, dict(zip(max_ages, caches))
    return client


def cache_of(client: Any, prefix: bytes | str) -> Cache:
    """Returns the cache that attach() has given the client for exactly that prefix. Raises KeyError otherwise."""
    caches: dict[bytes, Cache] = getattr(client, "_coppice_caches", {})
    if _prefix(prefix) not in caches:
        raise KeyError(f"this client has no cache of {prefix!r}; its prefixes are {list(caches)}")
    return caches[_prefix(prefix)]


def _prefix(prefix: object) -> bytes:
    if not isinstance(prefix, (bytes, str)):
        raise TypeError(f"a cache's prefix must be bytes or text, not {prefix!r}")
    return prefix.encode() if isinstance(prefix, str) else prefix


def _max_age(age: float | timedelta) -> float:
    seconds = age.total_seconds() if isinstance(age, timedelta) else age
    if not isinstance(seconds, (int, float)) or not _MAX_AGE_MIN_S <= seconds < math.inf:
        raise ValueError(f"a cache's maximum age must be finite, and at least {_MAX_AGE_MIN_S} seconds, not {age!r}")
    return seconds


def _caches(client: Any, rpc: Any, session: Session, max_ages: dict[bytes, float], limit: int,
            driver: Callable[[Any, Any, Cache], Driver]) -> list[Cache]:
    return [Cache(rpc, session, prefix, max_age, limit, functools.partial(driver, client, rpc))
            for prefix, max_age in max_ages.items()]


def _wrap_stubs(client: Any, watch_stub: Any, calls: AsyncCalls | BlockingCalls) -> None:
    for wrapper, stub, names in (
            (calls.range, client.kvstub, ("Range",)),
            (calls.unary, client.kvstub, ("Put", "DeleteRange", "Txn")),
            (calls.unary, client.leasestub, ("LeaseRevoke", "LeaseTimeToLive")),
            (calls.watch, watch_stub, ("Watch",))):
        for name in names:
            setattr(stub, name, functools.partial(wrapper, getattr(stub, name)))


def _attach_etcd3(client: Any, calls: BlockingCalls) -> None:
    _wrap_stubs(client, client.watcher._watch_stub, calls)
    raise_cancellations_in_etcd3(client.watcher)
    drivers: list[Any] = [cache._driver for cache in calls.caches]
    close_plain = client.close

    def close() -> None:
        for driver in drivers:
            driver.stop()
        close_plain()

    if drivers:
        client.close = close
    for driver in drivers:
        driver.start()


def _attach_aetcd(client: Any, calls: AsyncCalls, batch_rpc: Any, tls: Any) -> None:
    """aetcd calls connect() before each request, and makes new stubs after close()."""
    connect_plain, close_plain, connecting, wrapped = client.connect, client.close, asyncio.Lock(), object()
    drivers: list[Any] = [cache._driver for cache in calls.caches]

    async def connect() -> None:
        nonlocal wrapped
        if client.kvstub is wrapped:
            return
        if tls is None:
            await connect_plain()
        elif not client._connected.is_set():
            await asyncio.wait_for(connecting.acquire(), client._connect_wait_timeout)
            try:
                await _connect_with_tls(client, tls)
            finally:
                connecting.release()
        if client.kvstub is not wrapped:
            if batch_rpc:
                calls.batcher = Batcher(batch_rpc, calls.session, client.kvstub.Range, client.kvstub.Txn)
            _wrap_stubs(client, client._watcher._watchstub, calls)
            raise_cancellations_in_aetcd(client._watcher)
            wrapped = client.kvstub
            for driver in drivers:
                driver.start()

    async def stop() -> None:
        batcher, calls.batcher = calls.batcher, None
        if tasks := [task for part in (*drivers, batcher) if part for task in part.stop()]:
            await asyncio.wait(tasks)

    async def close() -> None:
        try:
            await stop()
        finally:
            await close_plain()
        await stop()  # aetcd's close() waits for a connect() in progress, which starts everything.

    client.connect = connect
    if drivers or batch_rpc:
        client.close = close


async def _connect_with_tls(client: Any, tls: Any) -> None:
    """Sets up what aetcd's connect() would, on a secure channel."""
    if client._connected.is_set():  # another task was first
        return
    import grpc
    from aetcd import exceptions, rpc, watcher

    channel = grpc.aio.secure_channel(f"{client._host}:{client._port}", tls, options=tuple(client._options.items()))
    client.auth_stub = rpc.AuthStub(channel)
    try:
        if client._username is not None:
            login = rpc.AuthenticateRequest(name=client._username, password=client._password)
            client.metadata = (("token", (await client.auth_stub.Authenticate(login, timeout=client._timeout)).token),)
    except BaseException as error:
        await channel.close()
        if isinstance(error, grpc.aio.AioRpcError):
            if error.code() == grpc.StatusCode.DEADLINE_EXCEEDED:
                raise exceptions.ConnectionTimeoutError(
                    f"{error.details()}; the login did not complete, and needs a quorum of voters") from error
            exceptions._handle_exception(error)  # raises aetcd's exception for the code
        raise
    client.channel = channel
    client.kvstub, client.leasestub = rpc.KVStub(channel), rpc.LeaseStub(channel)
    client.clusterstub, client.maintenancestub = rpc.ClusterStub(channel), rpc.MaintenanceStub(channel)
    client._watcher = watcher.Watcher(rpc.WatchStub(channel), timeout=client._timeout, metadata=client.metadata)
    client._connected.set()
