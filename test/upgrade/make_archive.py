#!/usr/bin/python3
"""Writes archives/NAME.tar.xz: a small continuous archive, and what its cluster served. It takes a minute.

    COPPICE_BIN_DIR=PROGRAMS_OF_THE_RELEASE test/upgrade/make_archive.py NAME

test/e2e/backup/archive.py reads every such fixture.
"""

import json
import socket
import sys
import tarfile
import tempfile
from pathlib import Path

import harness
from support import archiving, namespaces
from support.auth_client import password_of, prefix
from support.ctl_tool import Tool, await_cluster_version

CENTURY_S = 100 * 365 * 86400
EXPIRING_S = 60  # the lease must also outlast the check of a cluster that is restored with it


def fill(cluster, archive):
    tool = Tool(cluster.node("v1").client)
    await_cluster_version(tool)
    root = cluster.enable()
    root.add_user("app", "READWRITE", b"/app/")
    root.put(b"/app/gone")
    root.call("Compact", revision=root.put(b"/app/colour", b"blue"), physical=True)
    root.lease(b"/lasting", ttl_s=CENTURY_S)
    root.lease(b"/expiring", ttl_s=EXPIRING_S)
    cluster.start_learner(archive.learner_flags())
    cluster.await_base()
    app = cluster.login("v1", "app")
    first = app.put(b"/app/colour", b"red")
    exports = {f"--rev={first}": archiving.contents(root)}
    root.add_user("reader", "READ", b"/app/")
    app.call("DeleteRange", **prefix(b"/app/g"))
    harness.eventually(lambda: "kvs" not in root.call("Range", key=b"/expiring"), 2 * EXPIRING_S, 1)
    root.lease(ttl_s=CENTURY_S)
    exports[f"--as-of={archiving.now()}"] = archiving.contents(root)
    root.call("UserDelete", name="reader")  # after that time, but before the next revision
    archive.await_revision(app.put(b"/app/colour", b"green"))
    cluster.stop_cleanly()
    history = tool.ok(f"history --rev={first} --stamps -w json --user=root:{password_of('root')}")
    return {"exports": exports, "history": [json.loads(line) for line in history.splitlines()],
            "id": archive.histories()[0]["history"], "counts": archive.verified()}


def without_owner(info):
    info.uid, info.gid, info.uname, info.gname = 0, 0, "", ""
    return info


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    if not namespaces.enter("--uts"):
        sys.exit("namespaces are not permitted here")
    socket.sethostname("localhost")  # RocksDB writes it into each table
    with tempfile.TemporaryDirectory() as folder, archiving.running() as cluster:
        Path(folder, "archive").mkdir()
        expected = fill(cluster, archiving.Archive(f"{folder}/archive"))
        Path(folder, "expected.json").write_text(json.dumps(expected), encoding="utf-8")
        with tarfile.open(archiving.FIXTURES / f"{sys.argv[1]}.tar.xz", "w:xz") as fixture:
            fixture.add(folder, ".", filter=without_owner)


if __name__ == "__main__":
    main()
    harness.finish(0)
