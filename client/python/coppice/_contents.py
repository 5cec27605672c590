"""The keys that a cache holds, and a server's answer to a range over them."""

import bisect
import operator
from typing import Any

_OVERHEAD_BYTES = 128  # of a key's Python objects and its entries in the index
_REBUILD_KEYS = 512  # Removing so many keys from the index one by one costs about as much as rebuilding it.
_SORT_FIELDS = dict(enumerate(("key", "version", "create_revision", "mod_revision", "value")))  # by SortTarget


class Contents:
    """Contents holds each key as a serialized RangeResponse.

    Parsing concatenated messages merges them, which gives every caller a copy. A parsed key would also keep the whole
    response in which it arrived in memory.
    """

    def __init__(self, rpc: Any, may_be_etcd: bool) -> None:
        self._may_be_etcd = may_be_etcd
        self._response = rpc.RangeResponse
        self._one = rpc.RangeResponse(count=1).SerializeToString()
        self._entries: dict[bytes, bytes] = {}
        self._keys: list[bytes] = []  # sorted
        self.bytes = 0

    def put(self, kv: Any) -> None:
        key, entry = kv.key, self._response(kvs=[kv]).SerializeToString()
        if old := self._entries.get(key):
            self.bytes -= len(old)
        else:
            bisect.insort(self._keys, key)
            self.bytes += len(key) + _OVERHEAD_BYTES
        self._entries[key] = entry
        self.bytes += len(entry)

    def delete(self, keys: list[bytes]) -> None:
        rebuilds = len(keys) >= _REBUILD_KEYS
        for key in keys:
            if old := self._entries.pop(key, None):
                self.bytes -= len(old) + len(key) + _OVERHEAD_BYTES
                if not rebuilds:
                    del self._keys[bisect.bisect_left(self._keys, key)]
        if rebuilds:
            self._keys = [key for key in self._keys if key in self._entries]

    def answer(self, request: Any, key: bytes, header: bytes) -> Any:
        """Returns the response to a range from `key`, or None if a server must answer. `header` is serialized."""
        if len(request.ListFields()) == 1 + request.serializable:  # It has a key and no options.
            entry = self._entries.get(key)
            return self._response.FromString(header + entry + self._one if entry else header)
        if not _is_portable(request):
            return None
        first = bisect.bisect_left(self._keys, key)
        end = request.range_end or key + b"\0"
        last = len(self._keys) if end == b"\0" else bisect.bisect_left(self._keys, end)
        response = self._response.FromString(header)
        response.count = last - first
        return response if request.count_only or self._fill(response, request, first, last) else None

    def _fill(self, response: Any, request: Any, first: int, last: int) -> bool:
        """Returns False if the server's answer could differ.

        etcd's sort is not stable, and since 3.7 etcd omits leases with `keys_only`.
        """
        selects = (request.sort_target or request.sort_order == request.DESCEND or request.min_mod_revision
                   or request.max_mod_revision or request.min_create_revision or request.max_create_revision)
        if request.limit and not selects:
            last = min(last, first + request.limit + 1)
        entries = b"".join([self._entries[key] for key in self._keys[first:last]])
        if selects:
            kvs = [kv for kv in self._response.FromString(entries).kvs if _passes(request, kv)]
            field = operator.attrgetter(_SORT_FIELDS[request.sort_target])
            if self._may_be_etcd and len(set(map(field, kvs))) < len(kvs):
                return False
            kvs.sort(key=field, reverse=request.sort_order == request.DESCEND)
            response.kvs.extend(kvs)
        else:
            response.MergeFromString(entries)
        if 0 < request.limit < len(response.kvs):
            response.more = True
            del response.kvs[request.limit:]
        if request.keys_only:
            for kv in response.kvs:
                if kv.lease and self._may_be_etcd:
                    return False
                kv.ClearField("value")
        return True


def _is_portable(request: Any) -> bool:
    """Whether the options are valid, and have a meaning that does not depend on the server."""
    if request.revision or request.limit < 0 or request.sort_target not in _SORT_FIELDS:
        return False
    if request.sort_order == request.NONE:
        return not (request.limit and request.sort_target)  # Servers apply such a limit before they sort.
    return request.sort_order in (request.ASCEND, request.DESCEND)


def _passes(request: Any, kv: Any) -> bool:
    return all((not low or low <= revision) and (not high or revision <= high) for low, revision, high in (
        (request.min_mod_revision, kv.mod_revision, request.max_mod_revision),
        (request.min_create_revision, kv.create_revision, request.max_create_revision)))
