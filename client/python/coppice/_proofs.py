"""Schedules a cache's proofs of freshness and its progress requests (docs/internals/adr/0072-fast-reads.md)."""

import math
import random

_BOUND_SHARE = 0.2  # of the maximum age, for the staleness of a proof's read
_INTERVAL_SHARES = 0.5, 0.6  # The rest of the maximum age is left for round trips.
_PENDING_MAX = 8
_PAUSE_SHARE = 0.05  # of the maximum age, before a progress request is repeated; the pause then doubles
_PATIENCE_S = 0.01, 0.25  # beyond the last round trip, and at most
STALL_S = 5.0


class Proofs:
    """Proofs holds the proofs that await one watch stream.

    A proof is a time and a revision. Once the watch has reached the revision, the cache holds every write that was
    acknowledged before that time.
    """

    def __init__(self, max_age: float, rng: random.Random) -> None:
        self._max_age, self._rng = max_age, rng
        self._pending: list[tuple[float, int]] = []
        self._begun = 0.0
        self._asked_for = 0  # the revision that the last progress request was to reach
        self._round_trip = self._pause = 0.0
        self.bound_us = int(max_age * _BOUND_SHARE * 1e6)
        self.patience = _PATIENCE_S[0]
        self.read_at = -math.inf
        self.progress_at = math.inf
        self.stalled_at = math.inf

    def begin(self, now: float) -> None:
        """Notes the time, which must precede the read."""
        self._begun, self.read_at = now, math.inf

    def finish(self, now: float, revision: int) -> None:
        self.read_at = self._begun + self._max_age * self._rng.uniform(*_INTERVAL_SHARES)
        self._round_trip = now - self._begun
        self.patience = min(_PATIENCE_S[0] + self._round_trip, _PATIENCE_S[1])
        self._pending[_PENDING_MAX - 1:] = [(self._begun - self.bound_us / 1e6, revision)]
        self.stalled_at = min(self.stalled_at, now + STALL_S)

    def fail(self, now: float) -> None:
        self.read_at = now + min(self._max_age, STALL_S) * self._rng.uniform(*_INTERVAL_SHARES)

    def advanced(self, now: float) -> None:
        """A watch that is catching up has not stalled."""
        if self._pending:
            self.stalled_at = now + STALL_S

    def settle(self, revision: int) -> float | None:
        """Returns the latest time that the watch's revision newly proves."""
        proven = max((time for time, needed in self._pending if needed <= revision), default=None)
        self._pending = [each for each in self._pending if each[1] > revision]
        if not self._pending:
            self.stalled_at = math.inf
        return proven

    def wants_progress(self, now: float, revision: int, floor: int) -> bool:
        """Returns whether to request progress now. Only one request is outstanding, unless its answer is overdue."""
        needed = max([floor, *(each for _, each in self._pending)])
        if revision >= min(needed, self._asked_for):
            self._asked_for, self._pause, self.progress_at = 0, 0.0, math.inf
        if revision >= needed or self._asked_for and now < self.progress_at:
            return False
        # A slow server must not get more requests than a fast one.
        self._pause = min(max(2 * self._pause, 2 * self._round_trip, self._max_age * _PAUSE_SHARE), STALL_S / 2)
        self._asked_for, self.progress_at = needed, now + self._pause
        return True
