#!/usr/bin/python3
"""After a crash, a voter or learner returns to the revision that it had served before it serves again."""

import pathlib

import harness
from cluster import gateway
from support import auth_cluster
from support.auth_client import expect, prefix
from support.auth_cluster import case

GAVE_UP = "now serves older data"


def listed(cluster, name, serializable=True):
    return len(cluster.client(name).call("Range", serializable=serializable, **prefix(b"k/")).get("kvs", []))


def serve_five_keys(cluster):
    """Every store has flushed the registry, and then serves five keys."""
    stores = [node.name for node in cluster.nodes() if node.role != "proxy"]
    for name in stores:
        listed(cluster, name, serializable=False)
        cluster.client(name).call("Defragment")
    for number in range(5):
        cluster.client("v1").put(b"k/%d" % number, b"x" * 100_000)
    for name in stores:
        expect(listed(cluster, name, serializable=False), 5, name)


def crash(cluster, *names):
    for name in names:
        cluster.kill(name)


def crash_behind(cluster, name, source):
    """Crashes a learner, and brings `source` up to all that it had. Nodes add entries of their own at any time."""
    crash(cluster, name)
    listed(cluster, source, serializable=False)


def without_a_quorum(cluster):
    serve_five_keys(cluster)
    crash_behind(cluster, "l1", source="v1")
    crash(cluster, "v1", "v2", "v3")
    command = cluster.command  # recovery must not depend on an election timeout
    cluster.command = lambda node: command(node) + ["--election-timeout=50000"] * (node.role == "voter")
    cluster.start("l1")
    early = [cluster.client(name).start("Range", serializable=True, **prefix(b"k/")) for name in ("l1", "p1")]
    harness.eventually(lambda: gateway.http_get(cluster.node("l1").client, "/livez")[0] == 200)
    cluster.start("v1")
    expect([listed(cluster, "v1"), *(len(read.result().kvs) for read in early)], [5, 5, 5])
    crash(cluster, "v1", "l1")
    for name in ("v2", "v3", "v1"):
        cluster.start(name)
        expect(listed(cluster, name), 5, name)
        crash(cluster, name)


def from_another_learner(cluster):
    cluster.add("l")
    cluster.start_all()
    serve_five_keys(cluster)
    crash_behind(cluster, "l1", source="l2")
    crash(cluster, "v1")
    cluster.start("l1")
    expect(listed(cluster, "l1"), 5, "from its log tail")
    crash(cluster, "l1")
    cluster.stop(["l2"])  # it keeps its store, but no entries
    cluster.start("l2")
    cluster.start("l1")
    expect(listed(cluster, "l1"), 5, "from its snapshot")
    assert GAVE_UP not in cluster.log_text("l1")


def alone(cluster):
    serve_five_keys(cluster)
    crash(cluster, "v1", "l1")
    cluster.start("l1")
    flushed = listed(cluster, "l1")
    harness.eventually(lambda: flushed == 5 or GAVE_UP in cluster.log_text("l1"))
    warnings = cluster.log_text("l1").count(GAVE_UP)
    assert warnings == 1 or flushed == 5
    mark = pathlib.Path(cluster.folder, "l1", "served.mark")
    for damage in (lambda: mark.write_bytes(mark.read_bytes()[:-4] + b"torn"), mark.unlink):
        crash(cluster, "l1")
        damage()
        cluster.start("l1")
        expect(listed(cluster, "l1"), flushed)
        expect(cluster.log_text("l1").count(GAVE_UP), warnings, "it waited for a void mark")


CASES = [
    case("voters and learners return to their revision without a quorum", without_a_quorum, "--threads=3", ours=True),
    case("a learner recovers from another learner", from_another_learner, ours=True, voters=1),
    case("a learner that reaches nobody serves its last flush", alone, ours=True, voters=1),
]

if __name__ == "__main__":
    harness.finish(auth_cluster.main(CASES))
