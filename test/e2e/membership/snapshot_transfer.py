#!/usr/bin/env python3
"""Snapshot transfers under faults and writes. The argument "long" runs the slow cases; other words select by name."""

import contextlib
import glob
import os
import signal
import subprocess
import sys
import time

import harness
from support import snapshots, space
from support.snapshots import write_store
from support.space import MIB, wait

STORE_MIB = 6
SLOW = "--snapshot-rate-bytes=1MiB"


def incoming_table(folder):
    """Waits until more than a MiB of a table has arrived, and returns its path."""
    def find():
        with contextlib.suppress(FileNotFoundError):
            return [path for path in glob.glob(folder + "/**/store-*/*.sst", recursive=True)
                    if os.path.getsize(path) > MIB]
    return wait(find)[0]


def pinned(folder):
    return glob.glob(folder + "/**/sending/*/*", recursive=True)


@contextlib.contextmanager
def joining(backup):
    """A learner in the middle of a transfer. Afterwards it must have all of the voter's data."""
    with harness.coppice(1, 1, extra={"learner": [SLOW]}, started=["v1"], backup=backup) as cluster:
        cluster.start("l1")
        yield cluster, incoming_table(cluster.folder + "/l1")
        space.assert_recovers(cluster, ["v1", "l1"])
        assert harness.etcdctl.json(cluster.node("l1").client, "get", "a/", "--prefix", "--limit=1")["count"] \
            == 64 * STORE_MIB
        assert cluster.log_text("l1").count("installed a snapshot") == 1
        wait(lambda: not glob.glob(cluster.folder + "/l1/spool*"))


def a_killed_joiner_starts_over(backup):
    with joining(backup) as (cluster, _):
        for _ in range(2):
            space.put(cluster, "v1", "k", bytes(MIB))
        wait(lambda: glob.glob(cluster.folder + "/l1/spool-1/*"))
        cluster.kill("l1")
        space.restart(cluster, "l1")


def a_killed_source_leaves_no_pinned_files(backup):
    with joining(backup) as (cluster, _):
        cluster.kill("v1")
        assert pinned(cluster.folder)
        wait(lambda: "could not fetch a snapshot" in cluster.log_text("l1"))
        cluster.signal("l1", signal.SIGSTOP)
        cluster.start("v1")
        cluster.wait_ready(["v1"])
        assert not pinned(cluster.folder)
        cluster.signal("l1", signal.SIGCONT)


def a_damaged_file_is_not_installed(backup):
    with joining(backup) as (cluster, table):
        with open(table, "r+b") as file:
            file.seek(MIB // 2)
            file.write(b"damage")
        wait(lambda: "its snapshot is unusable" in cluster.log_text("l1"))
        assert "checksum mismatch" in cluster.log_text("l1")


def a_transfer_resumes_after_either_end_stalls(backup):
    with joining(backup) as (cluster, _):
        for name in ("v1", "l1"):
            cluster.signal(name, signal.SIGSTOP)
            time.sleep(20)
            cluster.signal(name, signal.SIGCONT)
            time.sleep(1)
        cluster.wait_ready(["l1"])
        assert "could not fetch" not in cluster.log_text("l1")
        wait(lambda: not pinned(cluster.folder))


def a_joiner_that_is_stopped_does_not_count_as_lost(backup):
    with joining(backup) as (cluster, _):
        def overview():
            return cluster.coppicectl().run(cluster.node("v1").client, "cluster")

        wait(lambda: "l1" in overview().stdout)
        assert not cluster.stop(["l1"])
        wait(lambda: "l1" not in overview().stdout)
        time.sleep(2)  # a report is reused for a second
        assert "lost" not in overview().stderr
        space.restart(cluster, "l1")


def truncate_logs(cluster, voters):
    """Writes until these voters have dropped every entry that they have now."""
    def segments(name):
        return glob.glob(space.volume(cluster, name) + "/member/wal/*.wal")

    old = {name: set(segments(name)) for name in voters}
    deadline = time.monotonic() + space.PATIENCE_S
    while any(old[name] & set(segments(name)) for name in voters):
        assert time.monotonic() < deadline, "the logs were not truncated"
        subprocess.run([harness.LOADGEN, "run", "put", "--target", cluster.node(voters[0]).client, "--keys=1",
                        f"--value-size={MIB // 4}", "--operations=64", "--connections=1", "--streams=8"],
                       capture_output=True, timeout=space.PATIENCE_S, check=False)  # it may meet an election
        space.request(cluster, voters[0], "kv/compaction", {"revision": space.put(cluster, voters[0])})
    space.compact(cluster, voters[0])


@contextlib.contextmanager
def joining_on_volumes():
    with space.on_volumes(1, 900, learners=1) as cluster:
        cluster.stop(["l1"])
        write_store(cluster, 15)
        truncate_logs(cluster, ["v1"])
        harness.etcdctl(cluster.node("v1").client, "defrag")
        space.restart(cluster, "l1", SLOW)
        incoming_table(space.volume(cluster, "l1"))
        yield cluster
        space.assert_recovers(cluster, ["v1", "l1"])


def a_source_releases_its_files_when_its_disk_fills(_):
    with joining_on_volumes() as cluster:
        write_store(cluster, 1)
        space.compact(cluster, "v1")
        harness.etcdctl(cluster.node("v1").client, "defrag")
        assert pinned(space.volume(cluster, "v1"))
        # The voter frees space by cutting its log.
        wait(lambda: space.fill(cluster, "v1", 200) or "released the files of a snapshot" in cluster.log_text("v1"))
        wait(lambda: not pinned(space.volume(cluster, "v1")))
        wait(lambda: "as rows" in cluster.log_text("l1"))


def a_joiner_whose_disk_fills_says_so_and_joins_later(_):
    with joining_on_volumes() as cluster:
        wait(lambda: space.fill(cluster, "l1", 0) or "No space left" in cluster.log_text("l1"))
        assert cluster.not_ready("l1")
        space.unfill(cluster, "l1")


def outlast_the_log(cluster, *flags):
    """v3 and l1 fall behind, and the logs are truncated again during their transfers."""
    behind = ["v3", "l1"]
    cluster.stop(behind)
    truncate_logs(cluster, ["v1", "v2"])
    for name in ("v1", "v2"):
        space.defragment(cluster, name)  # with those writes in it, a snapshot can take longer than PATIENCE_S
    for name in behind:
        space.restart(cluster, name, SLOW, *flags)
    for name in behind:
        wait(lambda name=name: glob.glob(f"{cluster.folder}/{name}/**/store-1/*", recursive=True))
    truncate_logs(cluster, ["v1", "v2"])
    assert "received a snapshot" not in cluster.log_text(*behind), "the transfers were too quick to tell"
    space.assert_recovers(cluster, ["v1", "v2", *behind])
    for name in behind:
        cluster.kill(name)
        cluster.start(name)
    space.assert_recovers(cluster, ["v1", "v2", *behind])
    for name in behind:
        log = cluster.log_text(name)
        assert log.count("installed a snapshot") == 1 and "spooled entries" in log, log


def one_snapshot_outlasts_the_log(_):
    with harness.coppice(3, 1, extra={"voter": ["--snapshot-count=100"]}) as cluster:
        write_store(cluster, 50)
        outlast_the_log(cluster)


def the_spool_survives_reopening_for_memory(_):
    with harness.coppice(3, 1, extra={"voter": ["--snapshot-count=100"]}) as cluster:
        space.grow_index(cluster, "v1", 24)
        write_store(cluster, 50)
        space.assert_recovers(cluster, ["v3", "l1"])
        outlast_the_log(cluster, space.SMALL, "--memory-budget=8MiB", "--value-cache-bytes=all")
        for name in ("v3", "l1"):
            assert "frees the old index" in cluster.log_text(name)


SHORT = [a_killed_joiner_starts_over, a_killed_source_leaves_no_pinned_files, a_damaged_file_is_not_installed]
LONG = [a_transfer_resumes_after_either_end_stalls, a_source_releases_its_files_when_its_disk_fills,
        a_joiner_whose_disk_fills_says_so_and_joins_later, one_snapshot_outlasts_the_log,
        the_spool_survives_reopening_for_memory, a_joiner_that_is_stopped_does_not_count_as_lost]

if __name__ == "__main__":
    words = sys.argv[1:]
    named = [case for case in SHORT + LONG if any(word in case.__name__ for word in words)]
    results = harness.Results()
    with snapshots.backup_of(STORE_MIB) as data:
        results.each(LONG if "long" in words else named if words else SHORT, data)
    sys.exit(results.close())
