#!/usr/bin/env python3
"""Data directories: a voter's identity, restores, --wal-dir, file modes and migration from etcd."""

import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

import harness

BIN_DIR = os.path.abspath(harness.BIN_DIR)
VOTER = os.path.join(BIN_DIR, "coppice-voter")
TIMEOUT_S = 60
CLEANUP = contextlib.ExitStack()  # unwound after each case


def run(*command):
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False,
                          env=dict(os.environ, PATH=BIN_DIR + os.pathsep + os.environ["PATH"]))


def coppicectl(*words):
    done = run("coppicectl", *words)
    assert done.returncode == 0, done
    return done


def new_url():
    return f"http://{harness.HOST}:{harness.free_port()}"


class Node:
    """A server with the default data directory, NAME.coppice."""

    def __init__(self, name):
        self.name, self.client, self.peer = name, new_url(), new_url()
        self.data = pathlib.Path(name + ".coppice")
        self.log = pathlib.Path(name + ".log")

    def start(self, *flags, program=VOTER, env=None):
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [program, f"--name={self.name}", f"--listen-client-urls={self.client}",
                 f"--advertise-client-urls={self.client}", f"--listen-peer-urls={self.peer}", *flags],
                stdout=log, stderr=log, env=env)
        CLEANUP.callback(self.process.wait)
        CLEANUP.callback(self.process.kill)
        return self

    def ready(self):
        def healthy():
            assert self.process.poll() is None, self.log.read_text()
            return harness.http_get(self.client.removeprefix("http://"), "/health")[0] == 200
        harness.eventually(healthy, TIMEOUT_S)
        return self

    def stop(self):
        self.process.terminate()
        self.process.wait(TIMEOUT_S)

    def refuses(self, reason, *flags):
        assert self.start(*flags).process.wait(TIMEOUT_S) == 1, self.log.read_text()
        message = json.loads(self.log.read_text().splitlines()[-1])["msg"]
        assert reason in message, message
        return message

    def ctl(self, *words):
        return coppicectl(f"--endpoints={self.client}", "--command-timeout=30s", *words).stdout

    def put(self, value):
        self.ready().ctl("put", "key", value)
        return self

    def has(self, value):
        assert self.ready().ctl("get", "key") == f"key\n{value}\n"
        return self

    def identity(self):
        reply = json.loads(self.ready().ctl("member", "list", "-w", "json"))
        members = sorted((each["ID"], each["name"], each["peerURLs"]) for each in reply["members"])
        return reply["header"]["cluster_id"], reply["header"]["member_id"], members


def initial_cluster(nodes):
    return "--initial-cluster=" + ",".join(f"{node.name}={node.peer}" for node in nodes)


def save_backup():
    source = Node("source").start().put("saved")
    source.ctl("snapshot", "save", "backup.db")
    source.stop()


def changed_initial_flags_are_ignored():
    a, b, c = nodes = [Node(name) for name in "abc"]
    for node in nodes:
        node.start(initial_cluster(nodes), "--initial-cluster-token=first")
    a.put("1")
    # A member's client URL is listed once it is in the registry.
    harness.eventually(lambda: all(node.client in a.ctl("member", "list") for node in (b, c)), TIMEOUT_S)
    harness.eventually(lambda: a.client in c.ready().ctl("member", "list"), TIMEOUT_S)
    before = [node.identity() for node in nodes]
    for node in nodes:
        node.stop()
    b.refuses("is the data directory of member a", f"--data-dir={a.data}", initial_cluster(nodes))
    (c.data / "member/joined").unlink()  # Older releases did not write it for founders.
    a.start(initial_cluster(nodes + [Node("d")]), "--initial-cluster-state=existing")
    b.start("--initial-cluster=nonsense")
    c.start()
    assert [node.has("1").identity() for node in nodes] == before
    assert "ignoring d=" in a.log.read_text()


def listening_elsewhere_without_initial_flags_does_not_warn():
    """etcd's restore recipe lists members by name, and starts them with only an IP address to listen on."""
    save_backup()
    a = Node("a")
    named = a.peer.replace(harness.HOST, "localhost")
    coppicectl("snapshot", "restore", "backup.db", "--name=a", f"--initial-cluster=a={named}")
    a.start().has("saved").stop()
    assert "ignoring" not in a.log.read_text(), a.log.read_text()
    a.start(f"--initial-advertise-peer-urls={a.peer}").ready()
    assert f"ignoring a={a.peer}" in a.log.read_text()


def members_given_to_restore_form_one_cluster():
    save_backup()
    a, b, c = nodes = [Node(name) for name in "abc"]
    restore = ("snapshot", "restore", "backup.db", initial_cluster(nodes), "--initial-cluster-token=new")
    for wrong in (["--name=d"], ["--name=a", f"--initial-advertise-peer-urls={b.peer}"]):
        assert "--initial-cluster" in run("coppicectl", *restore, *wrong, "--data-dir=wrong").stderr
        assert not os.path.exists("wrong")
    assert not coppicectl(*restore, "--name=a", f"--initial-advertise-peer-urls={a.peer}", "--wal-dir=fast").stderr
    coppicectl(*restore, f"--data-dir={b.data}")
    warning = coppicectl(*restore[:3], "--name=c", "--initial-cluster-token=new").stderr
    assert "--initial-cluster-token has no effect" in warning
    a.start()
    b.start("--initial-cluster-state=existing")
    c.start(*restore[3:])
    a.has("saved").put("new")
    assert len({node.has("new").identity()[0] for node in nodes}) == 1
    assert list(pathlib.Path("fast").glob("*.wal"))
    assert "already holds a log" in run("coppicectl", *restore, "--wal-dir=fast").stderr


def wal_dir_can_be_added_changed_and_dropped():
    node = Node("a").start().put("1")
    node.stop()
    node.refuses("move a.coppice/member/wal/*.wal there", "--wal-dir=fast")
    run("sh", "-c", "mkdir fast && mv a.coppice/member/wal/*.wal fast")
    node.start("--wal-dir=fast").has("1").put("2").stop()
    shutil.copytree("fast", "copy")
    node.start().has("2").put("3").stop()
    node.refuses("outdated copy", "--wal-dir=copy")
    os.rename("fast", "faster")
    node.start("--wal-dir=faster").has("3")


def missing_or_foreign_disks_are_refused():
    node = Node("a").start("--wal-dir=fast").put("1")
    node.stop()
    Node("b").start("--wal-dir=b.coppice/log").put("other").stop()
    node.refuses("mount the data disk", "--wal-dir=fast", "--data-dir=empty")
    os.rename("fast", "unmounted")
    node.refuses("mount the WAL disk", "--wal-dir=fast")
    node.refuses("mount the WAL disk")
    node.refuses("holds the log of member", "--wal-dir=b.coppice/log")
    os.mkdir("fast")
    node.refuses("mount the WAL disk", "--wal-dir=fast", "--initial-cluster-state=existing")
    os.rename("unmounted", "fast")
    node.start("--wal-dir=fast").has("1")


def a_stray_character_starts_no_empty_cluster():
    node = Node("a")
    node.start("--data-dir=data", "--wal-dir=wal").put("kept").stop()
    Node("b").start().ready().stop()
    for flags, variables, cause in (
            (["--wal-dir=wal"], {"COPPICE_DATA_DIR": "data "}, "--data-dir ends with a space"),
            (["--wal-dir=wal"], {"ETCD_DATA_DIR": "data\r"}, "--data-dir ends with a carriage return"),
            (['--data-dir="data"'], {}, "--data-dir is enclosed in quotes"),
            (["--data-dir=data", "--wal-dir=wal\r"], {}, "--wal-dir ends with a carriage return"),
            (["--name=b\r"], {}, "--name ends with a carriage return")):
        before = sorted(os.listdir())
        assert node.start(*flags, env=os.environ | variables).process.wait(TIMEOUT_S) == 2, cause
        assert cause in node.log.read_text() and sorted(os.listdir()) == before, node.log.read_text()
    node.start("--data-dir=data", "--wal-dir=wal", "--auto-compaction-retention=1h ").has("kept")


def a_directory_with_a_stray_character_keeps_working():
    node, env = Node("a"), os.environ | {"COPPICE_DATA_DIR": "data\r"}
    node.start(env=env).put("kept").stop()
    node.start("--data-dir=data").put("other").stop()
    assert "beside it has files, and its name ends with a carriage return" in node.log.read_text()
    node.start(env=env).has("kept")
    harness.eventually(lambda: "COPPICE_DATA_DIR ends with a carriage return" in node.log.read_text())


def data_and_backups_are_private():
    pathlib.Path("backup.db").touch()
    save_backup()
    coppicectl("snapshot", "restore", "backup.db", "--name=a")
    voter, learner = Node("a"), Node("l")
    for is_open in (False, True):
        voter.start("--wal-dir=fast").ready()
        learner.start(f"--upstream={voter.peer}", program=os.path.join(BIN_DIR, "coppice-learner")).has("saved")
        for node in (learner, voter):
            node.stop()
            assert (f"chmod 700 {node.data}" in node.log.read_text()) == is_open
        if is_open:
            return
        for path in set(pathlib.Path().rglob("*")) - set(pathlib.Path().glob("*.log")):
            assert path.stat().st_mode & 0o777 == (0o700 if path.is_dir() else 0o600), path
        for node in (learner, voter):
            node.data.chmod(0o755)


def printed_command_migrates_etcds_directory():
    node = Node("a")
    flags = (initial_cluster([node]), f"--initial-advertise-peer-urls={node.peer}")
    node.start(*flags, program="etcd").put("from etcd").stop()
    command = node.refuses("a.etcd holds etcd's data", *flags).partition("run: ")[2]
    assert run("sh", "-c", command).returncode == 0, command
    node.start(*flags).has("from etcd").put("new").stop()
    # An old unit file starts etcd on the voter's directory.
    assert node.start(*flags, f"--data-dir={node.data}", program="etcd").process.wait(TIMEOUT_S) != 0
    assert "member/snap" in node.start(*flags).has("new").log.read_text()


def main():
    os.umask(0o022)
    results = harness.Results()
    for case in (changed_initial_flags_are_ignored, listening_elsewhere_without_initial_flags_does_not_warn,
                 members_given_to_restore_form_one_cluster,
                 wal_dir_can_be_added_changed_and_dropped, missing_or_foreign_disks_are_refused,
                 a_stray_character_starts_no_empty_cluster, a_directory_with_a_stray_character_keeps_working,
                 data_and_backups_are_private, printed_command_migrates_etcds_directory):
        with tempfile.TemporaryDirectory(prefix="coppice-e2e-") as folder, contextlib.chdir(folder), CLEANUP:
            results.case(case.__name__.replace("_", " "), case)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
