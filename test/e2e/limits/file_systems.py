#!/usr/bin/env python3
"""A full btrfs, where even an overwrite needs space, and an exhausted disk quota act as a full ext4 does.
Needs root and btrfs-progs. Arguments select cases by a part of their names."""

import contextlib
import errno
import os
import shutil
import signal
import subprocess
import sys

import harness
from cluster.gateway import b64
from support import namespaces, space
from support.space import MIB, wait


def run(*words):
    subprocess.run(words, check=True, stdout=subprocess.DEVNULL)


@contextlib.contextmanager
def voter_on(file_system, quota_mib=0):
    if not shutil.which(f"mkfs.{file_system}"):
        raise harness.Skip(f"mkfs.{file_system} is not installed")
    with harness.coppice(1, 0, 1, started=["p1"], ready=False) as cluster, contextlib.ExitStack() as later:
        disk, image = f"{cluster.folder}/v1", f"{cluster.folder}/image"
        os.mkdir(disk)
        run("truncate", "--size", "2G" if quota_mib else "500M", image)
        run(f"mkfs.{file_system}", "-q", image)
        if subprocess.run(["mount", "-o", "loop", image, disk], capture_output=True, check=False).returncode:
            raise harness.Skip(f"cannot mount {file_system}")
        later.callback(run, "umount", "--lazy", disk)
        later.callback(cluster.stop, ["v1"])
        if quota_mib:
            run("btrfs", "quota", "enable", disk)
            run("btrfs", "quota", "rescan", "-w", disk)
            run("btrfs", "qgroup", "limit", f"{quota_mib}M", disk)
        cluster.start("v1")
        cluster.wait_ready(["v1"])
        yield cluster


def fill(cluster, left_mib=0):
    """Writes until that fails, because statvfs shows no quota. A sync can free space on btrfs."""
    if left_mib:
        run("fallocate", "--length", f"{left_mib}M", f"{cluster.folder}/v1/spare")
    with open(f"{cluster.folder}/v1/filler", "ab", 0) as file:
        for size in (MIB, MIB, 4096):
            try:
                while file.write(bytes(size)):
                    pass
            except OSError as error:
                assert error.errno in (errno.ENOSPC, errno.EDQUOT), error
            run("sync", "--file-system", file.name)
    if left_mib:
        remove(cluster, "spare")


def remove(cluster, name):
    os.remove(f"{cluster.folder}/v1/{name}")
    run("sync", "--file-system", f"{cluster.folder}/v1")


def load(cluster, mib):
    for i in range(mib):
        space.put(cluster, "v1", f"a/{i}", os.urandom(MIB))


def count(cluster):
    body = {"key": b64("a/"), "range_end": b64("a0"), "count_only": True}
    return int(space.call(cluster, "v1", "kv/range", body).get("count", 0))


def start(cluster):
    cluster.start("v1")
    cluster.wait_ready(["v1"])


def assert_recovers(cluster):
    remove(cluster, "filler")
    wait(lambda: not space.is_short(cluster, "v1", "disk") and not cluster.not_ready("v1"))
    wait(lambda: not space.alarms(cluster, "v1"))
    space.assert_recovers(cluster, ["v1"])


def restarts_with_little_or_no_space(cluster):
    load(cluster, 55)
    for left_mib in (40, 0):
        cluster.stop(["v1"])
        fill(cluster, left_mib)
        start(cluster)
        assert count(cluster) == 55
    space.delete(cluster, "v1")
    assert_recovers(cluster)


def survives_a_flush_without_space(cluster):
    load(cluster, 12)
    cluster.signal("v1", signal.SIGSTOP)  # or the filler would take the reserve too
    fill(cluster)
    cluster.signal("v1", signal.SIGCONT)
    space.request(cluster, "v1", "maintenance/defragment", {})
    wait(lambda: space.is_short(cluster, "v1", "disk"))
    assert count(cluster) == 12
    space.delete(cluster, "v1")
    assert_recovers(cluster)


def resumes_after_losing_its_reserve(cluster):
    load(cluster, 12)

    def suspended():
        fill(cluster)
        space.request(cluster, "v1", "kv/deleterange", {"key": b64(os.urandom(MIB))})
        return cluster.not_ready("v1")

    wait(suspended)
    assert_recovers(cluster)
    cluster.kill("v1")
    start(cluster)
    assert count(cluster) == 12


def refuses_puts_but_not_deletes(cluster):
    cluster.stop(["v1"])
    fill(cluster, 100)
    start(cluster)
    stored = 0

    def refused():
        nonlocal stored
        reply = space.request(cluster, "v1", "kv/put", {"key": b64(f"a/{stored}"), "value": b64(os.urandom(MIB))})
        stored += reply.status == 200
        return "space exceeded" in reply.text

    harness.eventually(refused, space.PATIENCE_S, 0)
    cluster.kill("v1")
    start(cluster)
    assert count(cluster) >= stored > 0
    space.delete(cluster, "v1")
    assert_recovers(cluster)


def check(case, disk):
    with voter_on(*disk) as cluster:
        case(cluster)


def main():
    if os.geteuid() != 0 or not namespaces.enter("--mount"):
        return harness.skip_suite("mounting a disk image needs root")
    results = harness.Results()
    for kind, disk in {"ext4": ["ext4"], "btrfs": ["btrfs"], "quota": ["btrfs", 400]}.items():
        for case in (restarts_with_little_or_no_space, survives_a_flush_without_space, refuses_puts_but_not_deletes,
                     resumes_after_losing_its_reserve):
            name = f"{kind}: {case.__name__.replace('_', ' ')}"
            if any(word in name for word in sys.argv[1:] or [""]):
                results.case(name, check, case, disk)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
