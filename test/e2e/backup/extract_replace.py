#!/usr/bin/python3
"""`snapshot extract --replace` makes a prefix equal to a backup, on Coppice and etcd. `long` takes a large prefix."""

import contextlib
import sys
import tempfile

import harness
from cluster.gateway import b64
from support.undo_store import numbered, serve

REPLACE = ("snapshot", "extract", "saved.db", "--replace")


def a_ruined_prefix_comes_back_after_a_compaction(store):
    saved = {b"/app/deleted": b"old", b"/app/overwritten": b"old", b"/app/same": b"old"}
    store.fill(saved | {"/apq": "old"})
    store.ctl("snapshot", "save", "saved.db")
    store.delete("/app/deleted")
    ruined = store.fill({"/app/overwritten": "new", "/app/a": "new", "/app/new": "", "/app/z": "new", "/apq": "new",
                         "/app0": "new"})
    store.ask("Compact", revision=ruined)
    assert "use --replace" in store.ctl(*REPLACE[:3], "--prefix=/app/", "--dry-run")
    store.refuses("needs --prefix", *REPLACE, "--yes")
    store.refuses("no key has the prefix", *REPLACE, "--prefix=/app/n", "--yes")
    store.refuses("not a terminal", *REPLACE, "--prefix=/app/")
    plan = store.ctl(*REPLACE, "--prefix=/app/", "--dry-run")
    assert all(line in plan for line in ("To restore: 1 key", "To revert: 1 key", "To delete: 3 keys")), plan
    assert f"Wrote 5 keys at revision {ruined + 1}." in store.ctl(*REPLACE, "--prefix=/app/", "--yes")
    assert store.read("/app/") == saved
    assert [store.ask("Range", key=b64(key)).kvs[0].value for key in ("/app0", "/apq")] == [b"new", b"new"]
    assert "Wrote 0 keys" in store.ctl(*REPLACE, "--prefix=/app/", "--yes")


def leased_keys_and_later_writes_are_left_alone(store):
    store.ask("LeaseGrant", ID=1, TTL=600)
    store.fill({"/busy/leased": "old", "/busy/put": "old", "/busy/reverted": "old"})
    store.ctl("snapshot", "save", "saved.db")
    store.fill({"/busy/put": "bad", "/busy/reverted": "bad", "/busy/new-put": "bad", "/busy/new-leased": "bad"})
    for key in ("/busy/leased", "/busy/lock"):
        store.put(key, "held", lease=1)

    def meanwhile():
        store.fill({"/busy/put": "later", "/busy/new-put": "later"})
        store.put("/busy/new-leased", "held", lease=1)
    report = store.answer([*REPLACE, "--prefix=/busy/", "--without-lease"], meanwhile=meanwhile)
    assert (report.count("has a lease"), report.count("changed since")) == (2, 3), report
    assert store.read("/busy/") == {b"/busy/leased": b"held", b"/busy/lock": b"held", b"/busy/new-leased": b"held",
                                    b"/busy/put": b"later", b"/busy/new-put": b"later", b"/busy/reverted": b"old"}


def a_prefix_of_several_pages_returns_to_a_revision(store, count=6000):
    saved = numbered("/many/", count)
    revision = store.fill(saved)
    keys = list(saved)
    store.fill({key: "bad" for key in keys[::3]} | {key + b"+": "new" for key in keys[1::3]})
    store.ctl("snapshot", "save", "saved.db")
    store.ask("DeleteRange", key=b64(keys[100]), range_end=b64(keys[200]))
    store.ctl(*REPLACE, "--prefix=/many/", f"--rev={revision}", "--yes")
    assert store.read("/many/") == saved


def a_large_prefix(store):
    a_prefix_of_several_pages_returns_to_a_revision(store, 90_000)


def main():
    results = harness.Results()
    cases = [a_large_prefix] if "long" in sys.argv else [
        a_ruined_prefix_comes_back_after_a_compaction, leased_keys_and_later_writes_are_left_alone,
        a_prefix_of_several_pages_returns_to_a_revision]
    for kind in ("Coppice", "etcd"):
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder), serve(kind) as store:
            for case in cases:
                results.case(f"{kind}: {case.__name__.replace('_', ' ')}", case, store)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
