"""Shared by the tests of upgrades: etcdctl and coppicectl calls, and a dump of a node's data."""

import base64
import json
import os
import time

from cluster import gateway
from cluster.ctl import Tool
from cluster.gateway import b64
from support.harness import COPPICECTL, ROOT, eventually, leader

CURRENT, PREVIOUS = "0.18", "0.17"
FIXTURES = os.path.join(ROOT, "test", "upgrade", "fixtures")
NO_READ_LEASES = {"duration_ms": 2000, "prefixes": []}


def try_ctl(cluster, name, *words, program="etcdctl"):
    """Acts as the cluster's root if it has one, or else as the user in $ETCDCTL_USER, if that is set."""
    tool = Tool(program, cluster.client_flags(), env=cluster.client_environment())
    return tool.run(cluster.node(name).client, "-w", "json", *words)


def ctl(cluster, name, *words, program="etcdctl"):
    done = try_ctl(cluster, name, *words, program=program)
    assert done.returncode == 0, f"{words} at {name}: {done.stderr}"
    return json.loads(done.stdout) if done.stdout.startswith(("{", "[")) else done.stdout


def overview(cluster, name):
    return ctl(cluster, name, "cluster", program=COPPICECTL)


def wait_for_version(cluster, names, version):
    eventually(lambda: all(overview(cluster, name)["cluster_version"] == version for name in names), 60)


def make_leader(cluster, name):
    member = format(ctl(cluster, name, "get", "first")["header"]["member_id"], "x")

    def leads():
        try_ctl(cluster, leader(cluster), "move-leader", member)
        return leader(cluster) == name
    eventually(leads, 60)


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
        reply = gateway.request(cluster.node(name).client, "/v3/kv/range", {"key": b64(key)},
                                {"coppice-consistency": "leased"})
        if reply.status == 503:  # an election
            return None
        assert reply.status == 200, reply
        return reply.headers["coppice-served-consistency"], base64.b64decode(reply.json()["kvs"][0]["value"]).decode()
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


def stamps(cluster, name, first):
    """The changes from revision `first` on, with their times and authors."""
    done = try_ctl(cluster, name, "history", "--stamps", f"--rev={first}", "--limit=1000000", program=COPPICECTL)
    assert done.returncode == 0, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


def identity(cluster, name):
    """The cluster ID and the members."""
    listed = ctl(cluster, name, "member", "list")
    members = sorted([member["ID"], member["peerURLs"]] for member in listed["members"] if not member.get("isLearner"))
    return [listed["header"]["cluster_id"], members]


def post(cluster, path, **request):
    return gateway.request(cluster.node("p1").client, "/v3/maintenance/" + path, request).json()


def downgrade(cluster, action, version=""):
    """The cluster version, or the error message."""
    reply = post(cluster, "downgrade", action=action, version=version)
    return reply.get("version") or reply["message"]


def add_unix_member(cluster):
    """Raises the storage version to 0.3. The socket path is relative to the cluster's folder."""
    return try_ctl(cluster, "p1", "member", "add", "spare", "--learner", "--peer-urls=unix://spare:1")
