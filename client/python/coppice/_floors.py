"""Decides which revision a cache must have reached, given what its session has written, read and watched."""

from collections.abc import Callable, Iterator
from typing import Any

from ._ranges import Prefix

Seen = tuple[bytes, bytes, int]  # a range's key and end, and the revision at which the session has seen it

EVERY_KEY = b"", b"\0"


class Floor:
    """Floor connects a cache to its session. The session writes `revision` under its lock, and the cache `held`."""

    def __init__(self, prefix: Prefix, wake: Callable[[], None]) -> None:
        self.prefix = prefix
        self.wake = wake  # asks the cache to catch up; any thread may call it
        self.revision = 0  # The cache serves none of the session's reads below this.
        self.held = 0  # the cache's revision
        self.lost = False  # A write has shown that the cluster lacks the cache's revision.


def seen_in(request: Any, response: Any, revision: int) -> Iterator[Seen]:
    """Yields what a unary call has shown. `revision` is that of the outermost header."""
    kind = request.DESCRIPTOR.name
    if kind == "RangeRequest":
        # The header moves with every key, so it would let each miss cause the next.
        exists = not request.range_end and response.kvs
        yield request.key, request.range_end, response.kvs[0].mod_revision if exists else revision
    elif kind == "PutRequest":
        yield request.key, b"", revision
    elif kind == "DeleteRangeRequest":
        yield request.key, request.range_end, revision
    elif kind == "TxnRequest":
        for compare in request.compare:
            yield compare.key, getattr(compare, "range_end", b""), revision
        for op, result in zip(request.success if response.succeeded else request.failure, response.responses):
            if name := op.WhichOneof("request"):
                yield from seen_in(getattr(op, name), getattr(result, name.replace("request", "response")), revision)
    elif kind == "LeaseTimeToLiveRequest":
        for key in response.keys:
            yield key, b"", revision
    else:  # A revoked lease can have had any key.
        yield *EVERY_KEY, revision


def seen_in_watch(response: Any, created: Any) -> Iterator[Seen]:
    """Yields what a watch's response has shown. `created` is the request that it confirms, or None."""
    if created is not None:
        # A read after a watch's creation must reach its start, or a change could fall between them.
        yield created.key, created.range_end, response.header.revision
    if response.compact_revision:  # The program will read again, and watch from that read's revision.
        yield *EVERY_KEY, min(response.compact_revision, response.header.revision or response.compact_revision)
    for event in response.events:
        yield event.kv.key, b"", event.kv.mod_revision
