#!/usr/bin/env python3
"""Zones in a real cluster: every role publishes its --zone, and the log enters a zone through one learner."""

import json
import os
import subprocess
import sys

import harness

ZONES = {"voter": ["--zone=home"], "learner": ["--zone=far"], "proxy": ["--zone=edge"]}


def ctl(cluster, name, *words):
    return subprocess.run([os.path.join(harness.BIN_DIR, "coppicectl"), f"--endpoints={cluster.node(name).client}",
                           *words], capture_output=True, text=True, timeout=30, check=True).stdout


def rows(cluster):
    """The table of `coppicectl cluster`, by node name."""
    heads, *lines = [line.split() for line in ctl(cluster, "v1", "cluster").splitlines()]
    return {line[0]: dict(zip(heads, line)) for line in lines}


def wait_for_upstreams(cluster, **wanted):
    harness.eventually(lambda: wanted.items() <= {name: row["UPSTREAM"] for name, row in rows(cluster).items()}.items(),
                       timeout_s=120, every_s=0.2)  # a stall of the machine can suspend a relay


def lists_zones(cluster):
    wanted = {"v1": "home", "l1": "far", "l2": "far", "l3": "far", "p1": "edge"}
    harness.eventually(lambda: {name: row["ZONE"] for name, row in rows(cluster).items()} == wanted)
    nodes = json.loads(ctl(cluster, "p1", "cluster", "-w", "json"))["nodes"]
    assert {node["name"]: node["zone"] for node in nodes} == wanted, nodes


def relays_and_takes_over(cluster):
    wait_for_upstreams(cluster, l1="v1", l2="l1", l3="l1")
    cluster.kill("l1")
    ctl(cluster, "v1", "put", "key", "after the crash")
    assert ctl(cluster, "l3", "get", "key", "--print-value-only") == "after the crash\n"
    wait_for_upstreams(cluster, l2="v1", l3="l2")
    cluster.start("l1")
    wait_for_upstreams(cluster, l1="l2", l2="v1", l3="l2")


def main():
    results = harness.Results()
    with harness.coppice(1, 3, 1, ZONES, started=["v1", "l1", "p1"]) as cluster:
        for name in ("l2", "l3"):  # the order of their starts decides which one relays
            cluster.start(name)
            cluster.wait_ready([name])
        results.case("every role lists its zone", lists_zones, cluster)
        results.case("one learner crosses, and the next takes over", relays_and_takes_over, cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
