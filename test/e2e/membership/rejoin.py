#!/usr/bin/env python3
"""With --rejoin, a voter that has lost its volume replaces its member without an operator.

The leader's minute of waiting is not configurable, so this suite mostly sleeps. Three clusters share that minute.
"""

import contextlib
import itertools
import json
import os
import shutil
import sys
import tempfile
import threading
import time
from pathlib import Path

import harness
from harness import etcdctl, eventually

SILENCE_S = 60
PATIENCE_S = 300  # An election restarts the minute.


def try_ctl(cluster, names, *words):
    endpoints = ",".join(cluster.node(name).client for name in names)
    return etcdctl.run(endpoints, "--user=root:pw", "--dial-timeout=10s", *words)


def ctl(cluster, names, *words):
    """Repeats an idempotent command until it succeeds."""
    return eventually(lambda: (done := try_ctl(cluster, names, *words)).returncode == 0 and done, 60, 0.2).stdout


def member_ids(cluster, name):
    members = json.loads(ctl(cluster, [name], "member", "list", "-w", "json"))["members"]
    assert len(members) == 3, members
    return {member["name"]: member["ID"] for member in members}


def await_log(cluster, name, text):
    eventually(lambda: text in cluster.log_text(name), 60)


def others(name):
    return sorted({"v1", "v2", "v3"} - {name})


def swap_volume(cluster, name, keep_as=None, use=None):
    """Restarts the voter with an empty log file, and with the directory `use` or an empty one."""
    if cluster.pid(name):
        cluster.kill(name)
    volume = Path(cluster.folder, name)
    if keep_as:
        volume.rename(volume.with_name(keep_as))
    else:
        shutil.rmtree(volume)
    if use:
        volume.with_name(use).rename(volume)
    Path(cluster.log_path(name)).write_text("")
    cluster.start(name)


def assert_waits(cluster, name, reason):
    await_log(cluster, name, reason)
    eventually(lambda: harness.http_get(cluster.node(name).metrics, "/livez")[0] == 200)
    assert cluster.not_ready(name).startswith("/readyz says 503")


@contextlib.contextmanager
def writing(cluster, names):
    """Yields the set of acknowledged keys, which grows meanwhile."""
    written, done = set(), threading.Event()

    def write():
        for number in itertools.takewhile(lambda _: not done.wait(0.5), itertools.count()):
            if try_ctl(cluster, names, "put", f"k/{number}", "v").returncode == 0:
                written.add(f"k/{number}")
    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield written
    finally:
        done.set()
        writer.join()


def await_new_member(cluster, name, before):
    cluster.wait_ready([name], PATIENCE_S)
    eventually(lambda: f"voter {name} has caught up and votes" in cluster.log_text(*others(name)))
    after = member_ids(cluster, name)
    assert [each for each in before if before[each] != after[each]] == [name], (before, after)
    assert f"replaced member {before[name]:x} with {after[name]:x}" in cluster.log_text(*others(name))
    assert sum(cluster.scrape(node.name, required=False).count("coppice_member_replacements_total")
               for node in cluster.nodes("voter")) == 1


def start_from_an_older_copy(cluster):
    """Returns a follower that has found its directory outdated, and was restarted as a supervisor would."""
    for _ in range(5):  # After an election, the follower just catches up.
        name = harness.follower(cluster)
        cluster.kill(name)
        shutil.copytree(Path(cluster.folder, name), Path(cluster.folder, "copy"))
        cluster.start(name)
        ctl(cluster, [name], "put", "after", "the copy")
        ctl(cluster, [name], "get", "after")
        swap_volume(cluster, name, use="copy")
        eventually(lambda: cluster.pid(name) is None or cluster.not_ready(name) is None)
        if cluster.pid(name) is None:
            cluster.start(name)
            return name
    raise AssertionError("the older copy was never detected")


def rejoins(cluster, flags):
    ctl(cluster, ["v1"], "put", "first", "1")
    assert try_ctl(cluster, ["v1"], "user", "add", "root:pw").returncode == 0
    ctl(cluster, ["v1"], "auth", "enable")
    backup = os.path.join(cluster.folder, "backup.db")
    ctl(cluster, ["v1"], "snapshot", "save", backup)
    # A restored cluster's ID does not follow from the flags, so none of its voters refuses the first start.
    with harness.coppice(3, extra=flags, backup=backup) as restored, harness.coppice(3, extra=flags) as copied:
        before_copied, outdated = member_ids(copied, "v1"), start_from_an_older_copy(copied)
        lost, before, before_restored = harness.leader(cluster), member_ids(cluster, "v1"), member_ids(restored, "v1")
        with writing(cluster, others(lost)) as written:
            lost_at = time.monotonic()
            swap_volume(cluster, lost, keep_as="old")
            swap_volume(restored, "v2")
            assert_waits(cluster, lost, f"silent for {SILENCE_S} s")
            cluster.kill(lost)
            cluster.start(lost)
            await_new_member(cluster, lost, before)
            assert time.monotonic() - lost_at > SILENCE_S - 1
        await_new_member(restored, "v2", before_restored)
        assert ctl(restored, ["v2"], "get", "first") == "first\n1\n"
        await_new_member(copied, outdated, before_copied)
        assert ctl(copied, [outdated], "get", "after") == "after\nthe copy\n"
    assert written and written <= set(ctl(cluster, [lost], "get", "--prefix", "--keys-only", "k/").split())

    swap_volume(cluster, lost, keep_as="new", use="old")
    eventually(lambda: cluster.pid(lost) is None)
    assert "this voter was removed from the cluster" in cluster.log_text(lost)
    swap_volume(cluster, lost, use="new")
    cluster.wait_ready([lost])
    cluster.kill(others(lost)[0])
    ctl(cluster, [lost], "put", "needs", "the new vote")


def nothing_happens_without_a_quorum(flags):
    with harness.coppice(3, extra=flags) as cluster:
        for name in ("v1", "v2"):
            cluster.kill(name)
        for name in ("v1", "v2"):
            swap_volume(cluster, name)
        for name in ("v1", "v2"):
            assert_waits(cluster, name, "waiting for a quorum of the other voters")
        # They remember the cluster, so three empty directories do not found another one.
        cluster.stop(["v1", "v2"])
        swap_volume(cluster, "v3")
        for name in ("v1", "v2"):
            cluster.start(name)
        assert_waits(cluster, "v3", "first start waits until 2 more")


def an_optional_secret_is_not_enough(flags):
    with harness.coppice(3, extra={"voter": flags["voter"] + ["--peer-secret-optional"]}) as cluster:
        swap_volume(cluster, harness.follower(cluster))
        eventually(lambda: "accepts unauthenticated peers" in cluster.log_text("v1", "v2", "v3"))


def main():
    results = harness.Results()
    with tempfile.NamedTemporaryFile("w") as secret:
        print(os.urandom(24).hex(), file=secret, flush=True)
        flags = {"voter": ["--rejoin", f"--peer-secret-file={secret.name}", "--bcrypt-cost=4"]}
        results.case("nothing happens without a quorum", nothing_happens_without_a_quorum, flags)
        results.case("an optional secret is not enough", an_optional_secret_is_not_enough, flags)
        with harness.coppice(3, extra=flags) as cluster:
            results.case("a voter that lost its volume rejoins under writes", rejoins, cluster, flags)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
