"""Decides how many reads may share a call. Nothing here does I/O."""

READS_MAX = 128  # the default of --max-txn-ops

_RESPONSE_BYTES = 256 << 10  # that a batch should not exceed
_PAUSES_S = 0.01, 2.0  # after a failure; the pause doubles with each failure, and halves with each success
_CEILING_S = 60.0  # after which a server's limit is tried again


class BatchSizes:
    """BatchSizes shrinks batches after large responses and refusals, and suspends them after other failures."""

    def __init__(self) -> None:
        self._read_bytes = 0.0  # rises at once, and falls slowly
        self._ceiling, self._ceiling_until = READS_MAX, 0.0
        self._pause, self._paused_until = _PAUSES_S[0], 0.0

    def limit(self, now: float) -> int:
        """Returns the size at which a batch is full. Below 2, reads go alone."""
        if now < self._paused_until:
            return 1
        ceiling = self._ceiling if now < self._ceiling_until else READS_MAX
        return min(ceiling, int(_RESPONSE_BYTES / (self._read_bytes + 1)))

    def answered(self, reads: int, size: int) -> None:
        each = size / reads
        self._read_bytes = each if each > self._read_bytes else 0.875 * self._read_bytes + 0.125 * each
        if reads > 1:
            self._pause = max(self._pause / 2, _PAUSES_S[0])

    def failed(self, now: float, reads: int, message: str) -> None:
        if "too many operations" in message:
            below = 1 << (reads - 1).bit_length() - 1  # the next lower power of two
            self._ceiling = min(below, self._ceiling) if now < self._ceiling_until else below
            self._ceiling_until = now + _CEILING_S
        else:
            self._paused_until, self._pause = now + self._pause, min(2 * self._pause, _PAUSES_S[1])
