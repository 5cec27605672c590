#!/usr/bin/env python3
"""Zones in a real cluster: every role publishes its --zone, and the log enters a zone through one learner.
Learners without a zone form a tree once their upstream feeds too many."""

import os
import subprocess
import sys
import time

import harness
from cluster import gateway
from cluster.wait import becomes_true
from harness import coppicectl
from support import listeners

ZONES = {"voter": ["--zone=home"], "learner": ["--zone=far"], "proxy": ["--zone=edge"]}


def rows(cluster, asked="v1"):
    """The table of `coppicectl cluster`, by node name."""
    heads, *lines = [line.split() for line in coppicectl(cluster.node(asked).client, "cluster").splitlines()]
    return {line[0]: dict(zip(heads, line)) for line in lines}


def wait_for_upstreams(cluster, **wanted):
    def upstreams():
        return {name: row["UPSTREAM"] for name, row in rows(cluster).items() if name in wanted}

    # A stall of the machine can suspend a relay.
    assert becomes_true(lambda: upstreams() == wanted, 120, 0.2), f"the upstreams are {upstreams()}, not {wanted}"


def lists_zones(cluster):
    wanted = {"v1": "home", "l1": "far", "l2": "far", "l3": "far", "p1": "edge"}
    harness.eventually(lambda: {name: row["ZONE"] for name, row in rows(cluster).items()} == wanted)
    nodes = coppicectl.json(cluster.node("p1").client, "cluster")["nodes"]
    assert {node["name"]: node["zone"] for node in nodes} == wanted, nodes


def relays_and_takes_over(cluster):
    wait_for_upstreams(cluster, l1="v1", l2="l1", l3="l1")
    cluster.kill("l1")
    coppicectl(cluster.node("v1").client, "put", "key", "after the crash")
    assert coppicectl(cluster.node("l3").client, "get", "key", "--print-value-only") == "after the crash\n"
    wait_for_upstreams(cluster, l2="v1", l3="l2")
    cluster.start("l1")
    wait_for_upstreams(cluster, l1="l2", l2="v1", l3="l2")


def forms_a_tree_without_zones():
    with harness.coppice(1, 3, 0, {"learner": ["--relay-fan-out=2"]}) as cluster:
        def relayed():
            return [name for name, row in rows(cluster).items() if row["UPSTREAM"].startswith("l")]

        assert becomes_true(lambda: len(relayed()) == 1, 120, 0.2), rows(cluster)
        below = relayed()[0]
        cluster.kill(rows(cluster)[below]["UPSTREAM"])
        coppicectl(cluster.node("v1").client, "put", "key", "after the crash")
        assert coppicectl(cluster.node(below).client, "get", "key", "--print-value-only") == "after the crash\n"


def returns_to_a_restarted_follower():
    with harness.coppice(3, 4, 0, {"learner": ["--relay-fan-out=2"]}) as cluster:
        leader = harness.eventually(cluster.leader)
        followers = [node.name for node in cluster.nodes("voter") if node.name != leader]

        def upstreams():
            return {name: row["UPSTREAM"] for name, row in rows(cluster, leader).items() if name.startswith("l")}

        def is_flat():
            return sorted(upstreams().values()) == sorted(2 * followers)

        assert becomes_true(is_flat, 120, 0.2), upstreams()
        cluster.kill(followers[0])
        assert becomes_true(lambda: sum(name.startswith("l") for name in upstreams().values()) == 2, 120, 0.2)
        cluster.start(followers[0])
        assert becomes_true(is_flat, 60, 0.2), upstreams()
        settled = upstreams()
        time.sleep(3)
        assert upstreams() == settled


def syncs_within_a_zone():
    queries = ["sync=zone", "sync=zone&namespace=/a/"]
    zones = {"l1": "east", "l2": "west", "p1": "east", "p2": "west", "p3": "west"}
    with harness.coppice(1, 2, 3, started=["v1"]) as cluster:
        more = listeners.add_listeners(cluster, {"learner": queries, "proxy": queries})
        command = cluster.command
        cluster.command = lambda node: [*command(node), f"--zone={zones[node.name]}"]
        for name in zones:
            cluster.start(name)
        cluster.wait_ready(list(zones))

        def lists(address, wanted):
            def found():
                members = gateway.call(address, "cluster/member/list", {})["members"]
                return {url.removeprefix("http://") for member in members for url in member["clientURLs"]}

            assert becomes_true(lambda: found() == wanted), f"{address} lists {found()}, not {wanted}"

        for name, zone in zones.items():
            tier = [other for other in zones if other[0] == name[0]]
            lists(cluster.node(name).client, {cluster.node(other).client for other in tier})
            for place, address in enumerate(more[name]):
                lists(address, {more[other][place] for other in tier if zones[other] == zone})
        assert coppicectl(more["p1"][0], "member", "list").count(f", http://{more['p1'][0]}, ") == 1


def refuses_to_sync_without_a_zone_or_at_a_voter():
    upstream = f"--upstream=http://{harness.HOST}:1"
    for role, flag, remedy in (("voter", "--zone=east", "use it on a learner or proxy"),
                               ("learner", upstream, "set --zone"), ("proxy", upstream, "set --zone")):
        done = subprocess.run([os.path.join(harness.BIN_DIR, f"coppice-{role}"), flag, "--check-config", "--name=a",
                               f"--listen-client-urls=http://{harness.HOST}:2?sync=zone"],
                              capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode != 0 and remedy in done.stderr, done


def main():
    results = harness.Results()
    with harness.coppice(1, 3, 1, ZONES, started=["v1", "l1", "p1"]) as cluster:
        for name in ("l2", "l3"):  # the order of their starts decides which one relays
            cluster.start(name)
            cluster.wait_ready([name])
        results.case("every role lists its zone", lists_zones, cluster)
        results.case("one learner crosses, and the next takes over", relays_and_takes_over, cluster)
    results.case("learners without a zone form a tree", forms_a_tree_without_zones)
    results.case("learners return to a restarted follower", returns_to_a_restarted_follower)
    results.case("sync=zone keeps clients in their zone", syncs_within_a_zone)
    results.case("sync=zone needs a learner or proxy with a zone", refuses_to_sync_without_a_zone_or_at_a_voter)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
