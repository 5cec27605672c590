"""Forwards the benchmark scripts of earlier releases to benchmarks.py."""

import os
import sys
from pathlib import Path
from typing import NoReturn

# The nearest sections or rows of benchmarks.py.
NEAREST = {
    "access": "keepalive,handshake",
    "add_learners": "scale-out",
    "compaction_latency": "compaction",
    "figures": "latency,fan-out,cold-start,idle-memory",
    "growth": "large",
    "headline": "all",
    "memory_return": "idle-memory",
    "read_leases": "read-leases",
    "read_tier": "watch,watch-keys,watch-now,failover",
    "real_clients": "reads,watches,writes",
    "thread_sweep": "loops",
    "upkeep": "large",
}


def forward(script: str) -> NoReturn:
    path = Path(script)
    arguments = ["--only", NEAREST[path.stem], *sys.argv[1:]]
    print(f"{path.name} was replaced; running loadgen/benchmarks.py {' '.join(arguments)}", file=sys.stderr, flush=True)
    os.execv(sys.executable, [sys.executable, str(path.with_name("benchmarks.py")), *arguments])
