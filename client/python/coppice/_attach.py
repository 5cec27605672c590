"""Routes the calls of an etcd3 or aetcd client through a session, by wrapping the methods of its gRPC stubs.

Neither library accepts interceptors, so this file uses private attributes of theirs. pyproject.toml limits it to
the releases that have them.
"""

import asyncio
import functools
import time
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, TypeVar

from ._scope import Metadata
from ._session import Read, Session, ranges_of, touches_keys
from ._watches import raise_cancellations_in_aetcd, raise_cancellations_in_etcd3

Client = TypeVar("Client")


def attach(client: Client, session: Session | None = None, *, tls: Any = None) -> Client:
    """Adds consistencies and a session to an aetcd.Client or an etcd3 client, and returns that client.

    Call it before the client's first watch. Without `session`, the client gets a new one.
    aetcd has no TLS of its own: pass `tls`, a grpc.ChannelCredentials, before the client connects.
    """
    target: Any = client
    if hasattr(target, "coppice_session"):
        raise ValueError("this client is already attached")
    session = session or Session()
    if hasattr(target, "_watcher") and hasattr(target, "connect"):
        _attach_aetcd(target, session, tls)
    elif hasattr(getattr(target, "watcher", None), "_watch_stub"):
        if tls is not None:
            raise ValueError("tls is only for aetcd; give etcd3.client() its ca_cert, cert_cert and cert_key")
        _wrap_stubs(target, target.watcher._watch_stub, session, _unary, _stream)
        raise_cancellations_in_etcd3(target.watcher)
    else:
        raise TypeError(f"expected a client of aetcd or etcd3, not {type(client).__name__}")
    target.coppice_session = session
    return client


def _wrap_stubs(client: Any, watch_stub: Any, session: Session, unary: Callable[..., Any],
                stream: Callable[..., Any]) -> None:
    for wrapper, stub, names in (
            (unary, client.kvstub, ("Range", "Put", "DeleteRange", "Txn")),
            (unary, client.leasestub, ("LeaseRevoke", "LeaseTimeToLive")),
            (stream, watch_stub, ("Watch",))):
        for name in names:
            setattr(stub, name, functools.partial(wrapper, session, getattr(stub, name)))


def _observed(session: Session, response: Any) -> Any:
    return session.observe(response) if touches_keys(response) else response


def _time_left(timeout: float | None, begun: float) -> float | None:
    return None if timeout is None else timeout - (time.monotonic() - begun)


def _unary(session: Session, method: Any, request: Any, timeout: float | None = None,
           metadata: Metadata | None = None, **options: Any) -> Any:
    if ranges_of(request) is None:
        return _observed(session, method(request, timeout=timeout, metadata=metadata, **options))
    read, begun = Read(session, request, tuple(metadata or ())), time.monotonic()
    while True:
        try:
            response, call = method.with_call(read.request, timeout=_time_left(timeout, begun), metadata=read.metadata,
                                              **options)
        except Exception as error:
            if read.follow(error):
                continue
            raise
        if read.accept(response, tuple(call.trailing_metadata() or ())):
            return response


def _stream(session: Session, method: Any, *arguments: Any, **options: Any) -> Iterator[Any]:
    return map(functools.partial(_observed, session), method(*arguments, **options))


async def _async_unary(session: Session, method: Any, request: Any, timeout: float | None = None,
                       metadata: Metadata | None = None, **options: Any) -> Any:
    if ranges_of(request) is None:
        return _observed(session, await method(request, timeout=timeout, metadata=metadata, **options))
    read, begun = Read(session, request, tuple(metadata or ())), time.monotonic()
    while True:
        call = method(read.request, timeout=_time_left(timeout, begun), metadata=read.metadata, **options)
        try:
            response = await call
        except Exception as error:
            if read.follow(error):
                continue
            raise
        if read.accept(response, tuple(await call.trailing_metadata() or ())):
            return response


async def _async_stream(session: Session, method: Any, *arguments: Any, **options: Any) -> AsyncIterator[Any]:
    async for response in method(*arguments, **options):
        yield _observed(session, response)


def _attach_aetcd(client: Any, session: Session, tls: Any) -> None:
    """aetcd calls connect() before each request, and makes new stubs after close()."""
    if tls is not None and client.channel is not None:
        raise ValueError("this client has already connected without TLS")
    connect_plain, connecting, wrapped = client.connect, asyncio.Lock(), None

    async def connect() -> None:
        nonlocal wrapped
        if tls is None:
            await connect_plain()
        elif not client._connected.is_set():
            await asyncio.wait_for(connecting.acquire(), client._connect_wait_timeout)
            try:
                await _connect_with_tls(client, tls)
            finally:
                connecting.release()
        if client.kvstub is not wrapped:
            _wrap_stubs(client, client._watcher._watchstub, session, _async_unary, _async_stream)
            raise_cancellations_in_aetcd(client._watcher)
            wrapped = client.kvstub

    client.connect = connect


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
