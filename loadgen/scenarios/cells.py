"""Reads a row's figures from a run, and formats them for the cells of a table."""

from measure.rounds import Json, Rounds, inconclusive, median, values
from measure.tables import number, quotient, spread

from .rows import PEER_PROXY, PROXY, ROWS


def rounds_of(run: Json, name: str) -> Rounds:
    return list(run["rows"].get(name, {}).get("rounds", []))


def label(run: Json, name: str) -> str:
    return ROWS[name].label.format(**run["plan"])


def figure(run: Json, name: str, side: str, value: str) -> str:
    return spread(values(rounds_of(run, name), side, value))


def middle(run: Json, name: str, side: str, value: str) -> str:
    return number(median(values(rounds_of(run, name), side, value)))


def is_worse(found: float | None, value: str) -> bool:
    return found is not None and (found < 1 if value in ("per_s", "served") else found > 1)


def bold_if_worse(text: str, found: float | None, value: str) -> str:
    return f"**{text}**" if is_worse(found, value) else text


def control_of(rounds: Rounds, side: str) -> str:
    return PEER_PROXY if side == PROXY and any(PEER_PROXY in samples for samples in rounds) else "peer"


def relative(run: Json, name: str, value: str, side: str = "coppice") -> float | None:
    rounds = rounds_of(run, name)
    return quotient(*(median(values(rounds, each, value)) for each in (side, control_of(rounds, side))))


def ratio(run: Json, name: str, value: str, side: str = "coppice", unit: str = "") -> str:
    found = relative(run, name, value, side)
    text = number(found, 3 if found and 0.95 < found < 1.05 else 2) + unit * (found is not None)
    if inconclusive(rounds_of(run, name), value):
        return f"**{text}**, inconclusive" if is_worse(found, value) else "inconclusive"
    return bold_if_worse(text, found, value)


def both(run: Json, name: str, value: str, side: str = "coppice") -> list[str]:
    """Returns the medians of a side and of the peer, for a table without ratios."""
    return [bold_if_worse(middle(run, name, side, value), relative(run, name, value, side), value),
            middle(run, name, "peer", value) + (", inconclusive" if inconclusive(rounds_of(run, name), value) else "")]


def brief(run: Json, name: str, value: str, side: str = "coppice") -> list[str]:
    """Like `compared`, without the ranges."""
    return [middle(run, name, side, value), middle(run, name, "peer", value), ratio(run, name, value, side, "x")]


def compared(run: Json, name: str, value: str) -> list[str]:
    return [figure(run, name, "coppice", value), figure(run, name, "peer", value), ratio(run, name, value)]
