#!/usr/bin/python3
"""Learners and proxies outlive their voters, and never mix the old history with the new one (ADR 0052).

The argument `long` selects the cases that CI leaves out. new_cluster.py has replacements that change the cluster ID.
"""

import os
import shutil
import sys
import time

import harness
from harness import etcdctl, eventually
from support import auth_cluster
from support.auth_client import BAD_TOKEN, NO_USER, Gateway, Refused, cancel_reason, expect, password_of, prefix

VOTERS = ["v1", "v2", "v3"]
FOLLOW_S = 90
PATIENCE_S = 10  # after which a learner or proxy looks for a replacement


def add(cluster, kind):
    name = cluster.add(kind)
    cluster.start(name)
    cluster.wait_ready([name])
    return name


def await_registry(cluster, proxy, learner):
    """A proxy is ready just before it fetches the list of nodes. Only that list leads it to this learner."""
    eventually(lambda: f"at {cluster.node(learner).peer}" in cluster.log_text(proxy).split("listening for clients")[-1])


def fill(client, value, count):
    return [client.put(b"k/%s/%03d" % (value, i), value) for i in range(count)]


def listing(client, **options):
    return client.call("Range", **prefix(b"k/"), **options).get("kvs", [])


def first_listing(cluster, name, token=None):
    """The first linearizable list that succeeds. Errors are allowed while the node switches; wrong answers are not."""
    def attempt():
        try:
            return [listing(Gateway(cluster.node(name).client, token))]
        except (AssertionError, OSError):
            return None
    return eventually(attempt, FOLLOW_S)[0]


def replace_voters(cluster, prepare=lambda name: None):
    cluster.stop(VOTERS)
    for name in VOTERS:
        shutil.rmtree(f"{cluster.folder}/{name}")
        prepare(name)
    for name in VOTERS:
        cluster.start(name)
    cluster.wait_ready(VOTERS)


def values(watch, count):
    found = []
    while len(found) < count:
        found += watch.next_values()
    return found


def check_switch(cluster, client_at, replace):
    """l1 and p1 run on. l2 is down until the new log is longer than its own. replace() returns a client of v1."""
    watches = [client_at(name).watch(**prefix(b"k/")) for name in ("l1", "p1")]
    add(cluster, "l")
    fill(client_at("v1"), b"old", 20)
    for watch in watches:
        expect(values(watch, 20), [b"old"] * 20)
    cluster_id = client_at("l2").call("Range", key=b"k")["header"]["cluster_id"]
    cluster.stop(["l2"])

    new = replace()
    expect(new.call("Range", key=b"k")["header"]["cluster_id"], cluster_id)
    revisions = fill(new, b"new", 60)
    cluster.start("l2")
    for name in ("l2", "l1", "p1"):
        assert first_listing(cluster, name, new.token) == listing(new), f"{name} lists other keys than the voters"
    for watch in watches:
        expect(watch.next(), None, "an old watch")
        assert "the watched cluster was replaced" in watch.status()[1], watch.status()
    for name in ("l2", "l1", "p1"):
        client = cluster.client(name, new.token)
        expect(eventually(lambda: try_listing(client)), listing(new), name)
        expect(values(client.watch(**prefix(b"k/"), start_revision=revisions[0]), 60), [b"new"] * 60, name)


def try_listing(client):
    """A channel's first call after the switch may use the connection that the node has closed."""
    try:
        return listing(client, serializable=True)
    except Refused:
        return None


def await_refusal(cluster, names):
    for name in names:
        eventually(lambda: "has authentication disabled" in cluster.log_text(name).split("listening for clients")[-1],
                   FOLLOW_S)
        assert "cancels its watches" not in cluster.log_text(name)
        assert cluster.client(name).status("Range", key=b"k", serializable=True)[0] != 0, name


def recreate_with_auth(cluster, waiting=()):
    replace_voters(cluster)
    await_refusal(cluster, waiting)
    eventually(lambda: cluster.client("v1").status("RoleAdd", name="any")[0] == 0)  # needs the cluster version
    return cluster.enable()


def a_recreated_cluster_refuses_old_tokens(cluster):
    """It is followed only once it has authentication too."""
    token = cluster.enable().token
    check_switch(cluster, lambda name: cluster.client(name, token), lambda: recreate_with_auth(cluster, ["l1", "p1"]))
    for name in ("l1", "l2", "p1"):
        client = cluster.client(name, token)
        expect(client.status("Range", key=b"k", serializable=True), BAD_TOKEN, name)
        response = client.stream("Watch", create_request=prefix(b"k/")).next()
        expect(response.get("cancel_reason"), cancel_reason(BAD_TOKEN), name)


def empty_voters_are_refused_until_a_backup_with_the_users_is_restored(cluster):
    root = cluster.enable()
    fill(root, b"old", 3)
    saved = listing(root)
    backup = f"{cluster.folder}/backup.db"
    etcdctl(cluster.node("v1").client, "--user=root:" + password_of("root"), "snapshot", "save", backup)
    cluster.stop(["l1"])
    replace_voters(cluster)
    cluster.start("l1")
    await_refusal(cluster, ["l1", "p1"])
    replace_voters(cluster, lambda name: cluster.restore(name, backup))
    token = cluster.client("v1").call("Authenticate", name="root", password=password_of("root"))["token"]
    for name in ("l1", "p1"):
        expect(first_listing(cluster, name, token), saved, name)


def a_recreated_cluster_enables_authentication(cluster):
    check_switch(cluster, cluster.client, lambda: recreate_with_auth(cluster))
    for name in ("l1", "l2", "p1"):
        expect(cluster.client(name).status("Range", key=b"k", serializable=True), NO_USER, name)


def the_voters_return_to_a_disk_image(cluster):
    def roll_back():
        replace_voters(cluster,
                       lambda name: shutil.copytree(f"{cluster.folder}/{name}.image", f"{cluster.folder}/{name}"))
        return cluster.client("v1")

    fill(cluster.client("v1"), b"both", 5)
    cluster.stop(VOTERS)
    for name in VOTERS:
        shutil.copytree(f"{cluster.folder}/{name}", f"{cluster.folder}/{name}.image")
    roll_back()
    for name in ("l1", "p1"):
        first_listing(cluster, name)
    assert "another history" not in cluster.log_text("l1", "p1"), "nothing was lost yet"
    check_switch(cluster, cluster.client, roll_back)


def save_backup(cluster):
    fill(cluster.client("v1"), b"both", 5)
    etcdctl(cluster.node("v1").client, "snapshot", "save", f"{cluster.folder}/backup.db")
    return f"{cluster.folder}/backup.db"


def one_backup_is_restored_twice(cluster):
    def restore():
        replace_voters(cluster, lambda name: cluster.restore(name, backup))
        return cluster.client("v1")

    backup = save_backup(cluster)
    restore()
    for name in ("l1", "p1"):
        first_listing(cluster, name)
    check_switch(cluster, cluster.client, restore)


def a_stray_voter_changes_nothing(cluster):
    """The founder of a cluster that has grown loses its disk, and founds another with the same ID."""
    for _ in range(2):
        name = cluster.add("v")
        eventually(lambda: cluster.client("v1").status(
            "MemberAdd", peerURLs=[f"http://{cluster.node(name).peer}"])[0] == 0)
        cluster.start(name)
        cluster.wait_ready([name])
    cluster.stop(["l1", "p1"])
    cluster.start_all()  # with all three voters in --upstream
    fill(cluster.client("v1"), b"old", 5)
    expected = first_listing(cluster, "l1")
    cluster.stop(VOTERS)
    shutil.rmtree(f"{cluster.folder}/v1")
    cluster.start("v1")
    cluster.wait_ready(["v1"])
    fill(cluster.client("v1"), b"stray", 60)
    deadline = time.monotonic() + 2 * PATIENCE_S
    while time.monotonic() < deadline:
        for name in ("l1", "p1"):
            expect(listing(cluster.client(name), serializable=True), expected, name)
        time.sleep(0.2)
    for name in ("v2", "v3"):
        cluster.start(name)
    for name in ("l1", "p1"):
        expect(first_listing(cluster, name), expected, name)
    assert "follows the new cluster" not in cluster.log_text("l1", "p1")


def the_voters_are_restored_on_new_hosts(cluster):
    """Only the address in --upstream remains. Another learner can serve the store that l1 has kept."""
    address = f"http://{harness.HOST}:{harness.free_port()}"
    backup = save_backup(cluster)
    fill(cluster.client("v1"), b"old", 5)
    old = first_listing(cluster, "l1")
    cluster.stop(["l1", *VOTERS])
    cluster.config["extra"]["learner"] = [f"--upstream={address}"]
    cluster.start("l1")
    with harness.coppice(1, backup=backup) as new:
        new.stop(["v1"])
        new.config["extra"]["voter"] = [f"--listen-peer-urls=http://{new.node('v1').peer},{address}"]
        new.start("v1")
        expect(first_listing(cluster, "l1"), first_listing(new, "v1"))
    name = cluster.add("l")
    os.rename(f"{cluster.folder}/l1/kept/1", f"{cluster.folder}/{name}")
    cluster.start(name)
    expect(eventually(lambda: try_listing(cluster.client(name))), old)
    etcdctl(cluster.node(name).client, "snapshot", "save", f"{cluster.folder}/kept.db")


def a_forced_survivor_is_followed_although_it_is_no_upstream(cluster):
    cluster.stop(["l1", "p1"])
    cluster.config["extra"] = dict.fromkeys(("learner", "proxy"), [f"--upstream=http://{cluster.node('v3').peer}"])
    cluster.start_all()
    await_registry(cluster, "p1", "l1")
    fill(cluster.client("p1"), b"both", 5)
    expected = first_listing(cluster, "v1")
    cluster.stop(VOTERS)
    cluster.config["extra"] = {"voter": ["--force-new-cluster"]}
    cluster.start("v1")
    for name in ("l1", "p1"):
        expect(first_listing(cluster, name), expected, name)


def a_dead_upstream_only_delays_the_switch(cluster):
    peers = ",".join(f"http://{cluster.node(name).peer}" for name in ("v1", "l1"))
    cluster.config["extra"] = dict.fromkeys(("learner", "proxy"), [f"--upstream={peers}"])
    names = [add(cluster, kind) for kind in "lp"]
    await_registry(cluster, "p2", "l2")
    fill(cluster.client("p2"), b"old", 5)
    cluster.stop(["l1", "v1"])
    shutil.rmtree(f"{cluster.folder}/v1")
    cluster.start("v1")
    for name in names:
        expect(first_listing(cluster, name), [], name)


def on_new_cluster(case):
    voters = 1 if case in (a_stray_voter_changes_nothing, a_dead_upstream_only_delays_the_switch) else 3
    with auth_cluster.running(auth_cluster.Coppice, voters=voters) as cluster:
        case(cluster)


def main():
    results = harness.Results()
    short = [a_recreated_cluster_refuses_old_tokens, a_recreated_cluster_enables_authentication,
             the_voters_return_to_a_disk_image]
    long = [one_backup_is_restored_twice, a_stray_voter_changes_nothing, the_voters_are_restored_on_new_hosts,
            a_forced_survivor_is_followed_although_it_is_no_upstream, a_dead_upstream_only_delays_the_switch,
            empty_voters_are_refused_until_a_backup_with_the_users_is_restored]
    results.each(long if "long" in sys.argv else short, through=on_new_cluster)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
