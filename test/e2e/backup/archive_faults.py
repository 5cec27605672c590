#!/usr/bin/python3
"""The continuous archive through crashes, restarts, outages, damaged objects and retention."""

import contextlib
import os
from datetime import datetime

import harness
from harness import eventually
from support import archiving, failpoints
from support.archiving import GAP_LINE, Archive, contents, in_directory, in_mock, repeating, running
from support.auth_client import expect
from support.load import Load

AGE, GAPS = "coppice_archive_age_seconds", "coppice_archive_gaps_total"
HANG_TIMEOUT_S = 4


def write_segments(cluster, archive, count, learners=("l1",)):
    """Writes revisions that are each in a segment of their own, and returns them."""
    revisions = []
    for _ in range(count):
        revisions.append(cluster.client("v1").put(os.urandom(8)))
        eventually(lambda: all(archive.segment_with(revisions[-1], name) for name in learners))
    return revisions


@contextlib.contextmanager
def replaced(archive, name, change=None):
    """Gives an object the bytes that change(bytes) returns, or else removes it, for a while."""
    path = archive.folder / name
    original = path.read_bytes()
    path.unlink()
    if change:
        path.write_bytes(change(original))
    yield
    path.write_bytes(original)


def a_killed_learner_goes_on():
    with in_mock() as (mock, archive), running() as cluster:
        client = cluster.client("v1")
        for number in range(9):  # more than one part
            client.put(b"large/%d" % number, os.urandom(1 << 20))
        stall = mock.inject("stall", r"PUT .*/part/.*-1-\w+-\w+$")
        with repeating(lambda: client.put(os.urandom(8))):
            cluster.start_learner(archive.learner_flags())
            eventually(lambda: stall.hits and archive.names("log/"))
            cluster.kill("l1")
            assert archive.names("part/")
            archive.fails("status", "its first base is not complete")
            mock.heal()
            cluster.start("l1")
            archive.await_revision(client.put(b"based"))
            stall = mock.inject("stall", "PUT .*/log/")
            eventually(lambda: stall.hits)
            cluster.kill("l1")
            mock.heal()
            cluster.start("l1")
        for number in range(9):
            client.call("DeleteRange", key=b"large/%d" % number)  # too much for one response
        archive.check_matches(cluster)
        expect(len(archive.histories()), 1)


def a_kill_after_a_flush_leaves_no_gap():
    """A change to the users flushes the store, and with this interval nothing is spooled."""
    with in_directory() as archive, running(archive) as cluster:
        write_segments(cluster, archive, 1)
        cluster.stop_cleanly()
        cluster.start_learner(archive.learner_flags("--archive-interval=1h"))
        client = cluster.client("v1")
        revision = client.put(b"unspooled")
        client.call("RoleAdd", name="flushed")
        eventually(lambda: cluster.client("l1").call("RoleList").get("roles"))
        cluster.kill("l1")
        client.put(b"missed")
        cluster.start_learner(archive.learner_flags())
        archive.check_matches(cluster)
        expect([line for line in cluster.log_lines() if GAP_LINE in line], [])
        assert "again for the archive" in cluster.log_text("l1")
        expect(archive.exported(f"--rev={revision}")["keys"], contents(client, revision)["keys"])


def clean_restarts_under_load_leave_no_gap():
    with in_directory() as archive, running(archive, "--threads=4") as cluster:
        client = cluster.client("v1")
        with contextlib.closing(Load(cluster.node("v1").client, 600, "--read-ratio=0", "--rate=3000")) as load:
            for _ in range(6):
                archive.await_revision(client.put(b"progress") + 200)
                cluster.stop_cleanly()
                cluster.start("l1")
            assert load.process.poll() is None
        archive.check_matches(cluster)
        expect([line for line in cluster.log_lines() if GAP_LINE in line], [])
        expect((len(archive.stretches()), len(archive.names("base/"))), (1, 1), "stretches and bases")


def an_outage_that_fills_the_spool_leaves_a_gap():
    def write_and_read():
        value = os.urandom(8)
        learner.put(b"busy", value)
        expect(learner.get(b"busy"), value)

    with in_mock() as (mock, archive), running(archive, "--archive-spool-bytes=1MiB") as cluster:
        learner = cluster.client("l1")
        write_segments(cluster, archive, 1)
        stall = mock.inject("stall", "PUT")
        with repeating(write_and_read):
            eventually(lambda: stall.hits)
            spooled, age = contents(learner), cluster.metric("l1", AGE)
            for _ in range(9):  # a full segment is spooled at once, and the next one finds no space
                learner.put(b"large", os.urandom(1 << 20))
            learner.put(b"large")
            eventually(lambda: cluster.metric("l1", GAPS) and cluster.metric("l1", AGE) > age + 1)
        write_and_read()
        lost, moment = learner.put(b"lost"), archiving.now()
        learner.put(b"lost")
        age = cluster.metric("l1", AGE)
        assert GAP_LINE in cluster.log_text("l1") and cluster.metric("l1", "coppice_archive_spool_bytes") < 6 << 20
        mock.heal()
        archive.check_matches(cluster)
        eventually(lambda: cluster.metric("l1", AGE) < age)
        before, after = archive.stretches()
        assert before["to_revision"] < lost < after["from_revision"], (before, lost, after)
        assert datetime.fromisoformat(before["to"]) < datetime.fromisoformat(after["from"])
        assert "the spool was full" in after["gap_before"] and f"gap: {after['gap_before']}" in archive.ok("status")
        for flag in (f"--rev={lost}", f"--as-of={moment}"):
            expect(archive.check_refusal(flag, "has a gap"), before["to_revision"], flag)
        expect(archive.exported(f"--rev={spooled['revision']}"), spooled)
        missing = f"Revisions {before['to_revision'] + 1} to {after['from_revision']} are not in the archive"
        assert missing in (done := archive.run(f"history --rev={before['to_revision']}")).stderr, done


def a_stalled_target_does_not_block_a_stop():
    with in_mock() as (mock, archive), running(archive) as cluster:
        stall = mock.inject("stall")
        cluster.client("l1").put(b"a")
        eventually(lambda: stall.hits)
        cluster.client("l1").put(b"b")
        cluster.stop_cleanly()
        mock.heal()
        cluster.start("l1")
        archive.check_matches(cluster)
        assert GAP_LINE not in cluster.log_text("l1") and len(archive.names("base/")) == 1


def a_hung_directory_is_no_hang_and_does_not_block_a_stop():
    def healthy_age():
        expect(harness.http_get(cluster.node("l1").metrics, "/livez")[0], 200, "/livez")
        return cluster.metric("l1", AGE)

    with in_directory() as archive, running() as cluster:
        cluster.config["names"].append("l1")
        cluster.own_flags["l1"] = archive.learner_flags(f"--hang-timeout={HANG_TIMEOUT_S}s")
        failpoints.start_all(cluster)
        cluster.await_base()
        failpoints.arm(cluster, "l1", "worker.upload delay=3600000")
        learner = cluster.client("l1")
        eventually(lambda: learner.put(b"a") and "failpoint worker.upload" in cluster.log_text("l1"))
        age = cluster.metric("l1", AGE)
        eventually(lambda: healthy_age() > age + HANG_TIMEOUT_S + 1)
        learner.put(b"b")
        cluster.stop_cleanly()
        cluster.start("l1")
        archive.check_matches(cluster)
        assert GAP_LINE not in cluster.log_text("l1")


def a_damaged_object_is_named():
    with in_mock() as (_, in_s3), running(in_s3) as cluster:
        first, second, _, last = write_segments(cluster, in_s3, 4)
        cluster.stop_cleanly()
        name, part = in_s3.segment_with(second), in_s3.names("part/")[0]
        other = (in_s3.folder / in_s3.segment_with(first)).read_bytes()
        for archive in (in_s3, Archive(str(in_s3.folder))):
            for change, why in ((None, "it is missing"), (lambda data: data[:-9], "truncated"),
                                (lambda _: other, "it is foreign")):
                with replaced(in_s3, name, change):
                    expect(archive.check_refusal(f"--rev={last}", name, why), first, why)
                    archive.fails("verify", "damaged", name, why)
                    archive.fails(f"history --rev={first}", name, why)
                    archive.ok("status") if change else archive.fails("status", name, why)
                with replaced(in_s3, part, change):
                    archive.fails(f"export {cluster.folder}/backup.db", part, why, "No earlier time can be restored")


def the_last_time_gives_the_revision_shown_beside_it():
    with in_directory() as archive, running(archive) as cluster:
        revision, = write_segments(cluster, archive, 1)
        cluster.kill("l1")
        for name in archive.names("log/"):  # as if the learner had died before it confirmed a later time
            if name > archive.segment_with(revision):
                (archive.folder / name).unlink()
        end, = archive.stretches()
        said = archive.ok(f"export --as-of={end['to']} {cluster.folder}/backup.db")
        assert f"Revision {end['to_revision']} of" in said, (end, said)


@contextlib.contextmanager
def two_learners():
    """Yields a cluster, its archive, four revisions, and each learner's segment with the second of them."""
    with in_directory() as archive, running(archive) as cluster:
        cluster.start_learner(archive.learner_flags(), "l2")
        cluster.await_base("l2")
        revisions = write_segments(cluster, archive, 4, ("l1", "l2"))
        yield cluster, archive, revisions, [archive.segment_with(revisions[1], name) for name in ("l1", "l2")]


def an_export_uses_the_other_learners_copy():
    with two_learners() as (cluster, archive, revisions, names):
        expect([history["learners"] for history in archive.histories()], [["l1", "l2"]])
        for name in names:
            with replaced(archive, name):
                expect(archive.exported(f"--rev={revisions[-1]}"), contents(cluster.client("v1")))
                assert "gap" not in archive.fails("status", name).stdout
        with replaced(archive, names[0]), replaced(archive, names[1]):
            expect(archive.check_refusal(f"--rev={revisions[-1]}", *names), revisions[0])


def history_uses_the_other_learners_copy():
    with two_learners() as (_, archive, revisions, names):
        for name in names:
            with replaced(archive, name):
                expect([change["revision"] for change in archive.changes(f"--rev={revisions[0]}")], revisions)


def retention_deletes_only_its_own_old_objects():
    """l1 prunes through S3, and l2 in the same objects' directory. l10's name begins with that of l1."""
    retention = ["--archive-base-interval=1s", "--archive-retention=1s", "--archive-min-bases=2"]
    with in_mock() as (_, archive), running(archive, *retention) as cluster:
        cluster.start_learner(archive.learner_flags(retention[0]), "l10")
        cluster.start_learner(Archive(str(archive.folder)).learner_flags(*retention), "l2")
        for name in ("l10", "l2"):
            cluster.await_base(name)
        first, = write_segments(cluster, archive, 1, ("l1", "l2", "l10"))
        old = {name for name in archive.names() if "/l10/" not in name}
        strays = {"README", "log/notes", "base/l2/notes", *(name + ".bak" for name in old)}
        for stray in strays:
            (archive.folder / stray).write_text("not an object", encoding="utf-8")
        kept = strays | {name for name in archive.names() if "/l10/" in name}
        with repeating(lambda: cluster.client("v1").put(b"busy")):
            eventually(lambda: not old & set(archive.names()))
        archive.await_revision(cluster.client("v1").put(b"last"))
        cluster.stop(["l1", "l2", "l10"])
        expect(kept - set(archive.names()), set(), "deleted objects")
        for name in ("l1", "l2"):
            assert len(set(archive.names(f"base/{name}/")) - kept) >= 2, archive.names("base/")
        archive.verified()
        expect(archive.exported(), contents(cluster.client("v1")))
        archive.ok(f"export --rev={first} {cluster.folder}/first.db")


if __name__ == "__main__":
    archiving.main([a_killed_learner_goes_on, a_kill_after_a_flush_leaves_no_gap,
                    clean_restarts_under_load_leave_no_gap,
                    an_outage_that_fills_the_spool_leaves_a_gap, a_stalled_target_does_not_block_a_stop,
                    a_hung_directory_is_no_hang_and_does_not_block_a_stop, a_damaged_object_is_named,
                    the_last_time_gives_the_revision_shown_beside_it, an_export_uses_the_other_learners_copy,
                    history_uses_the_other_learners_copy, retention_deletes_only_its_own_old_objects], [])
