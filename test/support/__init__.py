"""What several suites share. It has no cases, and imports nothing from the other folders of test/."""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "deploy"))  # for the package `cluster`
