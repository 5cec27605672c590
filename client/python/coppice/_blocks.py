"""The `with` blocks that choose a consistency and record how reads were served."""

import contextlib
import functools
import math
import warnings
from datetime import timedelta

from ._scope import CONSISTENCY, LINEARIZABLE, MAX_STALENESS, SERIALIZABLE, Block, Metadata, Reads

UNLIKELY_SECONDS = 100  # a plain number from here on was probably meant as milliseconds


def linearizable() -> contextlib.AbstractContextManager[Reads]:
    """Reads see every write acknowledged before they began."""
    return Block(LINEARIZABLE)


def leased() -> contextlib.AbstractContextManager[Reads]:
    """Reads see the same keys and values as linearizable ones, and under a marked prefix without asking the leader."""
    return Block(((CONSISTENCY, "leased"),))


def bounded(max_staleness: float | timedelta) -> contextlib.AbstractContextManager[Reads]:
    """Reads see every write acknowledged more than `max_staleness`, in seconds, before they began."""
    seconds = max_staleness.total_seconds() if isinstance(max_staleness, timedelta) else max_staleness
    if not isinstance(seconds, (int, float)) or not 0 <= seconds < math.inf:
        raise ValueError(f"max_staleness must be finite, non-negative seconds or a timedelta, not {max_staleness!r}")
    if seconds >= UNLIKELY_SECONDS and not isinstance(max_staleness, timedelta):
        warnings.warn(f"bounded({seconds}) means {seconds} seconds; write {seconds / 1000} for milliseconds, "
                      f"or timedelta(seconds={seconds}) if you mean it", stacklevel=2)
    return Block(_bounded_choice(seconds))


@functools.lru_cache(maxsize=64)
def _bounded_choice(seconds: float) -> Metadata:
    return (CONSISTENCY, "bounded"), (MAX_STALENESS, f"{round(seconds * 1e6)}us")


def serializable() -> contextlib.AbstractContextManager[Reads]:
    """Reads accept data of any age that satisfies the session."""
    return Block(SERIALIZABLE)


def record() -> contextlib.AbstractContextManager[Reads]:
    """Only records how reads are served, and leaves their consistency as it is."""
    return Block()


def without_session() -> contextlib.AbstractContextManager[Reads]:
    """Reads do not wait for the session's revision, so they can miss own writes. They still advance the session."""
    return Block(in_session=False)
