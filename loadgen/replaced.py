"""Forwards the benchmark scripts of earlier releases to benchmarks.py, or says what to use instead."""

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
REMOVED = {
    "auth_costs": "`coppice-loadgen run range --user NAME:PASSWORD --cpu-of ...` measures a cluster with users",
    "capacity_model": "docs/internals/benchmark-scripts.md says how to estimate cores from the CPU per request",
    "hostile_latency": "deploy/chaos.sh runs the hostile clients",
    "kube_control_plane": "test/e2e/kube_store.py runs its workload, and `coppice-loadgen run kube` simulates one",
    "scale_costs": "docs/operating/sizing.md gives the cost of learners and proxies",
}


def forward(script: str) -> NoReturn:
    path = Path(script)
    if path.stem in REMOVED:
        sys.exit(f"{path.name} was removed: {REMOVED[path.stem]}. loadgen/benchmarks.py has the other benchmarks.")
    arguments = ["--only", NEAREST[path.stem], *sys.argv[1:]]
    print(f"{path.name} was replaced; running loadgen/benchmarks.py {' '.join(arguments)}", file=sys.stderr, flush=True)
    os.execv(sys.executable, [sys.executable, str(path.with_name("benchmarks.py")), *arguments])
