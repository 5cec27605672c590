#!/usr/bin/env python3
"""A voter that applies slowly counts for the quorum, but does not lead. `long` runs the cases that write much."""

import contextlib
import json
import pathlib
import re
import subprocess
import sys
import time

import harness
from harness import etcdctl, eventually
from support import space
from support.failpoints import arm, start_all
from support.releases import make_leader

VOTERS = ["v1", "v2", "v3"]
SLOW = "worker.apply delay=500"
HAND_OVER = "handing leadership over"
MIB = 1 << 20


@contextlib.contextmanager
def running(*flags, learners=0, disk_mib=0):
    """A cluster in which v1 leads. The nodes are killed at the end, because slow ones are slow to stop. With
    `disk_mib`, the followers have disks of that size."""
    extra = {"voter": ["--write-pipeline=always", *flags]}
    with harness.coppice(3, learners, 0, extra, started=["v1"], ready=False) as cluster:
        cluster.kill("v1")
        try:
            mounted = space.mounter(cluster, disk_mib) if disk_mib else lambda node: []
            start_all(cluster, lambda node: mounted(node) if node.name in VOTERS[1:] else [])
            make_leader(cluster, "v1")
            yield cluster
        finally:
            for name in filter(cluster.pid, cluster.config["names"]):
                cluster.kill(name)


def metric(cluster, name, series):
    return cluster.scrape(name).sum(series)


def behind(cluster, name, other="v1"):
    return metric(cluster, other, "coppice_applied_index") - metric(cluster, name, "coppice_applied_index")


def put(cluster, name, count, size=64):
    done = subprocess.run([harness.LOADGEN, "run", "put", f"--target={cluster.node(name).client}", "--keys=100",
                           f"--value-size={size}", f"--operations={count}", "--timeout=60s", "--connections=2",
                           f"--streams={200 if size < 1000 else 4}", "--quiet"],
                          capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr + done.stdout


def compact(cluster, name):
    address = cluster.node(name).client
    etcdctl(address, "compaction", str(etcdctl.json(address, "put", "k", "v")["header"]["revision"]))


def successor_keeps_up(cluster):
    # Of two voters with the whole log, the one with the lower ID would be chosen.
    slow, current = sorted(VOTERS[1:], key=lambda name: etcdctl.json(cluster.node(name).client, "get", "k")
                           ["header"]["member_id"])
    arm(cluster, slow, SLOW)
    eventually(lambda: put(cluster, "v1", 5000) or behind(cluster, slow) > 10000)
    before = metric(cluster, slow, "coppice_applied_index")
    eventually(lambda: metric(cluster, slow, "coppice_applied_index") > before + 1024)
    term = harness.raft_term(cluster)
    cluster.stop(["v1"])
    assert harness.leader(cluster) == current
    assert harness.raft_term(cluster) == term + 1, "the slow voter led in between"
    etcdctl(cluster.node(current).client, "put", "k", "v")


def slow_leader_hands_over(cluster):
    arm(cluster, "v1", SLOW)
    eventually(lambda: put(cluster, "v2", 400) or harness.leader(cluster) != "v1", 30)
    assert "ms to be applied" in cluster.log_text("v1") and HAND_OVER in cluster.log_text("v1")


def equally_slow_voters_keep_their_leader(cluster):
    term = harness.raft_term(cluster)
    for name in reversed(VOTERS):
        arm(cluster, name, SLOW)
    eventually(lambda: put(cluster, "v1", 400) or "ms to be applied" in cluster.log_text("v1"), 30)
    put(cluster, "v1", 400)
    assert harness.raft_term(cluster) == term


def log_is_bounded(cluster):
    """10 MB of keys are overwritten 60 times."""
    def snapshots():
        return metric(cluster, "v2", "coppice_snapshots_installed_total")

    def log_is_short():
        usual = max(metric(cluster, "v3", "coppice_log_bytes"), 128 * MIB)
        return metric(cluster, "v2", "coppice_log_bytes") <= usual + 128 * MIB

    arm(cluster, "v2", SLOW)
    for _ in range(12):
        before = snapshots()
        put(cluster, "v1", 500, 100000)
        compact(cluster, "v1")
        if not log_is_short():  # It grows at the writer's pace while the slow voter installs a snapshot.
            eventually(lambda: snapshots() > before and log_is_short())
    etcdctl(cluster.node("l1").client, "get", "k", "--command-timeout=30s")
    arm(cluster, "v2", "")
    eventually(lambda: behind(cluster, "v2") <= 0, 60)
    assert snapshots() >= 1
    hashes = {etcdctl.json(cluster.node(name).client, "endpoint", "hashkv")[0]["HashKV"]["hash"] for name in VOTERS}
    assert len(hashes) == 1


def outrun(cluster):
    """v2 applies slowly while 10 MB of keys are overwritten, until the leader has truncated its log."""
    arm(cluster, "v2", "worker.apply delay=1000")
    for _ in range(8):
        put(cluster, "v1", 500, 100000)
        compact(cluster, "v1")


def slow_voter_replaces_a_dead_one(cluster):
    outrun(cluster)
    cluster.kill("v3")
    etcdctl(cluster.node("v1").client, "put", "k", "v")
    # The leader may be v2 for a moment, but must not stay so.
    cluster.kill("v1")
    cluster.start("v1")
    eventually(lambda: etcdctl.run(cluster.node("v1").client, "put", "k", "v", "--command-timeout=2s").returncode == 0)


def stalled_voter_makes_a_quorum(cluster):
    arm(cluster, "v2", "worker.apply delay=10000")
    put(cluster, "v1", 1000, 100000)
    cluster.kill("v3")
    etcdctl(cluster.node("v1").client, "put", "k", "v")
    assert behind(cluster, "v2") > 0, "the put waited for the backlog"


def slow_voters_delay_no_write(cluster):
    for name in VOTERS[1:]:
        arm(cluster, name, SLOW)
    for _ in range(3):
        put(cluster, "v1", 400, 100000)
        compact(cluster, "v1")
    eventually(lambda: all(metric(cluster, name, "coppice_snapshots_installed_total") for name in VOTERS[1:]))


def fill(cluster, mib):
    for part in range(mib):
        space.put_many(cluster, "v1", [f"a/{part}/{key}" for key in range(4)], MIB // 4)


def slow_down(cluster, *names):
    for name in names:
        eventually(lambda: behind(cluster, name) <= 0)
        arm(cluster, name, "apply.before delay=1000")


def overwrite(cluster, mib):
    """Leaves the store as large as it was. No put may fail."""
    for _ in range(mib // 20):
        put(cluster, "v1", 200, 100000)
        compact(cluster, "v1")


def assert_undisturbed(cluster, term, names):
    etcdctl(cluster.node("v1").client, "put", "k", "v", "--command-timeout=30s")
    assert etcdctl.json(cluster.node("v1").client, "get", "k")["header"]["raft_term"] == term
    for name in names:
        assert "suspended until there is disk space" not in cluster.log_text(name)


def full_follower_answers_heartbeats(cluster):
    """Its disk has no space for a snapshot either, so writes wait for it."""
    term = harness.raft_term(cluster)
    fill(cluster, 40)
    slow_down(cluster, "v3")
    space.fill(cluster, "v3", 70)
    overwrite(cluster, 60)
    cluster.kill("v2")
    for _ in range(20):
        etcdctl(cluster.node("v1").client, "get", "k")
    eventually(lambda: "its snapshot needs about" in cluster.log_text("v3"), 30)
    space.unfill(cluster, "v3")
    assert_undisturbed(cluster, term, ["v3"])


def modest_disk_makes_a_quorum(cluster, dies_first):
    term = harness.raft_term(cluster)
    fill(cluster, 75)
    slow_down(cluster, "v3")
    if not dies_first:
        overwrite(cluster, 280)
    cluster.kill("v2")
    overwrite(cluster, 280 if dies_first else 20)
    assert_undisturbed(cluster, term, ["v3"])
    assert "installed a snapshot" in cluster.log_text("v3")
    assert "raising the NOSPACE alarm" not in cluster.log_text("v1")


def modest_disks_keep_the_leader(cluster):
    term = harness.raft_term(cluster)
    fill(cluster, 75)
    slow_down(cluster, "v2", "v3")
    overwrite(cluster, 400)
    assert_undisturbed(cluster, term, VOTERS[1:])


def followers_reopen_in_turn(cluster):
    """A second index does not fit in their memory."""
    def events():
        lines = [(json.loads(line)["ts"], "closes its connections" in line, name) for name in VOTERS[1:]
                 for line in cluster.log_text(name).splitlines() if re.search("closes its connections|leader is", line)]
        return [(closes, name) for _, closes, name in sorted(lines)]

    def write():
        space.put_many(cluster, "v1", [f"b/{key}" for key in range(4)], MIB // 4)
        space.request(cluster, "v1", "kv/compaction", {"revision": space.put(cluster, "v1")})
        return {(True, "v2"), (True, "v3")} <= set(events())

    term = harness.raft_term(cluster)
    while metric(cluster, "v1", "coppice_index_bytes") < 28 * MIB:
        space.grow_index(cluster, "v1", 1)
    slow_down(cluster, "v2", "v3")
    eventually(write, 120, 0)
    assert_undisturbed(cluster, term, VOTERS[1:])
    closed = set()
    for closes, name in events():
        closed = closed | {name} if closes else closed - {name}
        assert len(closed) <= 1, events()


def restart_leaves_the_backlog_on_disk(cluster):
    arm(cluster, "v2", "worker.apply delay=60000")
    for _ in range(8):
        put(cluster, "v1", 500, 100000)
        compact(cluster, "v1")
    eventually(lambda: metric(cluster, "v2", "coppice_log_bytes") > 380 * MIB)
    cluster.kill("v2")
    cluster.start("v2")
    cluster.wait_ready(["v2"])
    eventually(lambda: behind(cluster, "v2") <= 0, 60)
    status = pathlib.Path(f"/proc/{cluster.pid('v2')}/status").read_text(encoding="utf-8")
    assert int(re.search(r"VmHWM:\s*(\d+)", status).group(1)) < 256 << 10, status


def hand_overs_back_off(cluster):
    """Leading is what makes a voter slow, and the followers are a little slow too."""
    seen = {name: [] for name in VOTERS}  # when each voter handed over
    earlier = {name: cluster.log_text(name).count(HAND_OVER) for name in VOTERS}
    leader, writer, end = None, None, time.monotonic() + 40
    try:
        while time.monotonic() < end:
            if (current := harness.leader(cluster)) != leader:
                leader = current
                for name in VOTERS:
                    arm(cluster, name, f"worker.apply delay={1500 if name == leader else 230}")
            if not writer or writer.poll() is not None:
                writer = etcdctl.start(cluster.node(leader).client, "put", "k", "v", stdout=subprocess.DEVNULL,
                                       stderr=subprocess.DEVNULL)
            for name in VOTERS:
                if cluster.log_text(name).count(HAND_OVER) > earlier[name] + len(seen[name]):
                    seen[name].append(time.monotonic())
            time.sleep(0.1)
    finally:
        if writer:
            writer.kill()
            writer.wait()
    assert sum(map(len, seen.values())) >= 3, seen
    for times in seen.values():
        for count, (before, after) in enumerate(zip(times, times[1:])):
            assert after - before > 5 * 2**count - 2, f"the pauses must be 5, 10 and 20 s: {seen}"


def main():
    results = harness.Results()

    def case(name, function, *flags, **options):
        results.case(name, harness.with_stable_leader, lambda: running(*flags, **options), function)

    small = "--memory-limit=256MiB"
    if sys.argv[1:] == ["long"]:
        case("a slow follower's log is bounded, and a snapshot follows", log_is_bounded, small, learners=1)
        case("two slow followers skip ahead, and fail no write", slow_voters_delay_no_write, small)
        case("a follower that the leader's log has passed makes a quorum", slow_voter_replaces_a_dead_one,
             "--memory-limit=1GiB")
        case("a slow follower with the advised disk makes a quorum",
             lambda cluster: modest_disk_makes_a_quorum(cluster, False), small, disk_mib=480)
        case("it does so if the other follower dies first",
             lambda cluster: modest_disk_makes_a_quorum(cluster, True), small, disk_mib=480)
        case("two slow followers with the advised disks keep their leader", modest_disks_keep_the_leader, small,
             disk_mib=480)
        case("followers without memory for a second index reopen in turn", followers_reopen_in_turn, space.SMALL,
             disk_mib=320)
        case("a restart leaves the backlog on disk", restart_leaves_the_backlog_on_disk, small)
        case("hand-overs back off while leading makes each voter slow", hand_overs_back_off, "--election-timeout=500",
             "--heartbeat-interval=50")
        case("equally slow voters keep their leader", equally_slow_voters_keep_their_leader)
    else:
        case("a leader that stops hands over to the voter that keeps up", successor_keeps_up)
        case("a slow leader hands over", slow_leader_hands_over)
        case("a voter that applies nothing makes a quorum when the other dies", stalled_voter_makes_a_quorum, small)
        case("a follower that takes no entries answers heartbeats", full_follower_answers_heartbeats, small,
             disk_mib=480)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
