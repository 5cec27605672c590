#!/usr/bin/python3
"""The continuous archive: the manual's commands, S3's protocol, and the stored format. archive_faults.py has crashes,
outages and damage. The argument `long` selects the cases with real S3 servers and with a full disk."""

import contextlib
import itertools
import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile
from datetime import datetime
from pathlib import Path

import harness
from cluster.certificates import Authority
from cluster.nodes import disk_mib
from harness import eventually
from support import archiving, conda, namespaces, s3, space
from support.archiving import Archive, contents, in_mock, now, repeating, running
from support.auth_client import expect, password_of, prefix
from support.ctl_tool import Tool
from support.docs_pages import Page
from support.wrong_clocks import Clocks

MIB = 1 << 20
FIRST_FORMAT = archiving.FIXTURES / "format-1.tar.xz"


class Manual:
    """Manual runs the commands that the manual shows for an archive, with their files in the cluster's folder."""

    def __init__(self, cluster, archive):
        self.cluster, self.archive = cluster, archive
        sections = (Page("docs/operating/back-up.md").section("Archive continuously"),
                    Page("docs/using/history-and-undo.md").section("Undo from the archive"))
        self.lines = [line for section in sections for block in section.shell_blocks() for line in block]
        self.unused = set(self.lines)

    def line(self, text):
        line, = [line for line in self.lines if text in line]
        self.unused.discard(line)
        return line.replace("s3://backups/prod", self.archive.url)

    def learner_flags(self):
        line = self.line("coppice-learner").replace("10.0.0.1:2380", self.cluster.node("v1").peer)
        line = line.replace("/etc/coppice/s3-credentials", self.archive.credentials or "unused")
        return [*shlex.split(line)[1:], *self.endpoint(), "--archive-interval=100ms"]

    def endpoint(self):
        return [flag for flag in self.archive.flags if flag.startswith("--archive-endpoint")]

    def run(self, text, value=""):
        """Runs the command that has this text. `value` replaces its revision or time."""
        line = re.sub(r"(--rev=|--as-of=)\S+", lambda found: f"{found[1]}{value}", self.line(text))
        line = re.sub(r"\w+\.db", lambda found: f"{self.cluster.folder}/{found[0]}", line).removeprefix("coppicectl")
        flags = self.endpoint() if self.archive.url in line else [f"--user=root:{password_of('root')}"]
        return Tool(self.cluster.node("v1").client).ok(
            f"AWS_ACCESS_KEY_ID={s3.KEYS.id} AWS_SECRET_ACCESS_KEY={s3.KEYS.secret} AWS_REGION={s3.REGION} "
            f"{line} {shlex.join(flags)}")


def undo_a_delete(cluster, manual, root):
    def app():
        return {pair["key"]: (pair["value"], pair.get("lease"))
                for pair in root.call("Range", **prefix(b"/app/")).get("kvs", [])}

    root.put(b"/app/colour", b"blue")
    root.lease(b"/app/size")
    before, began = app(), now()
    deleted = int(cluster.login("l1", "deploy").call("DeleteRange", **prefix(b"/app/"))["header"]["revision"])
    ended, compacted = now(), root.put(b"/other")
    root.call("Compact", revision=compacted, physical=True)
    manual.archive.await_revision(root.put(b"/other"))
    listed = manual.run("history --archive")
    found = re.fullmatch(rf'Revision {deleted}: 0 put, 2 deleted, at (\S+) by deploy from {harness.HOST}:\d+\n'
                         r'  delete "/app/colour"\n  delete "/app/size"\n', listed)
    assert found, listed
    times = [datetime.fromisoformat(each) for each in (began, found[1], ended)]
    assert times == sorted(times), times
    manual.run("--rev=", deleted - 1)
    manual.run("snapshot extract")
    expect(app(), before)


def pass_a_moment(root):
    """Returns a time and the contents at that time, all of which change right afterwards."""
    revoked, before, moment = root.lease(b"/revoked"), root.put(b"/moment", b"before"), now()
    revision = int(root.call("RevisionAt", time_us=round(datetime.fromisoformat(moment).timestamp() * 1e6))["revision"])
    expected = contents(root, revision)
    root.add_user("late", "READ", b"/late/")
    root.call("LeaseRevoke", ID=revoked)
    root.lease(b"/late/leased")
    assert before <= revision < root.put(b"/moment", b"after")
    return moment, expected


def start_a_second_history(cluster, manual, expected, lost):
    """`lost` is the first cluster's contents at a revision after the restored one."""
    archive = manual.archive
    old, = archive.histories()
    cluster.start_learner(manual.learner_flags())
    cluster.await_base()
    root = archiving.root_of(cluster)
    expect(contents(root), expected, "the restored cluster")
    while root.put(b"/second") < lost["revision"]:
        pass
    eventually(lambda: len(archive.histories()) == 2)
    archive.await_revision(lost["revision"])
    first, second = archive.histories()
    expect(first, old, "the first history")
    archive.fails(f"export --rev={lost['revision']} {cluster.folder}/ambiguous.db", "--history", old["history"],
                  second["history"])
    for history, wanted in ((first, lost), (second, contents(root))):
        expect(archive.exported(f"--rev={lost['revision']} --history={history['history']}", auth=True), wanted)
    last = f"export --history={old['history']} {cluster.folder}/last.db"
    said = archive.fails(last, "has ended", f"--history={second['history']}").stderr
    moment = re.search(r"--as-of=\S+", said)[0]
    assert f"Revision {old['restorable'][-1]['to_revision']} " in archive.ok(f"{last} {moment}")
    archive.ok(f"export --history={second['history']} {cluster.folder}/last.db")
    expect(manual.run("archive verify").count(": intact;"), 2)


def follow_the_manual(archive):
    """Under load, a deleted prefix is found and put back. Then every node is lost, and a moment is restored."""
    def load():
        cluster.login("v1", "deploy").put(b"/load/%d" % (next(counter) % 20), os.urandom(20), lease=lasting)

    with running() as cluster:
        manual, counter = Manual(cluster, archive), itertools.count()
        root = cluster.enable()
        root.add_user("deploy", "READWRITE", b"/app/", b"/load/")
        lasting, expiring = root.lease(), root.lease(b"/expiring", ttl_s=2)
        with repeating(load):
            with repeating(lambda: root.stream("LeaseKeepAlive", ID=expiring).next()):
                cluster.start_learner(manual.learner_flags())
                cluster.await_base()
                assert root.get(b"/expiring"), "the lease must expire after the base"
            assert re.fullmatch(r"History \w{16} of cluster \w+, archived by archiver\n"
                                r"  \S+Z \(revision \d+\) to \S+Z \(revision \d+\)\n", manual.run("archive status"))
            undo_a_delete(cluster, manual, root)
            eventually(lambda: "kvs" not in root.call("Range", key=b"/expiring"))
            moment, expected = pass_a_moment(root)
            lost = contents(root, root.put(b"/lost"))
        archive.await_revision(root.put(b"/lost"))
        for name in cluster.config["names"]:
            cluster.kill(name)
            shutil.rmtree(f"{cluster.folder}/{name}")
        assert f"Revision {expected['revision']} of history" in manual.run("--as-of=", moment)
        cluster.restore("v1", f"{cluster.folder}/backup.db")
        cluster.start("v1")
        start_a_second_history(cluster, manual, expected, lost)
        expect(manual.unused, set(), "commands of the manual that were not run")


def two_clusters_share_a_target_until_one_falls_silent():
    with archiving.in_directory() as archive, running(archive) as first, running() as second:
        clocks = Clocks(second)
        second.stop_cleanly("v1")
        second.start("v1")
        second.start_learner(archive.learner_flags(), "l2")
        second.await_base("l2")
        older, newer = (f"export --history={each['history']} {first.folder}/last.db" for each in archive.histories())
        archive.ok(older)
        for name in ("v1", "l2"):
            clocks.shift(name, 3600)
        archive.await_revision(second.client("v1").put(b"k"))
        archive.fails(older, "has ended")
        archive.ok(newer)


def the_manual_works_with_s3():
    with in_mock() as (_, archive):
        follow_the_manual(archive)


def the_manual_works_with_a_directory():
    with archiving.in_directory() as archive:
        follow_the_manual(archive)
        shared = [name for name in archive.names() if (archive.folder / name).stat().st_mode & 0o077]
        expect(shared, [], "objects that other users can read")


def errors_lost_replies_and_small_pages_lose_nothing():
    def inject(*requests):
        # libcurl repeats a request once by itself if a reused connection closes.
        return [mock.inject(kind, pattern, times) for pattern in requests
                for kind, times in (("SlowDown", 1), ("InternalError", 1), ("lose", 2))]

    with in_mock("env=prod/a.b") as (mock, archive), running() as cluster:
        client, mock.page_keys = cluster.client("v1"), 2
        faults = inject("PUT .*/log/", "PUT .*/part/") + [mock.inject("lose", "PUT .*/base/", 2)]
        cluster.start_learner(archive.learner_flags())
        with repeating(lambda: client.put(os.urandom(8))):
            cluster.await_base()
            eventually(lambda: len(archive.names("log/")) > 3 * mock.page_keys)
        assert cluster.metric("l1", "coppice_archive_errors_total") >= 4
        faults += inject("GET .*continuation-token", "GET .*/part/")
        archive.check_matches(cluster)
        assert all(fault.hits == fault.times for fault in faults), faults
        expect((len(archive.names("base/")), cluster.metric("l1", "coppice_archive_gaps_total")), (1, 0))


def a_redirect_is_not_followed():
    with in_mock() as (mock, archive), s3.mock() as other, running(archive) as cluster:
        mock.redirect_to = other.endpoint
        mock.inject("TemporaryRedirect")
        cluster.client("v1").put(b"a")
        eventually(lambda: "HTTP status 307" in cluster.log_text("l1"))
        archive.fails("status", "HTTP status 307", "check --archive-region and --archive-endpoint")
        expect(other.requests, [])


def credentials_rotate_over_tls():
    second = s3.Keys("AKIDSECOND", f"second{s3.SECRET_MARK}", f"token/{s3.SECRET_MARK}+==")
    with tempfile.TemporaryDirectory() as folder, in_mock(authority=Authority(folder)) as (mock, archive), \
            running(archive) as cluster:
        Archive(archive.url, *archive.flags[:-1]).fails("status", "certificate")
        expect(mock.refusals, [])
        mock.keys = [second]
        cluster.client("v1").put(b"a")
        eventually(lambda: "InvalidAccessKeyId" in cluster.log_text("l1"))
        for keys, code in ((second._replace(secret=s3.KEYS.secret), "SignatureDoesNotMatch"),
                           (second._replace(token=""), "InvalidToken")):
            archiving.write_credentials(archive.credentials, keys)
            archive.fails("status", code)
        archiving.write_credentials(archive.credentials, second)
        archive.await_revision(cluster.client("v1").put(b"b"))
        mock.refusals.clear()
        denied = mock.inject("AccessDenied", "PUT", 1)
        archive.check_matches(cluster)
        expect((denied.hits, cluster.metric("l1", "coppice_archive_gaps_total")), (1, 0))
        by_variables = Archive(archive.url, *(flag for flag in archive.flags if "credentials" not in flag))
        for variables in (f"AWS_SHARED_CREDENTIALS_FILE={archive.credentials}",
                          "AWS_ACCESS_KEY_ID={} AWS_SECRET_ACCESS_KEY={} AWS_SESSION_TOKEN={}".format(*second)):
            by_variables.variables = variables
            by_variables.ok("status")
        mock.inject("AccessDenied", "GET .*/part/")
        archive.fails("verify", "HTTP status 403 AccessDenied")


def bad_flags_and_urls_are_refused():
    with in_mock() as (mock, archive), running() as cluster:
        folder, good = cluster.folder, archive.flags
        Path(folder, "partial").write_text(f"[default]\naws_secret_access_key = {s3.KEYS.secret}\n", encoding="utf-8")
        places = [("s3://", good, "not the name of a bucket"), ("s3://a b/c", good, "not the name of a bucket"),
                  ("s3://backups/a/../b", good, "prefix"), ("s3://backups/a//b", good, "prefix"),
                  ("s3://backups/a?b", good, "prefix"), (f"{mock.endpoint}/backups", good, "an archive is a directory"),
                  ("file://relative", [], "an archive is a directory"), (archive.url, good[:2], "needs credentials")]
        places += [(archive.url, [*(each for each in good if each.split("=")[0] != flag.split("=")[0]), flag], message)
                   for flag, message in [
                       (f"--archive-endpoint={mock.endpoint.removeprefix('http://')}", "must be http://HOST"),
                       (f"--archive-endpoint={mock.endpoint}/path", "must be http://HOST"),
                       ("--archive-region=a/b", "is not a region"), (f"--archive-cacert={folder}/none", "cacert"),
                       (f"--archive-credentials-file={folder}/none", f"{folder}/none"),
                       (f"--archive-credentials-file={folder}/partial", "needs aws_access_key_id")]]
        lines = [(archive.learner_flags(flag), flag.split("=")[0]) for flag in (
            "--archive-interval=1ms", "--archive-base-interval=0s", "--archive-spool-bytes=1KiB",
            "--archive-min-bases=0", "--archive-retention=-1h")]
        lines.append(([f"--archive={folder}/l1/in"], "inside --data-dir"))
        for url, flags, message in places:
            Archive(url, *flags).fails("status", message, status=128)
            lines.append(([f"--archive={url}", *flags], message))
        for flags, message in lines:
            done = subprocess.run(cluster.command(cluster.make_node("l1")) + flags, capture_output=True, text=True,
                                  env=harness.server_environment(), timeout=harness.WAIT_S, check=False)
            assert done.returncode == 2 and message in done.stderr and s3.SECRET_MARK not in done.stderr, done
        for command, message in (("export", "expects"), (f"export --rev=2 --as-of=1m {folder}/a", "either"),
                                 (f"export --rev=-1 {folder}/a", "negative"), ("history /app/", "--since"),
                                 (f"export --as-of=noon {folder}/a", "is not a time")):
            archive.fails(command, message, status=128)
        expect(mock.requests, [])
        archive.fails("status", "has no archive")
        Archive("s3://other/prod", *good).fails("status", "NoSuchBucket")
        Archive(f"{folder}/none").fails("status", "does not exist")


@contextlib.contextmanager
def unpacked(fixture):
    """Yields a mock, the fixture's archive in it, and its expected contents."""
    with in_mock("archive") as (mock, archive):
        shutil.unpack_archive(fixture, mock.folder)
        yield mock, archive, json.loads((mock.folder / "expected.json").read_text(encoding="utf-8"))


def each_stored_format_is_read():
    """test/upgrade/make_archive.py wrote the fixtures."""
    for fixture in os.listdir(archiving.FIXTURES):
        with unpacked(archiving.FIXTURES / fixture) as (_, in_s3, expected):
            archive = Archive(f"file://{in_s3.folder}")
            expect([history["history"] for history in archive.histories()], [expected["id"]])
            expect(archive.verified(), expected["counts"])
            for flag, wanted in expected["exports"].items():
                expect(archive.exported(flag, auth=True), wanted, flag)
            expect(archive.changes(f"--rev={expected['history'][0]['revision']} --stamps"), expected["history"])


def history_always_shows_authors():
    with unpacked(FIRST_FORMAT) as (_, archive, expected):
        assert " by app from " in (listed := archive.ok(f"history --rev={expected['history'][0]['revision']}")), listed


def history_says_where_the_archive_ends():
    with unpacked(FIRST_FORMAT) as (_, archive, expected):
        done = archive.run(f"history --since={archive.stretches()[-1]['to']}")
        expect((done.returncode, done.stdout), (0, ""))
        last = expected["history"][-1]["revision"]
        assert re.search(rf"The archive ends at \S+ \(revision {last}\)\.\n", done.stderr), done


def an_export_to_a_directory_is_refused_at_once():
    with unpacked(FIRST_FORMAT) as (mock, archive, _):
        download = mock.inject("stall", "GET .*/part/")
        archive.fails(f"export {mock.folder}", "is a directory")
        assert not download.hits


def a_killed_export_leaves_no_scratch_directory():
    with unpacked(FIRST_FORMAT) as (mock, archive, _), tempfile.TemporaryDirectory() as scratch:
        stall, archive.variables = mock.inject("stall", "GET .*/part/"), f"TMPDIR={scratch}"
        with archive.tool.background(archive.line(f"export {mock.folder}/backup.db")) as export:
            eventually(lambda: stall.hits)
            assert os.listdir(scratch)
            export.process.kill()
            eventually(lambda: not os.listdir(scratch))
        assert not (mock.folder / "backup.db").exists()


def two_learners_cover_for_each_other(endpoint, archive, folder):
    """The second name sorts first as a key, and last as a folder. `folder` is the archive's prefix."""
    def keys(below):
        listing = s3.request(endpoint, "GET", f"/{s3.BUCKET}/?list-type=2&prefix={folder}/{below}/").text
        return re.findall("<Key>(.*?)</Key>", listing)

    names = {"l1": "archiver", "l2": "archiver-2"}
    retention = ["--archive-base-interval=2s", "--archive-retention=1s", "--archive-min-bases=2"]
    with running() as cluster:
        client = cluster.client("v1")
        for node, name in names.items():
            cluster.start_learner(archive.learner_flags(f"--name={name}", *retention), node)
            cluster.await_base(node)
        first = set(keys("base") + keys("part"))
        assert len(first) >= 4, first
        with repeating(lambda: client.put(os.urandom(8))):
            eventually(lambda: not first & set(keys("base") + keys("part")))
        for node, name in names.items():
            cluster.stop_cleanly(node)
            cluster.start_learner(archive.learner_flags(f"--name={name}"), node)
        last = client.put(b"last")
        eventually(lambda: all(any(int(key.split("-")[-2], 16) >= last for key in keys(f"log/{name}"))
                               for name in names.values()))
        cluster.stop(list(names))
        expect([sorted(history["learners"]) for history in archive.histories()], [sorted(names.values())])
        archive.verified()
        for key in keys("part/archiver-2"):
            expect(s3.request(endpoint, "DELETE", f"/{s3.BUCKET}/{key}").status, 204)
        archive.fails("verify", "part/archiver-2/", "it is missing")
        expect(archive.exported(), contents(client))


def check_a_real_server(endpoint):
    with archiving.in_bucket(endpoint, "env=prod") as archive:
        follow_the_manual(archive)
        archiving.write_credentials(archive.credentials, s3.KEYS._replace(secret=f"wrong{s3.SECRET_MARK}"))
        archive.fails("status", "HTTP status 403 SignatureDoesNotMatch")
    with archiving.in_bucket(endpoint, "two") as archive:
        two_learners_cover_for_each_other(endpoint, archive, "two")
    with archiving.in_bucket(endpoint, "many") as archive, running(archive, "--archive-interval=10ms") as cluster:
        client, listing = cluster.client("v1"), f"/{s3.BUCKET}/?list-type=2&max-keys=1000&prefix=many/log/"
        with repeating(lambda: client.put(os.urandom(8))):
            eventually(lambda: "<IsTruncated>true" in s3.request(endpoint, "GET", listing).text, 300, 2)
        archive.check_matches(cluster)
        assert archive.verified()[1] > 1000


def seaweedfs_holds_an_archive():
    weed = conda.program("seaweedfs", "weed")
    if not weed:
        raise harness.Skip("SeaweedFS is not available")
    with s3.seaweedfs(weed) as endpoint:
        check_a_real_server(endpoint)


def configure_bucket(endpoint, subject, root, settings):
    """`settings` has the form of the JSON that AWS's command line takes."""
    def xml(name, value):
        if isinstance(value, list):
            return "".join(xml(name.removesuffix("s"), each) for each in value)
        inner = "".join(xml(*item) for item in value.items()) if isinstance(value, dict) else json.dumps(value)
        return "<{0}>{1}</{0}>".format(name, inner.strip('"'))

    body = xml(root, settings).encode()
    reply = s3.request(endpoint, "PUT", f"/{s3.BUCKET}?{subject}=", body, {"content-md5": s3.md5_of(body)})
    assert reply.status == 200, reply


def minio_holds_an_archive_with_object_lock():
    minio = conda.program("minio-server", "minio")
    if not minio:
        raise harness.Skip("MinIO is not available")
    with s3.minio(minio) as endpoint:
        rules, = Page("docs/reference/archive-behaviour.md").code("json")
        configure_bucket(endpoint, "lifecycle", "LifecycleConfiguration", json.loads(rules))
        configure_bucket(endpoint, "object-lock", "ObjectLockConfiguration", {
            "ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}})
        check_a_real_server(endpoint)
        by_host = endpoint.replace(harness.HOST, f"{s3.BUCKET}.localhost")
        with archiving.in_bucket(by_host, "host") as archive, running(archive) as cluster:
            archive.check_matches(cluster)


@contextlib.contextmanager
def on_a_small_disk(*flags):
    """Yields a mock, its archive, and a cluster whose learner has a tmpfs for as long as its process lasts."""
    mount = [*namespaces.unshare("--mount"), "sh", "-c", 'mount -t tmpfs -o size=448m,mode=700 v "$0" && exec "$@"']
    with in_mock() as (mock, archive), running() as cluster:
        if not namespaces.permitted([*mount, cluster.folder]):
            raise harness.Skip("mounts are not permitted")
        cluster.launch = lambda node: ([*mount, f"{cluster.folder}/l1"] if node.name == "l1" else [],
                                       harness.server_environment())
        cluster.start_learner(archive.learner_flags(*flags))
        cluster.await_base()
        yield mock, archive, cluster


def spool_mib(cluster):
    return disk_mib(space.volume(cluster, "l1") + "/archive-spool")


def fill_the_spool(mock, cluster, mib):
    """The values compress, so the store stays small."""
    mock.inject("InternalError")
    for turn in range(mib):
        cluster.client("v1").put(b"large", bytes(MIB))
        eventually(lambda: spool_mib(cluster) > turn - 8)
    eventually(lambda: spool_mib(cluster) >= mib)


def a_nearly_full_disk_loses_its_spool():
    with on_a_small_disk() as (mock, archive, cluster):
        fill_the_spool(mock, cluster, 24)
        space.fill(cluster, "l1", 100)
        eventually(lambda: spool_mib(cluster) < 1)
        cluster.client("v1").put(b"later", b"applied")
        expect(cluster.client("l1").get(b"later"), b"applied")
        space.unfill(cluster, "l1")  # a base needs 256 MiB
        mock.heal()
        archive.check_matches(cluster)
        assert "the learner's disk was nearly full" in archive.stretches()[1]["gap_before"]


def the_spool_goes_before_a_kept_store():
    def replace_cluster(key):
        cluster.kill("v1")
        shutil.rmtree(f"{cluster.folder}/v1")
        cluster.start("v1")
        cluster.client("v1").put(key)
        space.wait(lambda: key.decode() in Tool(cluster.node("l1").client).run(f"get {key.decode()}").stdout)
        return sorted(os.listdir(space.volume(cluster, "l1") + "/kept"))

    with on_a_small_disk("--delete-kept-stores-when-full") as (mock, _, cluster):
        cluster.client("l1").put(b"first")
        expect(replace_cluster(b"second"), ["1"])
        cluster.await_base()
        fill_the_spool(mock, cluster, 120)
        space.fill(cluster, "l1", 40)  # too little for a switch, unless the spool goes
        expect(replace_cluster(b"third"), ["1", "2"])
        assert spool_mib(cluster) < 16
        space.fill(cluster, "l1", 40)
        assert "1" not in replace_cluster(b"fourth"), "without a spool to delete, the oldest kept store must go"


def the_log_before_a_restart_counts_towards_the_next_base():
    with archiving.in_directory() as archive, running(archive) as cluster:
        client = cluster.client("v1")
        for _ in range(2):
            expect(len(archive.names("base/")), 1, "bases")
            cluster.stop_cleanly()
            cluster.start("l1")
            cluster.wait_ready(["l1"])
            for _ in range(30):  # 600 MiB
                revision = max(client.put(b"k", bytes(1 << 20)) for _ in range(20))
                archive.await_revision(revision)
                client.call("Compact", revision=revision, physical=True)
        eventually(lambda: len(archive.names("base/")) == 2)
        expect(len(archive.stretches()), 1)


if __name__ == "__main__":
    archiving.main([the_manual_works_with_s3, the_manual_works_with_a_directory,
                    two_clusters_share_a_target_until_one_falls_silent,
                    errors_lost_replies_and_small_pages_lose_nothing, a_redirect_is_not_followed,
                    credentials_rotate_over_tls, bad_flags_and_urls_are_refused, each_stored_format_is_read,
                    history_always_shows_authors, history_says_where_the_archive_ends,
                    an_export_to_a_directory_is_refused_at_once, a_killed_export_leaves_no_scratch_directory],
                   [seaweedfs_holds_an_archive, minio_holds_an_archive_with_object_lock,
                    a_nearly_full_disk_loses_its_spool, the_spool_goes_before_a_kept_store,
                    the_log_before_a_restart_counts_towards_the_next_base])
