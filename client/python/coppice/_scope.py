"""Decides which blocks apply to a read.

A block normally lives in a context variable, which tasks inherit. A block in a generator is also
registered under that generator's frame, and applies in full only while the frame is on the call stack. Otherwise it
can only make reads stricter.
"""

import contextlib
import contextvars
import dataclasses
import sys
import threading
import weakref
from collections.abc import Iterator
from types import FrameType

from ._generators import current_task, find_holder, stack

CONSISTENCY = "coppice-consistency"
MAX_STALENESS = "coppice-max-staleness"

Metadata = tuple[tuple[str, str], ...]

LINEARIZABLE: Metadata = ((CONSISTENCY, "linearizable"),)
SERIALIZABLE: Metadata = ((CONSISTENCY, "serializable"),)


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
    """Scope is the effect of one block, or the combined effect of nested ones."""

    choice: Metadata = ()
    in_session: bool = True
    recorders: tuple[Reads, ...] = ()

    def nest(self, inner: "Scope") -> "Scope":
        return Scope(inner.choice or self.choice, inner.in_session and self.in_session,
                     self.recorders + inner.recorders)

    def nest_in_doubt(self, inner: "Scope") -> "Scope":
        """Returns a scope that is as strict as this one, with and without `inner`."""
        if inner.choice in ((), SERIALIZABLE):
            return self
        # A server applies the strictest of repeated values. Without a choice, the listener's default is unknown.
        both = tuple(dict.fromkeys(self.choice + inner.choice)) if self.choice else LINEARIZABLE
        return dataclasses.replace(self, choice=both)


@dataclasses.dataclass(eq=False)
class _Entry:
    """_Entry is one execution of a block."""

    scope: Scope
    home: "weakref.ref[object]"  # the task or thread that entered it
    generator: FrameType | None  # that may yield inside it; None after the block has ended
    leaks: bool  # Code outside the block may find it in its context.
    within: "tuple[_Entry, ...]" = ()  # the blocks of running generators that enclose it


_ENTRIES = contextvars.ContextVar[tuple[_Entry, ...]]("coppice", default=())
_BY_GENERATOR: dict[FrameType, tuple[_Entry, ...]] = {}


def _home() -> object:
    return current_task() or threading.current_thread()


def _of_running_generators() -> tuple[_Entry, ...]:
    """Returns the outermost block first."""
    frames = reversed(list(stack(sys._getframe(1)))) if _BY_GENERATOR else ()
    return tuple(entry for frame in frames for entry in _BY_GENERATOR.get(frame, ()))


def current_scope() -> Scope:
    running = _of_running_generators()
    scope, applied = Scope(), set()
    for entry in _ENTRIES.get():
        if not entry.leaks:
            for each in (*entry.within, entry):
                scope = scope if each in applied else scope.nest(each.scope)
                applied.add(each)
        elif entry not in running:
            # The caller may rely on an open block, and nothing tells whether another task was created inside it.
            if entry.generator or entry.home() is not _home():
                scope = scope.nest_in_doubt(entry.scope)
    for entry in running:
        scope = scope if entry in applied else scope.nest(entry.scope)
    return scope


@contextlib.contextmanager
def block(choice: Metadata = (), in_session: bool = True) -> Iterator[Reads]:
    reads = Reads()
    entry, token = _enter(Scope(choice, in_session, (reads,)))
    try:
        yield reads
    finally:
        _leave(entry, token)


def _enter(scope: Scope) -> tuple[_Entry, contextvars.Token[tuple[_Entry, ...]]]:
    generator = find_holder(sys._getframe(1))
    home = _home()
    entry = _Entry(scope, weakref.ref(home), generator, leaks=bool(generator))
    if generator:
        _BY_GENERATOR[generator] = (*_BY_GENERATOR.get(generator, ()), entry)
    else:
        entry.within = _of_running_generators()
    # Blocks that ended in another context could not remove themselves from this one.
    kept = [each for each in _ENTRIES.get() if not each.leaks or each.generator or each.home() is not home]
    return entry, _ENTRIES.set((*kept, entry))


def _leave(entry: _Entry, token: contextvars.Token[tuple[_Entry, ...]]) -> None:
    """Blocks can end in any order, and in any thread or context."""
    if generator := entry.generator:
        entry.generator = None
        if others := tuple(each for each in _BY_GENERATOR.pop(generator, ()) if each is not entry):
            _BY_GENERATOR[generator] = others
    remaining = tuple(each for each in _ENTRIES.get() if each is not entry)
    try:
        _ENTRIES.reset(token)
    except ValueError:  # The block began in another context, which keeps it.
        entry.leaks = True
    _ENTRIES.set(remaining)
