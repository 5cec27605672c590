"""Interprets a read's metadata as a server would (common/api/metadata.cc)."""

import functools
import math
import re
from typing import Any

from ._scope import CONSISTENCY, MAX_STALENESS, Metadata

MIN_REVISION = "coppice-min-revision"

_DURATION = re.compile(r"([0-9]{1,15})(us|ms|s)")
_PER_SECOND = {"us": 1e6, "ms": 1e3, "s": 1.0}
_MINIMUM = re.compile(r"(?:([1-9a-f][0-9a-f]{0,15})/)?([0-9]{1,18})")


def seconds(duration: str) -> float:
    """Returns math.inf for anything but a whole number of us, ms or s."""
    found = _DURATION.fullmatch(duration)
    return int(found[1]) / _PER_SECOND[found[2]] if found else math.inf


def _values(metadata: Metadata, key: str) -> list[str]:
    """Returns the list that a server reads from both spellings of a key."""
    return [word for name, value in metadata if name.replace("_", "-") == key
            for word in value.replace(",", " ").split()]


def _without(metadata: Metadata, *keys: str) -> Metadata:
    return tuple(pair for pair in metadata if pair[0].replace("_", "-") not in keys)


class Terms:
    """Terms is what a call's metadata and its blocks' choice ask of a read. It is immutable, and shared by reads."""

    def __init__(self, metadata: Metadata, choice: Metadata) -> None:
        # A choice replaces the client's own, and keeps the rest, such as the login token.
        self.metadata = (*_without(metadata, CONSISTENCY, MAX_STALENESS), *choice) if choice else metadata
        self.identity = _without(metadata, CONSISTENCY, MAX_STALENESS, MIN_REVISION)
        consistencies = set(_values(self.metadata, CONSISTENCY))
        bounds = [seconds(each) for each in _values(self.metadata, MAX_STALENESS)]
        if "bounded" in consistencies and not bounds:
            # Beside the minimum revision, a server would accept this and serve data of any age.
            raise ValueError("a bounded read needs a maximum staleness; use coppice.bounded()")
        self.chosen = bool(consistencies)
        self.strict = bool(consistencies - {"serializable"})
        self.leased = "leased" in consistencies
        minima = [_MINIMUM.fullmatch(each) for each in _values(metadata, MIN_REVISION)]
        self.min_revision = max((int(found[2]) for found in minima if found), default=0)
        self.clusters = {int(found[1], 16) for found in minima if found and found[1]}
        # Only a server can judge metadata that is unknown or may be invalid.
        understood = (all(minima) and math.inf not in bounds and bool(bounds) == ("bounded" in consistencies)
                      and not any(name.startswith("coppice-") for name, _ in self.identity))
        # The greatest age of a cache that may answer, or None. Unless `chosen`, the request must be serializable too.
        self.bound = min(bounds, default=math.inf) if understood and consistencies <= {"bounded", "serializable"} \
            else None


_remembered = functools.lru_cache(maxsize=256)(Terms)


def terms_of(metadata: Any, choice: Metadata = ()) -> Terms:
    try:
        return _remembered(tuple(metadata) if metadata else (), choice)
    except TypeError:  # gRPC also accepts lists as pairs.
        return _remembered(tuple((name, value) for name, value in metadata), choice)
