#!/usr/bin/python3
"""The scheduled backup job rotates within one history, and writers of a backup do not disturb each other."""

import concurrent.futures
import contextlib
import os
import queue
import shutil
import subprocess
import tempfile
import threading
import time
from pathlib import Path

import grpc

import harness
from cluster.ctl import environment
from harness import coppicectl
from support.relayed import relayed

SCRIPT = Path(harness.ROOT, "deploy/helm/coppice/files/backup.sh")


def run_job(cluster, status=0, **variables):
    """Keeps two backups. Returns the job's warnings."""
    while Path(time.strftime("backup-%Y%m%dT%H%M%SZ.db", time.gmtime())).exists():
        time.sleep(0.05)
    settings = environment(KEEP="2", COPPICECTL_ENDPOINTS=cluster.endpoints("voter"),
                           PATH=f"{os.path.abspath(harness.BIN_DIR)}:{os.environ['PATH']}") | variables
    done = subprocess.run(["bash", SCRIPT], env=settings, capture_output=True, text=True, check=False)
    assert done.returncode == status, done
    return done.stderr


def backups(folder="."):
    return sorted(path.name for path in Path(folder).glob("backup-*.db"))


def put(cluster, key, times=1):
    for _ in range(times):
        coppicectl(cluster.endpoints("voter"), "put", key, "value")


def save(cluster, name):
    coppicectl(cluster.endpoints("voter"), "snapshot", "save", name)


@contextlib.contextmanager
def voter_stopped(cluster):
    """Yields its data directory."""
    cluster.stop(["v1"])
    yield Path(cluster.folder, "v1")
    cluster.start("v1")
    cluster.wait_ready(["v1"])


def rotation_goes_on_across_restarts_and_compactions(cluster):
    Path("backup-0.db").write_text("A corrupt file does not block the rotation.")
    put(cluster, "a")
    save(cluster, "backup-1.db")
    with voter_stopped(cluster):
        pass
    put(cluster, "a", 2)
    coppicectl(cluster.endpoints("voter"), "compaction", "4")
    save(cluster, "backup-2.db")
    assert run_job(cluster) == ""
    assert sorted(os.listdir()) == ["backup-2.db", os.readlink("latest.db"), "latest.db"], os.listdir()


def a_voter_that_starts_empty_leaves_the_old_backups(cluster):
    """It has the old cluster ID, and later a higher revision."""
    put(cluster, "precious", 2)
    save(cluster, "backup-1.db")
    run_job(cluster)
    old = backups()
    with voter_stopped(cluster) as data:
        shutil.rmtree(data)
    for _ in range(2):
        assert "may have lost its data" in run_job(cluster)
    assert backups("kept") == old and Path("latest.db").samefile(f"kept/{old[-1]}"), backups("kept")
    put(cluster, "heartbeat", 4)
    assert run_job(cluster) == ""
    assert backups("kept") == old and len(backups()) == 2 and Path("latest.db").samefile(backups()[-1]), backups()


def a_higher_revision_does_not_hide_another_history(cluster):
    def replace(data, way):
        shutil.rmtree(data)
        if way == "rolled-back":
            shutil.copytree("image", data, symlinks=True)
        elif way == "restored":
            coppicectl(None, "snapshot", "restore", "backup-0.db", f"--data-dir={data}")

    with voter_stopped(cluster) as data:
        shutil.copytree(data, "image", symlinks=True, ignore=shutil.ignore_patterns("RESERVE"))
    put(cluster, "precious")
    save(cluster, "backup-0.db")
    for way in ("rolled-back", "restored", "empty"):
        with voter_stopped(cluster) as data:
            replace(data, way)
        put(cluster, "heartbeat", 2)
        save(cluster, f"{way}.db")
        done = coppicectl.run(None, "snapshot", "status", "backup-0.db", f"--continued-by={way}.db")
        assert done.returncode == 1 and "do not name the same history" in done.stderr, (way, done)
    save(cluster, "backup-1.db")
    assert "Moved the older one" in run_job(cluster) and backups("kept") == ["backup-0.db"]


def a_corrupt_newer_backup_does_not_condemn_the_older(cluster):
    save(cluster, "good.db")
    Path("bad.db").write_bytes(Path("good.db").read_bytes()[:-1] + b"xx")
    statuses = [coppicectl.run(None, "snapshot", "status", older, f"--continued-by={newer}").returncode
                for older, newer in (("good.db", "good.db"), ("good.db", "bad.db"), ("bad.db", "good.db"),
                                     ("missing.db", "good.db"))]
    assert statuses == [0, 1, 3, 1], statuses


@contextlib.contextmanager
def slow_source(content):
    """Yields a function that starts a `snapshot save` of `content`, which stalls halfway until its event is set."""
    stalled = queue.Queue()

    def snapshot(_request, context):
        resume = threading.Event()
        context.add_callback(resume.set)
        pieces = [content[at:at + 64] for at in range(0, len(content), 64)]  # The last is the checksum.
        for number, piece in enumerate(pieces):
            if number == len(pieces) // 2:
                stalled.put(resume)
                resume.wait(harness.WAIT_S)
            yield b"\x1a%c%s" % (len(piece), piece)  # SnapshotResponse.blob

    def start(name):
        process = stack.enter_context(coppicectl.start(f"127.0.0.1:{port}", "snapshot", "save", name,
                                                       "--allow-unconfirmed", stdout=subprocess.DEVNULL))
        stack.callback(process.kill)
        return process, stalled.get(timeout=harness.WAIT_S)

    handler = grpc.method_handlers_generic_handler(
        "etcdserverpb.Maintenance", {"Snapshot": grpc.unary_stream_rpc_method_handler(snapshot)})
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(4), [handler])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    with contextlib.ExitStack() as stack:
        stack.callback(server.stop, 0)
        yield start


def overlapping_writers_leave_a_whole_backup(cluster):
    save(cluster, "same.db")
    content = Path("same.db").read_bytes()
    with slow_source(content) as start:
        first, resume_first = start("same.db")
        second, resume_second = start("same.db")
        run_job(cluster)
        for process, resume in ((first, resume_first), (second, resume_second)):
            resume.set()
            assert process.wait(harness.WAIT_S) == 0 and Path("same.db").read_bytes() == content
    assert not list(Path().glob("*.part"))


def files_of_killed_writers_do_not_pile_up(cluster):
    save(cluster, "first.db")
    Path("download.part").touch()
    with slow_source(Path("first.db").read_bytes()) as start:
        for number in range(3):
            process, _ = start(f"{number}.db")
            process.kill()
            process.wait()
            assert len(os.listdir()) == 3, os.listdir()
    save(cluster, "last.db")
    assert sorted(os.listdir()) == ["download.part", "first.db", "last.db"], os.listdir()


def a_cut_off_node_gives_no_fresh_backup():
    def job(status, *names):
        """Returns the warnings, the revision of latest.db, and whether a success was recorded."""
        Path("metrics").unlink(missing_ok=True)
        said = run_job(cluster, status, METRICS_FILE="metrics", COPPICECTL_COMMAND_TIMEOUT="2s",
                       COPPICECTL_ENDPOINTS=",".join(cluster.node(name).client for name in names))
        recorded = not Path("metrics").read_text(encoding="utf-8").endswith(" 0\n")
        return said, coppicectl.json(None, "snapshot", "status", "latest.db")["revision"], recorded

    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder), relayed(1, 1) as (cluster, network):
        put(cluster, "a")
        coppicectl(cluster.node("l1").client, "get", "a")
        network.block("v1", "l1")
        network.block("l1", "v1")
        put(cluster, "a")
        said, *outcome = job(1, "l1")
        assert "does not count as a backup" in said and outcome == [2, False], (said, outcome)
        assert job(0, "l1", "v1") == ("", 3, True)
        before = backups()
        assert job(1, "l1")[1:] == (3, False) and backups() == before


def an_unconfirmed_backup_needs_a_flag_and_replaces_no_newer_one():
    def attempt(line):
        return coppicectl.run(cluster.node("l1").client, "snapshot", "save", *line.split())

    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder), relayed(1, 1) as (cluster, network):
        save(cluster, "older.db")
        put(cluster, "a")
        coppicectl(cluster.node("l1").client, "get", "a")
        network.block("v1", "l1")
        network.block("l1", "v1")
        put(cluster, "a")
        save(cluster, "newer.db")
        newer = Path("newer.db").read_bytes()
        lines = ["newer.db", "--stdout", "newer.db --allow-unconfirmed", "older.db --allow-unconfirmed"]
        with concurrent.futures.ThreadPoolExecutor(len(lines)) as pool:
            plain, piped, refused, saved = pool.map(attempt, lines)
        for done in (plain, piped):
            assert done.returncode == 5 and "add --allow-unconfirmed" in done.stderr and not done.stdout, done
        assert refused.returncode == 5 and "under another name" in refused.stderr, refused
        assert Path("newer.db").read_bytes() == newer and not list(Path().glob("*.part"))
        assert saved.returncode == 0 and "may lack recent writes" in saved.stderr, saved
        assert coppicectl.json(None, "snapshot", "status", "older.db")["revision"] == 2


def a_download_that_is_older_than_the_confirmation_is_refused(cluster):
    """A balancer passes the read to one member of etcd, and the download to another."""
    save(cluster, "stale.db")
    content = Path("stale.db").read_bytes()
    pieces = [b"\x1a%c%s" % (len(piece), piece) for at in range(0, len(content), 64) for piece in [content[at:at + 64]]]
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(1), [
        grpc.method_handlers_generic_handler("etcdserverpb.KV", {  # RangeResponse.header.revision is 9.
            "Range": grpc.unary_unary_rpc_method_handler(lambda *_: b"\x0a\x02\x18\x09")}),
        grpc.method_handlers_generic_handler("etcdserverpb.Maintenance", {
            "Snapshot": grpc.unary_stream_rpc_method_handler(lambda *_: iter(pieces))})])
    words = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}", "snapshot", "save", "new.db"
    Path("new.db").touch()  # as mktemp leaves it
    server.start()
    try:
        assert "sent revision 1, but the cluster has reached 9" in coppicectl.fails(*words)
        assert not Path("new.db").read_bytes()
        done = coppicectl.run(*words, "--allow-unconfirmed")
        assert done.returncode == 0 and "may lack recent writes" in done.stderr, done
        assert Path("new.db").read_bytes() == content
    finally:
        server.stop(0).wait()


def a_lagging_learner_behind_a_proxy_catches_up_first():
    with tempfile.TemporaryDirectory() as folder, relayed(1, 1) as (cluster, network):
        network.delay("v1", "l1", 0.5)
        for revision in (2, 3):
            put(cluster, "a")
            coppicectl(cluster.node("p1").client, "snapshot", "save", f"{folder}/b.db")
            assert coppicectl.json(None, "snapshot", "status", f"{folder}/b.db")["revision"] == revision


def in_a_new_folder(case):
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder), harness.coppice(1) as cluster:
        case(cluster)


def main():
    results = harness.Results()
    results.each([rotation_goes_on_across_restarts_and_compactions, a_voter_that_starts_empty_leaves_the_old_backups,
                  a_higher_revision_does_not_hide_another_history, a_corrupt_newer_backup_does_not_condemn_the_older,
                  overlapping_writers_leave_a_whole_backup, files_of_killed_writers_do_not_pile_up,
                  a_download_that_is_older_than_the_confirmation_is_refused],
                 through=in_a_new_folder)
    results.each([a_cut_off_node_gives_no_fresh_backup, an_unconfirmed_backup_needs_a_flag_and_replaces_no_newer_one,
                  a_lagging_learner_behind_a_proxy_catches_up_first])
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
