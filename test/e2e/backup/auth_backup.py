#!/usr/bin/python3
"""A backup with authentication enabled moves from etcd to Coppice and back with the same passwords and rights. Tokens
do not move. The etcd is Debian's, or the one that COPPICE_ETCD names."""

import base64
import os
import shutil
import tempfile

import harness
from support import auth_cluster
from support.auth_client import BAD_TOKEN, DENIED, LOGIN_FAILED, NO_USER, OK, expect, password_of, prefix
from support.auth_cluster import Coppice, Etcd, running


def save(root, path):
    stream = root.stream("Snapshot")
    with open(path, "wb") as file:
        while response := stream.next():
            file.write(base64.b64decode(response.get("blob", "")))
    expect(stream.status(), OK, "Snapshot")
    return path


def accounts(root):
    """Each user's roles and each role's permissions."""
    return ({user: root.call("UserGet", name=user).get("roles") for user in root.call("UserList")["users"]},
            {role: root.call("RoleGet", role=role).get("perm") for role in root.call("RoleList")["roles"]})


def fill(cluster):
    root = cluster.enable()
    root.add_user("ann", "READ", b"a/")
    root.add_user("bob", "READWRITE", b"a/", b"b/")
    root.grant("bob", "WRITE", key=b"\xff\0binary")
    root.grant("bob", "READ", key=b"x", range_end=b"\0")
    root.add_user("gone", "READ", b"a/")
    root.call("UserAdd", name="keyless", options={"no_password": True})
    root.put(b"a/k", b"kept")
    return root


def check_rights(cluster, passwords, old_tokens):
    for node in cluster.nodes():
        anyone = cluster.client(node.name)
        expect(anyone.status("Range", key=b"a/k", serializable=True), NO_USER, node.name)
        for token in old_tokens:
            expect(cluster.client(node.name, token).status("Range", key=b"a/k"), BAD_TOKEN, f"old token, {node.name}")
        expect(anyone.status("Authenticate", name="ann", password=password_of("wrong")), LOGIN_FAILED, node.name)
        assert anyone.status("Authenticate", name="keyless") != OK, node.name
        ann, bob = (cluster.login(node.name, user, passwords.get(user)) for user in ("ann", "bob"))
        expect(ann.get(b"a/k"), b"kept", node.name)
        for client, rpc, key, outcome in ((ann, "Put", b"a/k", DENIED), (ann, "Range", b"b/k", DENIED),
                                          (bob, "Put", b"b/k", OK), (bob, "Put", b"\xff\0binary", OK),
                                          (bob, "Range", b"z", OK), (bob, "Put", b"z", DENIED)):
            expect(client.status(rpc, key=key), outcome, f"{rpc} of {key} at {node.name}")


def moves_in_and_out(system, folder):
    with running(Etcd, voters=1) as first:
        root = fill(first)
        original, there = accounts(root), save(root, os.path.join(folder, "there"))
    with running(system, backup=there) as cluster:
        root = cluster.login(cluster.front(), "root")
        expect(accounts(root), original, "after the restore")
        # etcd waits for the log index in a token, which a restored etcd has not reached.
        check_rights(cluster, {}, [] if system.is_etcd else first.tokens)
        root.call("UserChangePassword", name="bob", password=password_of("second"))
        root.call("UserDelete", name="gone")
        root.call("RoleDelete", role="gone")
        root.add_user("new", "READ", b"a/")
        root.grant("ann", "READ", **prefix(b"c/"))
        changed, back = accounts(root), save(root, os.path.join(folder, "back"))
    with running(Etcd, voters=1, backup=back) as last:
        expect(accounts(last.login("v1", "root")), changed, "back in etcd")
        check_rights(last, {"bob": password_of("second")}, [])
        expect(last.login("v1", "new").get(b"a/k"), b"kept")


def drops_tokens(folder):
    """The restored cluster has the old one's names, addresses and users, so only its key tells tokens apart."""
    with running(Coppice, voters=1) as cluster:
        root = fill(cluster)
        tokens = [root.token, cluster.login(cluster.front(), "ann").token]
        original, revision, backup = accounts(root), root.auth_revision(), save(root, os.path.join(folder, "own"))
        cluster.stop(cluster.config["names"])
        for name in cluster.config["names"]:
            shutil.rmtree(os.path.join(cluster.folder, name))
        cluster.start_all(backup)
        check_rights(cluster, {}, tokens)
        root = cluster.login(cluster.front(), "root")
        expect((accounts(root), root.auth_revision()), (original, revision))


def main():
    results = harness.Results()
    with tempfile.TemporaryDirectory(prefix="coppice-auth-backup-") as folder:
        for system in auth_cluster.systems():
            results.case(f"from etcd to {system.__name__}, and back", moves_in_and_out, system, folder)
            if system is Coppice:
                results.case("tokens of the old cluster do not work in the restored one", drops_tokens, folder)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
