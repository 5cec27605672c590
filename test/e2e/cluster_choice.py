#!/usr/bin/env python3
"""Learners and proxies choose the right cluster when their upstreams disagree (ADR 0027).

The argument `long` selects the cases that wait for timeouts. CI has those in the simulator and the unit tests.
"""

import os
import shutil
import signal
import sys
import time

import harness
from harness import etcdctl, eventually

VOTERS = ["v1", "v2", "v3"]
TIER = ["l1", "p1"]
SWITCH_S = 100
PAST_PATIENCE_S = 25


def value(cluster, name, *options):
    """Returns None if the read fails."""
    done = etcdctl.run(cluster.node(name).client, "--command-timeout=2s", "get", "k", "--print-value-only", *options)
    return done.stdout.strip() if done.returncode == 0 else None


def put(cluster, name, text):
    eventually(lambda: etcdctl.run(cluster.node(name).client, "put", "k", text).returncode == 0, 60)


def follow(cluster, text, names=TIER):
    for name in names:
        eventually(lambda: value(cluster, name) == text, SWITCH_S)


def start(cluster, names, *flags):
    cluster.config["extra"] = dict.fromkeys(("voter", "learner", "proxy"), list(flags))
    for name in names:
        cluster.start(name)
    cluster.config["extra"] = {}


def wipe(cluster, names):
    cluster.stop(names)
    for name in names:
        shutil.rmtree(os.path.join(cluster.folder, name))


def alone(cluster, name):
    return f"--initial-cluster={name}=http://{cluster.node(name).peer}"


def upstream(*addresses):
    return "--upstream=" + ",".join(f"http://{address}" for address in addresses)


def make_v1_a_stray(cluster):
    wipe(cluster, [*TIER, "v1"])
    start(cluster, ["v1"], alone(cluster, "v1"))
    put(cluster, "v1", "stray")
    put(cluster, "v2", "real")


def force(cluster, name):
    start(cluster, [name], alone(cluster, name), "--force-new-cluster")
    put(cluster, name, "forced")


def a_tie_is_explained_until_a_majority_answers(cluster):
    make_v1_a_stray(cluster)
    cluster.stop(["v3"])
    start(cluster, TIER)
    for name in TIER:
        eventually(lambda: "cannot choose between" in harness.http_get(cluster.node(name).metrics, "/readyz")[1])
    start(cluster, ["v3"])
    follow(cluster, "real")
    assert "follows the new cluster" not in cluster.log_text(*TIER)


def nodes_that_reached_only_the_stray_correct_themselves(cluster):
    make_v1_a_stray(cluster)
    for name in ("v2", "v3"):
        cluster.signal(name, signal.SIGSTOP)
    start(cluster, TIER)
    follow(cluster, "stray")
    cluster.stop(["l1"])  # it must remember that its choice was provisional
    start(cluster, ["l1"])
    for name in ("v2", "v3"):
        cluster.signal(name, signal.SIGCONT)
    follow(cluster, "real")


def an_uncontested_cluster_needs_no_leader(cluster):
    cluster.stop(["p1", "v2", "v3"])
    eventually(lambda: cluster.not_ready("v1"))
    start(cluster, ["p1"])
    eventually(lambda: value(cluster, "p1", "--consistency=s") == "real")


def no_node_returns_to_an_abandoned_cluster(cluster):
    cluster.stop(VOTERS)
    force(cluster, "v1")
    follow(cluster, "forced")
    cluster.stop(["v1"])
    cluster.kill("l1")
    start(cluster, ["v2", "v3", "l1"])
    follow(cluster, "real", ["v2"])
    for name in TIER:
        eventually(lambda: "was abandoned with --force-new-cluster" in cluster.log_text(name), 40)
        assert value(cluster, name) is None
    start(cluster, ["v1"], alone(cluster, "v1"))
    follow(cluster, "forced")


def a_healthy_cluster_keeps_its_nodes_beside_a_forced_copy(cluster):
    cluster.stop(["v1"])
    force(cluster, "v1")
    time.sleep(PAST_PATIENCE_S)
    added = [cluster.add(kind) for kind in "lp"]
    start(cluster, added)
    follow(cluster, "real", TIER + added)
    eventually(lambda: "if that was a recovery, stop the old voters" in cluster.log_text(added[1]))
    assert "Another cluster: The address of v1" in harness.coppicectl.run(cluster.node("p1").client, "cluster").stderr


def no_node_follows_founders_that_never_form_a_cluster(cluster):
    cluster.stop(VOTERS)
    wipe(cluster, ["v1", "v2"])
    start(cluster, ["v1", "v2"], "--initial-cluster-token=another")
    time.sleep(PAST_PATIENCE_S)
    assert [value(cluster, name, "--consistency=s") for name in TIER] == ["real"] * 2
    force(cluster, "v3")
    follow(cluster, "forced")


def restore(cluster, names, *flags):
    backup = os.path.join(cluster.folder, "backup.db")
    etcdctl(cluster.node("v1").client, "snapshot", "save", backup)
    wipe(cluster, VOTERS)
    for name in names:
        cluster.restore(name, backup)
    start(cluster, names, *flags)
    put(cluster, "v1", "restored")


def a_restore_is_followed_despite_retired_upstreams(cluster):
    cluster.stop(TIER)
    start(cluster, TIER, upstream(cluster.node("v1").peer, *(cluster.make_node(name).peer for name in ("v4", "v5"))))
    follow(cluster, "real")
    restore(cluster, VOTERS)
    follow(cluster, "restored")


def a_restore_onto_one_voter_is_followed(cluster):
    restore(cluster, ["v1"], alone(cluster, "v1"))
    follow(cluster, "restored")


def on_new_cluster(case):
    with harness.coppice(3, 1, 1) as cluster:
        put(cluster, "p1", "real")
        follow(cluster, "real", VOTERS + TIER)
        case(cluster)


def main():
    results = harness.Results()
    short = [a_tie_is_explained_until_a_majority_answers, nodes_that_reached_only_the_stray_correct_themselves,
             an_uncontested_cluster_needs_no_leader]
    long = [no_node_returns_to_an_abandoned_cluster, a_healthy_cluster_keeps_its_nodes_beside_a_forced_copy,
            no_node_follows_founders_that_never_form_a_cluster, a_restore_is_followed_despite_retired_upstreams,
            a_restore_onto_one_voter_is_followed]
    results.each(long if "long" in sys.argv else short, through=on_new_cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
