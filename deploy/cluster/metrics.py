"""Reads a node's /metrics."""

import re

from .gateway import http_get

SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$", re.M)
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')


class Scrape:
    """Scrape holds the samples that one address reported at one moment."""

    def __init__(self, address: str, required: bool = True, timeout_s: float = 10) -> None:
        """Unless `required`, a node that does not answer has no samples."""
        code, self.text = http_get(address, "/metrics", timeout_s)
        assert code == 200 or not required, f"{address}/metrics: {self.text}"

    @property
    def samples(self) -> list[tuple[str, dict[str, str], float]]:
        return [(name, dict(LABEL.findall(labels)), float(value)) for name, labels, value in SAMPLE.findall(self.text)]

    def series(self, name: str, /, **labels: str) -> list[tuple[dict[str, str], float]]:
        """The labels and value of each sample that has this name and these labels."""
        # Benchmarks poll this under load, so only the lines of one metric are parsed.
        lines = re.findall(rf"\n{name}(?:\{{(.*)\}})? (\S+)$", "\n" + self.text, re.M)
        series = [(dict(LABEL.findall(found)), float(value)) for found, value in lines]
        return [(found, value) for found, value in series if labels.items() <= found.items()]

    def sum(self, name: str, /, **labels: str) -> float:
        """Fails if no such series exists, because PromQL would give no result rather than 0."""
        series = self.series(name, **labels)
        assert series, f"no series {name} {labels}"
        return sum(value for _, value in series)

    def count(self, name: str, /, **labels: str) -> float:
        """The sum of a counter whose series may not exist before its first increment."""
        return sum(value for _, value in self.series(name, **labels))

    def get(self, name: str, default: float | None = None) -> float | None:
        """The value of the first sample with this name."""
        return next((value for _, value in self.series(name)), default)
