#!/usr/bin/env python3
"""Backups in etcd's format: its tools save, check and restore those of Coppice, and Coppice restores those of etcd.
Keys, history, revisions, leases, users, roles and the read lease list stay as they are."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time

import harness
from harness import coppicectl
from cluster import etcd as peer
from cluster.ctl import Tool
from support import network, releases
from support.load import generate
from support.operations import revision

KEYS = 30_000  # more than one level of the file's tree
LARGE = b"0123456789abcdef" * (1 << 16)  # 1 MiB
etcdctl = Tool("etcdctl", wait_s=60)


def fill(endpoint):
    """Returns the key's lease."""
    generate("put", endpoint, f"--keys={KEYS} --preload --value-size=64 --duration=0.5s")
    lease = etcdctl(endpoint, "lease", "grant", "5000").split()[1]
    etcdctl(endpoint, "put", "a/leased", "1", f"--lease={lease}")
    for value in range(5):
        etcdctl(endpoint, "put", "a/changed", str(value))
    etcdctl(endpoint, "put", "a/deleted", "x")
    etcdctl(endpoint, "compaction", str(revision(endpoint)))
    etcdctl(endpoint, "put", "a/changed", "again")
    etcdctl(endpoint, "del", "a/deleted")
    etcdctl(endpoint, "put", "a/large", stdin=LARGE)
    etcdctl(endpoint, "put", "a/empty", "")
    return lease


def contents(endpoint, *words):
    return etcdctl.json(endpoint, "get", "", "--prefix", *words)["kvs"]


def saves(cluster, folder, tier):
    endpoint = cluster.node(tier).client
    path = os.path.join(folder, tier)
    etcdctl(endpoint, "snapshot", "save", path)
    status = etcdctl.json(endpoint, "snapshot", "status", path)
    assert status["revision"] == revision(endpoint), status
    assert status["totalSize"] > KEYS * 64 + len(LARGE), status


def agree(one, other, lease):
    at = revision(one)
    assert revision(other) == at
    for words in ([], [f"--rev={at - 2}"], [f"--rev={at - 4}"]):
        expected, found = contents(one, *words), contents(other, *words)
        assert found == expected, f"{words}: {len(found)} keys of {len(expected)}, or others"
    assert lease in etcdctl(other, "lease", "list")
    assert "a/leased" in etcdctl(other, "lease", "timetolive", lease, "--keys")


def goes_on(endpoint, lease):
    before = revision(endpoint)
    etcdctl(endpoint, "put", "a/changed", "here")
    assert revision(endpoint) == before + 1
    etcdctl(endpoint, "lease", "revoke", lease)
    assert not etcdctl(endpoint, "get", "a/leased")


def restores(cluster, folder, lease):
    with harness.etcd("restored", backup=os.path.join(folder, "p1")) as etcd:
        agree(cluster.node("v1").client, etcd["client"], lease)
        goes_on(etcd["client"], lease)


def hash_of(endpoint):
    return etcdctl.json(endpoint, "endpoint", "hashkv")[0]["HashKV"]["hash"]


def add_user(endpoint):
    etcdctl(endpoint, "role", "add", "reader")
    etcdctl(endpoint, "role", "grant-permission", "reader", "read", "a/", "--prefix")
    etcdctl(endpoint, "user", "add", "ann:secret")
    etcdctl(endpoint, "user", "grant-role", "ann", "reader")


def knows_user(endpoint):
    """With her password, and with what she may read."""
    etcdctl(endpoint, "user", "add", "root:root")
    etcdctl(endpoint, "auth", "enable")
    assert "again" in etcdctl(endpoint, "--user=ann:secret", "get", "a/changed")


def moves_in_and_out(folder):
    """From an etcd to a cluster of Coppice, and from that to another etcd."""
    there, back = os.path.join(folder, "there"), os.path.join(folder, "back")
    with harness.etcd("first") as first:
        lease = fill(first["client"])
        add_user(first["client"])
        etcdctl(first["client"], "snapshot", "save", there)
        said = coppicectl.json(None, "snapshot", "status", there)
        theirs = etcdctl.json(first["client"], "snapshot", "status", there)
        assert (said["hash"], said["revision"]) == (theirs["hash"], theirs["revision"]), (said, theirs)
        with harness.coppice(3, 1, 1, backup=there) as cluster:
            for name in ("p1", "l1", "v3"):
                agree(first["client"], cluster.node(name).client, lease)
            coppicectl(cluster.node("p1").client, "snapshot", "save", back)
            with harness.etcd("second", backup=back) as second:
                agree(first["client"], second["client"], lease)
                assert hash_of(second["client"]) == hash_of(first["client"])
                assert {hash_of(cluster.node(name).client) for name in ("p1", "l1")} == {hash_of(first["client"])}
                knows_user(second["client"])
            goes_on(cluster.node("p1").client, lease)
            cluster.stop(["v1", "v2", "v3"])
            for name in ("v1", "v2", "v3"):
                cluster.start(name)
            cluster.wait_ready(["v1", "v2", "v3", "p1"])
            assert "here" in etcdctl(cluster.node("p1").client, "get", "a/changed")


def enforces(endpoint):
    assert "again" in etcdctl(endpoint, "--user=ann:secret", "get", "a/changed")
    for words, reason in ((["get", "a/changed"], "user name is empty"),
                          (["--user=ann:secret", "put", "a/changed", "x"], "permission denied")):
        assert reason in etcdctl.fails(endpoint, *words)


def moves_with_auth(folder):
    """The learner gets the users in a snapshot, and they outlast --force-new-cluster."""
    there, back, off = (os.path.join(folder, "auth-" + name) for name in ("there", "back", "off"))
    with harness.etcd("first") as first:
        etcdctl(first["client"], "put", "a/changed", "again")
        add_user(first["client"])
        knows_user(first["client"])
        etcdctl(first["client"], "--user=root:root", "snapshot", "save", there)
    with harness.coppice(1, 1, 1, backup=there) as cluster:
        for name in ("v1", "l1", "p1"):
            enforces(cluster.node(name).client)
        etcdctl(cluster.node("p1").client, "--user=root:root", "snapshot", "save", back)
    with harness.etcd("second", backup=back) as second:
        enforces(second["client"])
    network.run(survives_a_forced_cluster, back)
    coppicectl(None, "snapshot", "restore", back, "--data-dir", off, "--without-auth")
    network.run(serves_without_auth, off)


def survives_a_forced_cluster(nodes, backup):
    coppicectl(None, "snapshot", "restore", backup, "--data-dir", "data")
    for force in ("false", "true"):
        address = nodes.start("voter", "v", data_dir="data", force_new_cluster=force)
        network.await_ok(address, "/readyz")
        enforces(address)
        nodes.stop("v")
    with open("v.log", encoding="utf-8") as log:
        assert "the only member of the new cluster" in log.read()


def serves_without_auth(nodes, data_dir):
    address = nodes.start("voter", "v", data_dir=data_dir)
    network.serves(address)
    assert etcdctl(address, "user", "list").split() == ["ann", "root"]


def moves_with_read_leases(folder):
    """etcd ignores the list, and passes it on in its own backups."""
    there, back = (os.path.join(folder, "leased-" + name) for name in ("there", "back"))
    with harness.coppice(1) as cluster:
        etcdctl(cluster.node("v1").client, "put", "config/colour", "blue")
        releases.read_lease(cluster, "v1", "add", "config/")
        releases.read_lease(cluster, "v1", "duration", "3s")
        etcdctl(cluster.node("v1").client, "snapshot", "save", there)
    with harness.etcd("between", backup=there) as etcd:
        assert etcdctl(etcd["client"], "get", "", "--prefix").split() == ["config/colour", "blue"]
        etcdctl(etcd["client"], "snapshot", "save", back)
    begun = time.monotonic()
    with harness.coppice(1, 1, backup=back) as cluster:
        harness.eventually(lambda: releases.try_ctl(cluster, "v1", "put", "config/colour", "red").returncode == 0, 60)
        assert time.monotonic() - begun >= 3, "the first leader did not wait out the old cluster's leases"
        assert releases.read_lease_list(cluster, "l1") == {"duration_ms": 3000, "prefixes": ["config/"]}
        assert releases.overview(cluster, "v1")["storage_version"] == "0.4"
        harness.eventually(lambda: releases.leased_read(cluster, "l1", "config/colour") == ("leased", "red"), 60)


def forgets_an_emptied_list(folder):
    path = os.path.join(folder, "emptied")
    with harness.coppice(1) as cluster:
        releases.read_lease(cluster, "v1", "add", "config/")
        coppicectl(cluster.node("v1").client, "--command-timeout=60s", "read-lease", "remove", "config/")
        etcdctl(cluster.node("v1").client, "snapshot", "save", path)
    with harness.coppice(1, backup=path) as cluster:
        assert releases.read_lease_list(cluster, "v1") == releases.NO_READ_LEASES
        assert releases.overview(cluster, "v1")["storage_version"] == "0.1"


def hash_of_file(path):
    """Of a copy: etcdutl writes to what it opens."""
    done = subprocess.run([peer.path_of("etcdutl"), "hashkv", shutil.copy(path, path + ".copy"), "-w", "json"],
                          capture_output=True, timeout=60, check=True)
    return json.loads(done.stdout)


def moves_with_etcdutl(folder):
    """The same way with the current etcd, and its own tool."""
    there, back = os.path.join(folder, "there"), os.path.join(folder, "back")
    current = peer.Etcd(folder, 1, peer.path_of("etcd"))
    try:
        lease = fill(current.endpoints)
        add_user(current.endpoints)
        etcdctl(current.endpoints, "snapshot", "save", there)
        with harness.coppice(1, backup=there) as cluster:
            ours = cluster.node("v1").client
            agree(current.endpoints, ours, lease)
            releases.read_lease(cluster, "v1", "add", "a/")
            etcdctl(ours, "snapshot", "save", back)
            assert hash_of_file(back) == hash_of_file(there)
            current.stop()
            current.restore(back)
            current.start_again()
            harness.eventually(lambda: harness.http_get(current.endpoints, "/health")[0] == 200, 60)
            agree(ours, current.endpoints, lease)
            knows_user(current.endpoints)
    finally:
        current.stop()


def refuses(folder):
    """Files and directories that would lose or mix data, by name and with nothing changed."""
    good, bad, target = (os.path.join(folder, name) for name in ("v1", "bad", "target"))
    with open(good, "rb") as file:
        content = file.read()
    middle = len(content) // 2
    flipped = content[:middle] + bytes([content[middle] ^ 1]) + content[middle + 1:]
    for changed, reason in ((content[:middle], "has no SHA-256 checksum"),
                            (flipped, "SHA-256 mismatch"),
                            (b"", "cannot read it"), (bytes(32 + 4096), "SHA-256 mismatch")):
        with open(bad, "wb") as file:
            file.write(changed)
        said = coppicectl.fails(None, "snapshot", "restore", bad, "--data-dir", target)
        assert bad in said and reason in said, said
        assert not os.path.exists(target)
    os.makedirs(os.path.join(target, "of another"))
    assert "is not empty" in coppicectl.fails(None, "snapshot", "restore", good, "--data-dir", target)
    assert os.listdir(target) == ["of another"]


def jumps(folder):
    """What clients saw of the cluster that was lost is never ahead of them."""
    target = os.path.join(folder, "jumped")
    coppicectl(None, "snapshot", "restore", os.path.join(folder, "v1"), "--data-dir", target,
               "--bump-revision", "1000000", "--mark-compacted")
    with harness.coppice(1) as cluster:
        before = revision(cluster.node("v1").client)
        cluster.stop(["v1"])
        shutil.rmtree(os.path.join(cluster.folder, "v1"))
        shutil.move(target, os.path.join(cluster.folder, "v1"))
        cluster.start("v1")
        cluster.wait_ready(["v1"])
        assert revision(cluster.node("v1").client) > before + 1_000_000


def bumps_by_default(folder):
    """A watch that resumes after a lost write is told to start again. Without a bump, the history is kept."""
    backup = os.path.join(folder, "default.db")
    with harness.coppice(1) as cluster:
        client, data = cluster.node("v1").client, os.path.join(cluster.folder, "v1")

        def restore(*flags):
            cluster.stop(["v1"])
            shutil.rmtree(data)
            said = coppicectl(None, "snapshot", "restore", backup, "--data-dir", data, *flags)
            cluster.start("v1")
            cluster.wait_ready(["v1"])
            return "Raised the revision" in said, revision(client)
        for value in ("first", "saved"):
            coppicectl(client, "put", "k", value)
        coppicectl(client, "snapshot", "save", backup)
        assert restore() == (True, 1_000_000_003)
        assert "compacted" in coppicectl.fails(client, "watch", "k", "--rev=5", timeout_s=harness.WAIT_S)
        assert restore("--bump-revision=7") == (True, 10)
        assert restore("--bump-revision=0") == (False, 3)
        assert coppicectl(client, "get", "k", "--rev=2").split() == ["k", "first"]
    for flags in (["--mark-compacted=false"], ["--mark-compacted", "--bump-revision=0"], ["--bump-revision=-1"]):
        assert "--bump-revision" in coppicectl.fails(None, "snapshot", "restore", backup, "--data-dir", data, *flags)


def main():
    results = harness.Results()
    with tempfile.TemporaryDirectory(prefix="coppice-backup-") as folder:
        with harness.coppice(1, 1, 1) as cluster:
            lease = fill(cluster.node("v1").client)
            for tier in ("v1", "l1", "p1"):
                results.case(f"etcdctl saves from {tier}, and finds the file whole", saves, cluster, folder, tier)
            results.case("a real etcd goes on from it", restores, cluster, folder, lease)
        results.case("from etcd to Coppice, and back to etcd", moves_in_and_out, folder)
        results.case("the same with authentication enabled", moves_with_auth, folder)
        results.case("the read lease list is restored, also by way of etcd", moves_with_read_leases, folder)
        results.case("an emptied read lease list restores to the oldest format", forgets_an_emptied_list, folder)
        if all(os.path.exists(peer.path_of(program)) for program in peer.PACKAGES):
            results.case(f"the same with etcd and etcdutl {peer.VERSION}", moves_with_etcdutl, os.path.join(folder, "new"))
        else:
            results.skip(f"the same with etcd {peer.VERSION}", "`cd deploy; python3 -m cluster.etcd build` makes it")
        results.case("a restore refuses what is damaged, and directories in use", refuses, folder)
        results.case("a revision that jumps ahead", jumps, folder)
        results.case("a restore raises the revision unless told otherwise", bumps_by_default, folder)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
