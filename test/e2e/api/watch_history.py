#!/usr/bin/python3
"""Watch streams name their history in the metadata coppice-history, on every tier (ADR 0072)."""

import functools
import queue
import shutil

import harness
from support import attach_rig, attached, auth_cluster, stubs

NAME = "coppice-history"
LINEARIZABLE = [("coppice-consistency", "linearizable")]


class Stream:
    """Stream has one watch from revision 1, and the name from its headers."""

    def __init__(self, cluster, node, metadata=LINEARIZABLE):
        path, _, request_class, response_class = stubs.METHODS["Watch", "Watch"]
        self._channel, self._requests = stubs.channel(cluster.node(node).client), queue.Queue()
        self._requests.put(request_class(create_request={"key": b"k", "start_revision": 1}))
        method = self._channel.stream_stream(path, request_class.SerializeToString, response_class.FromString)
        self._call = method(iter(self._requests.get, None), metadata=metadata, timeout=harness.WAIT_S)
        assert next(self._call).created
        self.name = dict(self._call.initial_metadata()).get(NAME)

    def close(self):
        self._requests.put(None)
        self._channel.close()

    def last_name(self):
        """Waits for the end of a stream without events."""
        assert self._call.exception().code().name == "UNAVAILABLE", self._call.exception()
        self.close()
        return dict(self._call.trailing_metadata()).get(NAME)


def name_at(cluster, node, metadata=LINEARIZABLE):
    stream = Stream(cluster, node, metadata)
    stream.close()
    return stream.name


def common_name(cluster):
    names = {name_at(cluster, node) for node in cluster.config["names"]}
    assert len(names) == 1 and None not in names, names
    return names.pop()


def all_tiers_agree_and_repeat_the_newest_name_at_shutdown(cluster):
    first = common_name(cluster)
    streams = {node: Stream(cluster, node) for node in ("p1", "l1", "v1")}
    unnamed = Stream(cluster, "l1", metadata=[])
    assert {stream.name for stream in streams.values()} == {first} and unnamed.name is None
    assert name_at(cluster, "p1", [("coppice-consistency", "serializable")]) is None
    for successor in (harness.follower(cluster), "v2"):  # v1 must not hand over when it stops
        if successor != harness.leader(cluster):
            member = harness.etcdctl.json(cluster.node(successor).client, "get", "k")["header"]["member_id"]
            harness.etcdctl(cluster.node(harness.leader(cluster)).client, "move-leader", f"{member:x}")
    second = common_name(cluster)
    assert second != first
    for node, stream in streams.items():
        cluster.stop([node])
        assert stream.last_name() == second, node
    assert unnamed.last_name() is None


def no_new_history_has_an_old_name(cluster):
    def restart(prepare):
        cluster.kill("v1")
        shutil.rmtree(data)
        prepare()
        cluster.start("v1")
        cluster.wait_ready(["v1"])
        return common_name(cluster)

    data, image, backup = (f"{cluster.folder}/{name}" for name in ("v1", "image", "backup.db"))
    names = [common_name(cluster)]
    harness.etcdctl(cluster.node("v1").client, "snapshot", "save", backup)
    cluster.stop(["v1"])
    shutil.copytree(data, image)
    cluster.start("v1")
    for prepare in 2 * [lambda: shutil.copytree(image, data), lambda: cluster.restore("v1", backup), lambda: None]:
        names.append(restart(prepare))
    assert len(set(names)) == len(names), names


def an_attached_cluster_has_a_name_and_its_etcd_has_none():
    with attach_rig.source(attached.etcd_program("3.5")) as etcd, attach_rig.attached_to(etcd) as cluster:
        common_name(cluster)
        assert name_at(etcd, "v1") is None


def main():
    results = harness.Results()
    tiers = functools.partial(auth_cluster.running, auth_cluster.Coppice)
    results.each([all_tiers_agree_and_repeat_the_newest_name_at_shutdown],
                 through=functools.partial(harness.with_stable_leader, tiers))
    with harness.coppice() as cluster:
        results.each([no_new_history_has_an_old_name], cluster)
    results.each([an_attached_cluster_has_a_name_and_its_etcd_has_none])
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
