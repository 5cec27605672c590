#!/usr/bin/env python3
"""Runs the servers of the preset arm64 under qemu-user, in clusters with those for x86-64.

The clients are x86-64 programs. QEMU keeps the host's memory ordering, so a missing barrier goes unnoticed here.
"""

import base64
import contextlib
import functools
import json
import os
import shlex
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import harness
from cluster import Cluster
from cluster.gateway import b64, call
from harness import etcdctl, eventually
from support import commands, data_exchange, operations, snapshots
from support.install_support import run

BUILD = Path(harness.ROOT, "build-arm64")
QEMU = "qemu-aarch64"
SERVERS = ("coppice-voter", "coppice-learner", "coppice-proxy")
NATIVE, EMULATED = ["v2", "v3"], ["v1", "l1", "p1"]


def write_launchers(folder: Path) -> None:
    """Makes `folder` a Cluster's bin_dir. Its scripts call QEMU themselves, so the kernel needs no binfmt_misc."""
    for name in SERVERS:
        command = shlex.join([QEMU, "-L", str(BUILD / "sysroot"), str(BUILD / "bin" / name)])
        (folder / name).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        (folder / name).chmod(0o755)
    (folder / "coppicectl").symlink_to(harness.COPPICECTL)


@contextlib.contextmanager
def mixed_cluster(launchers: Path, leader: str) -> Iterator[Cluster]:
    with harness.coppice(3, 1, 1, started=NATIVE, ready=False) as cluster:
        cluster.bin_dir = str(launchers)
        for name in EMULATED:
            cluster.start(name)
        cluster.wait_ready(NATIVE + EMULATED)
        harness.await_discovery(cluster)
        assert [name for name in NATIVE + EMULATED if QEMU in os.readlink(f"/proc/{cluster.pid(name)}/exe")] == EMULATED
        target = operations.members(cluster.node(leader).client)[cluster.node(leader).peer]["ID"]
        eventually(lambda: etcdctl.run(cluster.endpoints("voter"), "move-leader", f"{target:x}").returncode == 0
                   and cluster.leader() == leader)
        yield cluster


def check_history(cluster: Cluster) -> None:
    """Concurrent writes, linearizable reads and watches at every node must pass the history checker."""
    history, result = Path(cluster.folder, "history.jsonl"), Path(cluster.folder, "result.json")
    report = run(harness.LOADGEN, "run", "mixed", "--target=" + ",".join(node.client for node in cluster.nodes()),
                 "--connections=5", "--watchers=5", "--watch-streams=5", "--watch-connections=5", "--keys=20",
                 "--read-ratio=0.5", "--rate=200", "--warmup=0s", "--duration=5s",
                 f"--record={history}", f"--json={result}")
    assert json.loads(result.read_text())["bad"] == 0, report
    run(harness.LOADGEN, "check", history)


def check_key_order(cluster: Cluster) -> None:
    """A char is signed on x86-64 and unsigned on arm64."""
    keys = [b"order/" + bytes([byte]) for byte in (0x00, 0x7f, 0x80, 0xff)]
    for key in reversed(keys):
        call(cluster.node("p1").client, "kv/put", {"key": b64(key), "value": b64(key)})
    for node in cluster.nodes():
        rows = call(node.client, "kv/range", {"key": b64("order/"), "range_end": b64("order0")})["kvs"]
        assert [base64.b64decode(row["key"]) for row in rows] == keys, f"{node.name}: {rows}"


def check_leases(cluster: Cluster) -> None:
    """Every node renews a lease, and sees another one expire."""
    proxy = cluster.node("p1").client
    leases = {key: call(proxy, "lease/grant", {"TTL": ttl_s})["ID"] for key, ttl_s in (("kept", 600), ("expired", 5))}
    for key, lease in leases.items():
        call(proxy, "kv/put", {"key": b64(f"lease/{key}"), "lease": lease})
    for node in cluster.nodes():
        assert "TTL(600)" in etcdctl(node.client, "lease", "keep-alive", "--once", f"{int(leases['kept']):x}")
        eventually(lambda: etcdctl(node.client, "get", "lease/", "--prefix", "--keys-only").split() == ["lease/kept"])


def serves(cluster: Cluster, leader: str) -> None:
    for node in cluster.nodes():
        commands.serves(node.client, node.name)
    check_history(cluster)
    check_key_order(cluster)
    check_leases(cluster)
    eventually(lambda: len(operations.hashes(cluster, ["v1", "v2", "v3", "l1"])) == 1)
    assert cluster.leader() == leader, "the leader changed"


def main() -> int:
    if not shutil.which(QEMU) or not all((BUILD / "bin" / name).exists() for name in SERVERS):
        sys.exit("QEMU or the arm64 servers are missing; run deploy/test.sh --only arm64")
    results = harness.Results()
    with tempfile.TemporaryDirectory(dir=BUILD) as folder:  # TMPDIR may be mounted with noexec
        launchers = Path(folder)
        write_launchers(launchers)
        for architecture, leader in (("arm64", "v1"), ("x86-64", "v2")):
            results.case(f"a mixed cluster serves with an {architecture} leader", harness.with_stable_leader,
                         functools.partial(mixed_cluster, launchers, leader), serves, leader)
        results.case("snapshots move between the architectures", snapshots.check_transfers_with, launchers, "files")
        results.case("data moves between the architectures", data_exchange.check_with, launchers)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
