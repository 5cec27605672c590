"""Waits for a condition by polling it."""

import os
import time
import traceback
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")
WAIT_S = 30  # for a condition that must come true; only a failure waits this long


def _poll(predicate: Callable[[], T], timeout_s: float, every_s: float) -> T:
    deadline = time.monotonic() + timeout_s
    while not (value := predicate()) and time.monotonic() <= deadline:
        time.sleep(every_s)
    return value


def becomes_true(predicate: Callable[[], object], timeout_s: float = WAIT_S, every_s: float = 0.05) -> bool:
    """Returns whether predicate() returned a true value in time."""
    return bool(_poll(predicate, timeout_s, every_s))


def eventually(predicate: Callable[[], T | None], timeout_s: float = WAIT_S, every_s: float = 0.05) -> T:
    """Waits until predicate() returns a true value, and returns it. Fails if that takes too long."""
    if value := _poll(predicate, timeout_s, every_s):
        return value
    caller = traceback.extract_stack(limit=2)[0]
    raise AssertionError(f"not true within {timeout_s} s: {os.path.basename(caller.filename)}:{caller.lineno}: "
                         f"{caller.line}")
