#!/usr/bin/python3
"""Maintenance through a proxy reaches every voter, or says which one it did not reach."""

import os

import harness
from cluster.ctl import Tool
from support.operations import corrupt, revision
from support.stubs import AT_LEARNER, URL_EXISTS, call

MIB = 1 << 20
QUOTA = 8 * MIB
etcdctl = Tool("etcdctl", wait_s=60)


def no_space_runbook(cluster, proxy):
    """compact, defrag and alarm disarm, with no pause between them."""
    def fill():
        try:
            etcdctl(proxy, "put", "k", stdin=os.urandom(MIB))
        except AssertionError as error:
            assert "database space exceeded" in str(error), error
            return True
        return False

    harness.eventually(fill, 60)
    assert call(proxy, "Alarm")["alarms"]
    etcdctl(proxy, "compaction", str(revision(proxy)))
    etcdctl(proxy, "defrag")
    for voter in cluster.nodes("voter"):
        status = call(voter.client, "Status")
        assert int(status["dbSize"]) < QUOTA / 2 and int(status["dbSizeQuota"]) == QUOTA, status
    etcdctl(proxy, "alarm", "disarm")
    etcdctl(proxy, "put", "k", "small")
    etcdctl(proxy, "defrag", "--cluster")
    etcdctl(proxy, "endpoint", "hashkv", "--cluster")
    etcdctl(f"http://{proxy}", "endpoint", "status")
    assert "errors" not in call(proxy, "Status")


def raft_learner(cluster, proxy):
    node = cluster.node(cluster.add("v"))

    def add():
        """The leader refuses until it counts the voter that has just restarted as connected."""
        answer = call(proxy, "MemberAdd", {"peerURLs": [f"http://{node.peer}"], "isLearner": True})
        if "UNAVAILABLE" in answer:
            return False
        assert "member" in answer or answer == URL_EXISTS, answer  # an attempt that timed out may have added it
        return True

    harness.eventually(add)
    cluster.start(node.name)
    cluster.wait_ready([node.name], 20)
    listed = call(proxy, "MemberList", {"linearizable": True})["members"]
    member = next(each["ID"] for each in listed if each["name"] == node.name)
    assert call(node.client, "Status").get("isLearner")
    assert call(node.client, "MoveLeader", {"targetID": member}) == AT_LEARNER
    harness.eventually(lambda: "members" in call(proxy, "MemberPromote", {"ID": member}))
    harness.eventually(lambda: "isLearner" not in call(node.client, "Status"))
    assert len(call(proxy, "MemberRemove", {"ID": member})["members"]) == 3
    cluster.stop([node.name])
    cluster.forget(node.name)
    harness.eventually(lambda: "errors" not in call(proxy, "Status"))


def voter_down(cluster, proxy):
    name = harness.follower(cluster)
    cluster.kill(name)
    said = etcdctl.fails(proxy, "defrag")
    assert f"defragmented 2 of 3 voters; {name} (" in said and "unreachable" in said, said
    assert f"member {name} (" in call(proxy, "Status")["errors"][0]
    said = etcdctl.fails(proxy, "endpoint", "hashkv")
    assert f"compared the hashes of 2 of 3 voters; {name} (" in said, said
    cluster.start(name)
    cluster.wait_ready([name], 20)


def corrupt_follower(cluster, proxy):
    """With the store compacted at its newest revision, where remembered hashes could hide it."""
    name = harness.follower(cluster)
    corrupt(cluster, name)
    etcdctl(proxy, "compaction", str(revision(proxy)))
    harness.eventually(lambda: "errors" not in call(proxy, "Status"))
    said = etcdctl.fails(proxy, "endpoint", "hashkv", "--cluster")
    assert "hashes differ" in said and f"{name} (" in said, said
    cluster.stop([name])
    cluster.config["extra"]["voter"] = ["--feature-gates=InitialCorruptCheck=true"]
    cluster.start(name)
    harness.eventually(lambda: cluster.pid(name) is None, 20)
    assert "this voter's hash differs from the other voters'" in cluster.exit_reason(name)


def main():
    results = harness.Results()
    with harness.coppice(3, 1, 1, {"voter": [f"--quota-backend-bytes={QUOTA}"]}) as cluster:
        proxy = cluster.node("p1").client
        results.case("etcd's NOSPACE runbook frees every voter", no_space_runbook, cluster, proxy)
        results.case("a voter that is down is named", voter_down, cluster, proxy)
        results.case("a member is promoted and removed by its listed ID", raft_learner, cluster, proxy)
        results.case("a follower with other keys is named", corrupt_follower, cluster, proxy)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
