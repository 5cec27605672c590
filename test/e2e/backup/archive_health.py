#!/usr/bin/python3
"""An archive that looks healthy restores: corrupt stores, lost objects, stops, slow uploads and retention."""

import glob
import os
import shutil

from harness import eventually
from support import archiving, attached, failpoints
from support.archiving import GAP_LINE, contents, in_directory, in_mock, repeating, running
from support.auth_client import expect
from support.ctl_tool import Tool

AGE, GAPS, BASES = (f"coppice_archive_{name}" for name in ("age_seconds", "gaps_total", "bases_total"))
PRUNING = ["--archive-base-interval=1s", "--archive-retention=1s", "--archive-min-bases=1"]


def problems(cluster):
    done = Tool(cluster.node("v1").client).run("cluster")
    return done.stdout + done.stderr


def data_dir(cluster):
    return f"{cluster.folder}/l1"


def fill_and_archive(cluster, archive):
    client = cluster.client("v1")
    for number in range(40):
        revision = client.put(b"cold/%d" % number, os.urandom(20_000))
    eventually(lambda: any(int(name.split("-")[-2], 16) >= revision for name in archive.names("base/")))


def corrupt_largest_table(cluster):
    path = max(glob.glob(f"{data_dir(cluster)}/store*/*.sst"), key=os.path.getsize)
    with open(path, "r+b") as table:
        table.seek(os.path.getsize(path) // 2)
        table.write(b"bad disk")


def check_store_is_replaced(cluster, archive):
    eventually(lambda: "the corrupt store is kept in" in cluster.log_text("l1"))
    cluster.wait_ready(["l1"])
    revision = cluster.client("v1").put(b"last")
    eventually(lambda: any(int(name.split("-")[-2], 16) >= revision for name in archive.names("base/")))
    expect(contents(cluster.client("l1")), contents(cluster.client("v1")))
    expect(cluster.metric("l1", "coppice_kept_stores"), 1)
    cluster.stop_cleanly()
    archive.verified()
    expect(archive.exported(), contents(cluster.client("v1")))


def a_corrupt_store_gives_no_base_and_is_replaced():
    with in_directory() as archive, running(archive, "--archive-base-interval=1s") as cluster:
        fill_and_archive(cluster, archive)
        corrupt_largest_table(cluster)
        check_store_is_replaced(cluster, archive)


def a_store_that_is_corrupt_at_the_start_is_replaced():
    with in_directory() as archive, running(archive, "--archive-base-interval=1s") as cluster:
        fill_and_archive(cluster, archive)
        cluster.stop_cleanly()
        corrupt_largest_table(cluster)
        cluster.start("l1")
        check_store_is_replaced(cluster, archive)


def check_loss_is_repaired(prefix, restart):
    with in_mock() as (mock, archive), running(archive) as cluster:
        archive.await_revision(cluster.client("v1").put(b"a"))
        if restart:
            cluster.stop_cleanly()
        mock.inject("stall", "PUT .*/part/")
        for name in archive.names(prefix):
            (archive.folder / name).unlink()
        if restart:
            cluster.start_learner(archive.learner_flags())
        eventually(lambda: cluster.metric("l1", GAPS), 60)
        assert "the target lost the object base/" in cluster.log_text("l1")
        eventually(lambda: "Archive has a gap: l1." in problems(cluster))
        assert cluster.metric("l1", AGE) > 2
        mock.heal()
        archive.check_matches(cluster)
        eventually(lambda: "Archive" not in problems(cluster) and cluster.metric("l1", AGE) < 2)


def a_base_that_was_lost_during_a_restart_is_replaced():
    check_loss_is_repaired("base/", restart=True)


def an_emptied_bucket_gets_a_new_base():
    check_loss_is_repaired("", restart=False)


def a_segment_that_vanishes_after_its_check_is_noticed():
    with in_mock() as (mock, archive), running(archive) as cluster:
        revisions = []
        for _ in range(4):
            revisions.append(cluster.client("v1").put(b"a"))
            archive.await_revision(revisions[-1])
        cluster.stop_cleanly()
        audit = mock.inject("stall", "GET .*prefix=prod%2Fpart")  # after the start has checked the log
        cluster.start("l1")
        eventually(lambda: audit.hits)
        lost = archive.segment_with(revisions[0])
        (archive.folder / lost).unlink()
        mock.heal()
        cluster.await_base()
        assert f"the target lost the object {lost}" in cluster.log_text("l1")
        expect(archive.exported(), contents(cluster.client("v1")))


def a_bucket_that_cannot_be_listed_is_not_healthy():
    with in_mock() as (mock, archive), running() as cluster:
        mock.inject("InternalError", "GET")
        cluster.start_learner(archive.learner_flags())
        cluster.await_base()
        eventually(lambda: cluster.metric("l1", AGE) > 2)
        assert "cannot list the archive" in cluster.log_text("l1")
        mock.heal()
        eventually(lambda: cluster.metric("l1", AGE) < 2)
        expect(cluster.metric("l1", GAPS), 0, "gaps")


def a_clean_stop_uploads_the_last_writes():
    with in_mock() as (mock, archive), running(archive, "--archive-interval=1h") as cluster:
        cluster.client("l1").put(b"a", b"last")
        expect(cluster.client("l1").get(b"a"), b"last")
        mock.inject("SlowDown", "PUT", times=1)
        cluster.stop_cleanly()
        expect(archive.exported(), contents(cluster.client("v1")))


def slow_uploads_make_larger_segments():
    with in_directory() as archive, running() as cluster:
        cluster.config["names"].append("l1")
        cluster.own_flags["l1"] = archive.learner_flags("--archive-interval=10ms")
        failpoints.start_all(cluster)
        cluster.await_base()
        failpoints.arm(cluster, "l1", "worker.upload delay=300")
        client, before = cluster.client("v1"), len(archive.names("log/"))
        with repeating(lambda: client.put(b"busy")):
            eventually(lambda: len(archive.names("log/")) > before + 5)
            assert cluster.metric("l1", "coppice_archive_spool_bytes") <= 2 << 16, "more than two segments wait"


def a_replaced_data_directory_is_a_gap():
    with in_directory() as archive, running(archive) as cluster:
        expect(cluster.metric("l1", GAPS), 0, "gaps of a new archive")
        cluster.stop_cleanly()
        shutil.rmtree(data_dir(cluster))
        cluster.client("v1").put(b"missed")
        cluster.start_learner(archive.learner_flags())
        eventually(lambda: cluster.metric("l1", GAPS) == 1)
        assert GAP_LINE in cluster.log_text("l1")


def retention_repeats_failed_deletes():
    with in_mock() as (mock, archive), running(archive, *PRUNING) as cluster:
        refusal = mock.inject("SlowDown", "DELETE .*/part/")
        client = cluster.client("v1")
        with repeating(lambda: client.put(b"busy")):
            eventually(lambda: refusal.hits)
            parts, log = archive.names("part/")[:1], archive.names("log/")
            eventually(lambda: not set(log) & set(archive.names()))
            assert set(parts) <= set(archive.names())
            mock.heal()
            eventually(lambda: not set(parts) & set(archive.names()))


def retention_spares_another_running_cluster():
    with in_directory() as archive, running(archive, PRUNING[0]) as first:
        eventually(lambda: first.client("v1").put(b"a") and first.metric("l1", BASES) >= 3)
        kept = set(archive.names())
        with running(archive, *PRUNING) as second:
            eventually(lambda: second.client("v1").put(b"a") and second.metric("l1", BASES) >= 4)
        expect(kept - set(archive.names()), set(), "deleted objects")


def retention_ignores_a_stamp_from_before_the_attachment():
    """Another Coppice stands in for etcd."""
    with in_directory() as archive, running() as etcd, running(archive, *PRUNING) as cluster:
        eventually(lambda: any(int(name.split("-")[-1], 16) for name in archive.names("log/")))
        cluster.stop_cleanly("v1")
        cluster.own_flags["v1"] = attached.flags(etcd.endpoints("voter"))
        cluster.start("v1")
        client = etcd.client("v1")
        with repeating(lambda: client.put(b"busy")):
            archive.await_revision(2)
            old = set(archive.names("base/"))
            eventually(lambda: not old & set(archive.names()))
        assert all(each["from"] <= each["to"] for each in archive.stretches()), archive.stretches()


if __name__ == "__main__":
    archiving.main([a_corrupt_store_gives_no_base_and_is_replaced, a_base_that_was_lost_during_a_restart_is_replaced,
                    a_clean_stop_uploads_the_last_writes, slow_uploads_make_larger_segments,
                    a_replaced_data_directory_is_a_gap, a_segment_that_vanishes_after_its_check_is_noticed],
                   [a_store_that_is_corrupt_at_the_start_is_replaced, an_emptied_bucket_gets_a_new_base,
                    a_bucket_that_cannot_be_listed_is_not_healthy, retention_repeats_failed_deletes,
                    retention_spares_another_running_cluster, retention_ignores_a_stamp_from_before_the_attachment])
