#!/usr/bin/env python3
"""Rolling upgrades from the previous release, and rollbacks, under a load whose history is checked.

That release is built from this repository's git history into build/releases/COMMIT, once. Programs that are
already in that directory are used as they are. old_data.py starts the stopped clusters of older releases.
"""

import concurrent.futures
import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
import threading

from harness import BIN_DIR, COPPICECTL, LOADGEN, ROOT, Results, coppice, eventually, leader, with_stable_leader
from cluster import gateway
from cluster.ctl import Tool
from support import attached, failpoints, listeners, quiet, recovery, snapshots
from support.releases import (CURRENT, PREVIOUS, ctl, grant, leased_read, make_leader, overview, read_lease, stamps,
                              wait_for_version)

PREVIOUS_COMMIT = "5b50e5d8"
ORDER = ["v1", "v2", "v3", "l1", "p1", "p2"]
VOTERS, STORES = ORDER[:3], ORDER[:4]


def build(commit):
    programs = os.path.join(ROOT, "build", "releases", commit)
    if os.path.isdir(programs):
        return programs
    with tempfile.TemporaryDirectory() as source:
        archive = subprocess.run(["git", "-C", ROOT, "archive", commit], capture_output=True)
        assert archive.returncode == 0, f"commit {commit} is missing: run `git fetch --unshallow`"
        subprocess.run(["tar", "-x", "-C", source], input=archive.stdout, check=True)
        # clang's override also removes the optimization of single targets, to compile them faster.
        environment = dict(os.environ, CCC_OVERRIDE_OPTIONS="#O0", CCACHE_DISABLE="1")
        for command in (["cmake", "--preset", "release", "-DCMAKE_CXX_COMPILER=clang++-14",
                         "-DCMAKE_CXX_FLAGS_RELEASE=-O0 -DNDEBUG -w"],
                        ["ninja", "-C", "build", "coppice-voter", "coppice-learner", "coppice-proxy", "coppicectl"]):
            subprocess.run(command, cwd=source, env=environment, stdout=sys.stderr, check=True)
        shutil.copytree(os.path.join(source, "build", "bin"), programs)
    return programs


def checked_run(cluster):
    """Three seconds of puts, reads of each consistency and watches through the proxies."""
    login = ["--user", f"root:{cluster.root_password()}"] if cluster.config["auth"] else []
    with tempfile.NamedTemporaryFile(dir=cluster.folder) as record:
        run = ["run", "mixed", "--target", cluster.endpoints("proxy"), "--record", record.name, "--quiet",
               "--prefix", os.path.basename(record.name) + "/", "--keys", "50", "--read-ratio", "0.9",
               "--consistency", "linearizable,bounded,serializable", "--sessions", "0.5", "--rate", "300",
               "--connections", "4", "--streams", "4", "--watchers", "2", "--watch-streams", "2",
               "--watch-connections", "2", "--duration", "3s", "--warmup", "0s", "--timeout", "10s",
               *cluster.client_flags(), *login]
        for words in (run, ["check", record.name]):
            done = subprocess.run([LOADGEN, *words], capture_output=True, text=True, timeout=120)
            assert done.returncode == 0, done.stdout + done.stderr
        assert sum(b'"op":"put"' in line and b'"outcome":"ok"' in line for line in record) >= 10


@contextlib.contextmanager
def under_load(cluster):
    stopping = threading.Event()

    def load():
        while not stopping.is_set():
            checked_run(cluster)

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


def start(cluster, names, programs):
    cluster.bin_dir = programs
    for name in names:
        cluster.start(name)
    cluster.wait_ready(ORDER, 60)


@contextlib.contextmanager
def cluster_of(programs, extra=None, secured=False):
    with coppice(3, 1, 2, extra, tls=secured, auth=secured, bin_dir=programs) as cluster:
        if secured:
            cluster.enable_auth()
        ctl(cluster, "p1", "put", "first", "kept")
        yield cluster


def all_keys(cluster, name):
    return ctl(cluster, name, "get", "", "--prefix")["kvs"]


def check_replicas_agree(cluster):
    served = [all_keys(cluster, name) for name in ORDER]
    assert all(keys == served[0] for keys in served)
    assert ctl(cluster, "p1", "get", "first")["count"] == 1


def roll(cluster, names, programs):
    """Each step starts with a lease, which must expire whichever release leads afterwards."""
    for name in names:
        ctl(cluster, "p1", "put", "leased/" + name, "x", "--lease", grant(cluster, "p1", 5))
        with under_load(cluster):
            assert not cluster.stop([name]), f"{name} did not stop"
            start(cluster, [name], programs)
            if name in VOTERS:  # so that each release leads the other
                make_leader(cluster, name)
    eventually(lambda: "kvs" not in ctl(cluster, "p1", "get", "leased/", "--prefix"), 60)
    check_replicas_agree(cluster)


def upgrade(cluster, order):
    roll(cluster, order[:-1], BIN_DIR)
    versions = dict.fromkeys(order[:-1], CURRENT) | {order[-1]: PREVIOUS}
    for name in STORES:
        eventually(lambda: {node["name"]: node["version"] for node in overview(cluster, name)["nodes"]} == versions, 60)
    wait_for_version(cluster, STORES, PREVIOUS)
    roll(cluster, order[-1:], BIN_DIR)
    wait_for_version(cluster, STORES, CURRENT)


def downgrade_target(cluster):
    status, = ctl(cluster, "v1", "endpoint", "status", program=COPPICECTL)
    return status["Status"].get("downgradeInfo", {}).get("targetVersion")


def roll_back(cluster, old):
    ctl(cluster, "p1", "downgrade", "enable", PREVIOUS, program=COPPICECTL)
    wait_for_version(cluster, STORES, PREVIOUS)
    roll(cluster, ["p2", "p1", "l1"], old)
    assert downgrade_target(cluster) == PREVIOUS + ".0"
    roll(cluster, VOTERS[::-1], old)
    assert not downgrade_target(cluster)


def crash_into(cluster, programs, version):
    """No downgrade is enabled, and the last writes are only in the other release's logs."""
    checked_run(cluster)
    written = all_keys(cluster, "v1")
    for name in ORDER:
        cluster.kill(name)
    start(cluster, ORDER, programs)
    assert all(all_keys(cluster, name) == written for name in ORDER)
    wait_for_version(cluster, STORES, version)
    checked_run(cluster)


def there_and_back(cluster, old, order):
    upgrade(cluster, order)
    crash_into(cluster, old, PREVIOUS)
    crash_into(cluster, BIN_DIR, CURRENT)
    roll_back(cluster, old)
    for text in ("another history", "discards its data", "cancels its watches", "follows the new cluster"):
        assert text not in cluster.log_text(*ORDER), text


def a_plain_cluster_upgrades_crashes_and_rolls_back(old):
    with cluster_of(old) as cluster:
        read_lease(cluster, "p1", "add", "first")
        there_and_back(cluster, old, ORDER)
        eventually(lambda: leased_read(cluster, "l1", "first") == ("leased", "kept"), 60)
        changes = [stamps(cluster, name, 2) for name in STORES]
        assert changes[0][0]["time"] and all(each == changes[0] for each in changes)


def so_does_one_with_tls_and_authentication_in_reverse_order(old):
    with cluster_of(old, secured=True) as cluster:
        for command in ("user add reader:secret", "role add first", "role grant-permission first read first",
                        "user grant-role reader first"):
            ctl(cluster, "p1", *command.split())
        roll(cluster, ["p2", "v2"], BIN_DIR)
        check_rights(cluster)
        there_and_back(cluster, old, ORDER[::-1])
        check_rights(cluster)


def check_rights(cluster):
    """Every node learns of a revocation and of a grant, whichever release sends it the rules."""
    def may_read(name):
        done = reader.run(cluster.node(name).client, "get", "first")
        assert done.returncode == 0 or "permission denied" in done.stderr, done.stderr
        return done.returncode == 0

    reader = Tool(COPPICECTL, [*cluster.client_flags(), "--user=reader:secret"])
    for change in ("revoke-role", "grant-role"):
        ctl(cluster, "p1", "user", change, "reader", "first")
        assert [may_read(name) for name in ORDER] == [change == "grant-role"] * len(ORDER), change


def so_does_an_attached_one(old):
    with coppice(bin_dir=old) as source:  # in place of an etcd
        with cluster_of(old, {"voter": attached.flags(source.endpoints("voter"))}) as cluster:
            there_and_back(cluster, old, ORDER)
            assert attached.status(cluster)["mode"] == "following"
            assert all_keys(cluster, "l1") == all_keys(source, "v1")


def a_downgrade_to_an_older_release_ends_with_the_upgrade(old):
    with cluster_of(old) as cluster:
        ctl(cluster, "p1", "downgrade", "enable", "0.16", program=COPPICECTL)
        wait_for_version(cluster, STORES, "0.16")
        upgrade(cluster, ORDER)
        assert not downgrade_target(cluster)


def zones_and_namespaces_reach_both_releases(old):
    def restart(names, programs):
        for name in names:
            cluster.stop([name])
            start(cluster, [name], programs)
            if name in VOTERS:
                make_leader(cluster, name)
            check(0)
            check(-1)

    def check(namespace):
        both = {own[namespace] for own in urls.values()}
        eventually(lambda: all(listeners.listed_at(address) == both for address in both), 60)
        eventually(lambda: all(gateway.request(address, "/v3/lease/leases", {}).status == 200 for address in both), 60)
        for name in STORES:
            eventually(lambda: {node["name"]: node.get("zone") for node in overview(cluster, name)["nodes"]}
                       == {each: cluster.node(each).role for each in ORDER}, 60)

    zones = {role: [f"--zone={role}"] for role in ("voter", "learner", "proxy")}
    with coppice(3, 1, 2, zones, started=STORES, bin_dir=old) as cluster:
        urls = listeners.add_namespaces(cluster, 500)
        start(cluster, ORDER, old)
        restart(["p1", "v1", "p2", "l1", "v2", "v3"], BIN_DIR)
        restart(["p1"], BIN_DIR)
        ctl(cluster, "p1", "downgrade", "enable", PREVIOUS, program=COPPICECTL)
        restart(["p2", "l1", "v3", "v2", "v1", "p1"], old)
        cluster.stop(["l1"])
        shutil.rmtree(os.path.join(cluster.folder, "l1"))
        restart(["l1"], old)  # replays what both releases have logged


def a_quiet_watch_resumes_whichever_release_compacted(old):
    def restart(programs):
        cluster.stop(ORDER)
        start(cluster, ORDER, programs)

    def outcomes(prefix, revision):
        return {quiet.outcome(cluster, name, prefix, revision) for name in ("v1", "l1", "p1")}

    with cluster_of(old) as cluster:
        restart(BIN_DIR)
        watched = quiet.put(cluster, "gone/k") + 1
        quiet.compact(cluster)
        assert outcomes("quiet/", watched) == {"served"}
        ctl(cluster, "p1", "downgrade", "enable", PREVIOUS, program=COPPICECTL)
        restart(old)
        quiet.delete(cluster, "gone/k")
        quiet.compact(cluster)
        restart(BIN_DIR)
        for unused in ("unused-1/", "unused-2/"):
            assert outcomes("gone/", watched) == {"compacted"}
            assert outcomes(unused, watched) == {"served"}
            quiet.compact(cluster)


def check_slow_voter(leading, following):
    """The leader gets the health reports of a slow voter of the other release, and so picks another successor."""
    def successors(cluster):  # in the order in which the leader prefers healthy ones
        return sorted(VOTERS[1:], key=lambda name: ctl(cluster, name, "get", "k")["header"]["member_id"])

    @contextlib.contextmanager
    def running():
        flags = {"voter": ["--write-pipeline=always"]}
        with coppice(3, 0, 0, flags, started=["v1"], ready=False, bin_dir=leading) as cluster:
            cluster.kill("v1")
            try:
                failpoints.start_all(cluster)
                slow, _ = successors(cluster)
                cluster.stop([slow])
                cluster.bin_dir = following
                failpoints.start_all(cluster)
                make_leader(cluster, "v1")
                yield cluster
            finally:
                for name in filter(cluster.pid, VOTERS):  # a slow voter is slow to stop
                    cluster.kill(name)

    def check(cluster):
        def applied(name):
            return cluster.scrape(name).sum("coppice_applied_index")

        def falls_behind():
            subprocess.run([LOADGEN, "run", "put", f"--target={cluster.node('v1').client}", "--operations=5000",
                            "--keys=100", "--connections=2", "--streams=200", "--timeout=60s", "--quiet"],
                           stdout=subprocess.DEVNULL, timeout=120, check=True)
            return applied("v1") > applied(slow) + 10000

        slow, current = successors(cluster)
        failpoints.arm(cluster, slow, "worker.apply delay=500")
        eventually(falls_behind, 60)
        before = applied(slow)
        eventually(lambda: applied(slow) > before + 1024, 60)
        cluster.stop(["v1"])
        assert leader(cluster) == current
        assert "malformed Raft message" not in cluster.log_text(*VOTERS)

    with_stable_leader(running, check)


def each_release_leads_a_slow_voter_of_the_other(old):
    check_slow_voter(old, BIN_DIR)
    check_slow_voter(BIN_DIR, old)


def the_previous_release_follows_and_opens_a_forced_cluster(old):
    def check():
        written = quiet.put(cluster, "other")
        assert written > 1_000_000_000
        for name in ("v1", "v2", "l1", "p1"):
            assert ctl(cluster, name, "get", "other")["kvs"][0]["mod_revision"] == written, name
            assert quiet.outcome(cluster, name, f"quiet/{written}/{name}/", before + 1) == "compacted", name

    with cluster_of(old) as cluster:
        before = quiet.put(cluster, "other")
        cluster.stop(VOTERS)
        cluster.bin_dir = BIN_DIR
        recovery.force(cluster, "v1")
        cluster.bin_dir = old
        recovery.follow(cluster, "forced")
        recovery.add_voters(cluster, "v1", ["v2"])
        check()
        cluster.stop(["v1"])
        cluster.start("v1")
        recovery.put(cluster, "v1", "rolled back")
        check()


def the_previous_release_restores_a_backup(old):
    with tempfile.TemporaryDirectory() as folder:
        backup = os.path.join(folder, "backup.db")
        with coppice() as cluster:
            ctl(cluster, "v1", "put", "first", "kept")
            ctl(cluster, "v1", "snapshot", "save", backup)
        with coppice(backup=backup, bin_dir=old) as cluster:
            assert ctl(cluster, "v1", "get", "first")["count"] == 1


def snapshots_move_between_the_releases(old):
    snapshots.check_transfers_with(old, "files")


def main():
    if sys.argv[1:]:
        sys.exit("usage: rolling.py")
    results = Results()
    results.each((a_plain_cluster_upgrades_crashes_and_rolls_back,
                  so_does_one_with_tls_and_authentication_in_reverse_order, so_does_an_attached_one,
                  a_downgrade_to_an_older_release_ends_with_the_upgrade, zones_and_namespaces_reach_both_releases,
                  a_quiet_watch_resumes_whichever_release_compacted, each_release_leads_a_slow_voter_of_the_other,
                  the_previous_release_follows_and_opens_a_forced_cluster,
                  the_previous_release_restores_a_backup, snapshots_move_between_the_releases),
                 build(PREVIOUS_COMMIT))
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
