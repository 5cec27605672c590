"""Writes, compactions and watches from compacted revisions, through the JSON gateway."""

import json

from cluster import gateway
from cluster.gateway import b64
from cluster.wait import eventually


def _revision_of(cluster, method, name="v1", **fields):
    return int(gateway.call(cluster.node(name).client, method, fields)["header"]["revision"])


def put(cluster, key, name="v1"):
    return _revision_of(cluster, "kv/put", name, key=b64(key), value=b64("v"))


def delete(cluster, key):
    return _revision_of(cluster, "kv/deleterange", key=b64(key))


def compact(cluster):
    """Compacts at a new revision, and returns once v1 has erased what that releases, and the others know of it."""
    revision = [put(cluster, "busy") for _ in range(3)][-1]
    _revision_of(cluster, "kv/compaction", revision=revision, physical=True)
    for node in cluster.nodes("voter") + cluster.nodes("learner"):
        eventually(lambda: cluster.scrape(node.name).get("etcd_debugging_mvcc_compact_revision") == revision)


def outcome(cluster, name, prefix, start):
    """"served" if the watch's first event is a put that follows its creation, or else "compacted"."""
    _revision_of(cluster, "kv/range", name, key=b64(prefix))  # the node has then applied every write
    create = {"key": b64(prefix), "range_end": b64(prefix + "~"), "start_revision": start}
    with gateway.stream(cluster.node(name).client, "/v3/watch", {"create_request": create}) as responses:
        assert json.loads(responses.readline())["result"]["created"]
        written = put(cluster, prefix + "next", name)
        while True:
            response = json.loads(responses.readline())["result"]
            if "compact_revision" in response:
                return "compacted"
            if any(int(event["kv"]["mod_revision"]) == written for event in response["events"]):
                return "served"
