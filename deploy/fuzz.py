#!/usr/bin/env python3
"""Runs test/runner/fuzz.py."""

import os
import sys

os.execv(sys.executable, [sys.executable, os.path.join(sys.path[0], "../test/runner/fuzz.py"), *sys.argv[1:]])
