#!/usr/bin/python3
"""A restarted node serves its own data without a quorum, but never under older rules than it has enforced. Voters that
were restored differently stay apart, and a name belongs to the learner that is running."""

import os
import pathlib
import shutil
import socket
import subprocess

import harness
from harness import eventually
from cluster import gateway
from support import auth_cluster
from support.auth_client import DENIED, NO_USER, OK, expect
from support.auth_cluster import case

KEY = b"a/k"
READ = {"key": KEY, "serializable": True}


def ctl(cluster, *words):
    return cluster.coppicectl().run(None, *words, env=harness.server_environment())


def crash_all(cluster):
    for name in cluster.config["names"]:
        if cluster.pid(name) is not None:
            cluster.kill(name)


def start_alone(cluster, name):
    crash_all(cluster)
    cluster.start(name)
    eventually(lambda: harness.http_get(cluster.node(name).client, "/version")[0] == 200)


def backup_status(client):
    stream = client.stream("Snapshot")
    while stream.next():
        pass
    return stream.status()


def page_status(cluster, name):
    return gateway.request(cluster.node(name).metrics, "/ui/data", {}).status


def crash_keeps_the_rules(cluster):
    root = cluster.enable()
    root.put(KEY, b"kept")
    for user in ("ann", "bob"):
        root.add_user(user, "READ", b"a/")
    ann, bob = (cluster.login("v1", user).token for user in ("ann", "bob"))
    root.call("UserRevokeRole", name="bob", role="bob")
    for name in ("v1", "l1"):
        expect(cluster.client(name, bob).status("Range", key=KEY), DENIED, name)
    for name in ("v1", "l1"):
        start_alone(cluster, name)
        expect(cluster.client(name, ann).get(KEY, serializable=True), b"kept", name)
        expect(cluster.client(name, bob).status("Range", **READ), DENIED, name)
        expect(cluster.client(name).status("Range", **READ), NO_USER, name)
        expect(backup_status(cluster.client(name)), NO_USER, name)
        expect(page_status(cluster, name), 401, name)


def a_proxy_keeps_its_rules(cluster):
    """The learner is down while the rules change, and is then the proxy's only backend."""
    cluster.client("v1").put(KEY, b"kept")
    cluster.client("l1").get(KEY)
    cluster.stop(["l1"])
    root = cluster.enable()
    root.add_user("ann", "READ", b"a/")
    root.add_user("bob", "READ", b"b/")
    ann, bob = (cluster.login("p1", user) for user in ("ann", "bob"))
    expect(ann.get(KEY), b"kept")
    for node in cluster.nodes("voter"):
        cluster.kill(node.name)
    cluster.start("l1")
    expect(ann.get(KEY, serializable=True), b"kept")
    expect(bob.status("Range", **READ), DENIED)
    expect(cluster.client("p1").status("Range", **READ), NO_USER)
    expect(backup_status(cluster.client("p1")), NO_USER)


def only_serializable_reads(cluster):
    cluster.client("v1").put(KEY, b"kept")
    cluster.client("l1").get(KEY)
    cluster.stop(cluster.config["names"])
    for name in ("v1", "l1"):
        start_alone(cluster, name)
        get = [f"--endpoints={cluster.node(name).client}", "get", KEY.decode()]
        assert "kept" in ctl(cluster, *get, "--consistency=serializable", "--command-timeout=30s").stdout, name
        bounded = ctl(cluster, *get, "--consistency=bounded", "--max-staleness=1000h", "--command-timeout=300ms")
        assert bounded.returncode != 0, f"{name} served a bounded read before its first round"
    start_alone(cluster, "v1")
    cluster.start("p1")
    expect(cluster.client("p1").get(KEY, serializable=True), b"kept", "through a proxy")
    for name in ("v1", "p1"):
        expect(cluster.client(name).watch(key=KEY, start_revision=1).next_values(), [b"kept"], name)


def watches_open_without_a_quorum(cluster):
    def start(name, header, value, **create):
        client = auth_cluster.Client(cluster.channel(name), value, header)
        return client.stream("Watch", create_request={"key": KEY, **create})

    follower = cluster.tiers()["follower"]
    old, new = (cluster.client("p1").put(KEY, value) for value in (b"old", b"new"))
    cluster.client("p1").call("Compact", revision=new)
    for name in (follower, "l1"):
        cluster.client(name).get(KEY)
    for node in cluster.nodes("voter"):
        if node.name != follower:
            cluster.kill(node.name)
    for name in (follower, "l1", "p1"):
        waiting = [start(name, "coppice-consistency", "linearizable", start_revision=new),
                   start(name, "coppice-min-revision", str(new + 1), start_revision=new),
                   start(name, "coppice-min-revision", "0")]
        watch = start(name, "coppice-min-revision", str(new), start_revision=new)
        expect((watch.next() or {}).get("header", {}).get("revision"), str(new), name)
        expect(watch.next_values(), [b"new"], name)
        watch.send(create_request={"key": b"other", "start_revision": new + 1})
        assert watch.next()["created"], name
        watch.send(progress_request={})
        expect(watch.next()["header"]["revision"], str(new), name)
        expect(cluster.client(name).watch(key=KEY, start_revision=old).next().get("compact_revision"), str(new), name)
        assert all(stream._responses.empty() for stream in waiting), f"{name} skipped a round that a watch needs"
    eventually(lambda: cluster.metric(follower, "etcd_server_has_leader") == 0)
    refused = start(follower, "hasleader", "true", start_revision=new)
    assert refused.next() is None
    expect(refused.status()[1], "etcdserver: no leader")


def rollback_waits_for_a_round(cluster):
    """An older release opens the store and leaves rules.floor as it was. Putting the file back has the same effect."""
    cluster.client("v1").put(KEY, b"kept")
    cluster.client("l1").get(KEY)
    cluster.stop(cluster.config["names"])
    for name, folder in (("v1", "v1/member"), ("l1", "l1")):
        floor = pathlib.Path(cluster.folder, folder, "rules.floor")
        before = floor.read_bytes()
        start_alone(cluster, name)
        cluster.kill(name)
        floor.write_bytes(before)
        start_alone(cluster, name)
        assert "must reach a leader" in backup_status(cluster.client(name))[1], name
        expect(page_status(cluster, name), 503, name)
        for words in (["get", KEY.decode(), "--consistency=serializable"], ["member", "list"]):
            done = ctl(cluster, f"--endpoints={cluster.node(name).client}", "--command-timeout=300ms", *words)
            assert done.returncode != 0, (name, words, done.stdout)
    waiting = cluster.client("l1").start("Range", **READ)
    cluster.start_all()
    expect(waiting.result().kvs[0].value, b"kept")
    cluster.stop(cluster.config["names"])
    start_alone(cluster, "l1")
    expect(cluster.client("l1").get(KEY, serializable=True), b"kept", "after the round")


def restore_all(cluster, options):
    """Saves a backup with authentication on, and restores the voters from it with the options given for each name."""
    root, backup = cluster.enable(), os.path.join(cluster.folder, "backup.db")
    root.put(KEY, b"kept")
    saved = ctl(cluster, f"--endpoints={cluster.node(harness.leader(cluster)).client}",
                f"--user=root:{auth_cluster.password_of('root')}", "snapshot", "save", backup)
    assert saved.returncode == 0, saved.stderr
    crash_all(cluster)
    shutil.rmtree(os.path.join(cluster.folder, "l1"))
    for node in cluster.nodes("voter"):
        restore(cluster, node.name, *options.get(node.name, []))


def restore(cluster, name, *options):
    folder, backup = os.path.join(cluster.folder, name), os.path.join(cluster.folder, "backup.db")
    shutil.rmtree(folder)
    done = ctl(cluster, "snapshot", "restore", backup, "--data-dir", folder, *options)
    assert done.returncode == 0, done.stderr


def rules_from_a_snapshot(cluster):
    """A restored voter has no log of its state, so a new learner gets the rules in a snapshot."""
    restore_all(cluster, {})
    cluster.start_all()
    root = cluster.login("l1", "root")
    root.call("Defragment")  # flushes the token key, in case that came with a session tick
    assert "installed a snapshot" in cluster.log_text("l1")
    start_alone(cluster, "l1")
    expect(cluster.client("l1").status("Range", **READ), NO_USER)
    expect(root.status("Range", **READ), OK)


def different_restores_stay_apart(cluster):
    restore_all(cluster, {"v2": ["--without-auth"], "v3": ["--bump-revision=1000", "--mark-compacted"]})
    for name in ("v1", "v2", "v3"):
        cluster.start(name)
    for flag in ("--without-auth", "--bump-revision"):
        eventually(lambda flag=flag: f"was restored with a different {flag}" in cluster.log_text("v1"))
    assert all(cluster.not_ready(name) for name in ("v1", "v2", "v3"))
    for name in ("v2", "v3"):
        cluster.kill(name)
        restore(cluster, name)
    cluster.start_all()
    expect(cluster.login("v3", "root").get(KEY), b"kept")


def names_in(cluster):
    return [node["name"] for node in cluster.client("v1").call("ClusterStatus")["nodes"]]


def a_name_stays_with_the_running_learner(cluster):
    second = cluster.add("l")
    cluster.flags.append("--name=l1")
    cluster.start(second)
    eventually(lambda: "is in use by node" in cluster.log_text(second))
    assert cluster.not_ready(second) and not cluster.not_ready("l1")
    cluster.kill("l1")
    cluster.wait_ready([second])


def the_default_name_is_the_hosts(cluster):
    cluster.kill("l1")
    command = cluster.command(cluster.node("l1"))
    del command[command.index("--name"):command.index("--name") + 2]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL, env=harness.server_environment()) as learner:
        try:
            eventually(lambda: f"{socket.gethostname()}:{cluster.node('l1').client_port}" in names_in(cluster))
        finally:
            learner.kill()


CASES = [
    case("a crash keeps the rules that were enforced", crash_keeps_the_rules, "--auth-token-ttl=4800", ours=True),
    case("a proxy keeps its rules when only an older learner is left", a_proxy_keeps_its_rules, ours=True),
    case("without a quorum a restarted node serves only serializable reads and watches", only_serializable_reads,
         ours=True),
    case("watches with a start revision open without a quorum", watches_open_without_a_quorum, "--threads=3",
         ours=True),
    case("after a rollback a node waits for one round", rollback_waits_for_a_round, ours=True),
    case("rules from a snapshot survive a crash", rules_from_a_snapshot, "--auth-token-ttl=4800", ours=True, voters=1),
    case("voters that were restored differently stay apart", different_restores_stay_apart, ours=True),
    case("a name stays with the running learner", a_name_stays_with_the_running_learner, ours=True, voters=1),
    case("a learner's default name is the host's", the_default_name_is_the_hosts, ours=True, voters=1),
]

if __name__ == "__main__":
    harness.finish(auth_cluster.main(CASES))
