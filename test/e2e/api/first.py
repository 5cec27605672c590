#!/usr/bin/env python3
"""A first look at real processes, for deploy/test.sh without --all: three voters, a learner and a proxy
serve etcdctl, and lose their leader and their learner under load. What it uses is in tiers.py and
faults.py, which have far more."""

import sys

import harness
from support import commands
from support.etcdctl_load import kill_and_restart


def keeps_its_name(cluster, node):
    with open(f"/proc/{cluster.pid(node.name)}/comm", encoding="utf-8") as comm:
        name = comm.read().strip()
    assert name == f"coppice-{node.role}", name


def main():
    results = harness.Results()
    with harness.coppice(3, 1, 1) as cluster:
        for name in ("v1", "l1", "p1"):
            results.case(f"{cluster.node(name).role}: put, get, txn, watch", commands.serves,
                         cluster.node(name).client, name)
            results.case(f"{cluster.node(name).role}: ps shows the program's name", keeps_its_name,
                         cluster, cluster.node(name))
        for number, (what, choose) in enumerate((("the leader", lambda: [harness.leader(cluster)]),
                                                 ("the learner", lambda: ["l1"]))):
            results.case(f"SIGKILL of {what} under load", kill_and_restart, cluster, choose,
                         number)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
