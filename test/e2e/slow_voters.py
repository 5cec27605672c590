#!/usr/bin/env python3
"""A voter that applies slowly does not lead, and its log stays bounded. `long` runs the cases that write much."""

import contextlib
import subprocess
import sys

import harness
from harness import etcdctl, eventually
from support.failpoints import arm, start_all
from support.releases import make_leader

VOTERS = ["v1", "v2", "v3"]
SLOW = "apply.before delay=500"
MIB = 1 << 20


@contextlib.contextmanager
def running(*flags, learners=0):
    """A cluster in which v1 leads. The nodes are killed at the end, because slow ones are slow to stop."""
    extra = {"voter": ["--write-pipeline=always", *flags]}
    with harness.coppice(3, learners, 0, extra, started=["v1"], ready=False) as cluster:
        cluster.kill("v1")
        try:
            start_all(cluster)
            make_leader(cluster, "v1")
            yield cluster
        finally:
            for name in filter(cluster.pid, cluster.config["names"]):
                cluster.kill(name)


def metric(cluster, name, series):
    return cluster.scrape(name).sum(series)


def behind(cluster, name, other="v1"):
    return metric(cluster, other, "coppice_applied_index") - metric(cluster, name, "coppice_applied_index")


def put(cluster, name, count, size=64):
    done = subprocess.run([harness.LOADGEN, "run", "put", f"--target={cluster.node(name).client}", "--keys=100",
                           f"--value-size={size}", f"--operations={count}", "--timeout=60s", "--connections=2",
                           f"--streams={200 if size < 1000 else 4}", "--quiet"],
                          capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr + done.stdout


def compact(cluster, name):
    address = cluster.node(name).client
    etcdctl(address, "compaction", str(etcdctl.json(address, "put", "k", "v")["header"]["revision"]))


def successor_keeps_up(cluster):
    # Of two voters with the whole log, the one with the lower ID would be chosen.
    slow, current = sorted(VOTERS[1:], key=lambda name: etcdctl.json(cluster.node(name).client, "get", "k")
                           ["header"]["member_id"])
    arm(cluster, slow, SLOW)
    eventually(lambda: put(cluster, "v1", 5000) or behind(cluster, slow) > 10000)
    before = metric(cluster, slow, "coppice_applied_index")
    eventually(lambda: metric(cluster, slow, "coppice_applied_index") > before + 1024)
    term = harness.raft_term(cluster)
    cluster.stop(["v1"])
    assert harness.leader(cluster) == current
    assert harness.raft_term(cluster) == term + 1, "the slow voter led in between"
    etcdctl(cluster.node(current).client, "put", "k", "v")


def slow_leader_hands_over(cluster):
    arm(cluster, "v1", SLOW)
    eventually(lambda: put(cluster, "v2", 400) or harness.leader(cluster) != "v1", 30)
    assert "ms to be applied" in cluster.log_text("v1") and "handing leadership over" in cluster.log_text("v1")


def equally_slow_voters_keep_their_leader(cluster):
    term = harness.raft_term(cluster)
    for name in reversed(VOTERS):
        arm(cluster, name, SLOW)
    eventually(lambda: put(cluster, "v1", 400) or "ms to be applied" in cluster.log_text("v1"), 30)
    put(cluster, "v1", 400)
    assert harness.raft_term(cluster) == term


def log_is_bounded(cluster):
    """10 MB of keys are overwritten 60 times."""
    arm(cluster, "v2", SLOW)
    for _ in range(12):
        put(cluster, "v1", 500, 100000)
        compact(cluster, "v1")
        usual = max(metric(cluster, "v3", "coppice_log_bytes"), 128 * MIB)
        assert metric(cluster, "v2", "coppice_log_bytes") <= usual + 128 * MIB
    etcdctl(cluster.node("l1").client, "get", "k", "--command-timeout=30s")
    arm(cluster, "v2", "")
    eventually(lambda: behind(cluster, "v2") <= 0, 60)
    assert metric(cluster, "v2", "coppice_snapshots_installed_total") >= 1
    hashes = {etcdctl.json(cluster.node(name).client, "endpoint", "hashkv")[0]["HashKV"]["hash"] for name in VOTERS}
    assert len(hashes) == 1


def paused_voter_replaces_a_dead_one(cluster):
    arm(cluster, "v2", "apply.before delay=4000")
    eventually(lambda: put(cluster, "v1", 200, 100000) or
               metric(cluster, "v1", "coppice_log_entries") > metric(cluster, "v2", "coppice_log_entries") + 150)
    cluster.kill("v3")
    etcdctl(cluster.node("v1").client, "put", "k", "v")
    assert behind(cluster, "v2") > 150, "the put waited for the backlog"


def slow_voters_slow_the_writes(cluster):
    for name in VOTERS[1:]:
        arm(cluster, name, SLOW)
    for _ in range(3):
        put(cluster, "v1", 400, 100000)
        compact(cluster, "v1")
        assert min(behind(cluster, name) for name in VOTERS[1:]) * 100000 < 64 * MIB


def main():
    results = harness.Results()

    def case(name, function, *flags, **options):
        results.case(name, harness.with_stable_leader, lambda: running(*flags, **options), function)

    small = "--memory-limit=256MiB"
    if sys.argv[1:] == ["long"]:
        case("a slow follower's log is bounded, and a snapshot follows", log_is_bounded, small, learners=1)
        case("two slow followers slow the writes, and fail none", slow_voters_slow_the_writes, small)
        case("equally slow voters keep their leader", equally_slow_voters_keep_their_leader)
    else:
        case("a leader that stops hands over to the voter that keeps up", successor_keeps_up)
        case("a slow leader hands over", slow_leader_hands_over)
        case("a paused voter makes a quorum when the other dies", paused_voter_replaces_a_dead_one, small)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
