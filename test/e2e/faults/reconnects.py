#!/usr/bin/env python3
"""Nodes that have lost the voters dial them at a modest rate, and find them again."""

import sys
import time

import harness
from support import namespaces, space

DIALS_PER_S_MAX = 200  # of all nodes together; a busy loop makes thousands


def dials():
    """Counts the TCP connection attempts in this network namespace."""
    with open("/proc/net/snmp", encoding="utf-8") as file:
        names, values = (line.split() for line in file if line.startswith("Tcp:"))
    return int(values[names.index("ActiveOpens")])


def nodes_that_have_forwarded_writes_back_off():
    with harness.coppice(3, 2, 1, {role: ["--threads=2"] for role in ("voter", "learner", "proxy")}) as cluster:
        names, voters = cluster.config["names"], ["v1", "v2", "v3"]
        for name in names:
            space.put(cluster, name)
        # The last voter tells the learners that there is no leader, so that they turn to --upstream.
        last = harness.follower(cluster)
        for name in set(voters) - {last}:
            cluster.kill(name)
        space.wait(lambda: not any("leader" in space.call(cluster, name, "maintenance/status", {})
                                   for name in (last, "l1", "l2")))
        cluster.kill(last)
        for name in ("l1", "p1"):
            harness.etcdctl.run(cluster.node(name).client, "--command-timeout=1s", "put", "k", "v")
        space.wait(lambda: cluster.not_ready("l1") and cluster.not_ready("l2"))
        began, before = time.monotonic(), dials()
        time.sleep(3)
        rate = (dials() - before) / (time.monotonic() - began)
        print(f"     {rate:.0f} dials a second", flush=True)
        assert rate < DIALS_PER_S_MAX, "a node is dialing in a busy loop"
        for name in voters[1:]:
            cluster.start(name)
        space.assert_recovers(cluster, names[1:])


if __name__ == "__main__":
    sys.exit(space.run([nodes_that_have_forwarded_writes_back_off]) if namespaces.enter()
             else harness.skip_suite("network namespaces are not permitted"))
