#!/usr/bin/env python3
"""Runs test/runner/tsan_cluster.py."""

import os
import sys

os.execv(sys.executable, [sys.executable, os.path.join(sys.path[0], "../test/runner/tsan_cluster.py"), *sys.argv[1:]])
