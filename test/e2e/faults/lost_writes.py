#!/usr/bin/env python3
"""A voter that has lost acknowledged writes says so, and does not serve without them."""

import os
import shutil
import sys
import tempfile
from pathlib import Path

import harness
from cluster import gateway
from harness import etcdctl, eventually

OUTDATED = "lacks log entries that this voter has acknowledged"


def put(cluster, name, count):
    for number in range(count):
        body = {"key": gateway.b64(f"k{number}"), "value": gateway.b64("v" * 1000)}
        eventually(lambda: gateway.request(cluster.node(name).client, "/v3/kv/put", body).status == 200)


def key_count(cluster, name):
    body = {"key": gateway.b64("k"), "range_end": gateway.b64("l"), "count_only": True}
    return int(gateway.call(cluster.node(name).client, "kv/range", body).get("count", 0))


def start(cluster, name, *flags):
    Path(cluster.log_path(name)).write_text("")
    usual = cluster.config["extra"]
    cluster.config["extra"] = {"voter": [*usual.get("voter", []), *flags]}
    cluster.start(name)
    cluster.config["extra"] = usual


def exits(cluster, name, texts, *flags):
    start(cluster, name, *flags)
    eventually(lambda: cluster.pid(name) is None)
    assert all(text in cluster.log_text(name) for text in texts), cluster.log_text(name)


def damage_to_a_synced_log_is_refused_and_a_torn_tail_is_logged(flags):
    with harness.coppice(1, extra=flags) as cluster:
        put(cluster, "v1", 200)
        cluster.kill("v1")
        segment, = Path(cluster.folder, "v1/member/wal").glob("*.wal")
        intact = segment.read_bytes()
        half = len(intact) // 2
        for damaged in (intact[:half] + bytes(4096) + intact[half + 4096:], intact[:half]):
            segment.write_bytes(damaged)
            exits(cluster, "v1", ["it was synced up to offset", "restore a backup"])
            assert segment.read_bytes() == damaged
        segment.write_bytes(intact[:-512] + b"x" * 512)
        start(cluster, "v1")
        cluster.wait_ready(["v1"])
        assert key_count(cluster, "v1") == 200
        eventually(lambda: "truncating a torn write" in cluster.log_text("v1"))


def an_incomplete_move_to_another_wal_dir_is_refused(flags):
    with harness.coppice(1, extra=flags) as cluster:
        put(cluster, "v1", 200)
        cluster.kill("v1")
        segment, = Path(cluster.folder, "v1/member/wal").glob("*.wal")
        target = Path(cluster.folder, "moved")
        target.mkdir()
        os.truncate(segment.rename(target / segment.name), 100_000)
        exits(cluster, "v1", ["it was synced up to offset"], f"--wal-dir={target}")


def a_founder_that_lost_its_disk_does_not_start_alone(flags):
    with harness.coppice(1, extra=flags) as cluster:
        cluster.stop(["v1"])
        start(cluster, "v1", "--rejoin")
        cluster.wait_ready(["v1"])
        added = cluster.node(cluster.add("v"))
        etcdctl(cluster.node("v1").client, "member", "add", "v2", f"--peer-urls=http://{added.peer}")
        cluster.start("v2")
        cluster.wait_ready(["v2"])
        cluster.kill("v1")
        shutil.rmtree(Path(cluster.folder, "v1"))
        exits(cluster, "v1", ["cannot start", "--rejoin has no other voter to ask"], "--rejoin")
        assert not os.listdir(Path(cluster.folder, "v1"))
        # Without the flag, this looks like a first start until v2 connects, but only once.
        exits(cluster, "v1", ["another data directory"])
        exits(cluster, "v1", ["cannot start", OUTDATED])


def older_copy(cluster):
    name = harness.follower(cluster)
    member, old, current = (Path(cluster.folder, name, each) for each in ("member", "old", "current"))
    put(cluster, name, 5)
    cluster.stop([name])
    shutil.copytree(member, old)
    start(cluster, name)
    cluster.wait_ready([name])
    put(cluster, name, 20)
    cluster.stop([name])
    member.rename(current)
    old.rename(member)
    exits(cluster, name, ["this voter exits", OUTDATED])
    exits(cluster, name, ["cannot start", OUTDATED])

    start(cluster, name, "--rejoin")
    eventually(lambda: "waiting to rejoin the cluster" in cluster.log_text(name))
    cluster.kill(name)
    shutil.rmtree(member)
    current.rename(member)
    start(cluster, name)
    cluster.wait_ready([name])
    assert key_count(cluster, name) == 20

    # The copy that --rejoin has set aside is still good for disaster recovery.
    cluster.stop([name])
    shutil.rmtree(member)
    member.with_suffix(".outdated").rename(member)
    for words in (["--force-new-cluster", "--rejoin"], []):
        start(cluster, name, *words)
        cluster.wait_ready([name])
        assert key_count(cluster, name) == 5
        cluster.stop([name])


def an_older_copy_of_a_follower_is_a_lost_disk(flags):
    harness.with_stable_leader(lambda: harness.coppice(3, extra=flags), older_copy)


def main():
    results = harness.Results()
    with tempfile.NamedTemporaryFile("w") as secret:
        print(os.urandom(24).hex(), file=secret, flush=True)
        results.each([damage_to_a_synced_log_is_refused_and_a_torn_tail_is_logged,
                      an_incomplete_move_to_another_wal_dir_is_refused,
                      a_founder_that_lost_its_disk_does_not_start_alone, an_older_copy_of_a_follower_is_a_lost_disk],
                     {"voter": [f"--peer-secret-file={secret.name}"]})
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
