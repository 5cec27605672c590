"""Clusters whose learners archive, and what the archive's suites and its fixture ask of an archive."""

import concurrent.futures
import contextlib
import json
import os
import re
import shlex
import sys
import tempfile
import threading
from datetime import datetime, timezone
from pathlib import Path

from support import auth_cluster, harness, s3
from support.auth_client import expect, password_of
from support.ctl_tool import Tool
from support.harness import eventually

FIXTURES = Path(harness.ROOT, "test", "upgrade", "archives")
EVERY_KEY = {"key": b"\0", "range_end": b"\0"}
GAP_LINE = "the archive has a gap"

# The programs must not use the developer's AWS settings, or send loopback requests to a proxy.
for _name in [name for name in os.environ if name.startswith("AWS_")]:
    del os.environ[_name]
os.environ["no_proxy"] = ",".join(filter(None, [harness.HOST, ".localhost", os.environ.get("no_proxy")]))


def now():
    return datetime.now(timezone.utc).isoformat()


class Archive:
    """Archive is a URL, the flags that reach it, and the folder with its objects, if the test can see that."""

    def __init__(self, url, *flags, folder=None, variables=""):
        on_loopback = any(harness.HOST in flag or ".localhost:" in flag for flag in flags)
        assert not url.startswith("s3:") or on_loopback, "the default endpoint is AWS"
        self.url, self.flags, self.folder, self.variables = url, list(flags), folder, variables
        self.tool, self.credentials = Tool(None), ""  # the path of its credentials file

    def learner_flags(self, *more):
        return [f"--archive={self.url}", *self.flags, "--archive-interval=100ms", *more]

    def line(self, command):
        """The coppicectl line for "status", "export ...", "verify" or "history ..."."""
        verb, _, rest = command.partition(" ")
        start = "history --archive=" if verb == "history" else f"archive {verb} "
        return f"{self.variables} {start}{shlex.quote(self.url)} {shlex.join(self.flags)} {rest}"

    def run(self, command):
        done = self.tool.run(self.line(command))
        assert s3.SECRET_MARK not in done.stdout + done.stderr, done
        return done

    def ok(self, command):
        done = self.run(command)
        assert done.returncode == 0, done
        return done.stdout

    def fails(self, command, *messages, status=1):
        done = self.run(command)
        assert done.returncode == status and all(text in done.stdout + done.stderr for text in messages), done
        return done

    def histories(self):
        return [json.loads(line) for line in self.run("status -w json").stdout.splitlines()]

    def changes(self, flags):
        return [json.loads(line) for line in self.ok(f"history {flags} -w json").splitlines()]

    def verified(self):
        """The numbers of bases, segments and store hashes in an intact archive's only history."""
        said = self.ok("verify")
        counts = re.fullmatch(r".*: intact; bases: (\d+), segments: (\d+), store hashes: (\d+)\n", said)
        assert counts, said
        return [int(count) for count in counts.groups()]

    def stretches(self):
        """The restorable periods of the newest history."""
        return next((history["restorable"] for history in reversed(self.histories())), [])

    def await_revision(self, revision):
        eventually(lambda: any(each["to_revision"] >= revision for each in self.stretches()))

    def names(self, prefix=""):
        return [name for name in s3.files_in(self.folder) if name.startswith(prefix) and not name.endswith(".new")]

    def segment_with(self, revision, learner="l1"):
        """The name of the segment that has this revision, or None."""
        return next((name for name in self.names(f"log/{learner}/") if int(name.split("-")[-2], 16) >= revision), None)

    def exported(self, flags="", auth=False):
        """The contents of a cluster that is restored from an export."""
        with tempfile.TemporaryDirectory() as folder:
            self.ok(f"export {flags} {folder}/backup.db")
            with running(backup=f"{folder}/backup.db") as restored:
                return contents(root_of(restored) if auth else restored.client("v1"))

    def check_refusal(self, flags, *messages):
        """The export fails, leaves no file, and names a last time that can be exported. Returns that revision."""
        with tempfile.TemporaryDirectory() as folder:
            done = self.fails(f"export {flags} {folder}/backup.db", *messages)
            expect(os.listdir(folder), [], "files after a failed export")
            last = re.search(r"can be restored is (\S+) \(revision (\d+)\)", done.stderr)
            assert last, done
            self.ok(f"export --as-of={last[1]} {folder}/backup.db")
            return int(last[2])

    def check_matches(self, cluster):
        """The archive is intact, and its last state is that of the cluster, which must be idle."""
        client = cluster.client("v1")
        self.await_revision(client.put(b"last"))
        assert self.exported() == contents(client), "the export differs from the cluster"
        self.verified()


def write_credentials(path, keys):
    token = f"aws_session_token = {keys.token}\n" if keys.token else ""
    Path(f"{path}.new").write_text(
        f"[default]\naws_access_key_id = {keys.id}\naws_secret_access_key = {keys.secret}\n{token}", encoding="utf-8")
    os.replace(f"{path}.new", path)


@contextlib.contextmanager
def in_bucket(endpoint, prefix="prod", *flags, folder=None):
    with tempfile.TemporaryDirectory() as scratch:
        write_credentials(f"{scratch}/credentials", s3.KEYS)
        archive = Archive(f"s3://{s3.BUCKET}/{prefix}", f"--archive-endpoint={endpoint}",
                          f"--archive-region={s3.REGION}", f"--archive-credentials-file={scratch}/credentials", *flags,
                          folder=folder)
        archive.credentials = f"{scratch}/credentials"
        yield archive


@contextlib.contextmanager
def in_mock(prefix="prod", authority=None):
    """Yields a mock S3 and an archive in it."""
    flags = [f"--archive-cacert={authority.path('ca.pem')}"] if authority else []
    with s3.mock(authority) as mock, in_bucket(mock.endpoint, prefix, *flags, folder=mock.folder / prefix) as archive:
        yield mock, archive


@contextlib.contextmanager
def in_directory():
    with tempfile.TemporaryDirectory(prefix="archive-") as folder:
        yield Archive(folder, folder=Path(folder))


class Archiving(auth_cluster.Coppice):
    """Archiving is one voter, and learners that each have their own flags."""

    def __init__(self, folder):
        super().__init__(folder, [], certificates=False)
        self.own_flags = {}

    def command(self, node):
        return super().command(node) + self.own_flags.get(node.name, [])

    def start_learner(self, flags, name="l1"):
        if name not in self.config["names"]:
            self.config["names"].append(name)
        self.own_flags[name] = flags
        self.start(name)
        self.wait_ready([name])

    def await_base(self, name="l1"):
        eventually(lambda: self.metric(name, "coppice_archive_bases_total"))

    def stop_cleanly(self, name="l1"):
        process = self._children[name]
        expect((self.stop([name]), process.returncode), ([], 0), "the nodes that had to be killed, and the exit status")

    def check_logs(self):
        super().check_logs()
        assert not [line for line in self.log_lines() if s3.SECRET_MARK in line], "an S3 secret is logged"


@contextlib.contextmanager
def running(archive=None, *flags, backup=None):
    """Yields a ready Archiving. With an archive, it has the learner l1, whose first base is complete."""
    with tempfile.TemporaryDirectory(prefix="coppice-archive-") as folder:
        cluster, base_port = Archiving(folder), harness.free_base_port()
        cluster.create(1, 0, 0, base_port)
        try:
            cluster.start_all(backup)
            if archive:
                cluster.start_learner(archive.learner_flags(*flags))
                cluster.await_base()
            yield cluster
            cluster.check_logs()
        except BaseException:
            for name in cluster.config["names"]:
                print(cluster.last_lines(name))
            raise
        finally:
            cluster.close()
            harness.give_back(base_port)


def root_of(cluster):
    """Logs in as root. That is refused until a restored cluster has made its token key."""
    eventually(lambda: Tool(cluster.node("v1").client).run(
        f"get any --user=root:{password_of('root')}").returncode == 0)
    return cluster.login("v1", "root")


def contents(client, revision=0):
    """The keys at a revision, by default the last, and the current leases, users and roles."""
    revision = revision or int(client.call("Range", key=b"any")["header"]["revision"])
    return {"revision": revision, "keys": client.call("Range", **EVERY_KEY, revision=revision).get("kvs", []),
            "hash": client.call("HashKV", revision=revision)["hash"],
            "leases": {lease["ID"]: client.call("LeaseTimeToLive", ID=lease["ID"])["grantedTTL"]
                       for lease in client.call("LeaseLeases").get("leases", [])},
            "users": {user: client.call("UserGet", name=user).get("roles", [])
                      for user in client.call("UserList").get("users", [])},
            "roles": {role: client.call("RoleGet", role=role).get("perm", [])
                      for role in client.call("RoleList").get("roles", [])}}


@contextlib.contextmanager
def repeating(step):
    """Calls step() about 100 times a second on another thread. Its failure fails the case."""
    def repeat():
        while not ended.wait(0.01):
            step()

    ended = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        future = pool.submit(repeat)
        try:
            yield
        finally:
            ended.set()
        future.result()


def main(short, long):
    """The argument `long` selects those cases, and any other the cases whose names contain it."""
    words, results = sys.argv[1:], harness.Results()
    named = [case for case in short + long if any(word in case.__name__ for word in words)]
    results.each(long if "long" in words else named if words else short)
    harness.finish(results.close())
