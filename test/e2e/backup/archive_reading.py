#!/usr/bin/python3
"""Reading an archive: times with wrong clocks, a log that has lost its base, and objects that cannot be read."""

import re
import shutil
import subprocess

from harness import eventually
from support import archiving
from support.archiving import in_directory, in_mock, now, running
from support.auth_client import expect
from support.ctl_tool import COPPICECTL, Tool
from support.wrong_clocks import Clocks

HOUR_S = 3600


def export(cluster, archive, flags=""):
    """Returns the exported revision."""
    return int(re.search(r"Revision (\d+) of", archive.ok(f"export {flags} {cluster.folder}/backup.db"))[1])


def an_idle_archive_has_the_voters_time_whatever_the_learners_clock():
    with in_directory() as archive, running() as cluster:
        clocks, root = Clocks(cluster), cluster.enable()
        clocks.shift("l1", HOUR_S)
        cluster.start_learner(archive.learner_flags())
        cluster.await_base()
        revision, moment = root.put(b"k"), now()
        eventually(lambda: not archive.run(f"export --as-of={moment} {cluster.folder}/backup.db").returncode)
        expect(export(cluster, archive, f"--as-of={moment}"), revision)
        cluster.stop_cleanly()
        root.put(b"unarchived")
        expect(archive.check_refusal(f"--as-of={now()}", "the archive ends"), revision)


def a_stamp_that_was_ahead_is_reported_and_trusted_by_nobody():
    with in_directory() as archive, running() as cluster:
        clocks, client, tool = Clocks(cluster), cluster.client("v1"), Tool(cluster.node("v1").client)
        cluster.stop_cleanly("v1")
        cluster.start("v1")
        cluster.start_learner(archive.learner_flags())
        cluster.await_base()
        first, before, good = client.put(b"k"), now(), client.put(b"k")
        clocks.shift("v1", HOUR_S)
        ahead = client.put(b"k")
        clocks.shift("v1", 0)
        moment = now()
        eventually(lambda: "Stamps ahead of the clocks" in tool.ok("cluster -w json"))
        assert HOUR_S - 60 < cluster.metric("v1", "coppice_stamps_ahead_seconds") <= HOUR_S
        tool.fails(f"get k --as-of={moment}", 1, f"revisions {good} to {ahead}")
        clocks.shift("v1", 2 * HOUR_S)  # the clock has caught up
        archive.await_revision(client.put(b"k"))
        eventually(lambda: "Stamps ahead" not in tool.ok("cluster -w json"))
        tool.fails(f"get k --as-of={moment}", 1, f"revisions {good} to {ahead}")
        archive.fails(f"export --as-of={moment} {cluster.folder}/backup.db", f"ahead of the voters' clocks; it is at "
                      f"one of the revisions {good} to")
        expect(export(cluster, archive, f"--as-of={before}"), first)


def writes_with_clamped_stamps_may_be_in_any_period_around_them():
    with in_directory() as archive, running() as cluster:
        clocks, client, tool = Clocks(cluster), cluster.client("v1"), Tool(cluster.node("v1").client)
        cluster.stop_cleanly("v1")
        cluster.start("v1")
        cluster.start_learner(archive.learner_flags())
        cluster.await_base()
        client.put(b"k")
        clocks.shift("v1", -HOUR_S)
        earlier, moment, later = client.put(b"k"), now(), client.put(b"k")
        clocks.shift("v1", 0)
        archive.await_revision(last := client.put(b"k"))
        for line in (f"get k --as-of={moment}", f"undo {moment}..now --yes",
                     archive.line(f"export --as-of={moment} {cluster.folder}/backup.db")):
            tool.fails(line, 1, f"is clamped; it is at one of the revisions {earlier - 1} to {later}")
        for listed in (tool.ok(f"history --since={moment}"), archive.ok(f"history --since={moment}")):
            expect([int(each) for each in re.findall(r"Revision (\d+)", listed)], [earlier, later, last])


def start_a_second_chain(cluster):
    cluster.stop_cleanly()
    shutil.rmtree(f"{cluster.folder}/l1")
    cluster.client("v1").put(b"in the gap")
    cluster.start("l1")
    cluster.wait_ready(["l1"])


def a_log_without_a_base_is_damage_once_it_has_had_one():
    with in_mock() as (mock, archive), running(archive) as cluster:
        client, commands = cluster.client("v1"), ("status", "verify", f"export {cluster.folder}/backup.db")
        archive.await_revision(old := client.put(b"k"))
        first_base = archive.names("base/")
        mock.inject("InternalError", "PUT .*/base/")
        start_a_second_chain(cluster)
        eventually(lambda: client.put(b"k") and "has no base" in archive.run("status").stderr)
        for command in commands:
            done = archive.run(command)
            assert done.returncode == 0 and "has no base" in done.stderr, done
        mock.heal()
        cluster.await_base()
        archive.await_revision(client.put(b"k"))
        cluster.stop_cleanly()
        for name in set(archive.names("base/")) - set(first_base):
            (archive.folder / name).unlink()
        for command in commands:
            archive.fails(command, "has lost its base", "can be restored is", f"(revision {old})")
        expect(export(cluster, archive, f"--rev={old}"), old)


def an_unreadable_chain_blocks_only_what_needs_it():
    with in_mock() as (mock, archive), running(archive) as cluster:
        archive.await_revision(old := cluster.client("v1").put(b"k"))
        start_a_second_chain(cluster)
        archive.await_revision(last := cluster.client("v1").put(b"k"))
        cluster.stop_cleanly()
        bases = sorted((name.split("/") for name in archive.names("base/")), key=lambda words: words[3])
        first, second = bases[0][2], bases[-1][2]
        mock.inject("AccessDenied", f"GET [^?]*/{first}/")
        expect(export(cluster, archive), last)
        archive.fails(f"export --rev={old} {cluster.folder}/backup.db", "AccessDenied")
        assert "damaged" not in archive.fails("verify", "cannot verify", "AccessDenied").stderr
        mock.heal()
        mock.inject("AccessDenied", f"GET [^?]*/{second}/")
        expect(export(cluster, archive, f"--rev={old}"), old)
        archive.fails(f"export {cluster.folder}/backup.db", "AccessDenied", f"(revision {old})")


def a_lack_of_threads_is_no_damage():
    """Each thread's stack is as large as the stack limit, so the address space has room for only a few."""
    with in_directory() as archive, running(archive) as cluster:
        for _ in range(12):
            archive.await_revision(cluster.client("v1").put(b"k"))
        cluster.stop_cleanly()
        results = [subprocess.run(["prlimit", "--core=0", f"--stack={1 << 30}", f"--as={gib << 30}", COPPICECTL,
                                   "archive", "verify", archive.url], capture_output=True, text=True, check=False)
                   for gib in range(2, 20)]
        assert not any(re.search("damaged|missing", done.stdout + done.stderr) for done in results), results
        expect(results[-1].returncode, 0)


if __name__ == "__main__":
    archiving.main([an_idle_archive_has_the_voters_time_whatever_the_learners_clock,
                    a_stamp_that_was_ahead_is_reported_and_trusted_by_nobody,
                    writes_with_clamped_stamps_may_be_in_any_period_around_them,
                    a_log_without_a_base_is_damage_once_it_has_had_one,
                    an_unreadable_chain_blocks_only_what_needs_it, a_lack_of_threads_is_no_damage], [])
