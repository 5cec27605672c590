"""What passes between a cache's core and its driver."""

import dataclasses
from typing import Any

from ._scope import Metadata


@dataclasses.dataclass(frozen=True, eq=False)
class Open:
    """Open is the effect of opening a Watch stream, and sending `request` on it."""

    request: Any
    metadata: Metadata


@dataclasses.dataclass(frozen=True)
class Send:
    """Send is the effect of sending a further request on the stream."""

    request: Any


@dataclasses.dataclass(frozen=True, eq=False)
class Call:
    """Call is the effect of calling Range. At most one call is outstanding."""

    request: Any
    metadata: Metadata
    timeout: float


class Close:
    """Close is the effect of canceling the stream and the call."""


@dataclasses.dataclass(frozen=True)
class Change:
    """Change describes one revision under a cache's prefix, or the replacement of all its contents."""

    revision: int  # 0 if the cache was emptied
    events: tuple[Any, ...]  # as the library's own watches deliver them; none if `reloaded`
    reloaded: bool


@dataclasses.dataclass(frozen=True)
class Failure:
    """Failure is the status with which a stream or a call has ended."""

    code: str  # the name of a grpc.StatusCode
    message: str


Effect = Open | Send | Call | Close | Change
