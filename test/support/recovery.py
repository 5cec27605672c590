"""The steps of a recovery with --force-new-cluster, and what learners and proxies read afterwards."""

import os
import shutil

from support.harness import etcdctl, eventually

SWITCH_S = 100


def value(cluster, name, *options):
    """Returns None if the read fails."""
    done = etcdctl.run(cluster.node(name).client, "--command-timeout=2s", "get", "k", "--print-value-only", *options)
    return done.stdout.strip() if done.returncode == 0 else None


def put(cluster, name, text):
    eventually(lambda: etcdctl.run(cluster.node(name).client, "put", "k", text).returncode == 0, 60)


def follow(cluster, text, names=("l1", "p1")):
    for name in names:
        eventually(lambda: value(cluster, name) == text, SWITCH_S)


def start(cluster, names, *flags):
    cluster.config["extra"] = dict.fromkeys(("voter", "learner", "proxy"), list(flags))
    for name in names:
        cluster.start(name)
    cluster.config["extra"] = {}


def wipe(cluster, names):
    cluster.stop(names)
    for name in names:
        shutil.rmtree(os.path.join(cluster.folder, name))


def initial_cluster(cluster, *names):
    return "--initial-cluster=" + ",".join(f"{name}=http://{cluster.node(name).peer}" for name in names)


def upstream(*addresses):
    return "--upstream=" + ",".join(f"http://{address}" for address in addresses)


def force(cluster, name):
    start(cluster, [name], initial_cluster(cluster, name), "--force-new-cluster")
    put(cluster, name, "forced")


def force_elsewhere(cluster, survivor):
    """Moves the stopped voter's directory to a new address, and forces a cluster there. Returns its new name."""
    moved = cluster.add("v")
    os.rename(os.path.join(cluster.folder, survivor), os.path.join(cluster.folder, moved))
    force(cluster, moved)
    return moved


def add_voters(cluster, member, names):
    """Adds voters with empty directories to the cluster that `member` forms alone."""
    for count, name in enumerate(names, 1):
        shutil.rmtree(os.path.join(cluster.folder, name), ignore_errors=True)
        add = ["member", "add", name, f"--peer-urls=http://{cluster.node(name).peer}"]
        eventually(lambda: etcdctl.run(cluster.node(member).client, *add).returncode == 0, 60)
        start(cluster, [name], initial_cluster(cluster, member, *names[:count]), "--initial-cluster-state=existing")
        cluster.wait_ready([name])


def retire(cluster, name, through):
    member = format(etcdctl.json(cluster.node(name).client, "get", "k")["header"]["member_id"], "x")

    def is_removed():
        done = etcdctl.run(cluster.node(through).client, "member", "remove", member)
        return done.returncode == 0 or "member not found" in done.stderr
    eventually(is_removed, 60)
    cluster.stop([name])
