#!/usr/bin/env python3
"""The script behind `coppice-loadgen run read-scale-out`. See scale_out/benchmark.py."""

from scale_out import benchmark

benchmark.main()
