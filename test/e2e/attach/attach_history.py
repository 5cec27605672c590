"""The cases of attach.py that compare the histories of both clusters: by hashes, and by what their clients saw."""

import os
import re
import shutil
import subprocess

import harness
from cluster.etcd import find_etcdutl
from harness import LOADGEN, eventually
from support import attach_rig as rig
from support.auth_client import OK

LOAD_S = 20
WRITES_BETWEEN_FAULTS = 40
CHECKED_MIN = 200


def start_load(etcd, cluster, record):
    """Each target gets the same share of the connections and watches. Three are etcd's, and three are Coppice's."""
    targets = ",".join([etcd.endpoints("voter"), cluster.endpoints("learner"), cluster.endpoints("proxy")])
    return subprocess.Popen(
        [LOADGEN, "run", "mixed", f"--target={targets}", "--etcd", f"--record={record}", "--quiet", "--keys=20",
         "--read-ratio=0.7", "--rate=500", "--connections=6", "--streams=4", "--timeout=3s", "--watchers=6",
         "--watch-streams=6", "--watch-connections=6", "--warmup=0s", f"--duration={LOAD_S}s"],
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def member_in_use(etcd, cluster):
    client = cluster.client(harness.leader(cluster))
    endpoint = eventually(lambda: rig.attach_status(client).get("endpoint"))
    return next(node.name for node in etcd.nodes() if endpoint.endswith(node.client))


def kill_members(etcd, cluster, load):
    """Kills and restarts members in turn until the load ends. Each stays down until writes have gone on without it.
    Returns how many it killed."""
    def await_writes():
        client = cluster.client("p2")
        eventually(lambda: client.status("Range", key=b"k") == OK)
        goal = cluster.metric("l1", "coppice_revision") + WRITES_BETWEEN_FAULTS
        eventually(lambda: load.poll() is not None or cluster.metric("l1", "coppice_revision") >= goal)

    victims = [(etcd, lambda: member_in_use(etcd, cluster)), (cluster, lambda: harness.leader(cluster)),
               (etcd, lambda: harness.leader(etcd)), (cluster, lambda: harness.follower(cluster))]
    killed = 0
    await_writes()
    while load.poll() is None:
        system, choose = victims[killed % len(victims)]
        name = choose()
        system.kill(name)
        await_writes()
        system.start(name)
        system.wait_ready([name])
        killed += 1
    return killed


def one_history_is_linearizable_while_members_of_both_clusters_die(program):
    with rig.source(program, members=3) as etcd, rig.attached_to(etcd, (3, 1, 2)) as cluster:
        record = os.path.join(cluster.folder, "history.jsonl")
        with start_load(etcd, cluster, record) as load:
            try:
                killed = kill_members(etcd, cluster, load)
                assert load.returncode == 0, load.stdout.read()
            finally:
                load.kill()
        done = subprocess.run([LOADGEN, "check", record], capture_output=True, text=True, timeout=300)
        assert done.returncode == 0, done.stdout + done.stderr
        counts = {kind: int(re.search(rf"^(\d+) {kind}", done.stdout, re.M)[1])
                  for kind in ("puts", "linearizable reads", "events")}
        print(f"     {killed} members killed; checked {counts}", flush=True)
        assert killed >= 2 and min(counts.values()) >= CHECKED_MIN, "too little was checked"
        # A write with an unknown outcome may still be on its way. This one is ordered after it.
        cluster.client("p1").put(b"last")
        rig.check_equal(etcd, cluster)


def compact(etcd, cluster):
    direct = etcd.client("v1")
    direct.call("Compact", revision=direct.put(b"k"), physical=True)
    return cluster.client("v1").status("Range", key=b"k")


def restore_with_a_bump(etcd, program):
    backup, folder, peer = f"{etcd.folder}/backup.db", f"{etcd.folder}/v1", f"http://{etcd.node('v1').peer}"
    harness.coppicectl(etcd.node("v1").client, "snapshot", "save", backup)
    etcd.kill("v1")
    shutil.rmtree(folder)
    subprocess.run([find_etcdutl(program), "snapshot", "restore", backup, f"--data-dir={folder}", "--name=v1",
                    f"--initial-cluster=v1={peer}", f"--initial-advertise-peer-urls={peer}", "--bump-revision=1000000",
                    "--mark-compacted"], check=True, capture_output=True)
    etcd.start_all()


def other_hashes_are_a_divergence_only_if_a_key_differs(program):
    with rig.source(program) as etcd:
        etcd.client("v1").put(b"old", b"the original")
        restore_with_a_bump(etcd, program)
        with rig.attached_to(etcd, (1, 0, 0)) as cluster:
            eventually(lambda: compact(etcd, cluster) != OK or "hash differs" in cluster.last_lines("v1", 1000))
            assert cluster.client("v1").status("Range", key=b"k") == OK, "it has diverged"
            eventually(lambda: "all keys equal" in cluster.last_lines("v1", 1000))
            comparisons = cluster.last_lines("v1", 1000).count("hash differs")
            assert all(compact(etcd, cluster) == OK for _ in range(10))
            assert cluster.last_lines("v1", 1000).count("hash differs") == comparisons, "etcd sent more snapshots"

            etcd.kill("v1")
            etcd.start_all()
            eventually(lambda: cluster.client("v1").status("Range", key=b"k") == OK)
            with open(f"{etcd.folder}/v1/member/snap/db", "r+b", buffering=0) as database:
                for found in re.finditer(b"the original", database.read()):
                    os.pwrite(database.fileno(), b"a bad sector", found.start())
            eventually(lambda: compact(etcd, cluster) and
                       cluster.last_lines("v1", 1000).count("hash differs") > comparisons)
            eventually(lambda: rig.attach_status(cluster.client("v1"))["mode"] == "DIVERGED")


def history(results, program):
    if program:
        results.each((other_hashes_are_a_divergence_only_if_a_key_differs,
                      one_history_is_linearizable_while_members_of_both_clusters_die), program)
