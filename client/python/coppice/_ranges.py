"""Key ranges, and the reads that decide who owns a lock."""

import re
from typing import Any

_NO_END = b"\0"  # as a range's end, it means every key from the first on
_LEASE_SUFFIX = re.compile(rb"/[1-9a-f][0-9a-f]{13,15}\Z")


class Prefix:
    """Prefix is the range of the keys that begin with `text`. An empty `end` argument means a single key."""

    def __init__(self, text: bytes) -> None:
        self.text = text
        self.key = text or b"\0"
        stem = text.rstrip(b"\xff")
        self.end = stem[:-1] + bytes([stem[-1] + 1]) if stem else _NO_END

    def covers(self, key: bytes, end: bytes) -> bool:
        """Whether the range is well-formed and lies within the prefix."""
        if not key or not key.startswith(self.text):
            return False
        if self.end == _NO_END:
            return not end or end == _NO_END or key < end
        return not end or key < end <= self.end

    def overlaps(self, key: bytes, end: bytes) -> bool:
        return key.startswith(self.text) or key < self.text and (end == _NO_END or end > self.text)


def is_lock_key(key: bytes) -> bool:
    return key.startswith(b"/locks/") or len(key) > 14 and _LEASE_SUFFIX.search(key, len(key) - 17) is not None


def decides_ownership(request: Any) -> bool:
    """Whether a server treats a range of several keys as a lock's read (common/api/wire/ownership.cc)."""
    older_only = bool(request.max_mod_revision or request.max_create_revision)
    if request.sort_target == request.CREATE:
        return older_only or request.limit == 1
    return older_only and request.sort_target == request.MOD
