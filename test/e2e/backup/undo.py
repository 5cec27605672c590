#!/usr/bin/python3
"""coppicectl's history, diff, undo and snapshot extract, against Coppice and etcd. `long` runs the large cases."""

import base64
import concurrent.futures
import contextlib
import gzip
import json
import lzma
import os
import re
import select
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

import harness
from cluster.ctl import environment
from cluster.gateway import b64
from harness import coppicectl
from support import stubs
from support.docs_pages import Page
from support.undo_store import Store, numbered, serve, under


@contextlib.contextmanager
def writing(store, keys, expected):
    """Overwrites some of the keys and adds others, and records that in `expected`."""
    stop = threading.Event()

    def write():
        count = 0
        while not stop.wait(0.01):
            count += 1
            for key in (keys[count * 37 % len(keys)], b"/app/new/%d" % count):
                expected[key] = b"later %d" % count
                store.put(key, expected[key])
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            stop.set()
        writer.result()


def the_manual_recovers_keys_under_concurrent_writes(store):
    page = Page("docs/using/history-and-undo.md")
    assert re.search(r"^## (.*)", page.prose, re.M)[1] == "Someone deleted keys"
    for compacted in (False, True):
        store.delete("/app/")
        expected = numbered("/app/", 1002)
        store.fill(expected)
        revision = store.delete("/app/")
        save, history, diff, undo, extract = (
            re.sub(r"471[01]", lambda found: str(int(found[0]) - 4711 + revision), command).split()[1:]
            for command, in page.shell_blocks()[:5])
        with writing(store, list(expected)[1::2], expected):
            store.ctl(*save)
            assert f'Revision {revision}: 0 put, 1002 deleted\n  delete "/app/000000"' in store.ctl(*history)
            assert len(re.findall(r'^- "/app/\d+" "value \d+"$', store.ctl(*diff), re.M)) == 1002
            if compacted:
                store.ask("Compact", revision=revision)
                store.refuses("has been compacted", *undo)
            store.answer(extract if compacted else undo)
        assert store.read("/app/") == expected


def a_small_undo_is_one_revision_and_can_be_undone(store):
    store.fill({"/one/kept": "old", "/one/gone": ""})
    before = store.read("/one/")
    revision = store.ask("Txn", success=[
        {"request_delete_range": {"key": b64("/one/gone")}},
        *({"request_put": {"key": b64(key)}} for key in ("/one/kept", "/one/new", "/one0"))]).header.revision
    after = store.read("/one/")
    assert f"Wrote 3 keys at revision {revision + 1}." in store.ctl("undo", revision, "--prefix=/one/", "--yes")
    assert store.read("/one/") == before and store.ctl("diff", f"--rev={revision - 1}") == '+ "/one0" ""\n'
    assert "Already in place: 3 keys\nWrote 0 keys" in store.ctl("undo", revision, "--prefix=/one/")
    store.ctl("undo", revision + 1, "--yes")
    assert store.read("/one/") == after
    store.ctl("undo", f"{revision}..{store.delete('/one/')}", "--yes")
    assert store.read("/one/") == before


def later_changes_and_ended_leases_are_left_alone(store):
    for lease, name in enumerate(("leased", "early-lease", "late-lease"), 1):
        store.ask("LeaseGrant", ID=lease, TTL=600)
        store.put(f"/later/{name}", "old", lease=lease)
    store.fill({f"/later/{when}-{what}": "old" for when in ("early", "late") for what in ("put", "again")})
    revision = store.delete("/later/")

    def change(when, lease):
        store.ask("LeaseRevoke", ID=lease)
        store.fill({f"/later/{when}-put": "new", f"/later/{when}-again": "new"})
        store.delete(f"/later/{when}-again")
    change("early", 2)
    report = store.answer(["undo", revision, "--include-leased"], meanwhile=lambda: change("late", 3))
    assert (report.count("changed since"), report.count("has ended")) == (4, 2), report
    assert store.read("/later/") == {b"/later/leased": b"old", b"/later/early-put": b"new", b"/later/late-put": b"new"}
    assert store.ask("Range", key=b64("/later/leased")).kvs[0].lease == 1


def locks_are_neither_deleted_nor_put_back(store):
    lease = store.ask("LeaseGrant", TTL=600).ID
    held, released = (f"/locks/{name}/{lease:x}" for name in ("held", "released"))
    store.fill({"/locks/config": "good"})
    for key in (released, "/locks/released-key"):
        store.put(key, lease=lease)
    store.ctl("snapshot", "save", "locks.db")
    first = store.fill({"/locks/config": "bad", "/locks/late": ""})
    for key in (held, "/locks/held-key"):
        store.put(key, lease=lease)
    store.delete(released)
    undo = ["undo", f"{first}..{store.delete('/locks/released-key')}", "--prefix=/locks/"]
    report = store.answer(undo, meanwhile=lambda: store.put("/locks/late", lease=lease))
    for line in (f'"{held}": belongs to a lock', f'"{released}": belongs to a lock', '"/locks/held-key": has a lease',
                 '"/locks/released-key": has a lease', '"/locks/late": changed since', "add --include-leased"):
        assert line in report, report
    assert "Wrote 0 keys" in store.ctl("snapshot", "extract", "locks.db", "--prefix=/locks/", "--yes")
    kept = {b"/locks/config": b"good", held.encode(): b"", b"/locks/late": b""}
    assert store.read("/locks/") == kept | {b"/locks/held-key": b""}
    store.ctl(*undo, "--include-leased", "--yes")
    assert store.read("/locks/") == kept | {b"/locks/released-key": b""}
    store.ctl("undo", store.ask("LeaseRevoke", ID=lease).header.revision, "--without-lease", "--yes")
    assert sorted(store.read("/locks/")) == [b"/locks/config", b"/locks/late", b"/locks/released-key"]


def large_values_survive_a_compaction_after_the_plan(store):
    pairs = numbered("/large/", 6, 700_000)
    store.fill(pairs, 1)
    revision = store.delete("/large/")
    store.answer(["undo", revision], meanwhile=lambda: store.ask("Compact", revision=max(map(store.put, "abc"))))
    assert store.read("/large/") == pairs


def an_interrupted_undo_can_be_repeated(store):
    pairs = numbered("/twice/", 1000)
    store.fill(pairs)
    revision = store.delete("/twice/")
    with coppicectl.start(store.endpoint, "undo", str(revision), "--yes", "--max-txn-ops=1",
                          stdout=subprocess.PIPE) as first:
        harness.eventually(lambda: store.revision() > revision, every_s=0.01)
        first.kill()
        assert b"in 1000 transactions" in first.stdout.read()
    store.ctl("undo", revision, "--yes")
    assert store.read("/twice/") == pairs
    assert {pair.version for pair in store.ask("Range", **under("/twice/")).kvs} == {1}


def undo_with_a_held_write(store, prefix, meanwhile):
    """Undoes a delete in three transactions, and calls meanwhile(process) while a relay holds the second."""
    store.fill({prefix + "a": "", prefix + "b": "hold this", prefix + "c": ""})
    words = ["undo", str(store.delete(prefix)), "--yes", "--max-txn-ops=1"]
    host, port = store.endpoint.removeprefix("http://").rsplit(":", 1)
    with contextlib.ExitStack() as stack:
        relay, peers, sent = stack.enter_context(socket.create_server(("127.0.0.1", 0))), {}, {}
        undo = stack.enter_context(coppicectl.start(f"127.0.0.1:{relay.getsockname()[1]}", *words, text=True,
                                                    stdout=subprocess.PIPE, stderr=subprocess.PIPE))
        stack.callback(undo.kill)
        while undo.poll() is None:
            for ready in select.select([relay, *peers], [], [], 0.05)[0]:
                if ready is relay:
                    near, far = map(stack.enter_context, (relay.accept()[0], socket.create_connection((host, port))))
                    peers[near], peers[far], sent[near] = far, near, b""
                    continue
                with contextlib.suppress(OSError):
                    data = ready.recv(65536)
                    if ready in sent:
                        sent[ready] += data
                        if b"hold this" in sent[ready]:
                            del sent[ready]
                            meanwhile(undo)
                    peers[ready].sendall(data) if data else peers.pop(ready).shutdown(socket.SHUT_WR)
        return undo.returncode, *undo.communicate()


def a_signal_ends_the_writes_with_a_summary(store):
    signal.signal(signal.SIGINT, signal.default_int_handler)  # A background job would pass on SIG_IGN.
    status, out, error = undo_with_a_held_write(store, "/signal/", lambda undo: undo.send_signal(signal.SIGINT))
    assert status == 5 and "Wrote 2 keys" in out and "remaining 1 key" in error, (status, out, error)
    assert len(store.read("/signal/")) == 2


def a_slow_undo_prints_no_progress_into_a_pipe(store):
    status, out, error = undo_with_a_held_write(store, "/slow/", lambda _: time.sleep(2.1))
    assert status == 0 and "Writing" not in out + error, (status, out, error)


def each_key_is_guarded_separately(store):
    store.put("/r/a", "old")
    undo = ["undo", f"{store.put('/r/b', 'old')}..{store.delete('/r/a')}"]
    assert "the others are still written" in store.ctl(*undo, "--dry-run")
    assert "The result is partial" in store.answer(undo, meanwhile=lambda: store.put("/r/a", "new"))
    assert store.read("/r/") == {b"/r/a": b"new"}


def a_range_reaches_back_past_an_undo(store):
    _, second, third = (store.put("/s/key", value) for value in "123")
    store.ctl("undo", third, "--yes")
    assert f"undo {second}..LAST" in store.ctl("undo", second, "--yes")
    assert "LAST" not in store.ctl("undo", f"{second}..{third + 1}", "--yes")
    assert store.read("/s/") == {b"/s/key": b"1"}


def an_empty_or_repeated_prefix_is_refused(store):
    for words in (["undo", store.put("/b/key")], ["snapshot", "extract", "unread.db"]):
        store.refuses("--prefix is repeated", *words, "--yes", "--prefix", "/a/", "--prefix=/b/")
        store.refuses("--prefix is empty", *words, "--yes", "--prefix=")
        store.refuses("--prefix is empty", *words, "--yes", "--prefix", "")


def undo_takes_a_key_and_a_bare_prefix(store):
    store.fill({"/k/1": "", "/k/10": "", "/k/2": ""})
    undo = ["undo", store.delete("/k/"), "--yes"]
    for cause, *words in (("key is empty", ""), ("key is empty", "", "--prefix"), ("needs an argument", "--prefix"),
                          ("needs a value", "--prefix", "--yes"), ("changed no key", "--prefix", "-y"),
                          ("one way", "/k/", "--prefix", "/k/1"), ("one way", "/k/", "--prefix=/k/1"),
                          ("one way", "--prefix", "/k/", "/k/1", "--prefix"), ("add --prefix", "/k/")):
        store.refuses(cause, *undo, *words)
    for count, words in enumerate((["/k/1"], ["/k/1", "--prefix", "--hex"], ["--prefix", "/k/"]), 1):
        assert "Wrote 1 key" in store.ctl(*undo, *words) and len(store.read("/k/")) == count


def history_of_an_unchanged_key_hints_at_prefix(store):
    for since in ([], [f"--rev={store.put('/h/key')}"]):
        for words, hinted in ((["/h/"], True), (["/h/key"], False), (["/h/none", "--prefix"], False)):
            done = coppicectl.run(store.endpoint, "history", *words, *since)
            assert done.returncode == 0 and ("add --prefix" in done.stderr) == hinted, done


def keys_of_ended_leases_come_back_on_request(store):
    for extract in (False, True):
        early, late, live = leases = [store.ask("LeaseGrant", TTL=600).ID for _ in range(3)]
        for number, lease in enumerate(leases):
            store.put(f"/revoked/{number}", "old", lease=lease)
        store.ctl("snapshot", "save", "leases.db")
        revisions = f"{store.ask('LeaseRevoke', ID=early).header.revision}..{store.delete('/revoked/')}"
        words = [*(["snapshot", "extract", "leases.db"] if extract else ["undo", revisions]), "--include-leased",
                 "--prefix=/revoked/"]
        assert "add --without-lease" in store.ctl(*words, "--dry-run")
        assert "add --without-lease" in store.ctl(*words[:-1], "--prefix=/revoked/0", "--yes")
        report = store.answer([*words, "--without-lease"], meanwhile=lambda: store.ask("LeaseRevoke", ID=late))
        assert "2 keys will not expire" in report, report
        assert [pair.lease for pair in store.ask("Range", **under("/revoked/")).kvs] == [0, 0, live]
        assert "Already in place: 3 keys" in store.ctl(*words, "--without-lease")


def a_compressed_or_empty_backup_is_named(store):
    for cause, content in (("with gzip", gzip.compress(b"db")), ("with xz", lzma.compress(b"db")), ("is empty", b"")):
        Path("packed.db").write_bytes(content)
        store.refuses(cause, "snapshot", "extract", "packed.db", "--yes")


def diff_says_that_a_single_key_did_not_change(store):
    since = f"--rev={store.put('/p/key') - 1}"
    done = coppicectl.run(store.endpoint, "diff", "/p/", since)
    assert (done.returncode, done.stdout) == (0, "") and 'single key "/p/" did not change' in done.stderr, done
    assert not coppicectl.run(store.endpoint, "diff", "/p/key", since).stderr


def binary_keys_and_values_stay_text(store):
    raw = b"\x1b]0;title\x07\n\x00\xff\xc2\x9b\xe2\x80\xae{}"
    put = store.put(b"/raw/" + raw, raw)
    store.delete("/raw/")
    difference = json.loads(store.ctl("diff", f"--rev={put}", "-w", "json"))
    assert base64.b64decode(difference["before"]["value"]) == raw and "after" not in difference
    for words in (["history", "--limit=2"], ["diff", f"--rev={put}"], ["undo", put + 1, "--yes"]):
        text = store.ctl(*words)
        assert r"/raw/\x1b]0;title\x07" in text and re.fullmatch(r"[ -~\n]*", text), text
    assert store.read("/raw/") == {b"/raw/" + raw: raw}


def history_lists_the_newest_or_from_a_revision(store):
    revisions = [store.put("/list/rare" if n % 10 == 0 else "/list/busy") for n in range(100)][::10]

    def listed(*flags):
        lines = store.ctl("history", "/list/rare", "-w", "json", *flags).splitlines()
        return [json.loads(line)["revision"] for line in lines]
    assert listed("--limit=7") == revisions[-7:]
    assert listed(f"--rev={revisions[1]}", "--limit=2") == revisions[1:3]
    store.ask("Compact", revision=revisions[6] - 1)
    assert listed() == revisions[6:]


def refusals_name_the_cause_and_write_nothing(store):
    store.fill(numbered("/no/", 200))
    backup = store.ctl("snapshot", "save", "--stdout").encode(errors="surrogateescape")
    revision = store.delete("/no/")
    store.refuses("in the future", "undo", revision + 1, "--yes")
    store.refuses("in the future", "diff", f"--rev={revision + 1}")
    store.refuses("changed no key", "undo", revision, "--prefix=/other/", "--yes")
    store.refuses("not a terminal", "undo", revision, stdin="y\n")
    store.refuses("--max-txn-ops", "undo", revision, "--yes", "--max-txn-ops=200")
    assert "nothing was written" in store.answer(["undo", revision], "")
    assert store.ctl("undo", revision, "--dry-run", "--yes").count("  restore ") == 200
    extract = ["snapshot", "extract", "saved.db", "--yes", "--prefix=/no/"]
    for cause, content in (("truncated", backup[:-100]), ("SHA-256 mismatch", backup.replace(b"value 7", b"value 8"))):
        Path("saved.db").write_bytes(content)
        store.refuses(cause, *extract)
    Path("saved.db").write_bytes(backup)
    store.refuses("in the future", *extract, f"--rev={revision}")
    with open("/dev/full", "wb") as full:
        done = coppicectl.run(store.endpoint, "snapshot", "save", "--stdout", stdout=full)
    assert done.returncode and "No space left" in done.stderr, done
    assert store.revision() == revision
    assert "Wrote 200 keys" in store.ctl(*extract)


def the_backup_script_records_its_last_success(store):
    def run(**variables):
        settings = {"KEEP": "1", "METRICS_FILE": "backup.prom", "COPPICECTL_ENDPOINTS": store.endpoint,
                    "PATH": f"{harness.BIN_DIR}:{os.environ['PATH']}", **variables}
        done = subprocess.run(["bash", Path(harness.ROOT, "deploy/helm/coppice/files/backup.sh")],
                              env=environment(**settings), capture_output=True, check=False)
        return done.returncode, int(Path("backup.prom").read_text().split()[-1])
    assert run(COPPICECTL_CACERT="missing") == (1, 0)
    status, saved_at = run()
    assert status == 0 and saved_at > 0
    assert run(COPPICECTL_CACERT="missing") == (1, saved_at)
    assert run(KEEP="0") == (2, saved_at) and Path("latest.db").exists()


def rights_to_one_prefix_suffice(store):
    """Leaves authentication enabled."""
    store.fill(numbered("/team/a/", 200) | {"/team/b/read-only": ""})
    revision = store.delete("/team/")
    for command in ("user add root:secret", "user add ann:secret", "role add team", "user grant-role ann team",
                    "role grant-permission team read /team/ --prefix",
                    "role grant-permission team readwrite /team/a/ --prefix", "auth enable"):
        store.ctl(*command.split())
    undo = ["--user=ann:secret", "undo", revision, "--yes"]
    store.refuses("may not read all keys", *undo)
    store.refuses("may not write", *undo, "--prefix=/team/")
    store.refuses("may not read", undo[0], "history", "/team/", "/u")
    assert "201 deleted" in store.ctl(undo[0], "history", "/team/", "--prefix", "--limit=1")
    assert f"Wrote 200 keys at revisions {revision + 1}.." in store.ctl(*undo, "--prefix=/team/a/")


def a_forbidden_lease_is_found_before_any_write(store):
    """Needs the users of the case above."""
    root, ann = "--user=root:secret", "--user=ann:secret"
    lease = store.ctl(root, "lease", "grant", 600).split()[1]
    for key in ("/team/a/leased", "/other"):
        store.ctl(root, "put", key, "old", f"--lease={lease}")
    revision = json.loads(store.ctl(root, "del", "/team/a/", "--prefix", "-w", "json"))["header"]["revision"]
    undo = ann, "undo", str(revision), "--prefix=/team/a/", "--include-leased", "--yes"
    done = coppicectl.run(store.endpoint, *undo)
    if store.is_etcd and "Wrote 201 keys" in done.stdout:
        return  # This release does not check leases in transactions.
    assert done.returncode == 1 and f'"/team/a/leased" needs lease {lease}' in done.stderr, done.stderr
    assert not store.ctl(ann, "get", "/team/a/", "--prefix")
    store.ctl(root, "del", "/other")
    assert "Wrote 201 keys" in store.ctl(*undo)


def lower_server_limits_split_the_plan(kind):
    with serve(kind, "--max-txn-ops=10", "--max-request-bytes=20000") as store:
        pairs = numbered("/low/", 60, 4000)
        store.fill(pairs | {"/low/" + "k" * 12_000: ""}, 1)
        store.refuses("1 key did not fit", "undo", store.delete("/low/"), "--yes")
        assert store.read("/low/") == pairs


def a_plan_must_fit_in_the_quota(kind):
    with serve(kind, "--quota-backend-bytes=8000000") as store:
        store.fill({f"/quota/{n}": os.urandom(500_000) for n in range(11)}, 1)
        store.refuses("NOSPACE", "undo", store.delete("/quota/"), "--yes")
        assert not store.read("/quota/")


def a_revision_too_large_for_a_watch():
    with serve("Coppice", f"--memory-budget={16 << 20}") as store:
        pairs = numbered("/huge/" + "k" * 1000, 10_000)
        store.fill(pairs)
        store.put("elsewhere")
        revision = store.delete("/huge/")
        watch = store.ask("Watch", create_request={**under("/huge/"), "start_revision": revision})
        assert "exceed the memory limit" in next(reply for reply in watch if not reply.created).cancel_reason
        store.ctl("undo", revision, "--yes")
        assert store.read("/huge/") == pairs
        again = store.delete("/huge/")
        listed = store.ctl("history", "/huge/", "--prefix", "--min-deletes=1")
        assert re.findall(r"Revision (\d+): 0 put, 10000 deleted", listed) == [str(revision), str(again)], listed
        followed = store.ctl("history", "/huge/", "--prefix", "--follow", f"--rev={again}", "--limit=1")
        assert f"Revision {again}: 0 put, 10000 deleted" in followed, followed
        assert "Wrote 0 keys" in store.ctl("undo", revision, "--yes")


def an_undo_outlives_its_leader():
    with harness.coppice(3) as cluster, stubs.channel(cluster.node(harness.follower(cluster)).client) as channel:
        leader, pairs = harness.leader(cluster), numbered("/fault/", 3000)
        store = Store(f"{cluster.node(leader).client},{cluster.endpoints('voter')}", channel, False)
        store.fill(pairs)
        revision = store.delete("/fault/")
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            undo = pool.submit(store.ctl, "undo", revision, "--yes", "--max-txn-ops=3")
            harness.eventually(lambda: store.revision() > revision, every_s=0.01)
            os.kill(cluster.pid(leader), signal.SIGKILL)
            undo.result()
        assert store.read("/fault/") == pairs and store.revision() == revision + 1000


def undo_in_bounded_memory(store, prefix, count, padding, each):
    store.fill(numbered(prefix, count, padding), each)
    revision, begun, peak_kib = store.delete(prefix), time.monotonic(), 0
    with coppicectl.start(store.endpoint, "undo", str(revision), "--yes", stdout=subprocess.DEVNULL) as undo:
        while found := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{undo.pid}/status").read_text()):
            peak_kib = int(found[1])
            time.sleep(0.05)
    print(f"     {count} keys: {time.monotonic() - begun:.1f} s, {peak_kib >> 10} MiB")
    assert undo.returncode == 0 and peak_kib < 150 << 10
    assert store.ctl("diff", prefix, "--prefix", f"--rev={revision - 1}", "--keys-only") == ""


def many_keys(store):
    undo_in_bounded_memory(store, "/many/", 100_000, 100, 128)


def many_bytes(store):
    undo_in_bounded_memory(store, "/bytes/", 300, 1_000_000, 1)
    store.refuses("set TMPDIR", "undo", store.delete("/bytes/"), "--yes", env=environment(TMPDIR="missing"))


def only_etcd_needs_force_for_old_revisions(store):
    store.put("/old/key")
    revision = store.delete("/old/")
    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        list(pool.map(store.put, ["other"] * 20_001))
    assert bool(store.ctl("history", "/old/key")) != store.is_etcd
    if store.is_etcd:
        store.refuses("--force", "undo", revision, "--yes")
    assert "Wrote 1 key" in store.ctl("undo", revision, "--yes", f"--force={str(store.is_etcd).lower()}")


CASES = [the_manual_recovers_keys_under_concurrent_writes, a_small_undo_is_one_revision_and_can_be_undone,
         later_changes_and_ended_leases_are_left_alone, an_interrupted_undo_can_be_repeated,
         a_signal_ends_the_writes_with_a_summary, a_slow_undo_prints_no_progress_into_a_pipe,
         each_key_is_guarded_separately, a_range_reaches_back_past_an_undo, an_empty_or_repeated_prefix_is_refused,
         undo_takes_a_key_and_a_bare_prefix, history_of_an_unchanged_key_hints_at_prefix,
         keys_of_ended_leases_come_back_on_request, locks_are_neither_deleted_nor_put_back,
         a_compressed_or_empty_backup_is_named, diff_says_that_a_single_key_did_not_change,
         binary_keys_and_values_stay_text, history_lists_the_newest_or_from_a_revision,
         refusals_name_the_cause_and_write_nothing, the_backup_script_records_its_last_success,
         large_values_survive_a_compaction_after_the_plan, rights_to_one_prefix_suffice,
         a_forbidden_lease_is_found_before_any_write]
LONG_CASES = [only_etcd_needs_force_for_old_revisions, many_keys, many_bytes]


def main():
    results, long = harness.Results(), "long" in sys.argv
    for kind in [kind for kind in ("Coppice", "etcd") if kind in sys.argv] or ("Coppice", "etcd"):
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder), serve(kind) as store:
            for case in LONG_CASES if long else CASES:
                results.case(f"{kind}: {case.__name__.replace('_', ' ')}", case, store)
        for case in [] if long else [lower_server_limits_split_the_plan, a_plan_must_fit_in_the_quota]:
            results.case(f"{kind}: {case.__name__.replace('_', ' ')}", case, kind)
        if long and kind == "Coppice":
            results.each([a_revision_too_large_for_a_watch, an_undo_outlives_its_leader])
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
