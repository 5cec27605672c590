#!/usr/bin/python3
"""Backups without a quorum: from a crashed node, and with `snapshot save --data-dir` from a directory.

The argument `long` runs only the slow cases: all fixtures, and a million keys.
"""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from unittest import mock

import harness
from harness import eventually
from cluster.ctl import Tool, environment
from support import attach_rig, auth_cluster
from support.auth_client import DENIED, METHODS, NO_USER, OK, expect, password_of, prefix
from support.releases import FIXTURES, NO_READ_LEASES, ctl, history, read_lease_list, try_ctl

offline = Tool(harness.COPPICECTL, wait_s=None)
COMMAND = "coppicectl snapshot save --data-dir"
UNCONFIRMED = "--allow-unconfirmed"
SAVERS = ((harness.etcdctl, ()), (harness.coppicectl, (UNCONFIRMED,)))
IN_DOUBT = "users and roles may be older"


def running(**options):
    return auth_cluster.running(auth_cluster.Coppice, "--auth-token-ttl=48000", **{"voters": 1, **options})


def contents(folder):
    return {path: (path.stat().st_mtime_ns, path.is_file() and path.read_bytes())
            for path in (folder, *folder.rglob("*"))}


def save(folder, backup, *flags, **options):
    """Returns all output, and checks that the directory is unchanged."""
    before = contents(folder)
    done = offline.run(None, "snapshot", "save", f"--data-dir={folder}", str(backup), *flags, **options)
    assert done.returncode == 0, done.stderr
    assert contents(folder) == before, f"{folder} has changed"
    return done.stdout + done.stderr


def refused(folder, backup, *texts):
    error = offline.fails(None, "snapshot", "save", f"--data-dir={folder}", str(backup))
    assert all(text in error for text in texts), error
    assert not list(backup.parent.glob(backup.name + "*"))


def revision_of(backup):
    return offline.json(None, "snapshot", "status", str(backup))["revision"]


@contextlib.contextmanager
def crash_after(cluster, names, token=None):
    """Kills these nodes after the block. Their stores lack its writes, even if a flush came in between."""
    stores = {}
    for name in names:
        cluster.client(name, token).call("Range", key=b"any")
        cluster.client(name, token).call("Defragment")  # flushes
        cluster.signal(name, signal.SIGSTOP)
        stores[name] = next(Path(cluster.folder, name).rglob("CURRENT")).parent
        shutil.copytree(stores[name], f"{cluster.folder}/{name}.flushed", ignore=shutil.ignore_patterns("RESERVE"))
        cluster.signal(name, signal.SIGCONT)
    yield
    for name in names:
        cluster.client(name, token).call("Range", key=b"any")
    for name, store in stores.items():
        cluster.kill(name)
        shutil.rmtree(store)
        os.rename(f"{cluster.folder}/{name}.flushed", store)


def start(cluster, name):
    cluster.start(name)
    eventually(lambda: harness.http_get(cluster.node(name).client, "/version")[0] == 200)


def a_crashed_voters_backup_includes_its_log(top):
    with running() as cluster:
        root = cluster.enable()
        root.put(b"a/gone")
        ended = root.lease(b"a/ended")
        flushed = root.put(b"a/k", b"old")
        with crash_after(cluster, ["v1"], root.token):
            root.add_user("ann", "READ", b"a/")
            root.call("LeaseRevoke", ID=ended)
            root.call("DeleteRange", key=b"a/gone")
            root.call("Compact", revision=flushed)
            lease = root.lease(b"a/leased")
            last = root.put(b"a/k", b"new")
            keys = root.call("Range", **prefix(b"a/"))["kvs"]
        voter = Path(cluster.folder, "v1")
        said = save(voter, top / "db")
        assert f"Revision {last}, applied index" in said and "replayed" in said and IN_DOUBT not in said, said
        piped = offline(None, "snapshot", "save", f"--data-dir={voter}", "--stdout")
        assert piped.encode(errors="surrogateescape") == (top / "db").read_bytes()

        segment, = voter.glob("member/wal/*.wal")
        os.truncate(segment, segment.read_bytes().rindex(b"a/leased"))
        refused(voter, top / "no", "was synced up to", "--without-log")
        segment.unlink()
        refused(voter, top / "no", "no log segments", "--without-log")
        assert "may lack acknowledged writes" in save(voter, top / "store", "--without-log")
        expect(revision_of(top / "store"), flushed)
    with running(backup=str(top / "db")) as cluster:
        eventually(lambda: try_ctl(cluster, "v1", f"--user=ann:{password_of('ann')}", "get", "a/k").returncode == 0)
        ann = cluster.login("v1", "ann")
        expect(ann.call("Range", **prefix(b"a/"))["kvs"], keys)
        expect(ann.get(b"a/k", revision=flushed), b"old")
        assert "compacted" in ann.status("Range", key=b"a/k", revision=flushed - 1)[1]
        expect(ann.status("Range", key=b"b"), DENIED)
        expect(cluster.login("v1", "root").call("LeaseLeases")["leases"], [{"ID": str(lease)}])
    offline(None, "snapshot", "restore", str(top / "db"), "--bump-revision=0", f"--data-dir={top}/unstarted")
    assert f"Revision {last}," in save(top / "unstarted", top / "again")


def kept_stores_are_read_while_their_learner_runs(top):
    with running() as cluster:
        learner, client = Path(cluster.folder, "l1"), cluster.client("l1")
        kept = client.put(b"k")
        client.get(b"k")
        cluster.stop(["l1"])
        shutil.copytree(learner, top / "copy", ignore=shutil.ignore_patterns("lock", "RESERVE"))
        for name in ("kept/1", "replaced"):
            shutil.copytree(top / "copy", learner / name)
        start(cluster, "l1")
        newest = cluster.client("v1").put(b"k")
        stores = [path.parent for path in learner.glob("*/**/identity")]
        expect(len(stores), 2)
        refused(learner, top / "no", "a running node", *(f"--data-dir={store}" for store in stores))
        refused(Path(cluster.folder, "v1"), top / "no", "a running node")
        for store in stores:
            # An offline command neither asks for a password nor reads certificates.
            said = save(store, top / "db", env=environment(ETCDCTL_USER="root", ETCDCTL_CACERT=f"{top}/none"))
            assert "Warning" not in said, said
            expect(revision_of(top / "db"), kept)
        variables = {f"{name}_DATA_DIR": str(stores[0]) for name in ("ETCD", "ETCDCTL", "COPPICE", "COPPICECTL")}
        harness.coppicectl(cluster.node("v1").client, "snapshot", "save", f"{top}/db", env=environment(**variables))
        expect(revision_of(top / "db"), newest)


def wrong_directories_are_refused(top):
    shutil.unpack_archive(f"{FIXTURES}/../following/ef3b59c2.tar.xz", top)
    for name, text in {"none": "No such file", "l1/identity": "Not a directory", "l1/store": "found no store",
                       "v1/member": "found no store", "etcd": "an etcd server"}.items():
        refused(top / name, top / "no", text)
    assert "snapshot save --data-dir" in offline.fails(None, "snapshot", "status", str(top / "l1"))
    refused("", top / "no", "--data-dir is empty")
    refused(top / "l1", top / "l1/store/no", "inside --data-dir")
    for table in top.glob("l1/store/*.sst"):
        table.write_bytes(b"\xff" * 16 + table.read_bytes()[16:])
    refused(top / "l1", top / "no", "Corruption")


def no_write_permission_is_needed(top):
    shutil.unpack_archive(f"{FIXTURES}/release-0.14.tar.xz", top)
    for path in top.rglob("*"):
        os.chown(path, os.geteuid(), -1)
        path.chmod(0o500)
    # Root obeys the modes only without its capabilities.
    limited = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] if os.geteuid() == 0 else []
    if subprocess.run([*limited, "test", "!", "-w", top / "v1"], check=False).returncode != 0:
        raise harness.Skip("cannot give up the permission to write")
    for name in ("v1", "l1"):
        subprocess.run([*limited, *offline.command(None, "snapshot", "save", f"--data-dir={top / name}", f"{top}/db")],
                       check=True, stdout=subprocess.DEVNULL)


def a_copy_of_etcd_is_saved_with_a_warning(top):
    shutil.unpack_archive(f"{FIXTURES}/../following/ef3b59c2.tar.xz", top)
    for name in ("v1", "l1"):
        assert "without its passwords" in save(top / name, top / f"{name}.db")
    expect(revision_of(top / "v1.db"), revision_of(top / "l1.db"))
    with harness.coppice() as cluster:
        cluster.kill("v1")
        shutil.rmtree(f"{cluster.folder}/v1")
        offline(None, "snapshot", "restore", f"{top}/l1.db", "--without-auth", f"--data-dir={cluster.folder}/v1")
        cluster.start("v1")
        cluster.wait_ready(["v1"])
        expect(ctl(cluster, "v1", "del", "app/", "--prefix")["deleted"], 3)


def leased_keys_in_a_copy_of_etcd_can_expire(top):
    with attach_rig.source(None) as etcd, attach_rig.attached_to(etcd, (1, 0, 0)) as cluster:
        source = etcd.client("v1")
        held = source.lease(b"lock")
        for key in (b"deleted", b"released"):
            source.lease(key)
        source.call("DeleteRange", key=b"deleted")
        source.put(b"released")
        assert cluster.client("v1").get(b"released")
        cluster.stop(["v1"])
        save(Path(cluster.folder, "v1"), top / "db")
        attach_rig.restore(etcd, str(top / "db"))
        restored = etcd.client("v1")
        expect([int(lease["ID"]) for lease in restored.call("LeaseLeases").get("leases", [])], [int(held)])
        expect(int(restored.call("LeaseTimeToLive", ID=held)["grantedTTL"]), 3600)
        restored.call("LeaseRevoke", ID=held)
        expect(len(attach_rig.keys(restored)), 1, "keys without a lease")


def lose_quorum(cluster, token=None):
    """Leaves a voter that is behind, and a crashed learner. Returns the revision of the learner's store."""
    cluster.stop(["l1", "v3"])
    cluster.start("l1")
    cluster.wait_ready(["v1", "v2", "l1"])
    client = cluster.client("v1", token)
    eventually(lambda: client.status("Put", key=b"k") == OK)
    flushed = int(client.call("Range", key=b"k")["header"]["revision"])
    with crash_after(cluster, ["l1"], token):
        eventually(lambda: client.status("Put", key=b"k") == OK)
    for name in ("v1", "v2"):
        cluster.kill(name)
    for name in ("v3", "l1"):
        start(cluster, name)
    return flushed


def a_crashed_learner_gives_status_and_backup(top):
    with running(voters=3) as cluster:
        flushed, endpoint = lose_quorum(cluster), cluster.node("l1").client
        for tool, flags in SAVERS:
            status = tool.json(endpoint, "endpoint", "status")[0]["Status"]
            expect(status["header"]["revision"], flushed)
            assert "lost its newest writes" in str(status["errors"]), status
            tool(endpoint, "snapshot", "save", f"{top}/db", *flags)
            expect(revision_of(top / "db"), flushed)
        both = f"{cluster.node('v3').client},{endpoint}"
        done = harness.coppicectl.run(both, "snapshot", "save", f"{top}/db", UNCONFIRMED, "--command-timeout=2s")
        assert done.returncode == 0 and f"may lack recent writes, because {endpoint}" in done.stderr, done
        assert cluster.client("l1").call("ClusterStatus")["nodes"]
        harness.coppicectl.fails(endpoint, "get", "k", "--consistency=s", "--command-timeout=300ms")

        for name in ("v3", "l1"):
            cluster.kill(name)
            next(Path(cluster.folder, name).rglob("rules.floor")).unlink()
            start(cluster, name)
            for tool, flags in SAVERS:
                assert COMMAND in tool(cluster.node(name).client, "endpoint", "status")
                assert COMMAND in tool.fails(cluster.node(name).client, "snapshot", "save", f"{top}/no", *flags)
        cluster.kill("l1")
        said = save(Path(cluster.folder, "l1"), top / "db")
        assert f"Revision {flushed}," in said and IN_DOUBT in said and "lacks entries" in said, said


def a_crashed_learner_still_checks_rights(top):
    with running(voters=3) as cluster:
        root = cluster.enable()
        root.add_user("ann", "READ", b"a/")
        ann = cluster.login("l1", "ann")
        flushed, endpoint = lose_quorum(cluster, root.token), cluster.node("l1").client
        assert "lost its newest writes" in str(ann.call("Status")["errors"])
        expect(cluster.client("l1").status("Status"), NO_USER)
        words = endpoint, "snapshot", "save", f"{top}/db", UNCONFIRMED
        assert NO_USER[1] in harness.coppicectl.fails(*words)
        assert DENIED[1] in harness.coppicectl.fails(*words, f"--auth-jwt-token={ann.token}")
        harness.coppicectl(*words, f"--auth-jwt-token={root.token}")
        expect(revision_of(top / "db"), flushed)
        login = f"--user=root:{password_of('root')}", "--command-timeout=500ms", "--dial-timeout=500ms"
        eventually(lambda: COMMAND in harness.coppicectl.fails(*words, *login))
        eventually(lambda: "coppice_applied_index" in harness.coppicectl.fails(endpoint, "endpoint", "status", *login))


def saved_fixtures(top):
    """Yields a backup of each fixture's crashed voter and of its learner, with what they should hold."""
    for fixture in sorted(os.listdir(FIXTURES)):
        folder = top / fixture
        shutil.unpack_archive(f"{FIXTURES}/{fixture}", folder)
        for name in ("v1", "l1"):
            save(folder / name, folder / f"{name}.db")
            yield folder / f"{name}.db", json.loads((folder / "expected.json").read_text())
        shutil.rmtree(folder)


def every_fixture_is_saved_at_its_last_revision(top):
    for backup, expected in saved_fixtures(top):
        expect(revision_of(backup), expected["history"][0][0], backup)


def every_fixtures_backup_restores(top):
    for backup, expected in saved_fixtures(top):
        credentials = {"ETCDCTL_USER": expected["user"]} if "user" in expected else {}
        with harness.coppice(backup=str(backup)) as cluster, mock.patch.dict(os.environ, credentials):
            eventually(lambda: try_ctl(cluster, "v1", "get", "kept").returncode == 0)
            expect(history(cluster, "v1"), expected["history"], backup)
            expect(read_lease_list(cluster, "v1"), expected.get("read_leases", NO_READ_LEASES), backup)
            for lease in expected["leases"]:
                assert ctl(cluster, "v1", "lease", "timetolive", lease)["ttl"] > 0, backup


def peak_mib(*words):
    """A child inherits its parent's peak resident size, so a small process starts the command."""
    parent = ("import resource, subprocess, sys; subprocess.check_call(sys.argv[1:]); "
              "print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss >> 10)")
    output = subprocess.check_output([sys.executable, "-c", parent, *offline.command(None, *words)], env=environment())
    return int(output.split()[-1])


def a_million_keys_need_little_memory(top):
    with running() as cluster:
        txn = cluster.channel("v1").unary_unary(METHODS["Txn"][0])

        def fill(batches):
            for batch in batches:
                puts = [{"request_put": {"key": b"/keys/%05d/%03d" % (batch, i), "value": b"v" * 500}}
                        for i in range(125)]
                txn(METHODS["Txn"][2](success=puts).SerializeToString(), timeout=harness.WAIT_S)
        fill(range(7400))
        with crash_after(cluster, ["v1"]):
            fill(range(7400, 8000))  # more than the replay keeps in memory
            cluster.client("l1").call("Range", key=b"any")
        cluster.stop(["l1"])
        for name, limit_mib in (("l1", 120), ("v1", 400)):
            used = peak_mib("snapshot", "save", f"--data-dir={cluster.folder}/{name}", f"{top}/db")
            print(f"     {name}: {used} MiB")
            assert used < limit_mib
            expect(offline.json(None, "snapshot", "status", f"{top}/db")["totalKey"], 1_000_000)


def in_folder(case):
    with tempfile.TemporaryDirectory(prefix="coppice-offline-") as folder:
        case(Path(folder))


SHORT = [a_crashed_voters_backup_includes_its_log, kept_stores_are_read_while_their_learner_runs,
         wrong_directories_are_refused, no_write_permission_is_needed, a_copy_of_etcd_is_saved_with_a_warning,
         leased_keys_in_a_copy_of_etcd_can_expire, a_crashed_learner_gives_status_and_backup,
         a_crashed_learner_still_checks_rights, every_fixture_is_saved_at_its_last_revision]
LONG = [every_fixtures_backup_restores, a_million_keys_need_little_memory]

if __name__ == "__main__":
    results = harness.Results()
    results.each(LONG if "long" in sys.argv else SHORT, through=in_folder)
    harness.finish(results.close())
