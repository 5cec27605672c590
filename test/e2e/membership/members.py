#!/usr/bin/env python3
"""The voters of a cluster are replaced one by one, under load and with etcdctl: no read fails, learners and proxies
follow, and who was removed, or has lost its disk, is not let in again."""

import json
import os
import pathlib
import shutil
import sys
import time

import harness
from harness import etcdctl
from support import network
from support.load import checked_load
from support.operations import add_by_hand, local, members


def ends(cluster, name):
    harness.eventually(lambda: cluster.pid(name) is None)


def replaces_all(cluster):
    """By what the cluster's own tool does: member add, start, member remove."""
    proxy = cluster.node("p1").client
    voters, added = [node.name for node in cluster.nodes("voter")], set()
    with checked_load(proxy):
        began = time.monotonic()
        for old in voters:
            new = local(cluster, "add-voter")
            added.add(new)
            local(cluster, "remove-voter", old)
            print(f"     {new} in the place of {old} after {time.monotonic() - began:.1f} s", flush=True)
            with open(os.path.join(cluster.folder, "cluster.json"), encoding="utf-8") as file:
                cluster.config = json.load(file)
    harness.eventually(lambda: {m.get("name") for m in members(proxy).values()} == added)


def others_follow(cluster):
    """The learner and the proxy were never told the new voters' addresses."""
    proxy, learner = cluster.node("p1").client, cluster.node("l1").client
    etcdctl(proxy, "put", "followed", "yes")
    assert "yes" in etcdctl(learner, "get", "followed")
    cluster.stop(["v6"])
    cluster.start("v6")
    cluster.wait_ready(["v6"])
    assert "yes" in etcdctl(cluster.node("v6").client, "get", "followed")


def count_as_etcd(cluster):
    """What etcd's dashboard and alerts ask a leader for."""
    leader = harness.leader(cluster)
    etcdctl(cluster.node(leader).client, "put", "counted", "1")

    # Nodes propose their registrations too.
    scrape = harness.eventually(
        lambda: (now := cluster.scrape(leader)).sum("etcd_server_proposals_pending") == 0 and now)
    put = {"grpc_method": "Put", "grpc_service": "etcdserverpb.KV", "grpc_type": "unary"}
    for name, labels in (("grpc_server_started_total", put), ("grpc_server_handled_total", {"grpc_code": "OK", **put}),
                         ("grpc_server_handling_seconds_count", put), ("etcd_network_peer_sent_bytes_total", {}),
                         ("etcd_network_peer_received_bytes_total", {})):
        assert scrape.sum(name, **labels) > 0, name
    assert scrape.sum("etcd_server_proposals_failed_total") == 0


def loses_its_disk(cluster):
    name, member = add_by_hand(cluster)
    cluster.start(name)
    cluster.wait_ready([name])
    cluster.kill(name)
    shutil.rmtree(os.path.join(cluster.folder, name))
    cluster.start(name)
    ends(cluster, name)
    assert "another data directory" in cluster.log_text(name)
    etcdctl(cluster.node("v7").client, "member", "remove", member)
    cluster.forget(name)


def is_removed_while_away(cluster):
    name, member = add_by_hand(cluster)
    cluster.start(name)
    cluster.wait_ready([name])
    cluster.stop([name])
    etcdctl(cluster.node("v8").client, "member", "remove", member)
    for _ in range(2):
        cluster.start(name)
        ends(cluster, name)
    assert "was removed from the cluster" in cluster.log_text(name)
    cluster.forget(name)


def learner_is_promoted(cluster):
    endpoint = cluster.node("p1").client
    name, member = add_by_hand(cluster, "--learner")
    assert "in sync with leader" in etcdctl.fails(endpoint, "member", "promote", member)
    assert "too many learner" in etcdctl.fails(endpoint, "member", "add", "x", "--learner",
                                               "--peer-urls=http://127.0.0.1:9")
    cluster.start(name)
    cluster.wait_ready([name])
    harness.eventually(lambda: "promoted" in etcdctl.run(endpoint, "--command-timeout=5s", "member", "promote",
                                                         member).stdout)
    assert "can only promote a learner" in etcdctl.fails(endpoint, "member", "promote", member)
    etcdctl(endpoint, "member", "remove", member)
    ends(cluster, name)
    cluster.forget(name)


def refuses(cluster):
    endpoint, peer = cluster.node("p1").client, cluster.node("v6").peer
    for words, reason in ((["add", "x", f"--peer-urls=http://{peer}"], "Peer URLs already exists"),
                          (["add", "x", "--peer-urls=nonsense"], "URL"),
                          (["remove", "abcdef"], "member not found"),
                          (["promote", "abcdef"], "member not found")):
        assert reason in etcdctl.fails(endpoint, "member", *words), words
    harness.eventually(lambda: len(members(endpoint)) == 5)


def takes_two_learners(cluster):
    for port in (7, 8, 9):
        run = etcdctl.fails if port == 9 else etcdctl
        said = run(cluster.node("v1").client, "member", "add", "x", "--learner", f"--peer-urls=http://127.0.0.1:{port}")
    assert "too many learner" in said


def one_grows(cluster):
    """A cluster of one, with what it has, into three."""
    etcdctl(cluster.node("v1").client, "put", "kept", "1")
    for name in ("v2", "v3"):
        assert local(cluster, "add-voter") == name
        cluster.config["names"].append(name)
    cluster.kill("v1")
    harness.eventually(
        lambda: "1" in etcdctl.run(cluster.node("v3").client, "--command-timeout=5s", "get", "kept").stdout)


def joins_by_another_spelling(nodes, added, advertised, listed):
    """The hosts are those in `member add`, --initial-advertise-peer-urls and --initial-cluster."""
    founder, port = network.url(), harness.free_port()
    first = nodes.start("voter", "a", listen_peer_urls=founder)
    network.serves(first)
    for words in (("user", "add", "root:pw"), ("auth", "enable")):
        etcdctl(first, *words)
    etcdctl(first, network.AS_ROOT, "member", "add", "b", f"--peer-urls=http://{added}:{port}")

    def start(name, own, as_listed):
        return nodes.start("voter", name, listen_peer_urls=f"http://{harness.HOST}:{port}",
                           initial_cluster_state="existing", initial_advertise_peer_urls=f"http://{own}:{port}",
                           initial_cluster=f"a={founder},{name}=http://{as_listed}:{port}")

    start("stranger", "127.0.0.2", "127.0.0.2")
    assert nodes.processes["stranger"].wait(network.PATIENCE_S) != 0
    assert "add it first" in pathlib.Path("stranger.log").read_text()
    second = start("b", advertised, listed)
    network.await_ok(second, "/readyz")
    found = etcdctl.json(second, network.AS_ROOT, "member", "list")["members"]
    assert {each["name"]: each["peerURLs"] for each in found} == {"a": [founder], "b": [f"http://{added}:{port}"]}


def main():
    results = harness.Results()
    with harness.coppice(5, 1, 1) as cluster:
        results.case("voters count what etcd's do", count_as_etcd, cluster)
        results.case("all voters are replaced under load", replaces_all, cluster)
        results.case("learners and proxies follow", others_follow, cluster)
        results.case("a new voter that loses its disk is refused", loses_its_disk, cluster)
        results.case("who was removed while it was away hears of it", is_removed_while_away, cluster)
        results.case("a Raft learner is promoted once it has caught up", learner_is_promoted, cluster)
        results.case("what may not be is refused in etcd's words", refuses, cluster)
    with harness.coppice(1) as cluster:
        results.case("a cluster of one grows", one_grows, cluster)
    with harness.coppice(1, extra={"voter": ["--max-learners=2"]}) as cluster:
        results.case("--max-learners", takes_two_learners, cluster)
    for hosts in ((harness.HOST, harness.HOST, "localhost"), ("localhost", harness.HOST, harness.HOST)):
        results.case(f"a voter added as {hosts[0]} joins as {hosts[2]}", network.run, joins_by_another_spelling, *hosts)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
