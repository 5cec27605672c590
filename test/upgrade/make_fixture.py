#!/usr/bin/env python3
"""Writes fixtures/NAME.tar.xz: the data directories of a small cluster, and what that cluster served.

Run it with the programs of the release in question. test/e2e/config/old_data.py opens every fixture.

    a464c51              no options
    db6f48a              --leases --members
    db6f48a-restored     --leases --members --restore
    db6f48a-crashed      --leases --crash
    format-2             --leases --unix-peer
    format-2-auth        --leases --auth
    59a3ce5              --leases --auth --members --restore
    format-3             --leases --auth --restore --read-leases
    d170639              --leases --auth --members --restore --read-leases
    b9f1f51              --leases --auth --members --restore --read-leases
    9953745              --leases --auth --members --restore --read-leases
    format-4             --leases --auth --attach
    183ecd95             --leases --auth --members --restore --read-leases
    183ecd95-attached    --leases --auth --attach
    ef3b59c2             --leases --auth --members --restore --read-leases
    sync-mark            --leases --auth
    release-0.10         --leases --auth --members --read-leases
    release-0.11         --leases --auth --attach
    release-0.12         --leases --auth --attach
    release-0.13         --leases --auth --attach
    release-0.14         --leases --auth --attach
    release-0.15         --leases --auth --members --restore --read-leases
    release-0.16         --leases --auth --members --restore --read-leases --stamps
    release-0.17         --leases --auth --members --restore --read-leases --stamps
    release-0.17-deletes --leases --deletes
    release-0.18         --leases --auth --members --restore --read-leases --stamps
"""

import argparse
import json
import os
import shutil
import sys
import tarfile
import tempfile

from harness import COPPICECTL, Cluster, coppice, eventually
from support import attached, quiet
from support.network import namespaces
from support.releases import FIXTURES, ctl, grant, history, identity, read_lease, read_lease_list, stamps, try_ctl

CENTURY_S = 100 * 365 * 86400
STAMPED_PUTS = 34  # more than a row of stamps


def start_all(cluster):
    for name in cluster.config["names"]:
        cluster.start(name)
    cluster.wait_ready(cluster.config["names"], 60)


def restore(cluster, backup):
    """Afterwards the log no longer starts at entry 1, so the learner installs a snapshot."""
    cluster.stop(cluster.config["names"])
    for node in cluster.nodes():
        data = os.path.join(cluster.folder, node.name)
        shutil.rmtree(data)
        if node.role == "voter":
            cluster.restore(node.name, backup)
    start_all(cluster)
    eventually(lambda: try_ctl(cluster, "v1", "get", "kept").returncode == 0, 60)  # a login needs the new token key


def add_member(cluster, *words):
    eventually(lambda: try_ctl(cluster, "v1", "member", "add", *words).returncode == 0, 60)


def enable_auth(cluster):
    for command in ("user add root:secret", "user grant-role root root", "user add reader:secret", "role add kept",
                    "role grant-permission kept read kept", "user grant-role reader kept", "auth enable"):
        ctl(cluster, "v1", *command.split())
    os.environ["ETCDCTL_USER"] = "root:secret"


def change_read_leases(cluster):
    """Puts each kind of change into the log."""
    for command in ("add config/", "add removed/", "duration 750ms"):
        read_lease(cluster, "v1", *command.split())
    ctl(cluster, "v1", "read-lease", "remove", "removed/", program=COPPICECTL)
    return read_lease_list(cluster, "v1")


def take_over(cluster, source):
    """Attaches to the source, which has the history, leases and users so far, and cuts over."""
    flags = attached.flags(source.endpoints("voter"))
    if "ETCDCTL_USER" in os.environ:
        flags += attached.login_flags(source.folder, *os.environ["ETCDCTL_USER"].split(":"))
    cluster.config["extra"]["voter"] = flags  # not saved: the fixture is opened without them
    start_all(cluster)
    ctl(cluster, "v1", "put", "forwarded", "1")
    attached.cut_over(cluster, env=os.environ)
    cluster.config["extra"].clear()


def write_data(cluster, args):
    expected = {"leases": []}
    for key, value in [("gone", "1"), ("kept", "1"), ("large", "x" * 9000), ("kept", "2"), ("empty", "")]:
        ctl(cluster, "v1", "put", key, value)
    ctl(cluster, "v1", "compact", "4")
    if args.auth:
        enable_auth(cluster)
        expected["user"] = os.environ["ETCDCTL_USER"]
    if args.leases:
        expected["leases"].append(grant(cluster, "v1", CENTURY_S))
        ctl(cluster, "v1", "put", "leased", "1", "--lease", expected["leases"][0])
    return expected


def fill(cluster, args):
    if args.attach:
        with coppice(bin_dir=args.bin_dir) as source:
            expected = write_data(source, args) | {"attach_mode": "own"}
            take_over(cluster, source)
    else:
        start_all(cluster)
        expected = write_data(cluster, args)
    if args.read_leases:
        read_lease(cluster, "v1", "add", "kept")
        read_lease(cluster, "v1", "duration", "1s")
        expected["backup_read_leases"] = read_lease_list(cluster, "v1")
    if args.restore:
        backup = os.path.join(cluster.folder, "backup.db")
        ctl(cluster, "v1", "snapshot", "save", backup)
        expected["backup"] = history(cluster, "v1")
        restore(cluster, backup)
    if args.members:
        name = cluster.add("v")
        add_member(cluster, name, f"--peer-urls=http://{cluster.node(name).peer}")
        start_all(cluster)
    if args.unix_peer:
        add_member(cluster, "spare", "--learner", "--peer-urls=unix://spare:1")
    if args.deletes:  # only the delete table still knows of this key
        quiet.put(cluster, "swept/key")
        expected["swept_at"] = quiet.delete(cluster, "swept/key")
        quiet.compact(cluster)
    stamped = [ctl(cluster, "l1", "put", "stamped", str(n)) for n in range(STAMPED_PUTS if args.stamps else 0)]
    cluster.stop(cluster.config["names"])
    start_all(cluster)
    if args.read_leases:
        expected["read_leases"] = change_read_leases(cluster)
    ctl(cluster, "v1", "del", "gone")
    expected |= {"history": history(cluster, "v1"), "identity": identity(cluster, "v1")}
    assert history(cluster, "l1") == expected["history"]
    if stamped:
        expected["stamps"] = stamps(cluster, "v1", stamped[0]["header"]["revision"])
        assert all(change["time"] for change in expected["stamps"])
    cluster.kill("v1")  # its last write is only in the log
    if args.crash:  # so the registry still lists them; l1 flushes its store
        for name in ("l2", "p1", "p2", "v2", "v3"):
            cluster.kill(name)
        for name in ("l2", "p2"):  # these never return
            cluster.forget(name)
    return expected


def without_logs(info):
    name = os.path.basename(info.name)
    is_process_file = info.name.count("/") == 1 and name.endswith((".log", ".pid"))
    return None if is_process_file or name.startswith("LOG") else info


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("name")
    parser.add_argument("bin_dir")
    for option in ("--leases", "--members", "--restore", "--unix-peer", "--auth", "--read-leases", "--attach",
                   "--stamps", "--deletes", "--crash"):
        parser.add_argument(option, action="store_true")
    args = parser.parse_args()
    if not namespaces.enter():  # where the ports stored in a fixture are free
        sys.exit("namespaces are not permitted here")
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(folder, args.bin_dir)
        cluster.create(2 if args.members else 3, *((2, 2) if args.crash else (1, 0)), 23790)
        try:
            expected = fill(cluster, args)
        finally:
            cluster.stop(cluster.config["names"])
        with open(os.path.join(folder, "expected.json"), "w", encoding="utf-8") as file:
            json.dump(expected, file)
        with tarfile.open(os.path.join(FIXTURES, args.name + ".tar.xz"), "w:xz") as archive:
            archive.add(folder, ".", filter=without_logs)


if __name__ == "__main__":
    main()
