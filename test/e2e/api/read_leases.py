#!/usr/bin/python3
"""Leased reads on a healthy cluster: which reads a lease serves, and that they see every write and revoked right.
read_leases_faults.py pauses and kills nodes, and read_leases_admin.py tests the list of prefixes."""

import harness
from cluster import gateway
from support import read_leases_cluster
from support.auth_client import DENIED, NO_USER, Refused, expect, prefix, to_json
from support.ctl_tool import Tool
from support.read_leases_cluster import KEY, PREFIX, answer_of, on_cluster, values

OTHER_PREFIX, OUTSIDE = b"/routes/", b"/other/key"
INSIDE = {"request_range": {"key": KEY}}
SERVED_BY_LEASE = {
    "one key": ("Range", {"key": KEY}),
    "a missing key": ("Range", {"key": PREFIX + b"missing"}),
    "the whole prefix": ("Range", prefix(PREFIX)),
    "a count": ("Range", {**prefix(PREFIX), "count_only": True}),
    "a transaction over two prefixes": ("Txn", {"compare": [{"key": OTHER_PREFIX + b"a"}], "success": [INSIDE]}),
    "a nested transaction": ("Txn", {"success": [{"request_txn": {"success": [INSIDE]}}]}),
}
SERVED_AS_LINEARIZABLE = {
    "a key outside": ("Range", {"key": OUTSIDE}),
    "a range that starts before the prefix": ("Range", {"key": PREFIX[:-1], "range_end": KEY + b"z"}),
    "a range that ends after the prefix": ("Range", {"key": PREFIX, "range_end": b"/config0\0"}),
    "an open end": ("Range", {"key": KEY, "range_end": b"\0"}),
    "an explicit revision": ("Range", {"key": KEY, "revision": 2}),
    "one compare outside": ("Txn", {"compare": [{"key": KEY}, {"key": OUTSIDE}], "failure": [INSIDE]}),
    "a key outside in the branch not taken": ("Txn", {"success": [INSIDE],
                                                      "failure": [{"request_range": {"key": OUTSIDE}}]}),
}


def every_tier(cluster):
    relay, child = cluster.relay_and_child()
    names = {**cluster.tiers(), "learner": relay, "learner behind a relay": child}
    return {tier: cluster.client(name) for tier, name in names.items()}


def writes_are_seen_at_once(cluster):
    cluster.mark(PREFIX)
    readers = every_tier(cluster)
    writer = readers["leader"]

    def check(what, write, expected):
        for reader in readers.values():
            reader.by_lease(key=KEY)
        write()
        for tier, read in [(tier, reader.start_leased(key=KEY)) for tier, reader in readers.items()]:
            expect(values(answer_of(read).response), expected, f"{tier}, right after {what}")
        for tier, reader in readers.items():
            expect(values(reader.by_lease(key=KEY)), expected, f"{tier}, by the next lease after {what}")

    for tier, client in readers.items():
        check(f"a put at the {tier}", lambda: client.put(KEY, tier.encode()), [tier.encode()])
    put = {"request_put": {"key": KEY, "value": b"nested"}}
    check("a transaction", lambda: writer.call("Txn", compare=[{"key": OUTSIDE, "version": 1}],
                                               failure=[{"request_txn": {"success": [put]}}]), [b"nested"])
    check("a range delete", lambda: writer.call("DeleteRange", key=b"/a", range_end=b"/d"), [])
    lease = writer.lease()
    check("a put with a key lease", lambda: writer.put(KEY, b"attached", lease=lease), [b"attached"])
    check("a revocation", lambda: writer.call("LeaseRevoke", ID=lease), [])

    def attach():  # on a stalled machine, the key lease can expire before the put
        return writer.status("Put", key=KEY, value=b"expiring", lease=writer.lease(ttl_s=2))[0] == 0
    watch = writer.watch(key=KEY, filters=["NOPUT"])
    harness.eventually(attach)
    check("an expiry", watch.next_values, [])
    watch.close()


def without_headers(response):
    if isinstance(response, dict):
        return {name: without_headers(field) for name, field in response.items() if name != "header"}
    return [without_headers(element) for element in response] if isinstance(response, list) else response


def only_covered_reads_use_leases(cluster):
    cluster.mark(PREFIX, OTHER_PREFIX)
    for key in (KEY, OUTSIDE, b"/config0"):
        cluster.client("v1").put(key, key)
    for name in ("v1", "l1", "p1"):
        reader = cluster.client(name)
        for what, (rpc, request) in SERVED_BY_LEASE.items():
            expect(without_headers(reader.by_lease(rpc, **request)), without_headers(reader.call(rpc, **request)),
                   f"{name}: {what}")
        for what, (rpc, request) in SERVED_AS_LINEARIZABLE.items():
            reader.by_lease(key=KEY)
            served, response = reader.leased(rpc, **request)
            expect(served, "linearizable", f"{name}: {what}")
            expect(without_headers(response), without_headers(reader.call(rpc, **request)), f"{name}: {what}")
    cluster.client("v1").call("ReadLeaseRemove", prefix=PREFIX)
    for name in ("v1", "l1", "p1"):
        expect(cluster.client(name).leased(key=KEY).served, "linearizable", f"{name}: a removed prefix")
        cluster.client(name).by_lease(key=OTHER_PREFIX)


def refusal(read):
    try:
        return read()
    except Refused as error:
        return error.status


def sessions_apply(cluster):
    """A write outside the prefix recalls no lease, so only the minimum revision keeps the header from lagging."""
    cluster.mark(PREFIX)
    reader = cluster.client(cluster.relay_and_child()[1])
    reader.by_lease(key=KEY)
    for _ in range(50):
        revision = cluster.client("v1").put(OUTSIDE)
        header = reader.leased(metadata=[("coppice-min-revision", str(revision))], key=KEY).response["header"]
        expect(int(header["revision"]), revision, "the header's revision")
    reader.by_lease(metadata=[("coppice-min-revision", str(revision))], key=KEY)
    expect(refusal(lambda: reader.leased(metadata=[("coppice-min-revision", str(revision + 1))], key=KEY)),
           (11, "etcdserver: mvcc: required revision is a future revision"))
    code, message = refusal(lambda: reader.leased(metadata=[("coppice-max-staleness", "1s")], key=KEY))
    assert code == 3 and "coppice-max-staleness" in message, (code, message)


def post_range(address, key, headers):
    """Returns the consistency that served the read, and its values."""
    reply = gateway.request(address, "/v3/kv/range", to_json({"key": key}), headers)
    assert reply.status == 200, reply
    return reply.headers["coppice-served-consistency"], values(reply.json())


def gateway_has_the_header(cluster):
    cluster.mark(PREFIX)
    cluster.client("v1").put(KEY, b"one")
    asks = {"coppice-consistency": "leased"}
    for address, headers in [*((cluster.node(name).client, asks) for name in ("v1", "l1", "p1")),
                             (cluster.leased_listener, {"coppice-min-revision": "0"})]:
        harness.eventually(lambda: post_range(address, KEY, headers) == ("leased", [b"one"]))
        expect(post_range(address, OUTSIDE, headers), ("linearizable", []), address)


def etcdctl_works_on_a_leased_listener(cluster):
    cluster.mark(PREFIX)
    etcdctl = Tool(cluster.leased_listener, "etcdctl")

    def reads_by_lease():
        return int(cluster.client("v1").call("ReadLeaseList")["prefixes"][0].get("local_reads", 0))

    revision = etcdctl.json("put /config/key one")["header"]["revision"]
    harness.eventually(lambda: etcdctl.ok("get /config/key") == "/config/key\none\n" and reads_by_lease() > 0)
    with etcdctl.background(f"watch /config/key --rev={revision}") as watch:
        etcdctl.ok("put /config/key two")
        expect(etcdctl.ok("get /config/key"), "/config/key\ntwo\n")
        watch.expect(r"\APUT\n/config/key\none\nPUT\n/config/key\ntwo\n\Z")
    with etcdctl.background("lock /config/lock --ttl=600") as first:
        first.expect("/config/lock/")
        with etcdctl.background("lock /config/lock --ttl=600 echo second") as second:
            harness.eventually(lambda: etcdctl.json("get /config/lock/ --prefix")["count"] == 2)
            expect(second.stdout, "", "while the lock is held")
            first.process.terminate()
            second.expect("second")


def rights_are_checked(cluster):
    cluster.mark(PREFIX)
    cluster.client("v1").put(KEY, b"secret")
    names = ("v1", "l1", "l2", "p1")
    for name in names:
        cluster.client(name).by_lease(key=KEY)
    root = cluster.enable()
    for name in names:
        expect(refusal(lambda: cluster.client(name).leased(key=KEY)), NO_USER, f"{name}, right after AuthEnable")

    root.add_user("web", "READWRITE", PREFIX)
    readers = {name: cluster.login(name, "web") for name in names}
    for reader in readers.values():
        expect(values(reader.by_lease(key=KEY)), [b"secret"])
    root.call("RoleRevokePermission", role="web", **prefix(PREFIX))
    for name, read in [(name, reader.start_leased(key=KEY)) for name, reader in readers.items()]:
        expect(refusal(lambda: answer_of(read)), DENIED, f"{name}, right after the revocation")
    for name, reader in readers.items():
        cluster.login(name, "root").by_lease(key=KEY)
        expect(refusal(lambda: reader.leased(key=KEY)), DENIED, f"{name}, with a new lease")


if __name__ == "__main__":
    harness.finish(read_leases_cluster.main({
        "every tier serves by lease, and sees each kind of write at once": on_cluster(writes_are_seen_at_once, 3),
        "a lease serves only what its prefix covers": on_cluster(only_covered_reads_use_leases),
        "a minimum revision applies to leased reads": on_cluster(sessions_apply),
        "the JSON gateway says whether a lease served": on_cluster(gateway_has_the_header),
        "etcdctl reads, watches and locks on a leased listener": on_cluster(etcdctl_works_on_a_leased_listener),
        "a revoked right applies at once": on_cluster(rights_are_checked)}))
