"""Finds the generator that may yield while a block is open.

A generator shares its caller's context variables, and Python reports no yield (PEP 568). So this file looks at the
call stack, and assumes that a generator yields inside each of its blocks.
"""

import asyncio
import contextlib
import inspect
from collections.abc import Iterator
from types import CodeType, FrameType
from typing import Any

_ENTER_METHODS = frozenset({"__enter__", "__aenter__"})
_ENTER_CALLS = _ENTER_METHODS | {"enter_context", "enter_async_context"}
_WITH_METHODS = _ENTER_METHODS | {"__exit__", "__aexit__"}
_GENERATOR_FLAGS = inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR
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


def find_holder(entering: FrameType) -> FrameType | None:
    """Returns the generator that may yield before the block ends, or None.

    `entering` is the frame that enters the block.
    """
    code = entering.f_code
    if not code.co_flags & _GENERATOR_FLAGS and _ENTER_CALLS.isdisjoint(code.co_names):
        return None  # The loop would stop at its first frame.
    outlives = False  # The block may stay open after the current frame has returned or yielded.
    for frame in stack(entering):
        code = frame.f_code
        outlives = outlives or not _ENTER_CALLS.isdisjoint(code.co_names)
        if outlives and code.co_name in _ENTER_METHODS:
            outlives = False  # The block lasts as long as this wrapper.
        elif not _is_generator(code):
            if not outlives:
                break
        elif _is_wrapper(frame):
            outlives = True
        else:
            return frame
    return None


def _is_generator(code: CodeType) -> bool:
    if code.co_name in ("__await__", "<genexpr>") or code.co_flags & inspect.CO_ITERABLE_COROUTINE:
        return False
    return bool(code.co_flags & _GENERATOR_FLAGS)


def _is_wrapper(generator: FrameType) -> bool:
    """Whether it is a @contextmanager function, which yields to the body of a `with`, or a test's fixture."""
    caller = generator.f_back
    if caller is None:
        return False
    if caller.f_globals.get("__name__") in _FIXTURE_RUNNERS:
        return True
    return caller.f_globals is vars(contextlib) and caller.f_code.co_name in _WITH_METHODS
