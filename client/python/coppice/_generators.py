"""Finds the generator that can yield while a block is open.

A generator shares its caller's context variables, and Python reports no yield (PEP 568). So this file looks at the
call stack, and at the bytecode of the `with` statement. Where that is unclear, it assumes a yield.
"""

import asyncio
import contextlib
import dis
import functools
import inspect
import itertools
from collections.abc import Iterator
from types import CodeType, FrameType
from typing import Any

_ENTER_METHODS = frozenset({"__enter__", "__aenter__"})
_ENTER_CALLS = _ENTER_METHODS | {"enter_context", "enter_async_context"}
_FIXTURE_RUNNERS = frozenset({"_pytest.fixtures", "pytest_asyncio.plugin"})


def current_task() -> "asyncio.Task[Any] | None":
    try:
        return asyncio.current_task()
    except RuntimeError:  # no event loop runs
        return None


def stack(frame: FrameType | None) -> Iterator[FrameType]:
    """Yields the frame and its callers. Those that run the event loop are no callers of a task."""
    task = current_task()
    root = task and getattr(task.get_coro(), "cr_frame", None)
    while frame:
        yield frame
        frame = None if frame is root else frame.f_back


def find_holder(entering: FrameType) -> tuple[FrameType | None, bool]:
    """Returns the generator that may yield before the block ends, or None, and whether its `with` has a yield.

    `entering` is the frame of a @contextmanager function that is being entered.
    """
    outlives = True  # The block may stay open after the current frame has returned or yielded.
    for frame in stack(entering):
        code = frame.f_code
        outlives = outlives or not _ENTER_CALLS.isdisjoint(code.co_names)
        if outlives and code.co_name in _ENTER_METHODS:
            outlives = False  # The block lasts as long as this wrapper.
        elif not _is_generator(code):
            if not outlives:
                break
        elif not outlives and not _with_has_yield(code, frame.f_lasti):
            break
        elif _is_wrapper(frame):
            outlives = True
        else:
            return frame, not outlives
    return None, False


def _is_generator(code: CodeType) -> bool:
    if code.co_name in ("__await__", "<genexpr>") or code.co_flags & inspect.CO_ITERABLE_COROUTINE:
        return False
    return bool(code.co_flags & (inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR))


def _is_wrapper(generator: FrameType) -> bool:
    """Whether it yields to the body of a `with`, as a @contextmanager function does, or to a test, as a fixture does.

    It may do so through `yield from`.
    """
    caller = generator.f_back
    if caller is None:
        return False
    if caller.f_globals.get("__name__") in _FIXTURE_RUNNERS:
        return True
    if caller.f_code.co_flags & inspect.CO_GENERATOR:
        return _delegates(caller.f_code, caller.f_lasti) and _is_wrapper(caller)
    return caller.f_globals is vars(contextlib) and caller.f_code.co_name in _ENTER_METHODS


@functools.lru_cache(maxsize=1024)
def _delegates(code: CodeType, offset: int) -> bool:
    return [each.opname for each in dis.get_instructions(code) if each.offset <= offset][-1] in ("YIELD_FROM", "SEND")


def _yields(code: CodeType) -> Iterator[int]:
    """Yields the offsets of the generator's yields. An `await` has the same instructions as `yield from`."""
    for before, each in itertools.pairwise(dis.get_instructions(code)):
        delegates = each.opname == "YIELD_FROM" or (before.opname, each.opname) == ("SEND", "YIELD_VALUE")
        if (code.co_flags & inspect.CO_GENERATOR) if delegates else each.opname == "YIELD_VALUE":
            yield each.offset


@functools.lru_cache(maxsize=1024)
def _with_has_yield(code: CodeType, entering: int) -> bool:
    """Whether the `with` statement that is being entered at that offset has a yield in its body."""
    instructions = list(dis.get_instructions(code))
    for each in instructions:  # Python 3.10 has no exception table.
        if each.offset >= entering and each.opname in ("SETUP_WITH", "SETUP_ASYNC_WITH"):
            return any(each.offset < offset < each.argval for offset in _yields(code))
    table = getattr(dis.Bytecode(code), "exception_entries", ())

    def handlers(offset: int) -> set[int]:
        found: set[int] = set()
        while targets := {entry.target for entry in table if entry.start <= offset < entry.end} - found:
            found.add(offset := targets.pop())
        return found

    exits = {each.offset for each, after in itertools.pairwise(instructions) if after.opname == "WITH_EXCEPT_START"}
    exits -= handlers(entering)
    own = next((entry.target for entry in table if entry.start > entering and entry.target in exits), None)
    return own is None or any(own in handlers(offset) for offset in _yields(code))
