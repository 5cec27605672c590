"""Lists a prefix in pages, at one revision."""

import math
from typing import Any

from ._contents import Contents
from ._ranges import Prefix

_FIRST_PAGE_KEYS = 256
_PAGE_KEYS_MAX = 4096  # An event loop is blocked while it stores a page.
_PAGE_BYTES = 1 << 20  # gRPC's clients accept 4 MiB by default.


class Listing:
    """Listing collects the pages of one list, and the watch's responses that arrive meanwhile.

    It lists the revision after which the watch starts. A later one could have writes that a rollback removes before the
    watch's node has seen them, and that node would not end the stream.
    """

    def __init__(self, rpc: Any, prefix: Prefix, revision: int, may_be_etcd: bool) -> None:
        self._rpc, self._key, self._end = rpc, prefix.key, prefix.end
        self._page_keys = _FIRST_PAGE_KEYS
        self._deferred_bytes = 0
        self.revision = revision
        self.contents = Contents(rpc, may_be_etcd)
        self.deferred: list[Any] = []
        self.refusals = 0  # of the current page
        self.repeat_at = math.inf  # when to request that page again

    def size(self) -> int:
        return self.contents.bytes + self._deferred_bytes

    def request(self) -> Any:
        return self._rpc.RangeRequest(key=self._key, range_end=self._end, limit=self._page_keys, revision=self.revision)

    def add(self, page: Any) -> bool:
        """Returns whether the list is complete."""
        before, self.refusals = self.contents.bytes, 0
        for kv in page.kvs:
            self.contents.put(kv)
        if page.kvs:
            self._key = page.kvs[-1].key + b"\0"
            fitting = len(page.kvs) * _PAGE_BYTES // max(self.contents.bytes - before, 1)
            self._page_keys = max(1, min(fitting, 4 * self._page_keys, _PAGE_KEYS_MAX))
        return not page.more

    def shrink(self) -> bool:
        """Returns whether a page that was too large can be requested with fewer keys."""
        before, self._page_keys = self._page_keys, max(1, self._page_keys // 8)
        return before > 1

    def postpone(self, until: float) -> None:
        """Notes that the server has refused a page. It may lack the memory for it, so the next is smaller."""
        self.refusals += 1
        self.repeat_at, self._page_keys = until, max(1, self._page_keys // 2)

    def defer(self, response: Any) -> None:
        self.deferred.append(response)
        self._deferred_bytes += response.ByteSize()
