#!/usr/bin/python3
"""A watch delivers, or ends in a way that unmodified client libraries report, at a voter, a learner and a proxy.

  test/e2e/clients/watch_ends.py [go] [long]

It always uses python3-etcd3. `go` adds etcd's Go client, and `long` the case that waits for over a minute.
"""

import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time

import grpc

import harness
from cluster.gateway import b64
from support import auth_cluster, stubs, toolchains
from support.auth_client import password_of, prefix

TIERS = ("v1", "l1", "p1")
SMALL = {role: ["--memory-limit=128MiB", "--threads=2"] for role in ("voter", "learner", "proxy")}
PATIENCE_S = 60


class Program:
    """Program drives test/clients/python_watches.py or test/clients/go/watches, and collects its reports."""

    def __init__(self, stack, *command):
        self.name, self.lines = " ".join(command), []
        self.process = stack.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1))
        reader = threading.Thread(target=self._read)
        reader.start()
        stack.callback(reader.join)
        stack.callback(self.process.kill)

    def _read(self):
        for line in self.process.stdout:
            self.lines.append(line.strip())

    def send(self, *words):
        print(*words, file=self.process.stdin)

    def reports(self, key):
        return [line.partition(" ")[2] for line in self.lines if line.startswith(key + " ")]

    def open(self, key, revision=0):
        self.send(key, revision)
        harness.eventually(lambda: self.reports(key), PATIENCE_S)

    def expect(self, key, *wanted):
        """Waits for as many reports, apart from the creation, or for the watch's end."""
        def found():
            return [report for report in self.reports(key) if report != "created"]

        def ended():
            return any(not report.startswith("event") for report in found())
        harness.eventually(lambda: len(found()) >= len(wanted) or ended(), PATIENCE_S)
        assert found() == list(wanted), f"{self.name}: {key} had {len(found())} reports, ending with {found()[-3:]}"


def watching(stack, cluster, commands, key):
    """Starts each client at each tier, with one open watch."""
    programs = [Program(stack, *command, cluster.node(name).client) for command in commands for name in TIERS]
    for program in programs:
        program.open(key)
    return programs


def write(cluster, rpc, **request):
    with stubs.channel(cluster.node("v1").client) as channel:
        return stubs.ask(channel, "KV", rpc, request).header.revision


def put(cluster, key, size=0):
    return write(cluster, "Put", key=b64(key), value=b64(os.urandom(size)))


def a_paused_reader_gets_every_event(commands):
    with harness.coppice(1, 1, 1, SMALL) as cluster, contextlib.ExitStack() as stack:
        programs = watching(stack, cluster, commands, "a/")
        for program in programs:
            program.send("pause")
        harness.eventually(lambda: all("paused" in program.lines for program in programs))
        revisions = [put(cluster, f"a/{number}", 100_000) for number in range(400)]
        time.sleep(65)
        for program in programs:
            program.send("resume")
            program.expect("a/", *(f"event {revision}" for revision in revisions))


def an_oversized_revision_makes_the_client_list_again(commands):
    with harness.coppice(1, 1, 1, SMALL) as cluster, contextlib.ExitStack() as stack:
        first, *_ = [put(cluster, f"big/{number:02}", 1 << 20) for number in range(32)]
        programs = watching(stack, cluster, commands, "big/")
        deleted = write(cluster, "DeleteRange", key=b64("big/"), range_end=b64("big0"))
        for program in programs:
            program.expect("big/", f"compacted {deleted + 1}")
        # No node has taken that for a compaction: a narrower watch still gets its history.
        for program in programs:
            program.open("big/00", first)
            program.expect("big/00", f"event {first}", f"event {deleted}")
            program.open("bi", deleted)
            program.expect("bi", f"compacted {deleted + 1}")
            program.open("big", deleted + 1)
        later = put(cluster, "big/later")
        for program in programs:
            program.expect("big", f"event {later}")


def a_new_watch_waits_for_a_quorum_beside_an_open_one(commands):
    with harness.coppice(3, 1, 1) as cluster, contextlib.ExitStack() as stack:
        programs = watching(stack, cluster, commands, "first")
        for name in ("v2", "v3"):
            cluster.kill(name)
        for program in programs:
            program.send("second", 0)
        # Streams without an open watch end instead. By then the others have waited as long.
        channels = [stack.enter_context(stubs.channel(cluster.node(name).client)) for name in TIERS]
        for call in [stubs.ask(to, "Watch", "Watch", {"create_request": {"key": b64("k")}}, PATIENCE_S)
                     for to in channels]:
            assert call.code() == grpc.StatusCode.UNAVAILABLE, call.details()
        assert not any(program.reports("second") for program in programs), [program.lines for program in programs]
        for name in ("v2", "v3"):
            cluster.start(name)
        cluster.wait_ready(["v1", "v2", "v3"], PATIENCE_S)
        harness.eventually(lambda: all(program.reports("second") for program in programs), PATIENCE_S)
        for key in ("first", "second"):
            revision = put(cluster, key)
            for program in programs:
                program.expect(key, f"event {revision}")


def a_creation_that_python_gave_up_is_not_taken_for_the_next(command):
    with harness.coppice(3, 1, 1) as cluster, contextlib.ExitStack() as stack:
        programs = watching(stack, cluster, [command], "first")
        for name in ("v2", "v3"):
            cluster.kill(name)
        for program in programs:
            program.send("impatient")
            program.send("given-up", 0)
            program.send("next", 0)
        for program in programs:
            program.expect("given-up", "error WatchTimedOut")
            program.expect("first", "error UNAVAILABLE")


def a_revoked_role_closes_the_channel_of_a_go_watch(command):
    with auth_cluster.running(auth_cluster.Coppice, voters=1) as cluster, contextlib.ExitStack() as stack:
        root = cluster.enable()
        root.add_user("app", "READ", b"lost/", b"kept/")
        programs = [Program(stack, *command, cluster.node(name).client, "app", password_of("app")) for name in TIERS]
        for program in programs:
            program.open("lost/")
            program.open("kept/")
        root.call("RoleRevokePermission", role="app", **prefix(b"lost/"))
        root.put(b"lost/k")
        revision = root.put(b"kept/k")
        for program in programs:
            program.expect("lost/", "closed")
            program.expect("kept/", f"event {revision}")
            program.open("lost/k")
            assert "permission denied" in program.reports("lost/k")[0], program.lines


def main():
    results = harness.Results()
    commands = [["/usr/bin/python3", os.path.join(toolchains.CLIENTS, "python_watches.py")]]
    cases = [an_oversized_revision_makes_the_client_list_again, a_new_watch_waits_for_a_quorum_beside_an_open_one]
    with tempfile.TemporaryDirectory() as folder:
        if "go" in sys.argv[1:]:
            source = shutil.copytree(os.path.join(toolchains.CLIENTS, "go"), os.path.join(folder, "go"))
            try:
                commands.append(toolchains.go(source, "./watches"))
                results.each([a_revoked_role_closes_the_channel_of_a_go_watch], commands[-1])
            except toolchains.LeftOut as why:
                results.skip("etcd's Go client", why)
        results.each(cases + ([a_paused_reader_gets_every_event] if "long" in sys.argv[1:] else []), commands)
        results.each([a_creation_that_python_gave_up_is_not_taken_for_the_next], commands[0])
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
