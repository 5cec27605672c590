#!/usr/bin/env python3
"""The voters of a cluster are replaced one by one, under load and with etcdctl: no read fails, learners and proxies
follow, and who was removed, or has lost its disk, is not let in again."""

import json
import os
import re
import shutil
import subprocess
import sys
import time

import harness
from support.load import checked_load
from support.operations import local


def etcdctl(endpoint, *words, fails=False):
    done = subprocess.run(["etcdctl", f"--endpoints={endpoint}", "--command-timeout=20s", *words], capture_output=True,
                          text=True, timeout=30, check=False, env=dict(os.environ, ETCDCTL_API="3"))
    assert (done.returncode != 0) == fails, (words, done)
    return done.stderr if fails else done.stdout


def members(endpoint):
    """{peer address: member}"""
    listed = json.loads(etcdctl(endpoint, "member", "list", "-w", "json"))["members"]
    return {member["peerURLs"][0].split("//")[1]: member for member in listed}


def log_of(cluster, name):
    with open(cluster.log_path(name), encoding="utf-8") as log:
        return log.read()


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

    def settled():
        body = harness.http_get(cluster.node(leader).metrics, "/metrics")[1]
        found = {name: float(value) for name, value in re.findall(r"^(\w\S*) (\S+)$", body, re.M)}
        return found["etcd_server_proposals_pending"] == 0 and found  # nodes propose their registrations too
    values = harness.eventually(settled)
    put = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"'
    for name in (f"grpc_server_started_total{{{put}}}", f'grpc_server_handled_total{{grpc_code="OK",{put}}}',
                 f"grpc_server_handling_seconds_count{{{put}}}"):
        assert values[name] > 0, name
    for name in ("etcd_network_peer_sent_bytes_total", "etcd_network_peer_received_bytes_total"):
        assert sum(value for series, value in values.items() if series.startswith(name + "{")) > 0, name
    assert values["etcd_server_proposals_failed_total"] == 0


def add_by_hand(cluster, *flags):
    """Through the learner, which passes it on. Returns the new voter's name and id."""
    name = cluster.add("v")
    peer = cluster.node(name).peer
    said = etcdctl(cluster.node("l1").client, "member", "add", name, f"--peer-urls=http://{peer}", *flags)
    assert re.search(r'ETCD_INITIAL_CLUSTER_STATE="existing"', said), said
    listed = harness.eventually(lambda: members(cluster.node("p1").client).get(peer))
    assert not listed.get("name"), listed
    return name, f"{listed['ID']:x}"


def loses_its_disk(cluster):
    name, member = add_by_hand(cluster)
    cluster.start(name)
    cluster.wait_ready([name])
    cluster.kill(name)
    shutil.rmtree(os.path.join(cluster.folder, name))
    cluster.start(name)
    ends(cluster, name)
    assert "another data directory" in log_of(cluster, name)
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
    assert "was removed from the cluster" in log_of(cluster, name)
    cluster.forget(name)


def learner_is_promoted(cluster):
    endpoint = cluster.node("p1").client
    name, member = add_by_hand(cluster, "--learner")
    assert "in sync with leader" in etcdctl(endpoint, "member", "promote", member, fails=True)
    assert "too many learner" in etcdctl(endpoint, "member", "add", "x", "--learner", "--peer-urls=http://127.0.0.1:9",
                                         fails=True)
    cluster.start(name)
    cluster.wait_ready([name])
    harness.eventually(lambda: "promoted" in subprocess.run(
        ["etcdctl", f"--endpoints={endpoint}", "member", "promote", member], capture_output=True, text=True,
        timeout=20, check=False, env=dict(os.environ, ETCDCTL_API="3")).stdout)
    assert "can only promote a learner" in etcdctl(endpoint, "member", "promote", member, fails=True)
    etcdctl(endpoint, "member", "remove", member)
    ends(cluster, name)
    cluster.forget(name)


def refuses(cluster):
    endpoint, peer = cluster.node("p1").client, cluster.node("v6").peer
    for words, reason in ((["add", "x", f"--peer-urls=http://{peer}"], "Peer URLs already exists"),
                          (["add", "x", "--peer-urls=nonsense"], "URL"),
                          (["remove", "abcdef"], "member not found"),
                          (["promote", "abcdef"], "member not found")):
        assert reason in etcdctl(endpoint, "member", *words, fails=True), words
    harness.eventually(lambda: len(members(endpoint)) == 5)


def takes_two_learners(cluster):
    for port in (7, 8, 9):
        said = etcdctl(cluster.node("v1").client, "member", "add", "x", "--learner",
                       f"--peer-urls=http://127.0.0.1:{port}", fails=port == 9)
    assert "too many learner" in said


def one_grows(cluster):
    """A cluster of one, with what it has, into three."""
    etcdctl(cluster.node("v1").client, "put", "kept", "1")
    for name in ("v2", "v3"):
        assert local(cluster, "add-voter") == name
        cluster.config["names"].append(name)
    cluster.kill("v1")
    harness.eventually(lambda: "1" in subprocess.run(
        ["etcdctl", f"--endpoints={cluster.node('v3').client}", "get", "kept"], capture_output=True, text=True,
        timeout=20, check=False, env=dict(os.environ, ETCDCTL_API="3")).stdout)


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
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
