#!/usr/bin/env python3
"""Slow syncs on all voters, and large puts on narrow links, cause no election, outage or lost lease."""

import os
import sys

import harness

if __name__ == "__main__":
    os.execv(sys.executable, [sys.executable, os.path.join(harness.ROOT, "test", "chaos", "degraded.py"),
                              "--without-etcd", "sync-1.2/all", "narrow/all"])
