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
    consistency: str | None  # None for etcd, and "cache" for a read from memory
    staleness: float  # an upper bound on the data's age in seconds; math.inf if the server reported none


@dataclasses.dataclass
class Reads:
    """Reads is the value of a `with` block. It describes the block's last successful read."""

    served: Served | None = None  # None until one has succeeded


@dataclasses.dataclass(slots=True)
class Scope:
    """Scope is the effect of one block, or the combined effect of nested ones. Nothing changes it."""

    choice: Metadata = ()
    in_session: bool = True
    recorders: tuple[Reads, ...] = ()

    def record(self, served: Served) -> None:
        for reads in self.recorders:
            reads.served = served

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


class Block(contextlib.ContextDecorator):
    """Block applies a choice for one `with`, or for each call of a function that it decorates."""

    home: "weakref.ref[object] | None" = None  # the task or thread that entered it
    generator: FrameType | None = None  # that may yield inside it; None after the block has ended
    leaks = False  # Code outside the block may find it in its context.
    within: "tuple[Block, ...]" = ()  # the blocks of running generators that enclose it

    def __init__(self, choice: Metadata = (), in_session: bool = True) -> None:
        self.scope = Scope(choice, in_session, (Reads(),))

    def _recreate_cm(self) -> "Block":
        return Block(self.scope.choice, self.scope.in_session)

    def is_at_home(self) -> bool:
        return self.home is not None and self.home() is _home()

    def __enter__(self) -> Reads:
        if self.home:
            raise RuntimeError("a block can be entered only once; call its function again")
        self.home = weakref.ref(_home())
        if generator := find_holder(sys._getframe(1)):
            self.generator, self.leaks = generator, True
            _BY_GENERATOR[generator] = (*_BY_GENERATOR.get(generator, ()), self)
        elif _BY_GENERATOR:
            self.within = _of_running_generators()
        if kept := _ENTRIES.get():  # Blocks that ended in another context could not remove themselves from this one.
            kept = tuple(each for each in kept if not each.leaks or each.generator or not each.is_at_home())
        self._token = _ENTRIES.set(kept + (self,))
        return self.scope.recorders[0]

    def __exit__(self, *error: object) -> None:
        """Blocks can end in any order, and in any thread or context."""
        if generator := self.generator:
            self.generator = None
            if others := tuple(each for each in _BY_GENERATOR.pop(generator, ()) if each is not self):
                _BY_GENERATOR[generator] = others
        entries = _ENTRIES.get()
        remaining = () if entries == (self,) else tuple(each for each in entries if each is not self)
        try:
            _ENTRIES.reset(self._token)
        except ValueError:  # The block began in another context, which keeps it.
            self.leaks = True
        del self._token  # It would keep all earlier blocks of the context alive.
        if _ENTRIES.get() != remaining:
            _ENTRIES.set(remaining)


_ENTRIES = contextvars.ContextVar[tuple[Block, ...]]("coppice", default=())
_NO_BLOCK = Scope()
_BY_GENERATOR: dict[FrameType, tuple[Block, ...]] = {}


def _home() -> object:
    return current_task() or threading.current_thread()


def _of_running_generators() -> tuple[Block, ...]:
    """Returns the outermost block first."""
    frames = reversed(list(stack(sys._getframe(1)))) if _BY_GENERATOR else ()
    return tuple(entry for frame in frames for entry in _BY_GENERATOR.get(frame, ()))


def current_scope() -> Scope:
    entries = _ENTRIES.get()
    if not _BY_GENERATOR:  # Most reads are in one ordinary block, or in none.
        if not entries:
            return _NO_BLOCK
        if len(entries) == 1 and not entries[0].leaks and not entries[0].within:
            return entries[0].scope
    running = _of_running_generators()
    scope, applied = _NO_BLOCK, set()
    for entry in entries:
        if not entry.leaks:
            for each in (*entry.within, entry):
                scope = scope if each in applied else scope.nest(each.scope)
                applied.add(each)
        elif entry not in running:
            # The caller may rely on an open block, and nothing tells whether another task was created inside it.
            if entry.generator or not entry.is_at_home():
                scope = scope.nest_in_doubt(entry.scope)
    for entry in running:
        scope = scope if entry in applied else scope.nest(entry.scope)
    return scope
