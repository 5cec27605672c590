"""Builds and checks the workloads that use etcd's Go client. They share one module."""

import os
import shutil
import subprocess
from pathlib import Path

CLIENT_SOURCE = Path(__file__).resolve().parents[1] / "soak" / "client"


def go(*words: str) -> None:
    """Runs the Go tool on the client's source."""
    assert shutil.which("go"), "this test needs Go 1.19 or later; deploy/setup.sh --ci installs it"
    environment = dict(os.environ, CGO_ENABLED="0", GOFLAGS="-buildvcs=false")
    done = subprocess.run(["go", *words], cwd=CLIENT_SOURCE, env=environment,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == 0, f"go {' '.join(words)}:\n{done.stdout[-3000:]}"
