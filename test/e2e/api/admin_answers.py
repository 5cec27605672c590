#!/usr/bin/python3
"""Every tier answers member and maintenance requests, bad ones above all, as etcd 3.7.1 does.

With --etcd the same expectations are checked against the `etcd` on PATH, which must be 3.7.
"""

import sys

import harness
from cluster.gateway import b64
from support.stubs import AT_LEARNER, URL_EXISTS, call

BAD_URLS = ("INVALID_ARGUMENT", "etcdserver: given member URLs are invalid")
NOT_FOUND = ("NOT_FOUND", "etcdserver: member not found")
NOT_LEARNER = ("FAILED_PRECONDITION", "etcdserver: can only promote a learner member")
NOT_IN_SYNC = (NOT_LEARNER[0], NOT_LEARNER[1] + " which is in sync with leader")
TOO_MANY = ("FAILED_PRECONDITION", "etcdserver: too many learner members in cluster")
NOT_STARTED = ("UNKNOWN", "etcdserver: re-configuration failed due to not enough started members")
BAD_TARGET = ("FAILED_PRECONDITION", "etcdserver: bad leader transferee")
FUTURE = ("OUT_OF_RANGE", "etcdserver: mvcc: required revision is a future revision")
COMPACTED = ("OUT_OF_RANGE", "etcdserver: mvcc: required revision has been compacted")


def check(endpoint, table):
    wrong = [f"{rpc} {request}: {found}, not {wanted}" for rpc, request, wanted in table
             if (found := call(endpoint, rpc, request)) != wanted]
    assert not wrong, "\n".join(wrong)


def free_url():
    return f"http://{harness.HOST}:{harness.free_port()}"


def members(endpoint):
    voter = call(endpoint, "MemberList", {"linearizable": True})["members"][0]
    at_learner = call(endpoint, "Status").get("isLearner")
    url, other = free_url(), free_url()
    learner = call(endpoint, "MemberAdd", {"peerURLs": [url], "isLearner": True})["member"]["ID"]
    bad = ([], [""], ["x"], [f"http://{harness.HOST}"], [other + "/path"], [other[7:]], ["ftp" + other[4:]],
           [other, "x"])
    check(endpoint, [
        *[("MemberAdd", {"peerURLs": urls}, BAD_URLS) for urls in bad],
        *[("MemberAdd", {"peerURLs": urls}, URL_EXISTS) for urls in (voter["peerURLs"], [other, f" {url} "])],
        ("MemberAdd", {"peerURLs": voter["peerURLs"], "isLearner": True}, URL_EXISTS),
        ("MemberAdd", {"peerURLs": [other], "isLearner": True}, TOO_MANY),
        *[(rpc, {"ID": member}, NOT_FOUND) for rpc in ("MemberRemove", "MemberPromote", "MemberUpdate")
          for member in (0, 5)],
        *[("MemberUpdate", {"ID": 5, "peerURLs": urls}, NOT_FOUND) for urls in (["x"], [url], [other])],
        ("MemberUpdate", {"ID": learner, "peerURLs": voter["peerURLs"]}, URL_EXISTS),
        ("MemberPromote", {"ID": voter["ID"]}, NOT_LEARNER),
        ("MemberPromote", {"ID": learner}, NOT_IN_SYNC),
        ("MemberRemove", {"ID": voter["ID"]}, NOT_STARTED),
        *[("MoveLeader", {"targetID": to}, AT_LEARNER if at_learner else BAD_TARGET) for to in (0, 5, learner)],
        ("MoveLeader", {"targetID": voter["ID"]}, AT_LEARNER if at_learner else {}),
    ])
    assert len(call(endpoint, "MemberRemove", {"ID": learner})["members"]) == 1
    check(endpoint, [(rpc, {"ID": learner}, NOT_FOUND) for rpc in ("MemberRemove", "MemberPromote", "MemberUpdate")])


def alarms(endpoint):
    for alarm, text in (({"memberID": "5", "alarm": "NOSPACE"}, "memberID:5 alarm:NOSPACE"),
                        ({"alarm": "NOSPACE"}, "alarm:NOSPACE")):
        check(endpoint, [
            ("Alarm", {"action": "ACTIVATE", "memberID": 5}, {}),
            *[("Alarm", {"action": "ACTIVATE", **alarm}, {"alarms": [alarm]})] * 2,
            ("Alarm", {"memberID": 9}, {"alarms": [alarm]}),
            *[("Alarm", {"action": action, "alarm": kind}, {}) for action in ("GET", "DEACTIVATE") for kind in (2, 7)],
        ])
        assert call(endpoint, "Status")["errors"] == [text]
        disarm = {"action": "DEACTIVATE", **alarm}
        check(endpoint, [("Alarm", disarm, {"alarms": [alarm]}), ("Alarm", disarm, {}), ("Alarm", {}, {})])


def status(endpoint):
    found = call(endpoint, "Status")
    assert set(found) - {"isLearner"} == {"version", "dbSize", "dbSizeInUse", "dbSizeQuota", "leader", "raftIndex",
                                          "raftTerm", "raftAppliedIndex", "storageVersion", "downgradeInfo"}, found
    assert (found["storageVersion"], found["dbSizeQuota"], found["downgradeInfo"]) == ("3.7.0", str(2 << 30), {}), found


def make_history(endpoint):
    check(endpoint, [
        *[("Put", {"key": b64(k), "value": b64(v)}, {}) for k, v in ("a1", "b1", "a2", "c1", "a3")],
        ("DeleteRange", {"key": b64("b")}, {"deleted": "1"}),
        ("DeleteRange", {"key": b64("a"), "range_end": b64("z")}, {"deleted": "2"}),
        *[("Compact", {"revision": revision, "physical": True}, {}) for revision in (4, 7)],
        ("HashKV", {"revision": 8}, {"hash": 3481983196, "compact_revision": "7", "hash_revision": "8"}),
        ("Compact", {"revision": 8, "physical": True}, {}),
    ])


def hashes(endpoint):
    # A deliberate difference. At a revision without keys etcd's hash changes when it compacts there. Ours does not.
    emptied = 2995024033 if "--etcd" in sys.argv else 3481983196
    known = ((4, 3086679940, -1), (7, 2818802596, 4), (8, emptied, 7), (0, 1084519789, 8), (-1, 1084519789, 8))
    check(endpoint, [
        ("Range", {"key": b64("a")}, {}),  # a learner catches up
        ("HashKV", {"revision": 5}, COMPACTED),
        ("HashKV", {"revision": 9}, FUTURE),
        *[("HashKV", {"revision": at}, {"hash": value, "compact_revision": str(before), "hash_revision": str(at or 8)})
          for at, value, before in known],
    ])


def unstarted_voter(endpoint):
    """Last, as it costs etcd its quorum."""
    url = free_url()
    added = call(endpoint, "MemberAdd", {"peerURLs": [url]})["member"]
    harness.eventually(lambda: {"ID": added["ID"], "peerURLs": [url]} in call(endpoint, "MemberList")["members"])
    check(endpoint, [("MemberAdd", {"peerURLs": [each]}, NOT_STARTED) for each in (url, free_url())])


def refuses_bad_update(endpoint):
    """etcd 3.7.1 does not check these URLs, and can crash on them."""
    member = call(endpoint, "Status")["leader"]
    check(endpoint, [("MemberUpdate", {"ID": member, "peerURLs": urls}, BAD_URLS) for urls in ([], [free_url(), "x"])])


def run(results, endpoints):
    last = list(endpoints.values())[-1]
    make_history(last)
    for name, endpoint in endpoints.items():
        for case in (members, alarms, status, hashes):
            results.case(f"{case.__name__} at {name}", case, endpoint)
    results.case("a voter that has not started", unstarted_voter, last)


def main():
    results = harness.Results()
    if sys.argv[1:] == ["--etcd"]:
        with harness.etcd() as etcd:
            run(results, {"etcd": etcd["client"]})
        return results.close()
    with harness.coppice(1, 1, 1) as cluster:
        run(results, {node.name: node.client for node in cluster.nodes()})
        results.case("an update with bad URLs is refused", refuses_bad_update, cluster.node("p1").client)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
