"""What an operator does to a running cluster, and what they read from it."""

import contextlib
import os
import re
import subprocess

from support import harness
from support.harness import etcdctl


def relay(cluster):
    """Starts l2 anew below l1."""
    cluster.stop(["l2"])
    command = cluster.command

    def below_l1(node):
        words = command(node)
        if node.name == "l2":
            words[words.index("--upstream") + 1] = f"http://{cluster.node('l1').peer}"
        return words

    cluster.command = below_l1
    cluster.start("l2")
    cluster.wait_ready(["l2"])


def local(cluster, *words):
    done = subprocess.run([os.path.join(harness.ROOT, "deploy", "local.sh"), *words, "--dir", cluster.folder,
                           "--bin-dir", harness.BIN_DIR], capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done
    return done.stdout.strip()


def revision(endpoint):
    return etcdctl.json(endpoint, "get", "none")["header"]["revision"]


def oldest_file(cluster, name):
    """Its number: 1 while the log is whole."""
    files = os.listdir(os.path.join(cluster.folder, name, "member", "wal"))
    return min(int(file.split("-")[0], 16) for file in files if file.endswith(".wal"))


def hashes(cluster, names):
    """{(revision, hash)} of the nodes."""
    endpoints = ",".join(cluster.node(name).client for name in names)
    return {(each["HashKV"]["header"]["revision"], each["HashKV"]["hash"])
            for each in etcdctl.json(endpoints, "endpoint", "hashkv")}


def hash_of(endpoint, revision=0):
    """(header's revision, hash, compact revision)."""
    answer = etcdctl.json(endpoint, "endpoint", "hashkv", f"--rev={revision}")[0]["HashKV"]
    return answer["header"]["revision"], answer["hash"], answer["compact_revision"]


@contextlib.contextmanager
def failpoints(cluster, name):
    """Gives a function that arms points in that process, which is started again for it."""
    path = os.path.join(cluster.folder, name + ".failpoints")

    def arm(text):
        with open(path + ".new", "w", encoding="utf-8") as file:
            file.write(text)
        os.replace(path + ".new", path)

    arm("")
    cluster.stop([name])
    os.environ["COPPICE_FAILPOINTS"] = path
    try:
        cluster.start(name)
    finally:
        del os.environ["COPPICE_FAILPOINTS"]
    cluster.wait_ready([name])
    yield arm


def corrupt(cluster, name):
    """One value is another one in that voter's store."""
    with failpoints(cluster, name) as arm:
        arm("apply.other_value on times=1\n")
        etcdctl(cluster.node(name).client, "put", "damaged", "value")
        for each in (name, "l1"):  # a node that only lags has another hash too
            etcdctl(cluster.node(each).client, "get", "damaged")
        harness.eventually(lambda: hash_of(cluster.node(name).client) != hash_of(cluster.node("l1").client))
        arm("")


def members(endpoint):
    """{peer address: member}"""
    listed = etcdctl.json(endpoint, "member", "list")["members"]
    return {member["peerURLs"][0].split("//")[1]: member for member in listed}


def add_by_hand(cluster, *flags):
    """Through the learner, which passes it on. Returns the new voter's name and id."""
    name = cluster.add("v")
    peer = cluster.node(name).peer
    said = etcdctl(cluster.node("l1").client, "member", "add", name, f"--peer-urls=http://{peer}", *flags)
    assert re.search(r'ETCD_INITIAL_CLUSTER_STATE="existing"', said), said
    listed = harness.eventually(lambda: members(cluster.node("p1").client).get(peer))
    assert not listed.get("name"), listed
    return name, f"{listed['ID']:x}"
