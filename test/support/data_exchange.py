"""Checks that two builds of one commit open each other's data directories."""

import base64
import os
from pathlib import Path

from cluster import Cluster
from support.harness import BIN_DIR, coppice


def assert_serves(cluster: Cluster, expected: dict[str, str]) -> None:
    for name in cluster.config["names"]:
        rows = cluster.coppicectl().json(cluster.node(name).client, "get", "", "--prefix").get("kvs", [])
        found = {base64.b64decode(row["key"]).decode(): base64.b64decode(row["value"]).decode() for row in rows}
        assert found == expected, f"{name} serves other data"


def restart(cluster: Cluster) -> None:
    for name in cluster.config["names"]:
        cluster.start(name)
    cluster.wait_ready(cluster.config["names"])


def write_every_kind_of_file(cluster: Cluster, expected: dict[str, str], turn: int) -> None:
    """Leaves compacted tables, a flushed table and writes that are only in the log, and kills the nodes."""
    ctl, voter, names = cluster.coppicectl(), cluster.endpoints("voter"), cluster.config["names"]

    def write(kind: str) -> int:
        for key, size in ((f"{kind}/{turn}", 50_000), (kind, 10)):
            expected[key] = os.urandom(size // 10).hex() * 5
            revision = ctl.json(voter, "put", key, expected[key])["header"]["revision"]
        assert_serves(cluster, expected)
        return revision

    def tables() -> set[Path]:
        return {path.relative_to(cluster.folder) for path in Path(cluster.folder).rglob("*.sst")}

    inherited = tables()
    ctl(voter, "compaction", "--physical", str(write("compacted")))
    for name in names:
        ctl(cluster.node(name).client, "defrag")
    compacted = tables()
    assert not inherited or inherited - compacted, "none of the other build's tables was compacted"
    write("flushed")
    assert not cluster.stop(names)
    assert {path.parts[0] for path in tables() - compacted} == set(names), "a node flushed no table"
    restart(cluster)
    write("logged")
    ctl(voter, "snapshot", "save", os.path.join(cluster.folder, f"{turn}.db"))
    for name in names:
        cluster.kill(name)


def check_with(other: Path) -> None:
    """A voter and a learner alternate between the programs in `other` and those in BIN_DIR."""
    for compression, builds in (("lz4", (BIN_DIR, other)), ("zstd", (other, BIN_DIR)), ("none", (other, BIN_DIR))):
        flags = {role: [f"--store-compression={compression}"] for role in ("voter", "learner")}
        expected = {}
        with coppice(1, 1, extra=flags, bin_dir=builds[0]) as cluster:
            for turn in (1, 2, 3):
                write_every_kind_of_file(cluster, expected, turn)
                cluster.bin_dir = os.path.abspath(builds[turn % 2])
                restart(cluster)
                assert_serves(cluster, expected)
                with coppice(backup=os.path.join(cluster.folder, f"{turn}.db"), bin_dir=cluster.bin_dir) as restored:
                    assert_serves(restored, expected)
