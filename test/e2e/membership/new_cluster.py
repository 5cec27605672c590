#!/usr/bin/env python3
"""Another cluster takes the place of one in use: a voter that has lost the others for good is made a cluster of
its own, or a backup is restored. Learners and proxies follow in the same processes, with the directories that they
have, and nobody is shown the old cluster's data, or its watches, as the new one's."""

import json
import os
import shutil
import sys
import tempfile

import harness
from harness import coppicectl, etcdctl
from cluster import gateway
from cluster.gateway import b64
from support import quiet, recovery, releases
from support.operations import local, members

FOLLOW_S = 60  # it takes them about 15
BUMP = 1_000_000_000


def ask(endpoint, *words):
    """What etcdctl says, or None: clusters are away for a while here."""
    done = etcdctl.run(endpoint, "--command-timeout=3s", *words)
    return done.stdout if done.returncode == 0 else None


def header(endpoint):
    said = ask(endpoint, "get", "kept", "-w", "json")
    return json.loads(said)["header"] if said else {}


def is_followed(cluster, name, cluster_id):
    harness.eventually(lambda: header(cluster.node(name).client).get("cluster_id") == cluster_id, FOLLOW_S)


def watch(endpoint):
    """Of a key that nobody writes, by a client that waits for as long as it takes (etcdctl asks for a leader)."""
    response = gateway.stream(endpoint, "/v3/watch", {"create_request": {"key": b64("nobody")}}, timeout_s=FOLLOW_S)
    assert json.loads(response.readline())["result"]["created"]
    return response


def ended(response):
    said = response.read().decode()
    assert "the watched cluster was replaced" in said, said


class Followers:
    """The learner and the proxy of a cluster whose place another one takes."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.old = harness.eventually(lambda: header(cluster.node("v1").client))
        self.pids = {name: cluster.pid(name) for name in ("l1", "p1")}
        self.watches = [watch(cluster.node(name).client) for name in self.pids]

    def follow(self):
        new = harness.eventually(lambda: header(self.cluster.node("v1").client))
        assert new["cluster_id"] != self.old["cluster_id"]
        for name, pid in self.pids.items():
            is_followed(self.cluster, name, new["cluster_id"])
            assert self.cluster.pid(name) == pid, f"{name} is another process"
        self.cluster.wait_ready(list(self.pids))
        for response in self.watches:
            ended(response)
        etcdctl(self.cluster.node("p1").client, "put", "after", "yes")
        assert "yes" in etcdctl(self.cluster.node("l1").client, "get", "after")
        self.refuse_old_sessions()

    def refuse_old_sessions(self):
        session = f"{self.old['cluster_id']:x}/{self.old['revision']}"
        for name in self.pids:
            said = coppicectl.fails(self.cluster.node(name).client, "get", "kept", "--min-revision", session)
            assert "another cluster" in said, said


def survivor_goes_on(cluster, revisions):
    """The survivor crashes before it has flushed its store. The learner and the proxy see a write that it lacks."""
    lease = releases.grant(cluster, "p1", 600)
    etcdctl(cluster.node("p1").client, "put", "leased", "v", f"--lease={lease}")
    releases.read_lease(cluster, "p1", "add", "config/")
    releases.read_lease(cluster, "p1", "duration", "1500ms")
    etcdctl(cluster.node("p1").client, "put", "config/colour", "blue")
    for i in range(50):
        etcdctl(cluster.node("p1").client, "put", "kept", str(i))
    followers = Followers(cluster)
    revisions["kept"] = followers.old["revision"]
    cluster.kill("v1")
    recovery.put(cluster, "v2", "lost")
    recovery.follow(cluster, "lost")
    revisions["lost"] = harness.eventually(lambda: header(cluster.node("l1").client))["revision"]
    for name in ("v2", "v3"):
        cluster.kill(name)
    cluster.config["extra"] = {"voter": ["--force-new-cluster"]}
    cluster.start("v1")
    cluster.wait_ready(["v1"])
    endpoint = cluster.node("v1").client
    assert "49" in etcdctl(endpoint, "get", "kept")
    assert [m["name"] for m in members(endpoint).values()] == ["v1"]
    revisions["forced"] = harness.eventually(lambda: header(endpoint))["revision"]
    assert "leased" in etcdctl(endpoint, "lease", "timetolive", lease, "--keys")
    followers.follow()
    assert recovery.value(cluster, "l1") == ""
    assert releases.read_lease_list(cluster, "p1") == {"duration_ms": 1500, "prefixes": ["config/"]}
    harness.eventually(lambda: releases.leased_read(cluster, "l1", "config/colour") == ("leased", "blue"), FOLLOW_S)


def the_left_behind_are_told(cluster):
    """One of the two others is back: it is let in with an empty directory only."""
    cluster.config["extra"] = {}
    cluster.start("v2")
    harness.eventually(lambda: "has left our cluster" in cluster.log_text("v2"))
    assert cluster.not_ready("v2"), "a cluster of one of three"
    cluster.stop(["v2"])
    shutil.rmtree(os.path.join(cluster.folder, "v2"))
    etcdctl(cluster.node("p1").client, "member", "add", "v2", f"--peer-urls=http://{cluster.node('v2').peer}")
    cluster.config["first_voters"] = ["v1"]
    cluster.forget("v3")
    cluster.start("v2")
    cluster.wait_ready(["v2"])
    cluster.config["names"].append(local(cluster, "add-voter"))


def no_revision_is_reused(cluster, revisions):
    """A watch that saw the lost write is canceled, even for a range that is quiet in the new cluster."""
    assert revisions["forced"] == revisions["kept"] + BUMP, revisions
    names = [node.name for node in cluster.nodes()]
    for turn in ("before", "after"):
        for name in names:
            assert quiet.outcome(cluster, name, f"{turn}/lost/{name}/", revisions["lost"] + 1) == "compacted", name
            assert quiet.outcome(cluster, name, f"{turn}/{name}/", revisions["forced"] + 1) == "served", name
        quiet.compact(cluster)
    written = quiet.put(cluster, "k")
    assert {harness.eventually(lambda: header(cluster.node(name).client))["revision"] for name in names} == {written}


def the_bump_is_optional():
    with harness.coppice(3) as cluster:
        first = quiet.put(cluster, "k")
        last = quiet.delete(cluster, "k")
        cluster.stop(["v1", "v2", "v3"])
        recovery.start(cluster, ["v1"], "--force-new-cluster", "--bump-revision=0")
        cluster.wait_ready(["v1"])
        past = releases.ctl(cluster, "v1", "get", "k", f"--rev={first}")
        assert (past["count"], past["header"]["revision"]) == (1, last), past


def flag_stays_on(cluster):
    written = quiet.put(cluster, "k")
    before = harness.eventually(lambda: header(cluster.node("v2").client))["cluster_id"]
    cluster.config["extra"] = {"voter": ["--force-new-cluster"]}
    cluster.stop(["v1"])
    cluster.start("v1")
    cluster.wait_ready(["v1"])
    assert "--force-new-cluster has no effect" in cluster.log_text("v1")
    assert len(members(cluster.node("p1").client)) == 3
    assert harness.eventually(lambda: header(cluster.node("v1").client))["cluster_id"] == before
    assert releases.ctl(cluster, "v1", "get", "k", f"--rev={written}")["header"]["revision"] == written


def restore(cluster, backup):
    """The voters' directories are made from it, at the same addresses."""
    voters = ["v1", "v2", "v3"]
    cluster.stop(voters)
    for name in voters:
        directory = os.path.join(cluster.folder, name)
        shutil.rmtree(directory)
        coppicectl(None, "snapshot", "restore", backup, "--bump-revision=0", "--data-dir", directory)
        cluster.start(name)
    cluster.wait_ready(voters)


def backup_takes_its_place(cluster, backup):
    endpoint = cluster.node("p1").client
    etcdctl(endpoint, "put", "kept", "1")
    etcdctl(endpoint, "snapshot", "save", backup)
    for i in range(50):
        etcdctl(endpoint, "put", "lost", str(i))
    followers = Followers(cluster)
    restore(cluster, backup)
    followers.follow()
    for name in ("l1", "p1"):
        client = cluster.node(name).client
        assert not etcdctl(client, "get", "lost") and "1" in etcdctl(client, "get", "kept")


def same_backup_again(cluster, backup):
    """The cluster's id is the one that it had. The learner is ahead of it, and never serves what it has."""
    client, pid = cluster.node("l1").client, cluster.pid("l1")
    for i in range(50):
        etcdctl(client, "put", "lost", str(i))
    restore(cluster, backup)
    answers = []

    def answered():
        said = ask(client, "get", "lost", "-w", "json")
        answers.extend([json.loads(said)] if said else [])
        return bool(answers)
    harness.eventually(answered, FOLLOW_S)
    assert "kvs" not in answers[0], answers
    cluster.wait_ready(["l1"])
    assert cluster.pid("l1") == pid
    etcdctl(cluster.node("v1").client, "put", "again", "yes")
    assert "yes" in etcdctl(client, "get", "again")


def main():
    results = harness.Results()
    with harness.coppice(3, 1, 1) as cluster:
        revisions = {}
        if results.case("a survivor is made a cluster of its own", survivor_goes_on, cluster, revisions):
            results.case("who was left behind is told so, and may join", the_left_behind_are_told, cluster)
            results.case("no revision of a lost write is reused", no_revision_is_reused, cluster, revisions)
            results.case("the flag stays on and removes nobody", flag_stays_on, cluster)
    results.case("--bump-revision=0 keeps revisions and history", the_bump_is_optional)
    with harness.coppice(3, 1, 1) as cluster, tempfile.TemporaryDirectory(prefix="coppice-restored-") as folder:
        backup = os.path.join(folder, "backup.db")
        if results.case("a backup takes the place of a cluster in use", backup_takes_its_place, cluster, backup):
            results.case("the same backup once more", same_backup_again, cluster, backup)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
