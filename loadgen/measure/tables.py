"""Formats figures as Markdown."""

import math
from collections.abc import Callable, Iterable, Sequence

from .stats import summarize


def number(value: float | None, digits: int = 3) -> str:
    """Formats a value with that many significant digits."""
    if value is None:
        return "-"
    decimals = digits - 1 - math.floor(math.log10(abs(value))) if value else 0
    return f"{round(value, decimals):,.{max(decimals, 0)}f}"


def spread(values: Sequence[float], form: Callable[[float], str] = number) -> str:
    """Formats the median, and the range if there are several values."""
    found = summarize(values)
    if found is None:
        return "-"
    return form(found.median) + (f" ({form(found.low)} to {form(found.high)})" if found.rounds > 1 else "")


def table(head: Sequence[object], rows: Iterable[Sequence[object]]) -> str:
    lines = ["| " + " | ".join(map(str, row)) + " |" for row in (head, *rows)]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])


def quotient(value: float | None, control: float | None) -> float | None:
    """Divides two figures as `number` prints them, so that a reader gets the same ratio from the columns."""
    if value is None or not control:
        return None
    return float(number(value).replace(",", "")) / float(number(control).replace(",", ""))
