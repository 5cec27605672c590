"""The `with` blocks that choose a consistency and record how reads were served."""

import contextlib
import contextvars
import dataclasses
import math
import warnings
from collections.abc import Iterator
from datetime import timedelta

CONSISTENCY = "coppice-consistency"
MAX_STALENESS = "coppice-max-staleness"
UNLIKELY_SECONDS = 100  # a plain number from here on was probably meant as milliseconds

Metadata = tuple[tuple[str, str], ...]


@dataclasses.dataclass(frozen=True)
class Served:
    """Served describes how a read was served."""

    by: str  # the hexadecimal ID of the node that had the data
    consistency: str | None  # None for etcd
    staleness: float  # an upper bound on the data's age in seconds; math.inf if the server reported none


@dataclasses.dataclass
class Reads:
    """Reads is the value of a `with` block. It describes the block's last successful read."""

    served: Served | None = None  # None until one has succeeded


@dataclasses.dataclass(frozen=True)
class Scope:
    """Scope is the combined effect of the enclosing blocks."""

    choice: Metadata = ()
    in_session: bool = True
    recorders: tuple[Reads, ...] = ()


SCOPE = contextvars.ContextVar("coppice", default=Scope())


@contextlib.contextmanager
def _block(choice: Metadata = (), in_session: bool = True) -> Iterator[Reads]:
    outer, reads = SCOPE.get(), Reads()
    token = SCOPE.set(Scope(choice or outer.choice, in_session and outer.in_session, (*outer.recorders, reads)))
    try:
        yield reads
    finally:
        SCOPE.reset(token)


def linearizable() -> contextlib.AbstractContextManager[Reads]:
    """Reads see every write acknowledged before they began."""
    return _block(((CONSISTENCY, "linearizable"),))


def leased() -> contextlib.AbstractContextManager[Reads]:
    """Reads see the same keys and values as linearizable ones, and under a marked prefix without asking the leader."""
    return _block(((CONSISTENCY, "leased"),))


def bounded(max_staleness: float | timedelta) -> contextlib.AbstractContextManager[Reads]:
    """Reads see every write acknowledged more than `max_staleness`, in seconds, before they began."""
    seconds = max_staleness.total_seconds() if isinstance(max_staleness, timedelta) else max_staleness
    if not isinstance(seconds, (int, float)) or not 0 <= seconds < math.inf:
        raise ValueError(f"max_staleness must be finite, non-negative seconds or a timedelta, not {max_staleness!r}")
    if seconds >= UNLIKELY_SECONDS and not isinstance(max_staleness, timedelta):
        warnings.warn(f"bounded({seconds}) means {seconds} seconds; write {seconds / 1000} for milliseconds, "
                      f"or timedelta(seconds={seconds}) if you mean it", stacklevel=2)
    return _block(((CONSISTENCY, "bounded"), (MAX_STALENESS, f"{round(seconds * 1e6)}us")))


def serializable() -> contextlib.AbstractContextManager[Reads]:
    """Reads accept data of any age that satisfies the session."""
    return _block(((CONSISTENCY, "serializable"),))


def record() -> contextlib.AbstractContextManager[Reads]:
    """Only records how reads are served, and leaves their consistency as it is."""
    return _block()


def without_session() -> contextlib.AbstractContextManager[Reads]:
    """Reads do not wait for the session's revision, so they can miss own writes. They still advance the session."""
    return _block(in_session=False)
