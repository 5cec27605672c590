#!/usr/bin/python3
"""Nodes keep working when the system refuses them new threads, and one backup cannot take down several nodes.
Arguments select cases by a part of their names."""

import json
import os
import shutil
import subprocess

import harness
from cluster.gateway import b64
from support import space, stubs
from support.operations import failpoints
from support.space import MIB, wait

NOBODY = 65534
# RLIMIT_NPROC does not apply to root. The capability keeps the programs accessible.
UNPRIVILEGED = [] if os.geteuid() else ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups",
                                        "--inh-caps=+dac_override", "--ambient-caps=+dac_override"]
EVERY_KEY = {"key": b64("\0"), "range_end": b64("\0")}


def start(cluster, names):
    for name in names:
        os.makedirs(f"{cluster.folder}/{name}", 0o700, exist_ok=True)
        if UNPRIVILEGED:
            os.chmod(cluster.folder, 0o755)
            subprocess.run(["chown", "-R", str(NOBODY), f"{cluster.folder}/{name}"], check=True)
        cluster.start(name)
    cluster.wait_ready(names)


def limited(case):
    """Runs the case on a voter, a learner and a proxy that can start no further thread."""
    if subprocess.run([*UNPRIVILEGED, "true"], capture_output=True, check=False).returncode:
        raise harness.Skip("cannot change the user")
    flags = {role: ["--threads=16"] for role in ("voter", "learner", "proxy")}
    with harness.coppice(1, 1, 1, flags, started=["p1"], ready=False) as cluster:
        cluster.kill("p1")
        cluster.launch = lambda _node: (UNPRIVILEGED, None)
        start(cluster, cluster.config["names"])
        for name in cluster.config["names"]:
            subprocess.run([*UNPRIVILEGED, "prlimit", f"--pid={cluster.pid(name)}", "--nproc=1"], check=True)
        case(cluster)
        assert "or lower --threads" not in cluster.log_text(*cluster.config["names"]), "too few threads are reserved"
        assert all(map(cluster.pid, cluster.config["names"]))
        assert not cluster.stop(["l1", "p1"]), "a node hangs when it is stopped"


def use_every_worker(cluster):
    for part in range(20):
        space.put_many(cluster, "p1", [f"a/{part}/{i}" for i in range(128)], 100)
    space.put(cluster, "p1", "large", os.urandom(MIB))
    for node in reversed(cluster.nodes()):
        harness.etcdctl(node.client, "snapshot", "save", f"{cluster.folder}/backup")
        space.call(cluster, node.name, "kv/range", {**EVERY_KEY, "sort_target": "VALUE", "sort_order": "DESCEND"})
        space.call(cluster, node.name, "maintenance/hashkv", {})
        harness.etcdctl(node.client, "defrag")
        harness.etcdctl(node.client, "user", "add", f"{node.name}:password")
        cluster.scrape(node.name)
    space.shrink(cluster, "p1")
    assert "standby threads" in cluster.log_text("l1")


def replace_the_cluster(cluster):
    """The learner and the proxy rebuild their loops, and the learner installs a snapshot."""
    cluster.stop(["v1"])
    shutil.rmtree(f"{cluster.folder}/v1")
    cluster.restore("v1", f"{cluster.folder}/backup")
    start(cluster, ["v1"])
    space.put(cluster, "v1", "new")
    for name in ("l1", "p1"):
        wait(lambda: cluster.require_pid(name)
             and "kvs" in stubs.call(cluster.node(name).client, "Range", {"key": b64("new")}, 2))


def nodes_need_no_new_thread():
    limited(lambda cluster: (use_every_worker(cluster), replace_the_cluster(cluster)))


def a_start_without_threads_says_why():
    def attempt(cluster):
        command = [*UNPRIVILEGED, "prlimit", "--nproc=1", *cluster.command(cluster.node("l1"))]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 1 and "cannot start a thread" in json.loads(done.stderr.splitlines()[-1])["msg"], done
    limited(attempt)


def a_backup_is_not_retried_after_its_backend_dies():
    with harness.coppice(1, 1, 1) as cluster, failpoints(cluster, "l1") as arm:
        proxy = cluster.node("p1").client
        space.put(cluster, "p1")
        arm("worker.backup kill\n")

        # The voter makes the backups until the proxy has found the learner.
        while "blob" in (answer := stubs.call(proxy, "Snapshot")):
            assert cluster.pid("l1"), "the backup was retried"
        assert answer[0] == "ABORTED", answer
        assert "blob" in stubs.call(proxy, "Snapshot")


if __name__ == "__main__":
    harness.finish(space.run([nodes_need_no_new_thread, a_start_without_threads_says_why,
                              a_backup_is_not_retried_after_its_backend_dies]))
