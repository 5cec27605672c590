"""Calls coppice.Admin/RevisionAt over the channel of an etcd3 or aetcd client."""

from datetime import datetime, timedelta, timezone
from typing import Any

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


def revision_at(client: Any, time: datetime) -> Any:
    """Returns the revision that the store had at `time`, which needs a time zone. With aetcd, await the result.

    The call is linearizable, and its answer never changes. It raises grpc.RpcError: OUT_OF_RANGE if the time is
    compacted or in the future, FAILED_PRECONDITION if the writes around it have no stamps, and UNIMPLEMENTED on etcd.
    """
    if time.utcoffset() is None or time <= _EPOCH:
        raise ValueError("the time needs a time zone, and must be after 1970")
    microseconds = (time - _EPOCH) // timedelta(microseconds=1)
    if hasattr(client, "connect"):
        return _async_revision_at(client, microseconds)
    return _method(client)(microseconds, timeout=client.timeout, credentials=client.call_credentials,
                           metadata=client.metadata)


async def _async_revision_at(client: Any, microseconds: int) -> Any:
    await client.connect()
    return await _method(client)(microseconds, timeout=client._timeout, metadata=client.metadata)


def _method(client: Any) -> Any:
    """Both messages are an int64 in field 1, like the one in protobuf's own wrappers."""
    from google.protobuf.wrappers_pb2 import Int64Value  # type: ignore[import]

    return client.channel.unary_unary("/coppice.Admin/RevisionAt",
                                      lambda microseconds: Int64Value(value=microseconds).SerializeToString(),
                                      lambda response: Int64Value.FromString(response).value)
