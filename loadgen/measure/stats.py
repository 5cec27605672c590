"""The statistics behind every published figure."""

import statistics
from collections.abc import Iterable
from dataclasses import dataclass

ROUNDS_MIN = 5
ROUNDS_FEW = 3  # of the measurements that would take too long with more
SPREAD_MAX = 2  # a control's highest sample over its lowest


@dataclass(frozen=True)
class Summary:
    """Summary is the median and the range of one figure over its rounds."""

    median: float
    low: float
    high: float
    rounds: int

    @property
    def inconclusive(self) -> bool:
        """Whether the samples vary too much to serve as a control. Their number is a separate matter."""
        return self.high > SPREAD_MAX * self.low


def summarize(samples: Iterable[float]) -> Summary | None:
    """Returns None if there are no samples."""
    found = sorted(samples)
    return Summary(statistics.median(found), found[0], found[-1], len(found)) if found else None
