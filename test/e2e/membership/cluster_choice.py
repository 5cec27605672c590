#!/usr/bin/env python3
"""Learners and proxies choose the right cluster when their upstreams disagree (ADR 0027).

The argument `long` selects the cases that wait for timeouts. CI has those in the simulator and the unit tests.
"""

import os
import signal
import sys
import time

import harness
from harness import etcdctl, eventually
from support import namespaces
from support.recovery import (add_voters, follow, force, force_elsewhere, initial_cluster, put, retire, start, upstream,
                              value, wipe)

VOTERS = ["v1", "v2", "v3"]
TIER = ["l1", "p1"]
PAST_PATIENCE_S = 25
PRIVATE_MOUNTS = namespaces.unshare("--mount")


def make_v1_a_stray(cluster):
    wipe(cluster, [*TIER, "v1"])
    start(cluster, ["v1"], initial_cluster(cluster, "v1"))
    put(cluster, "v1", "stray")
    put(cluster, "v2", "real")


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
    start(cluster, ["v1"], initial_cluster(cluster, "v1"))
    follow(cluster, "forced")


def voters_added_to_a_moved_survivor_are_followed(cluster):
    cluster.stop(VOTERS)
    add_voters(cluster, force_elsewhere(cluster, "v1"), ["v2", "v3"])
    follow(cluster, "forced")
    assert "was abandoned" not in cluster.log_text(*TIER)


def added_voters_remember_the_predecessor_without_the_survivor(cluster):
    cluster.stop(VOTERS)
    survivor = force_elsewhere(cluster, "v1")
    added = [cluster.add("v"), cluster.add("v")]
    add_voters(cluster, survivor, added)
    retire(cluster, survivor, added[0])
    cluster.stop([*added, *TIER])
    both = upstream(*(cluster.node(name).peer for name in ["v2", "v3", *added]))
    start(cluster, added)
    start(cluster, TIER, both)
    follow(cluster, "forced")
    assert "silent for a minute" not in cluster.log_text("l1")

    cluster.stop(added)
    start(cluster, ["v2", "v3"])
    follow(cluster, "real", ["v2"])
    for name in TIER:
        eventually(lambda: "was abandoned with --force-new-cluster" in cluster.log_text(name), 40)
        assert value(cluster, name) is None
    start(cluster, added)
    follow(cluster, "forced")


def no_node_returns_to_a_cluster_that_was_abandoned_two_recoveries_ago(cluster):
    cluster.stop(VOTERS)
    wipe(cluster, TIER)
    first = force_elsewhere(cluster, "v1")
    added = cluster.add("v")
    add_voters(cluster, first, [added])
    cluster.stop([first, added])
    force(cluster, added)
    start(cluster, TIER, upstream(*(cluster.node(name).peer for name in ["v2", "v3", added])))
    follow(cluster, "forced")
    cluster.stop([added])
    start(cluster, ["v2", "v3"])
    for name in TIER:
        eventually(lambda: "was abandoned with --force-new-cluster" in cluster.log_text(name), 40)


def a_ready_proxy_knows_the_learners(cluster):
    eventually(lambda: "connected to learner" in cluster.log_text("p1"))
    proxy = cluster.add("p")
    start(cluster, [proxy])
    voters = [cluster.pid(name) for name in VOTERS]
    deadline = time.monotonic() + 60
    while cluster.not_ready(proxy):  # without a pause, or the proxy would have time to catch up
        assert time.monotonic() < deadline
    for pid in voters:
        os.kill(pid, signal.SIGKILL)
    eventually(lambda: value(cluster, proxy, "--consistency=s") == "real")


def a_proxy_becomes_ready_through_a_learner_alone(cluster):
    proxy = cluster.add("p")
    start(cluster, [proxy], upstream(cluster.node("l1").peer))
    cluster.wait_ready([proxy])


def one_name_for_all_voters_protects_against_a_stray():
    """For the learner and the proxy, localhost has an address of each voter, v1's first, and an IPv6 address at which
    nobody listens. The certificates are valid for that name, but not for these addresses."""
    aliases = dict(zip(VOTERS, ("127.0.0.2", "127.0.0.4", "127.0.0.8")))
    with harness.coppice(3, 1, 1, started=["p1"], ready=False, tls=True) as cluster:
        cluster.kill("p1")
        hosts, port = os.path.join(cluster.folder, "hosts"), cluster.make_node("v9").client_port
        with open(hosts, "w", encoding="utf-8") as file:
            file.writelines(f"{address} localhost\n" for address in ("::1", *aliases.values()))
        mounted = [*PRIVATE_MOUNTS, "sh", "-c", 'mount -n --bind "$0" /etc/hosts && exec "$@"', hosts]
        environment = dict(os.environ, RESOLV_MULTI="on")
        cluster.launch = lambda node: (mounted if node.name in TIER else [], environment)
        ctl = cluster.coppicectl(wait_s=2)

        def start_voter(name, *flags):
            urls = f"https://{cluster.node(name).peer},https://{aliases[name]}:{port}"
            start(cluster, [name], f"--listen-peer-urls={urls}", *flags)

        def call(name, *words):
            return ctl.run("https://" + cluster.node(name).client, *words).stdout.strip()

        for name in VOTERS:
            start_voter(name)
        cluster.wait_ready(VOTERS)
        wipe(cluster, ["v1"])
        start_voter("v1", f"--initial-cluster=v1=https://{cluster.node('v1').peer}")
        for name, text in (("v1", "stray"), ("v2", "real")):
            eventually(lambda: call(name, "put", "k", text) == "OK", 60)
        start(cluster, TIER, f"--upstream=https://localhost:{port}")
        cluster.wait_ready(TIER)
        for name in TIER:
            eventually(lambda: call(name, "get", "k", "--print-value-only") == "real")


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
    restore(cluster, ["v1"], initial_cluster(cluster, "v1"))
    follow(cluster, "restored")


def on_new_cluster(case):
    with harness.coppice(3, 1, 1) as cluster:
        put(cluster, "p1", "real")
        follow(cluster, "real", VOTERS + TIER)
        case(cluster)


def main():
    results = harness.Results()
    short = [a_tie_is_explained_until_a_majority_answers, nodes_that_reached_only_the_stray_correct_themselves,
             an_uncontested_cluster_needs_no_leader, voters_added_to_a_moved_survivor_are_followed,
             a_ready_proxy_knows_the_learners, a_proxy_becomes_ready_through_a_learner_alone]
    long = [no_node_returns_to_an_abandoned_cluster, a_healthy_cluster_keeps_its_nodes_beside_a_forced_copy,
            no_node_follows_founders_that_never_form_a_cluster, a_restore_is_followed_despite_retired_upstreams,
            a_restore_onto_one_voter_is_followed, added_voters_remember_the_predecessor_without_the_survivor,
            no_node_returns_to_a_cluster_that_was_abandoned_two_recoveries_ago]
    results.each(long if "long" in sys.argv else short, through=on_new_cluster)
    if "long" not in sys.argv:
        if namespaces.permitted(PRIVATE_MOUNTS):
            results.each([one_name_for_all_voters_protects_against_a_stray])
        else:
            results.skip("one name for all voters", "mount namespaces are not permitted")
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
