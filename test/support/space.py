"""Clusters that are short of disk space or memory, and the calls that the tests make to them."""

import contextlib
import glob
import json
import os
import subprocess
import sys

from cluster import gateway
from cluster.gateway import b64
from support import harness, namespaces
from support.operations import hashes

MIB = 1 << 20
PATIENCE_S = 120
QUORUM_ALARM = str(2 ** 64 - 1)
SMALL = "--memory-limit=128MiB"


def run(cases):
    """Runs the cases whose names contain one of the program's arguments, or all. Returns the exit code."""
    results = harness.Results()
    results.each([case for case in cases if any(word in case.__name__ for word in sys.argv[1:] or [""])])
    return results.close()


def wait(predicate):
    return harness.eventually(predicate, PATIENCE_S, 0.1)


def mounter(cluster, mib):
    """Returns a function that gives the words which start a node on a tmpfs of its own."""
    mount = [*namespaces.unshare("--mount"), "sh", "-c", f'mount -t tmpfs -o size={mib}m,mode=700 v "$0" && exec "$@"']
    if subprocess.run([*mount, cluster.folder, "true"], capture_output=True, check=False).returncode:
        raise harness.Skip("mounts are not permitted")
    return lambda node: [*mount, os.path.join(cluster.folder, node.name)]


@contextlib.contextmanager
def on_volumes(voters, mib, *flags, learners=0):
    """Voters and learners with a tmpfs each, which lasts as long as the process."""
    with harness.coppice(voters, learners, 1, {"voter": list(flags)}, started=["p1"], ready=False) as cluster:
        mounted = mounter(cluster, mib)
        cluster.launch = lambda node: (mounted(node), None)
        for node in [*cluster.nodes("voter"), *cluster.nodes("learner")]:
            cluster.start(node.name)
        cluster.wait_ready(cluster.config["names"])
        yield cluster


def volume(cluster, name):
    return f"/proc/{cluster.require_pid(name)}/root{cluster.folder}/{name}"


def fill(cluster, name, left_mib):
    free = os.statvfs(volume(cluster, name))
    with open(volume(cluster, name) + "/filler", "ab", 0) as file, contextlib.suppress(OSError):
        for _ in range(free.f_bavail * free.f_frsize // MIB + 1 - left_mib):
            file.write(bytes(MIB))


def unfill(cluster, name):
    os.remove(volume(cluster, name) + "/filler")


def restart(cluster, name, *flags):
    cluster.stop([name])
    cluster.config["extra"][cluster.node(name).role] = list(flags)
    cluster.start(name)


def request(cluster, name, method, body):
    return gateway.request(cluster.node(name).client, "/v3/" + method, body, timeout_s=PATIENCE_S)


def call(cluster, name, method, body):
    """Repeats the call through changes of the leader. Any other refusal fails the test."""
    def attempt():
        reply = request(cluster, name, method, body)
        assert reply.status in (200, 503) or "too many requests" in reply.text, reply.text
        return reply.status == 200 and reply.json()
    return wait(attempt)


def put(cluster, name, key="k", value=""):
    return call(cluster, name, "kv/put", {"key": b64(key), "value": b64(value)})["header"]["revision"]


def put_many(cluster, name, keys, value_bytes=0):
    puts = [{"request_put": {"key": b64(key), "value": b64(os.urandom(value_bytes))}} for key in keys]
    call(cluster, name, "kv/txn", {"success": puts})


def grow_index(cluster, name, mib):
    for _ in range(mib):
        put_many(cluster, name, [b"a/" + os.urandom(8000) for _ in range(128)])


def compact(cluster, name):
    request(cluster, name, "kv/compaction", {"revision": put(cluster, name), "physical": True})


def delete(cluster, name):
    return call(cluster, name, "kv/deleterange", {"key": b64("a/"), "range_end": b64("a0")})


def shrink(cluster, name):
    delete(cluster, name)
    compact(cluster, name)


def alarms(cluster, name):
    return [alarm["memberID"] for alarm in call(cluster, name, "maintenance/alarm", {}).get("alarms", [])]


def is_short(cluster, name, resource):
    return f'coppice_space_short{{resource="{resource}"}} 1' in probe(cluster, name, "/metrics")[1]


def probe(cluster, name, path):
    return harness.http_get(cluster.node(name).metrics, path)


def watch(cluster, name):
    """Opens a watch of "k" that requires a leader. Returns the stream and its first message."""
    stream = gateway.stream(cluster.node(name).client, "/v3/watch", {"create_request": {"key": b64("k")}},
                            {"Grpc-Metadata-hasleader": "true"}, timeout_s=40)
    return stream, json.loads(stream.readline())


def defragment(cluster, name):
    """Erases compacted rows and flushes first. It may fail for lack of space after that."""
    request(cluster, name, "maintenance/defragment", {})


def begin_backup(cluster, name):
    """Returns the stream of a backup, of which only the first message has been read."""
    stream = gateway.stream(cluster.node(name).client, "/v3/maintenance/snapshot", {}, timeout_s=PATIENCE_S)
    assert b"blob" in stream.readline()
    return stream


def end_of(stream):
    """Reads the rest of a stream, and returns the end of its text."""
    return stream.read()[-500:].decode()


def table_mib(cluster, name):
    total = 0
    for path in glob.glob(volume(cluster, name) + "/**/store*/*.sst", recursive=True):
        with contextlib.suppress(FileNotFoundError):
            total += os.path.getsize(path)
    return total / MIB


def churn(rounds, physical):
    """Puts, deletes and compacts 20,000 keys in each round. That takes an eighth of the room for the index."""
    flags = [SMALL, "--max-txn-ops=2000"]
    with harness.coppice(3, 1, 0, {"voter": flags, "learner": flags}) as cluster:
        leader = harness.leader(cluster)
        for turn in range(rounds):
            for part in range(10):
                put_many(cluster, leader, [f"a/{'x' * 80}/{turn}/{part}/{i}" for i in range(2000)])
            revision = delete(cluster, leader)["header"]["revision"]
            request(cluster, leader, "kv/compaction", {"revision": revision, "physical": physical})
        assert_recovers(cluster, cluster.config["names"])
        for name in cluster.config["names"]:
            assert "out of memory" not in cluster.log_text(name), f"{name} ran short of memory"


def assert_stalled(cluster, name, stream):
    assert b"no leader" in stream.read()
    assert "no leader" in str(watch(cluster, name)[1])
    paths = {"/readyz": 503, "/health": 503, "/livez": 200, "/health?serializable=true": 200}
    assert {path: probe(cluster, name, path)[0] for path in paths} == paths
    assert cluster.scrape(name).sum("coppice_ready") == 0
    assert call(cluster, name, "maintenance/status", {})["errors"]


def assert_recovers(cluster, names):
    wait(lambda: not any(map(cluster.not_ready, names)))
    for name in names:
        put(cluster, name)
    stores = [name for name in names if cluster.node(name).role != "proxy"]  # A proxy's hash needs every voter.
    wait(lambda: len(hashes(cluster, stores)) == 1)


def assert_peak(cluster, name, limit_mib=128):
    with open(f"/proc/{cluster.require_pid(name)}/status", encoding="utf-8") as status:
        peak_mib = int(status.read().split("VmHWM:")[1].split()[0]) >> 10
    print(f"     {name}: peak {peak_mib} of {limit_mib} MiB", flush=True)
    assert peak_mib <= limit_mib, f"{name} exceeded its limit"
