"""Gives python-etcd3 read-your-writes and monotonic reads on Coppice. Copy this file into your program.

Prefer the package in client/python. It also supports aetcd, chooses consistencies, and keeps its session with etcd.
See docs/using/clients.md.
"""

import threading
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import grpc
from etcd3 import etcdrpc, watch


def _values(details: Any, key: str) -> list[str]:
    """Returns the list that a server reads from both spellings of a key."""
    return [word for name, value in details.metadata or () if name.replace("_", "-") == key
            for word in value.replace(",", " ").split()]


class Session(grpc.UnaryUnaryClientInterceptor, grpc.StreamStreamClientInterceptor):  # type: ignore[misc]
    """Session tracks the highest revision of all responses, and sends it as coppice-min-revision.

    Threads and clients can share it. It stays bound to the first cluster that answers, so reads from a restored
    cluster fail with FAILED_PRECONDITION. It serves blocking calls and plain iteration, as python-etcd3 uses them.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._cluster = 0
        self._revision = 0

    def attach(self, client: Any) -> Any:
        """Routes a new client's key, lease and watch calls through this session, and returns the client."""
        channel = grpc.intercept_channel(client.channel, self)
        client.kvstub = etcdrpc.KVStub(channel)
        client.leasestub = etcdrpc.LeaseStub(channel)
        client.watcher = watch.Watcher(etcdrpc.WatchStub(channel), timeout=client.timeout,
                                       call_credentials=client.call_credentials, metadata=client.metadata)
        return client

    def intercept_unary_unary(self, continuation: Any, details: Any, request: Any) -> Any:
        with self._lock:
            cluster, revision = self._cluster, self._revision
        is_kv = details.method.startswith("/etcdserverpb.KV/")
        if is_kv and "bounded" in _values(details, "coppice-consistency") \
                and not _values(details, "coppice-max-staleness"):
            # Beside the minimum revision, a server would accept this and serve data of any age.
            raise ValueError("a bounded read needs coppice-max-staleness")
        if is_kv and revision:
            # gRPC takes the fields that are missing here from the original call.
            details = SimpleNamespace(
                metadata=(*(details.metadata or ()), ("coppice-min-revision", f"{cluster:x}/{revision}")))
        call = continuation(details, request)
        if call.exception() is None:
            self._observe(call.result())
        return call

    def intercept_stream_stream(self, continuation: Any, details: Any, requests: Any) -> Iterator[Any]:
        return map(self._observe, continuation(details, requests))

    def _observe(self, response: Any) -> Any:
        with self._lock:
            self._cluster = self._cluster or response.header.cluster_id
            if response.header.cluster_id == self._cluster:
                self._revision = max(self._revision, response.header.revision)
        return response
