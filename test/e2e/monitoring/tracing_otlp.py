#!/usr/bin/python3
"""Runs otlp_cases.py, which decodes exported traces with OpenTelemetry's own protobuf package.

Debian has no such package, so the first run installs it from PyPI into build/otlp-venv. The suite is skipped if that
fails. It also compares a span with that of etcd 3.7, which it builds unless COPPICE_ETCD names one.
"""

import os
import subprocess
import sys

import harness

VENV = os.path.join(harness.ROOT, "build", "otlp-venv")
PYTHON = os.path.join(VENV, "bin", "python")
COMPLETE = os.path.join(VENV, ".complete")
PACKAGES = ["opentelemetry-proto>=1.27,<2", "grpcio>=1.66,<2"]


def main():
    if not os.path.exists(COMPLETE):
        for command in ([sys.executable, "-m", "venv", "--clear", VENV],
                        [PYTHON, "-m", "pip", "install", "--quiet", "--only-binary=:all:", *PACKAGES]):
            done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
            if done.returncode != 0:
                return harness.skip_suite(f"opentelemetry-proto needs python3-venv and PyPI: {done.stdout[-400:]}")
        open(COMPLETE, "w", encoding="utf-8").close()
    os.execv(PYTHON, [PYTHON, os.path.join(harness.ROOT, "test/e2e/monitoring/otlp_cases.py")])


if __name__ == "__main__":
    sys.exit(main())
