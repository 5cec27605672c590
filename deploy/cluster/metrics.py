"""Reads a node's /metrics for the tests."""

import re

import harness

SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$", re.M)
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')


class Scrape:
    """Scrape holds the samples that one address reported at one moment."""

    def __init__(self, address):
        code, self.text = harness.http_get(address, "/metrics")
        assert code == 200, f"{address}/metrics: {self.text}"
        self.samples = [(name, dict(LABEL.findall(labels)), float(value))
                        for name, labels, value in SAMPLE.findall(self.text)]

    def series(self, name, **labels):
        """The labels and value of each sample that has this name and these labels."""
        return [(found, value) for each, found, value in self.samples
                if each == name and labels.items() <= found.items()]

    def sum(self, name, **labels):
        """Fails if no such series exists, because PromQL would give no result rather than 0."""
        series = self.series(name, **labels)
        assert series, f"no series {name} {labels}"
        return sum(value for _, value in series)

    def count(self, name, **labels):
        """The sum of a counter whose series may not exist before its first increment."""
        return sum(value for _, value in self.series(name, **labels))
