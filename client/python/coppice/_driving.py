"""What the drivers of aetcd's and etcd3's caches share.

A driver performs a cache's effects with gRPC stubs of its own, whose calls do not advance the session. The libraries'
watches cannot request progress, and aetcd's split a revision into single events. One task or thread steps the core and
runs the callbacks, and the others pass it outcomes through a bounded inbox.
"""

from typing import Any

from ._cache import Input, clock
from ._effects import Call, Failure, Open

INBOX_MAX = 4
OUTBOX_MAX = 2  # Further progress requests are dropped while a stream is blocked; the core repeats them.

_SLEEP_MAX_S = 1.0  # Timers stop during system sleep, unlike clock().


def delay_until(deadline: float) -> float:
    return min(max(deadline - clock(), 0), _SLEEP_MAX_S)


def history_in(metadata: Any) -> str | None:
    return next((value for name, value in metadata or () if name == "coppice-history"), None)


def received(effect: Open, response: Any, history: str | None) -> Input:
    return lambda core, now: core.received(now, effect, response, history)


def ended(effect: Open, error: Any) -> Input:
    """`error` is None if the server has ended the stream without one."""
    history = history_in(error.trailing_metadata()) if hasattr(error, "trailing_metadata") else None
    return lambda core, now: core.ended(now, effect, _failure(error), history)


def answered(effect: Call, response: Any) -> Input:
    return lambda core, now: core.answered(now, effect, response)


def failed(effect: Call, error: Exception) -> Input:
    return lambda core, now: core.failed(now, effect, _failure(error))


def _failure(error: Any) -> Failure:
    if hasattr(error, "code") and hasattr(error, "details"):
        return Failure(error.code().name, error.details() or error.code().name)
    return Failure("UNAVAILABLE", repr(error) if error else "the server ended the stream")
