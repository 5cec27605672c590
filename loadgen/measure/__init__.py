"""What the benchmarks share.

  systems   the systems under test        clients   the programs that load them
  rounds    alternating rounds            tables    Markdown
  results   provenance and result files   regions   a relay that delays one process
  stats     medians and their spread
"""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "deploy"))  # for the package `cluster`
