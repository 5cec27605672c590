#!/usr/bin/env python3
"""Runs test/lint/tidy.py."""

import os
import sys

os.execv(sys.executable, [sys.executable, os.path.join(sys.path[0], "../test/lint/tidy.py"), *sys.argv[1:]])
