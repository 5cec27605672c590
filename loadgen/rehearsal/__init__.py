"""Rehearses failures under a fleet of agents. loadgen/rehearse.py, the benchmarks and the tests share this package.

  sites    the cluster, with its certificates and logins
  agents   the programs that play the agents
  steps    the failures, and what is measured of each
"""

import measure  # noqa: F401  (it makes the package `cluster` importable)
