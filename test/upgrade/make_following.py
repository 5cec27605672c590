#!/usr/bin/python3
"""Writes following/NAME.tar.xz: the data directories of etcd 3.5, and of a voter and a learner that follow it.

    COPPICE_BIN_DIR=PROGRAMS_OF_THE_RELEASE test/upgrade/make_following.py NAME

`test/e2e/attach/attach.py 3.5 single` opens it.
"""

import contextlib
import os
import sys
import tarfile
import tempfile

import harness
from support import attached, auth_cluster
from support.auth_client import password_of


def without_logs(info):
    name = os.path.basename(info.name)
    return None if name.startswith("LOG") or name.endswith(".tmp") else info


def fill(etcd, cluster):
    root = etcd.enable()
    root.add_user("app", "READWRITE", b"app/")
    root.put(b"app/loaded")
    root.call("Compact", revision=root.put(b"app/gone"))
    root.lease(b"app/leased", ttl_s=86400)
    cluster.config["extra"]["voter"] = (attached.flags(etcd.endpoints("voter"))
                                        + attached.login_flags(etcd.folder, "root", password_of("root")))
    cluster.start_all()
    app = cluster.login("l1", "app")
    app.call("DeleteRange", key=b"app/gone")
    app.put(b"app/followed")
    app.get(b"app/followed")
    cluster.stop(["l1"])
    cluster.kill("v1")  # its last revisions are only in the log
    etcd.stop(["v1"])


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    system = type("Etcd", (auth_cluster.Etcd,), {"program": attached.etcd_program("3.5")})
    with auth_cluster.running(system, voters=1) as etcd, tempfile.TemporaryDirectory() as folder, \
            contextlib.closing(auth_cluster.Coppice(folder, (), False)) as cluster:
        cluster.create(1, 1, 0, harness.free_base_port())
        fill(etcd, cluster)
        path = os.path.join(os.path.dirname(__file__), "following", sys.argv[1] + ".tar.xz")
        with tarfile.open(path, "w:xz") as archive:
            archive.add(f"{etcd.folder}/v1", "etcd", filter=without_logs)
            for name in ("v1", "l1"):
                archive.add(f"{folder}/{name}", name, filter=without_logs)


if __name__ == "__main__":
    main()
