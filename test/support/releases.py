"""Shared by the tests of upgrades: etcdctl and coppicectl calls, a dump of a node's data, and the fixtures' network."""

import base64
import http.client
import json
import os
import subprocess
import sys
import time

from support.harness import BIN_DIR, ROOT, eventually

FIXTURES = os.path.join(ROOT, "test", "upgrade", "fixtures")
COPPICECTL = os.path.abspath(os.path.join(BIN_DIR, "coppicectl"))
NO_READ_LEASES = {"duration_ms": 2000, "prefixes": []}


def enter_private_network():
    """Re-executes this script in its own network namespace, where the ports stored in a fixture are free."""
    if os.environ.get("COPPICE_PRIVATE_NETWORK") != "1":
        os.environ["COPPICE_PRIVATE_NETWORK"] = "1"
        user = [] if os.getuid() == 0 else ["--map-root-user"]
        os.execvp("unshare", ["unshare", *user, "--net", sys.executable, *sys.argv])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def try_ctl(cluster, name, *words, program="etcdctl"):
    return subprocess.run(
        [program, f"--endpoints={cluster.node(name).client}", "--command-timeout=30s", "--dial-timeout=30s",
         "-w", "json", *words], env=dict(os.environ, ETCDCTL_API="3"), capture_output=True, text=True, timeout=90)


def ctl(cluster, name, *words, program="etcdctl"):
    done = try_ctl(cluster, name, *words, program=program)
    assert done.returncode == 0, f"{words} at {name}: {done.stderr}"
    return json.loads(done.stdout) if done.stdout.startswith(("{", "[")) else done.stdout


def overview(cluster, name):
    return ctl(cluster, name, "cluster", program=COPPICECTL)


def try_read_lease(cluster, name, *words):
    return try_ctl(cluster, name, "read-lease", *words, program=COPPICECTL)


def read_lease(cluster, name, *words):
    """Repeats an idempotent read-lease command until it succeeds, and returns its output."""
    deadline = time.monotonic() + 60
    while (done := try_read_lease(cluster, name, *words)).returncode != 0:
        assert time.monotonic() < deadline, f"read-lease {words} at {name}: {done.stderr}"
        time.sleep(0.2)
    return done.stdout


def read_lease_list(cluster, name):
    listed = json.loads(read_lease(cluster, name, "list"))
    return {"duration_ms": listed["duration_ms"],
            "prefixes": [base64.b64decode(each["prefix"]).decode() for each in listed["prefixes"]]}


def leased_read(cluster, name, key):
    """The consistency that served a leased read of the key, and the key's value."""
    def attempt():
        connection = http.client.HTTPConnection(cluster.node(name).client, timeout=30)
        try:
            connection.request("POST", "/v3/kv/range", json.dumps({"key": base64.b64encode(key.encode()).decode()}),
                               {"coppice-consistency": "leased"})
            response = connection.getresponse()
            reply = json.load(response)
        finally:
            connection.close()
        if response.status == 503:  # an election
            return None
        assert response.status == 200, reply
        return response.getheader("coppice-served-consistency"), base64.b64decode(reply["kvs"][0]["value"]).decode()
    return eventually(attempt, 60)


def grant(cluster, name, ttl):
    return format(ctl(cluster, name, "lease", "grant", str(ttl))["ID"], "x")


def history(cluster, name):
    """All keys at each revision, newest first, down to the last compaction."""
    states = []
    for revision in range(ctl(cluster, name, "get", "k")["header"]["revision"], 0, -1):
        done = try_ctl(cluster, name, "get", "", "--prefix", f"--rev={revision}")
        if "has been compacted" in done.stderr:
            break
        assert done.returncode == 0, done.stderr
        states.append([revision, json.loads(done.stdout).get("kvs", [])])
    return states


def identity(cluster, name):
    """The cluster ID and the members."""
    listed = ctl(cluster, name, "member", "list")
    members = sorted([member["ID"], member["peerURLs"]] for member in listed["members"] if not member.get("isLearner"))
    return [listed["header"]["cluster_id"], members]


def post(cluster, path, **request):
    connection = http.client.HTTPConnection(cluster.node("p1").client, timeout=30)
    try:
        connection.request("POST", "/v3/maintenance/" + path, json.dumps(request))
        return json.load(connection.getresponse())
    finally:
        connection.close()


def downgrade(cluster, action, version=""):
    """The cluster version, or the error message."""
    reply = post(cluster, "downgrade", action=action, version=version)
    return reply.get("version") or reply["message"]


def add_unix_member(cluster):
    """Uses a feature of release 0.3. The socket path is relative to the cluster's folder."""
    return try_ctl(cluster, "p1", "member", "add", "spare", "--learner", "--peer-urls=unix://spare:1")
