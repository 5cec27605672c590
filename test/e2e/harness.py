"""Suites import this first, through a symbolic link in their folder.

It makes the packages `support` and `cluster` importable.
"""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from support.harness import *  # noqa: E402, F401, F403
