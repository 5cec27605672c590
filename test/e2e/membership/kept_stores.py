#!/usr/bin/python3
"""A learner that switches to another cluster keeps its old store. The argument `long` selects the cases that CI leaves
out, and any other the cases whose names contain it."""

import contextlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

import harness
from harness import coppicectl, eventually
from support import attach_rig, namespaces
from support.auth_client import Client
from support.docs_pages import Page
from support.stubs import channel

FLAG = "--delete-kept-stores-when-full"
MIB = 1 << 20
SWITCH_S = 90
can_mount = False


def ctl(cluster, name, *words):
    return coppicectl.run(cluster.node(name).client, *words)


def await_keys(cluster, name, keys, *flags):
    def listed():
        done = ctl(cluster, name, "--command-timeout=2s", "get", "", "--prefix", "--keys-only", *flags)
        return done.returncode == 0 and done.stdout.split() == keys
    eventually(listed, SWITCH_S, every_s=0.5)


def put(cluster, key):
    coppicectl(cluster.node("v1").client, "put", key, "value")


def lose_voter(cluster, key):
    """The only voter loses its disk, and founds a cluster with `key`."""
    cluster.kill("v1")
    shutil.rmtree(f"{cluster.folder}/v1")
    cluster.start("v1")
    cluster.wait_ready(["v1"])
    put(cluster, key)


def switch(cluster, key):
    lose_voter(cluster, key)
    await_keys(cluster, "l1", [key])


def kept(cluster, number):
    return Path(cluster.folder, "l1", "kept", str(number))


def count(cluster):
    return cluster.scrape("l1").sum("coppice_kept_stores")


def await_unready(cluster, reason):
    eventually(lambda: reason in harness.http_get(cluster.node("l1").client, "/readyz")[1], SWITCH_S, every_s=0.2)


def check_store(path, keys):
    """A learner without an upstream serves a copy of the directory."""
    with attach_rig.coppice([], (1, 1, 0), start=False) as other:
        shutil.copytree(path, f"{other.folder}/l1")
        Path(other.log_path("v1")).touch()  # the rig checks every node's log
        other.start("l1")
        await_keys(other, "l1", keys, "--consistency=s")


@contextlib.contextmanager
def cluster_with(key, *flags, small_disk=False):
    if small_disk and not can_mount:
        raise harness.Skip("mount namespaces are not permitted")
    with harness.coppice(1, 1, extra={"learner": list(flags)}, started=["v1"]) as cluster, \
            contextlib.ExitStack() as later:
        if small_disk:
            disk = f"{cluster.folder}/l1"
            os.mkdir(disk)
            subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200m,mode=700", "disk", disk], check=True)
            later.callback(subprocess.run, ["umount", "--lazy", disk], check=True)
            later.callback(cluster.stop, ["l1"])
        cluster.start("l1")
        put(cluster, key)
        await_keys(cluster, "l1", [key])
        yield cluster


def fill_disk(folder, left_mib):
    with open(f"{folder}/filler", "wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(folder).free - left_mib * MIB)


def a_kept_store_is_reported_until_it_is_deleted():
    with cluster_with("a") as cluster:
        switch(cluster, "b")
        check_store(kept(cluster, 1), ["a"])
        assert count(cluster) == 1
        eventually(lambda: f"1 kept store: l1 ({kept(cluster, 1)})" in ctl(cluster, "v1", "cluster").stderr)
        shutil.rmtree(kept(cluster, 1))
        eventually(lambda: count(cluster) == 0 and "kept store" not in ctl(cluster, "v1", "cluster").stderr)


def the_manual_gets_all_keys_back():
    def run(text):
        page = Page("docs/operating/recover.md").section("Recover the data from a learner", "Kept stores")
        command, = [line for block in page.shell_blocks() for line in block if text in line]
        subprocess.run(command.replace("10.0.1.1:2379", cluster.node("l1").client), shell=True, check=True,
                       cwd=cluster.folder, env=dict(os.environ, PATH=f"{harness.BIN_DIR}:{os.environ['PATH']}"))

    with cluster_with("a") as cluster:
        run("--endpoints")
        os.remove(f"{cluster.folder}/l1.db")
        switch(cluster, "b")
        cluster.stop(["v1"])
        for text in ("save --data-dir", "snapshot status", "snapshot restore"):
            run(text)
        cluster.config["extra"]["voter"] = [f"--data-dir={cluster.folder}/v1-restored", "--initial-cluster-token=new"]
        cluster.start("v1")
        await_keys(cluster, "l1", ["a"])
        run("rm -r")
        eventually(lambda: count(cluster) == 1)


def every_store_with_keys_is_kept():
    with harness.coppice(1, 1) as cluster:
        for key in "abc":
            switch(cluster, key)
        cluster.kill("l1")
        cluster.start("l1")
        cluster.wait_ready(["l1"])
        assert count(cluster) == 2
        check_store(kept(cluster, 1), ["a"])
        check_store(kept(cluster, 2), ["b"])


def a_learner_without_space_waits():
    with cluster_with("a", small_disk=True) as cluster:
        pid, backup = cluster.pid("l1"), f"{cluster.folder}/backup.db"
        fill_disk(f"{cluster.folder}/l1", 60)
        lose_voter(cluster, "b")
        await_unready(cluster, FLAG)
        assert FLAG in cluster.log_text("l1") and FLAG in ctl(cluster, "l1", "cluster").stderr
        coppicectl(cluster.node("l1").client, "endpoint", "status")
        coppicectl(cluster.node("l1").client, "snapshot", "save", "--allow-unconfirmed", backup)
        with harness.coppice(1, backup=backup) as restored:
            await_keys(restored, "v1", ["a"])
        os.remove(f"{cluster.folder}/l1/filler")
        await_keys(cluster, "l1", ["b"])
        cluster.wait_ready(["l1"])
        assert cluster.pid("l1") == pid
        check_store(kept(cluster, 1), ["a"])


def a_waiting_learner_returns_to_its_own_cluster():
    with cluster_with("a", small_disk=True) as cluster:
        voter = f"{cluster.folder}/v1"
        fill_disk(f"{cluster.folder}/l1", 60)
        cluster.stop(["v1"])
        os.rename(voter, f"{voter}.old")
        cluster.start("v1")
        await_unready(cluster, FLAG)
        cluster.stop(["v1"])
        shutil.rmtree(voter)
        os.rename(f"{voter}.old", voter)
        cluster.start("v1")
        cluster.wait_ready(["l1"])
        await_keys(cluster, "l1", ["a"])


def the_flag_deletes_no_more_than_a_switch_needs():
    with cluster_with("a", FLAG, small_disk=True) as cluster:
        switch(cluster, "b")
        switch(cluster, "c")
        fill_disk(kept(cluster, 1), 60)
        switch(cluster, "d")
        assert [kept(cluster, number).exists() for number in (1, 2, 3)] == [False, True, True]
        fill_disk(f"{cluster.folder}/l1", 60)
        switch(cluster, "e")
        assert count(cluster) == 0


@contextlib.contextmanager
def outgrown(*flags):
    """After a switch, the new cluster grows until it no longer fits beside the kept store."""
    with cluster_with("a", "--memory-limit=256MiB", *flags, small_disk=True) as cluster:
        switch(cluster, "b")
        fill_disk(kept(cluster, 1), 1)
        with channel(cluster.node("v1").client) as voter:
            for _ in range(90):
                Client(voter).put(b"b", os.urandom(MIB))
        yield cluster


def a_full_disk_deletes_no_kept_store():
    with outgrown() as cluster:
        await_unready(cluster, f"the disk is full: add disk space, or move or delete a kept store, "
                               f"such as {kept(cluster, 1)}")
        os.remove(kept(cluster, 1) / "filler")
        await_keys(cluster, "l1", ["b"])
        cluster.wait_ready(["l1"])
        check_store(kept(cluster, 1), ["a"])


def the_flag_frees_a_full_disk():
    with outgrown(FLAG) as cluster:
        eventually(lambda: not kept(cluster, 1).exists(), SWITCH_S)
        await_keys(cluster, "l1", ["b"])


def an_attached_learner_keeps_its_copy():
    with attach_rig.source(None) as etcd, attach_rig.attached_to(etcd, (1, 1, 0)) as cluster:
        put(etcd, "a")
        await_keys(cluster, "l1", ["a"])
        cluster.kill("v1")
        shutil.rmtree(f"{cluster.folder}/v1")
        lose_voter(etcd, "b")
        cluster.start("v1")
        await_keys(cluster, "l1", ["b"])
        check_store(kept(cluster, 1), ["a"])


SHORT = [a_kept_store_is_reported_until_it_is_deleted]
LONG = [every_store_with_keys_is_kept, a_learner_without_space_waits, a_waiting_learner_returns_to_its_own_cluster,
        the_flag_deletes_no_more_than_a_switch_needs, a_full_disk_deletes_no_kept_store, the_flag_frees_a_full_disk,
        an_attached_learner_keeps_its_copy, the_manual_gets_all_keys_back]

if __name__ == "__main__":
    words = sys.argv[1:]
    can_mount = bool(words) and namespaces.enter("--mount")
    named = [case for case in SHORT + LONG if any(word in case.__name__ for word in words)]
    results = harness.Results()
    results.each(LONG if "long" in words else named if words else SHORT)
    harness.finish(results.close())
