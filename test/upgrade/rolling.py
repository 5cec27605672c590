#!/usr/bin/env python3
"""Rolling upgrades from earlier releases, and rollbacks, under a load whose history is checked.

The releases are built from this repository's git history into build/releases/COMMIT, once. Programs that are
already in that directory are used as they are. With commits as arguments, only those releases are tested.
--list prints the commits.
"""

import concurrent.futures
import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time

from harness import BIN_DIR, COPPICECTL, LOADGEN, ROOT, Results, coppice, eventually
from support import recovery, snapshots
from support.load import forwarded
from support.releases import (add_unix_member, ctl, downgrade, grant, leased_read, make_leader, overview, post,
                              read_lease, stamps, try_ctl, try_read_lease)

CURRENT = "0.16"
ORDER = ["v1", "v2", "v3", "l1", "p1", "p2"]


def build(commit, *tools):
    programs = os.path.join(ROOT, "build", "releases", commit)
    if os.path.isdir(programs):
        return programs
    with tempfile.TemporaryDirectory() as source:
        archive = subprocess.run(["git", "-C", ROOT, "archive", commit], capture_output=True)
        assert archive.returncode == 0, f"commit {commit} is missing: run `git fetch --unshallow`"
        subprocess.run(["tar", "-x", "-C", source], input=archive.stdout, check=True)
        # Some releases add -O1 to single targets. clang's override removes it, to compile them faster.
        environment = dict(os.environ, CCC_OVERRIDE_OPTIONS="#O0", CCACHE_DISABLE="1")
        for command in (["cmake", "--preset", "release", "-DCMAKE_CXX_COMPILER=clang++-14",
                         "-DCMAKE_CXX_FLAGS_RELEASE=-O0 -DNDEBUG -w"],
                        ["ninja", "-C", "build", "coppice-voter", "coppice-learner", "coppice-proxy", *tools]):
            subprocess.run(command, cwd=source, env=environment, stdout=sys.stderr, check=True)
        shutil.copytree(os.path.join(source, "build", "bin"), programs)
    return programs


def checked_run(cluster, watchers):
    """Three seconds of puts, reads of each consistency and watches through the proxies."""
    with tempfile.NamedTemporaryFile(dir=cluster.folder) as record:
        run = ["run", "mixed", "--target", cluster.endpoints("proxy"), "--record", record.name, "--quiet",
               "--prefix", os.path.basename(record.name) + "/", "--keys", "50", "--read-ratio", "0.9",
               "--consistency", "linearizable,bounded,serializable", "--sessions", "0.5", "--rate", "300",
               "--connections", "4", "--streams", "4", "--watchers", str(watchers), "--watch-streams", "2",
               "--watch-connections", "2", "--duration", "3s", "--warmup", "0s", "--timeout", "10s"]
        for words in (run, ["check", record.name]):
            done = subprocess.run([LOADGEN, *words], capture_output=True, text=True, timeout=120)
            assert done.returncode == 0, done.stdout + done.stderr
        assert sum(b'"op":"put"' in line and b'"outcome":"ok"' in line for line in record) >= 10


@contextlib.contextmanager
def under_load(cluster, watchers):
    stopping = threading.Event()

    def load():
        while not stopping.is_set():
            checked_run(cluster, watchers)

    def revision():
        return ctl(cluster, "v1", "get", "k")["header"]["revision"]

    before = revision()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running = pool.submit(load)
        try:
            eventually(lambda: running.done() or revision() > before + 10, 60)
            yield
        finally:
            stopping.set()
        running.result()


def replace(cluster, name, programs, watchers=2):
    with under_load(cluster, watchers):
        assert not cluster.stop([name]), f"{name} did not stop"
        cluster.bin_dir = programs
        cluster.start(name)
        cluster.wait_ready(ORDER, 60)


@contextlib.contextmanager
def cluster_of(programs):
    with coppice(3, 1, 2, started=["p1"], ready=False) as cluster:
        cluster.kill("p1")
        cluster.bin_dir = programs
        for name in ORDER:
            cluster.start(name)
        cluster.wait_ready(ORDER, 60)
        ctl(cluster, "p1", "put", "first", "kept")
        yield cluster


def check_replicas_agree(cluster):
    served = [ctl(cluster, name, "get", "", "--prefix")["kvs"] for name in ORDER]
    assert all(keys == served[0] for keys in served)
    assert ctl(cluster, "p1", "get", "first")["count"] == 1


def wait_for_leases_to_expire(cluster):
    eventually(lambda: "kvs" not in ctl(cluster, "p1", "get", "leased/", "--prefix"), 60)


def roll_with_leases(cluster, names, programs):
    """Each step starts with a lease, which must expire whichever release leads afterwards."""
    for name in names:
        ctl(cluster, "p1", "put", "leased/" + name, "x", "--lease", grant(cluster, "p1", 5))
        replace(cluster, name, programs)
    wait_for_leases_to_expire(cluster)
    check_replicas_agree(cluster)


def wait_for_version(cluster, version):
    eventually(lambda: all(overview(cluster, name)["cluster_version"] == version for name in ORDER[:4]), 60)


def check_auth_shuts_out_a_proxy_of(old, cluster):
    for words in (["role", "add", "root"], ["user", "add", "root:pw"], ["user", "grant-role", "root", "root"]):
        ctl(cluster, "p1", *words)
    cluster.stop(["p2"])
    cluster.bin_dir = old
    cluster.start("p2")
    cluster.wait_ready(["p2"], 60)
    eventually(lambda: any(node["version"] == "0.2" for node in overview(cluster, "v1")["nodes"]), 60)
    refusal = try_ctl(cluster, "p1", "auth", "enable").stderr
    assert "would cut off proxy p2: upgrade to release 0.3" in refusal, refusal
    cluster.stop(["p2"])
    eventually(lambda: try_ctl(cluster, "p1", "auth", "enable").returncode == 0, 60)
    cluster.start("p2")
    eventually(lambda: "upgrade the older one" in cluster.log_text("p2"), 60)
    eventually(lambda: any("audit: refused proxy" in cluster.log_text(name) for name in ORDER[:4]), 60)
    assert try_ctl(cluster, "p2", "get", "first", "--consistency=s", "--command-timeout=2s").returncode != 0
    assert ctl(cluster, "p1", "--user=root:pw", "get", "first")["count"] == 1


def check_stores_are_refused(old, cluster, message):
    cluster.bin_dir = old
    for name in ("v1", "l1"):
        cluster.stop([name])
        cluster.start(name)
        eventually(lambda: cluster.pid(name) is None, 60)
        assert message in cluster.last_lines(name), cluster.last_lines(name)


def versions_at(cluster, name):
    return {node["name"]: node["version"] for node in overview(cluster, name)["nodes"]}


def upgrade_with_read_leases_refused(cluster):
    replace(cluster, "p1", BIN_DIR)
    assert leased_read(cluster, "p1", "first") == ("linearizable", "kept"), "all backends are old"
    eventually(lambda: "does not have read leases" in try_read_lease(cluster, "p1", "add", "first").stderr, 60)
    roll_with_leases(cluster, ["l1"], BIN_DIR)
    assert leased_read(cluster, "l1", "first") == ("linearizable", "kept"), "all voters are old"
    roll_with_leases(cluster, ["v1", "v2"], BIN_DIR)

    def is_refused_by_name():
        make_leader(cluster, "v1")
        done = try_read_lease(cluster, "v1", "add", "first")
        assert done.returncode != 0
        return done.stderr.count("(version") == 2 and all(text in done.stderr for text in (
            "needs cluster version 0.4: upgrade or remove", "voter v3 (version 0.3)", "proxy p2 (version 0.3)"))
    eventually(is_refused_by_name, 60)
    roll_with_leases(cluster, ["v3", "p2"], BIN_DIR)
    wait_for_version(cluster, CURRENT)


def roll_back_to_0_3(old, cluster):
    assert downgrade(cluster, "ENABLE", "0.3") == "0.3"
    roll_with_leases(cluster, ["p2", "p1", "l1"], old)
    eventually(lambda: post(cluster, "status").get("downgradeInfo") == {"enabled": True, "targetVersion": "0.3.0"}, 60)
    replace(cluster, "v3", old)
    eventually(lambda: post(cluster, "status").get("downgradeInfo") == {}, 60)
    make_leader(cluster, "v3")  # an old leader writes the version record, with newer nodes in it
    eventually(lambda: versions_at(cluster, "v3") == dict.fromkeys(ORDER, "0.3") | {"v1": CURRENT, "v2": CURRENT}, 60)
    wait_for_version(cluster, "0.3")
    roll_with_leases(cluster, ["v2", "v1"], old)
    eventually(lambda: versions_at(cluster, "v1") == dict.fromkeys(ORDER, "0.3"), 60)


def check_backup_restores_with(old, backup):
    with coppice(1, ready=False) as cluster:
        cluster.kill("v1")
        shutil.rmtree(os.path.join(cluster.folder, "v1"))
        cluster.bin_dir = old
        cluster.restore("v1", backup)
        cluster.start("v1")
        cluster.wait_ready(["v1"], 60)
        assert ctl(cluster, "v1", "get", "first")["count"] == 1


def elect_each_voter(cluster):
    for name in ORDER[:3]:
        make_leader(cluster, name)


def between_elections(commit, version):
    """A release before 0.14 neither draws nor records term IDs, so each node ends up with other gaps in its list."""
    old = build(commit, "coppicectl")
    with cluster_of(old) as cluster:
        for programs, order in ((BIN_DIR, ORDER), (old, ORDER[::-1]), (BIN_DIR, ORDER[::-1])):
            if programs == old:
                assert downgrade(cluster, "ENABLE", version) == version
            for name in order:
                replace(cluster, name, programs)
                elect_each_voter(cluster)
            wait_for_version(cluster, version if programs == old else CURRENT)
            check_replicas_agree(cluster)
        for text in ("another history", "discards its data", "cancels its watches", "follows the new cluster"):
            assert text not in cluster.log_text(*ORDER), text
        assert not os.path.exists(os.path.join(cluster.folder, "l1", "store.place")), "the learner has another store"
        check_recreation_is_detected(cluster)


def check_recreation_is_detected(cluster):
    cluster.stop(ORDER[:3])
    for name in ORDER[:3]:
        shutil.rmtree(os.path.join(cluster.folder, name))
        cluster.start(name)
    for name in ORDER[3:]:
        eventually(lambda: "was recreated with the same ID" in cluster.log_text(name), 60)


def check_stamps_agree(cluster):
    """Each node lacks other stamps, since each ran the old release for another time."""
    ctl(cluster, "p1", "put", "last", "stamped")
    known = {}
    for name in ORDER[:4]:
        changes = stamps(cluster, name, 2)
        assert not changes[0]["time"] and changes[-1]["time"], name
        for change in changes:
            assert not change["time"] or known.setdefault(change["revision"], change) == change, (name, change)
    times = [known[revision]["time"] for revision in sorted(known)]
    assert times == sorted(times)


def from_format_3(commit, version):
    old = build(commit, "coppicectl")
    with cluster_of(old) as cluster:
        read_lease(cluster, "p1", "add", "first")
        roll_with_leases(cluster, ORDER, BIN_DIR)
        wait_for_version(cluster, CURRENT)
        backup = os.path.join(cluster.folder, "backup.db")
        ctl(cluster, "v1", "snapshot", "save", backup)
        assert downgrade(cluster, "ENABLE", version) == version
        roll_with_leases(cluster, ORDER[::-1], old)
        eventually(lambda: versions_at(cluster, "v1") == dict.fromkeys(ORDER, version), 60)
        roll_with_leases(cluster, ORDER[::-1], BIN_DIR)
        wait_for_version(cluster, CURRENT)
        eventually(lambda: leased_read(cluster, "l1", "first") == ("leased", "kept"), 60)
        check_backup_restores_with(old, backup)
        check_stamps_agree(cluster)


def check_unknown_predecessor_delays_the_switch(old):
    """Voters of 0.15 that were added to a forced cluster do not know its predecessor."""
    with coppice(3, 1, 1) as cluster:
        recovery.put(cluster, "p1", "real")
        recovery.follow(cluster, "real")
        lost_at = time.monotonic()
        cluster.stop(ORDER[:3])
        cluster.bin_dir = old
        recovery.add_voters(cluster, recovery.force_elsewhere(cluster, "v1"), ["v2", "v3"])
        for name in ("l1", "p1"):
            recovery.follow(cluster, "forced", [name])
            assert time.monotonic() - lost_at > 55
        assert "stop i" not in cluster.log_text("l1", "p1")


def check_predecessor_survives_upgrade_and_rollback(old):
    with coppice(3, bin_dir=old) as cluster:
        cluster.stop(ORDER[:3])
        survivor = recovery.force_elsewhere(cluster, "v1")
        added = [cluster.add("v"), cluster.add("v")]
        recovery.add_voters(cluster, survivor, added)

        def restart(programs):
            cluster.stop(added)
            cluster.bin_dir = programs
            recovery.start(cluster, added)
            recovery.put(cluster, added[0], "forced")

        restart(BIN_DIR)  # the survivor is never upgraded
        make_leader(cluster, added[0])
        recovery.retire(cluster, survivor, added[0])
        restart(old)
        restart(BIN_DIR)
        tier = [cluster.add(kind) for kind in "lp"]
        recovery.start(cluster, tier, recovery.upstream(*(cluster.node(name).peer for name in ["v2", "v3", *added])))
        recovery.follow(cluster, "forced", tier)
        cluster.stop(added)
        cluster.bin_dir = old
        recovery.start(cluster, ["v2", "v3"])
        for name in tier:
            eventually(lambda: "was abandoned with --force-new-cluster" in cluster.log_text(name), 60)


def check_old_leader_is_not_asked_for_times(old):
    """With authentication, a node of 0.15 denies permission for a relayed call that it does not know."""
    with coppice(3, bin_dir=old) as cluster:
        cluster.stop(["v3"])
        cluster.bin_dir = BIN_DIR
        cluster.start("v3")
        cluster.wait_ready(ORDER[:3], 60)
        make_leader(cluster, "v1")
        eventually(lambda: versions_at(cluster, "v3") == {"v1": "0.15", "v2": "0.15", "v3": CURRENT}, 60)
        for command in ("user add root:pw", "role add root", "user grant-role root root", "auth enable"):
            ctl(cluster, "v3", *command.split())
        done = try_ctl(cluster, "v3", "get", "first", "--as-of=now", "--user=root:pw", program=COPPICECTL)
        assert "the server has no stamps" in done.stderr, done.stderr
        assert "audit: refused" not in cluster.log_text(*ORDER[:3])


def from_e38b4941():
    from_format_3("e38b4941", "0.15")
    old = build("e38b4941", "coppicectl")
    check_old_leader_is_not_asked_for_times(old)
    check_unknown_predecessor_delays_the_switch(old)
    check_predecessor_survives_upgrade_and_rollback(old)


def from_fc24daec():
    snapshots.check_transfers_with(build("fc24daec", "coppicectl"), "rows")
    from_format_3("fc24daec", "0.14")
    between_elections("fc24daec", "0.14")


def from_59a3ce5():
    old = build("59a3ce5", "coppicectl")
    with cluster_of(old) as cluster:
        upgrade_with_read_leases_refused(cluster)
        roll_back_to_0_3(old, cluster)
        roll_with_leases(cluster, ORDER, BIN_DIR)
        wait_for_version(cluster, CURRENT)
        read_lease(cluster, "p1", "add", "first")
        eventually(lambda: leased_read(cluster, "l1", "first") == ("leased", "kept"), 60)
        check_replicas_agree(cluster)
        backup = os.path.join(cluster.folder, "backup.db")
        ctl(cluster, "v1", "snapshot", "save", backup)
        check_backup_restores_with(old, backup)
        check_stores_are_refused(old, cluster, "format 3 is not one that this release reads (1 to 2)")


def from_db6f48a():
    old = build("db6f48a")
    with cluster_of(old) as cluster:
        roll_with_leases(cluster, ORDER[:-1], BIN_DIR)
        refusal = add_unix_member(cluster).stderr
        assert "needs cluster version 0.3: upgrade or remove proxy p2 (version 0.2)" in refusal, refusal
        refusal = try_ctl(cluster, "p1", "user", "add", "root:pw").stderr
        assert "needs cluster version 0.3: upgrade or remove proxy p2 (version 0.2)" in refusal, refusal
        replace(cluster, "p2", BIN_DIR)
        wait_for_version(cluster, CURRENT)
        assert downgrade(cluster, "ENABLE", "0.2") == "0.2"
        roll_with_leases(cluster, ORDER[::-1], old)
        roll_with_leases(cluster, ORDER[::-1], BIN_DIR)
        wait_for_version(cluster, CURRENT)
        eventually(lambda: add_unix_member(cluster).returncode == 0, 60)
        check_replicas_agree(cluster)
        check_auth_shuts_out_a_proxy_of(old, cluster)
        check_stores_are_refused(old, cluster, "format 2 is not the one this release reads")


def from_a464c51():
    old = build("a464c51")
    with cluster_of(old) as cluster:
        for name in ORDER[:3]:
            replace(cluster, name, BIN_DIR)
        refusal = try_ctl(cluster, "v1", "lease", "grant", "60").stderr
        for node in ("learner l1", "proxy p1", "proxy p2"):
            assert f"{node} (version 0.1)" in refusal, refusal
        replace(cluster, "l1", BIN_DIR)
        # No watch may resume at a proxy of a464c51: its headers run ahead of the events, which the checker rejects.
        replace(cluster, "p1", old, watchers=0)  # it can find the learner only through the registry
        before = forwarded(cluster, "l1")
        eventually(lambda: ctl(cluster, "p1", "get", "first") and forwarded(cluster, "l1") > before, 60)
        replace(cluster, "p1", BIN_DIR, watchers=0)
        replace(cluster, "p2", BIN_DIR)
        wait_for_version(cluster, CURRENT)
        roll_with_leases(cluster, ["v1"], BIN_DIR)


def main():
    cases = {"e38b4941": ("upgrades in either order and rolls back, also after --force-new-cluster", from_e38b4941),
             "fc24daec": ("upgrades in either order and rolls back, also between elections", from_fc24daec),
             "4c45e3b1": ("upgrades, rolls back and upgrades again between elections",
                          lambda: between_elections("4c45e3b1", "0.13")),
             "e46c1b23": ("upgrades in either order and rolls back", lambda: from_format_3("e46c1b23", "0.13")),
             "7818b73e": ("upgrades in either order and rolls back", lambda: from_format_3("7818b73e", "0.13")),
             "94745eac": ("upgrades in either order and rolls back", lambda: from_format_3("94745eac", "0.12")),
             "45f74892": ("upgrades in either order and rolls back", lambda: from_format_3("45f74892", "0.11")),
             "ef72fa8f": ("upgrades in either order and rolls back", lambda: from_format_3("ef72fa8f", "0.10")),
             "29554f29": ("upgrades in either order and rolls back", lambda: from_format_3("29554f29", "0.9")),
             "ef3b59c2": ("upgrades in either order and rolls back", lambda: from_format_3("ef3b59c2", "0.8")),
             "183ecd95": ("upgrades in either order and rolls back", lambda: from_format_3("183ecd95", "0.7")),
             "9953745": ("upgrades in either order and rolls back", lambda: from_format_3("9953745", "0.6")),
             "b9f1f51": ("upgrades in either order and rolls back", lambda: from_format_3("b9f1f51", "0.5")),
             "d170639": ("upgrades in either order and rolls back", lambda: from_format_3("d170639", "0.4")),
             "59a3ce5": ("upgrades and rolls back until read leases are used", from_59a3ce5),
             "db6f48a": ("upgrades and rolls back until a new feature is used", from_db6f48a),
             "a464c51": ("upgrades, and leases wait for its last node", from_a464c51)}
    if sys.argv[1:] == ["--list"]:
        print(*cases, sep="\n")
        return 0
    if not set(sys.argv[1:]) <= set(cases):
        sys.exit(f"usage: rolling.py --list | [{'|'.join(cases)}]...")
    results = Results()
    for commit in sys.argv[1:] or cases:
        name, case = cases[commit]
        results.case(f"{commit} {name}", case)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
