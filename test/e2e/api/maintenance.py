#!/usr/bin/env python3
"""etcdctl's maintenance verbs, with etcd's answers: move-leader, defrag, compaction, alarm, check datascale."""

import json
import os
import re
import sys

import harness
from harness import etcdctl


def ids(cluster):
    rows = etcdctl(cluster.node("v1").client, "member", "list").splitlines()
    return {row.split(", ")[2]: row.split(", ")[0] for row in rows}


def known_leaders(cluster):
    done = etcdctl.run(cluster.endpoints("voter") + "," + cluster.node("p1").client, "endpoint", "status", "-w", "json")
    return {each["Status"].get("leader") for each in json.loads(done.stdout)}


def moves(cluster):
    """To each voter in turn, asked at the voters and through the proxy; a write goes on."""
    targets = ids(cluster)
    for where in (cluster.endpoints("voter"), cluster.node("p1").client):
        for name in ("v1", "v2", "v3", "v3"):
            done = etcdctl.run(where, "move-leader", targets[name])
            assert done.returncode == 0, done
            # etcdctl finds the leader by asking its endpoints, so all of them must know.
            harness.eventually(lambda name=name: known_leaders(cluster) == {int(targets[name], 16)})
            harness.eventually(lambda name=name: cluster.leader() == name)
            etcdctl(where, "put", "moved", name)


def refuses(cluster):
    # A learner is no member.
    learner = etcdctl.run(cluster.node("l1").client, "endpoint", "status").stdout.split(", ")[1]
    for target in ("1234", learner):
        done = etcdctl.run(cluster.endpoints("voter"), "move-leader", target)
        assert done.returncode != 0 and "etcdserver: bad leader transferee" in done.stderr, done


def as_etcd(cluster):
    """The error texts, against a real etcd's."""
    with harness.etcd() as etcd:
        theirs = etcdctl.run(etcd["client"], "move-leader", "1234")
        ours = etcdctl.run(cluster.endpoints("voter"), "move-leader", "1234")

        def error(done):
            return re.search(r"Error: (.*)", done.stderr).group(1)
        assert (error(ours), ours.returncode) == (error(theirs), theirs.returncode)


def defragments(cluster):
    for name in ("v1", "l1", "p1"):
        client = cluster.node(name).client
        for i in range(20):
            etcdctl(client, "put", "often", str(i))
        done = etcdctl.run(client, "defrag")
        said = done.stdout + done.stderr
        assert done.returncode == 0 and "Finished defragmenting etcd member" in said, done
        assert etcdctl.run(client, "get", "often", "--print-value-only").stdout == "19\n"


def compacts(cluster):
    for name in ("v1", "v2", "l1", "p1"):
        client = cluster.node(name).client
        for i in range(20):
            etcdctl(client, "put", "often", str(i))
        revision = re.search(r'"revision":(\d+)', etcdctl.run(client, "get", "often", "-w", "json").stdout)[1]
        done = etcdctl.run(client, "compaction", "--physical", revision)
        assert done.stdout == f"compacted revision {revision}\n", done
        assert "compacted" in etcdctl.run(client, "get", "often", f"--rev={int(revision) - 1}").stderr


def has_room(cluster):
    """10,000 keys by 50 clients; reads each endpoint's memory from its /metrics."""
    for name in ("v1", "l1", "p1"):
        said = etcdctl(cluster.node(name).client, "check", "datascale", "--load=s")
        assert "PASS: Approximate system memory used" in said, said


def no_space():
    """What NOSPACE refuses is not in the log either, whose room is for what frees space."""
    with harness.coppice(1, 0, 1) as cluster:
        client = cluster.node("p1").client
        etcdctl(client, "put", "a", "1")
        cluster.stop(["v1"])  # with the quota from the start, the put would be refused
        cluster.config["extra"]["voter"] = ["--quota-backend-bytes=1"]
        cluster.start("v1")
        harness.eventually(lambda: "space exceeded" in etcdctl.run(client, "put", "a", "refused").stderr)
        for value in ("refused" * 10000, "refused" * 10001):
            done = etcdctl.run(client, "put", "a", value)
            assert done.returncode != 0 and "database space exceeded" in done.stderr, done
        assert etcdctl.run(client, "del", "a").stdout == "1\n"
        disarmed = etcdctl.run(client, "alarm", "disarm").stdout  # what it was answered, as from etcd
        assert re.fullmatch(r"memberID:\d+ alarm:NOSPACE \n", disarmed), disarmed
        log = os.path.join(cluster.folder, "v1", "member", "wal")
        for name in os.listdir(log):
            with open(os.path.join(log, name), "rb") as f:
                assert b"refused" not in f.read(), name


def main():
    results = harness.Results()
    with harness.coppice(3, 1, 1) as cluster:
        results.case("move-leader to each voter", moves, cluster)
        results.case("move-leader to who cannot lead", refuses, cluster)
        results.case("move-leader's errors are etcd's", as_etcd, cluster)
        results.case("defrag at each tier", defragments, cluster)
        results.case("a physical compaction at each tier", compacts, cluster)
        results.case("check datascale at each tier", has_room, cluster)
    results.case("NOSPACE keeps the log's room", no_space)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
