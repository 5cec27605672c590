"""Writes the Markdown reports of results/chaos."""

import os
import shlex
import sys
from pathlib import Path

import harness

sys.path.append(os.path.join(harness.ROOT, "loadgen"))

from measure.results import describe, provenance  # noqa: E402


def markdown_table(heading, *rows):
    return "\n".join(f"| {' | '.join(row)} |" for row in (heading, ["---"] * len(heading), *rows))


class RunReport:
    """RunReport describes one run. Create it before the run: it notes the programs' commit, and checks the path."""

    def __init__(self, path, title, program):
        self._path = Path(path)
        try:
            self._head = [f"# {title}", describe(provenance()), f"```text\n{shlex.join([program, *sys.argv[1:]])}\n```"]
            self._path.parent.mkdir(parents=True, exist_ok=True)
            self._path.open("a", encoding="utf-8").close()
        except OSError as error:
            sys.exit(f"--report: {error}")

    def write(self, *blocks):
        """Replaces the file, so that all its figures come from one commit."""
        text = "\n\n".join(block.rstrip() for block in (*self._head, *blocks) if block)
        self._path.write_text(text + "\n", encoding="utf-8")
