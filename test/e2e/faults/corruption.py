#!/usr/bin/env python3
"""HashKV is that of a real etcd with the same history. By it voters find out which of them has other keys, at their
start and by the clock. And each voter raises NOSPACE for itself."""

import random
import re
import sys

import harness
from harness import etcdctl
from support.operations import add_by_hand, corrupt, hash_of

KEYS = [f"k{number}" for number in range(12)]


# --- Equal to etcd's.

def one_change(rng, revision):
    """The words of a command, and what it reads."""
    key = rng.choice(KEYS)
    kind = rng.randrange(10)
    if kind < 5:
        return ["put", key, rng.choice(["", "v" * rng.randrange(1, 300)])], None
    if kind < 7:
        return ["del", key], None
    if kind == 7:
        return ["del", "k1", "k5"], None
    if kind == 8 and revision > 3:
        return ["compaction", str(rng.randrange(2, revision + 1))], None
    one, two, three = rng.sample(KEYS, 3)
    return ["txn"], f"\nput {one} a\ndel {two}\nput {three} b\n\n\n"


def is_etcds(endpoint, etcd, seed):
    rng = random.Random(seed)
    print(f"     seed {seed}", flush=True)
    revision = 1
    for step in range(40):
        words, text = one_change(rng, revision)
        ours, theirs = (etcdctl.run(server, *words, stdin=text or "") for server in (endpoint, etcd))
        assert (ours.returncode, ours.stdout) == (theirs.returncode, theirs.stdout), (words, ours, theirs)
        # etcd erases in the background: until then its hash may be that of rows which go.
        harness.eventually(lambda: hash_of(endpoint) == hash_of(etcd))
        revision, _, compacted = hash_of(endpoint)
        if step % 4 == 0 and revision > max(compacted, 1) + 1:
            at = rng.randrange(max(compacted, 1) + 1, revision + 1)
            assert hash_of(endpoint, at) == hash_of(etcd, at), (seed, step, at)


def same_hash(cluster, etcd):
    endpoint = cluster.node("p1").client
    is_etcds(endpoint, etcd, harness.SEED)
    # Every key is gone, and what had them is compacted.
    for words in (["del", "", "--prefix"], ["put", "last", "1"], ["del", "last"]):
        for server in (endpoint, etcd):
            etcdctl(server, *words)
    revision = hash_of(etcd)[0]
    for at in (revision - 1, revision):
        for server in (endpoint, etcd):
            etcdctl(server, "compaction", str(at))
        harness.eventually(lambda: hash_of(endpoint) == hash_of(etcd))
    expected = hash_of(etcd)
    for name in ("v1", "v2", "v3", "l1"):
        harness.eventually(lambda name=name: hash_of(cluster.node(name).client) == expected)


# --- A voter with other keys.

def member_id(cluster, name):
    return re.search(rf"^([0-9a-f]+), \w+, {name},", etcdctl(cluster.node("v1").client, "member", "list"), re.M)[1]


def is_found(cluster):
    """By the clock."""
    endpoint = cluster.node("p1").client
    corrupt(cluster, "v2")
    wanted = f"memberID:{int(member_id(cluster, 'v2'), 16)} alarm:CORRUPT"
    harness.eventually(lambda: etcdctl(endpoint, "alarm", "list").strip() == wanted)
    refused = etcdctl.run(endpoint, "put", "a", "1")
    assert refused.returncode != 0 and "etcdserver: corrupt cluster" in refused.stderr, refused
    etcdctl(endpoint, "get", "damaged")
    harness.eventually(lambda: harness.http_get(cluster.node("v1").client, "/health")[0] == 503)
    status, text = harness.http_get(cluster.node("v1").client, "/readyz?verbose")
    assert status == 503 and "data_corruption" in text, text
    assert any("raising the CORRUPT alarm" in cluster.log_text(name) for name in ("v1", "v2", "v3"))


def is_refused(cluster):
    """At its start: it says at which revision, and who has which hash."""
    cluster.stop(["v2"])
    cluster.config["extra"]["voter"] = ["--corrupt-check-time=1s", "--feature-gates=InitialCorruptCheck=true"]
    cluster.start("v2")
    harness.eventually(lambda: cluster.pid("v2") is None)
    said = cluster.exit_reason("v2")
    assert re.search(r"hash differs from the other voters' at revision \d+: v2 .*hash \d+; v. .*hash \d+; v. .*hash", said), said


def is_replaced(cluster):
    """As docs/operating/recover.md says: writes are refused meanwhile, changes of the members are not."""
    endpoint = cluster.node("p1").client
    etcdctl(endpoint, "member", "remove", member_id(cluster, "v2"))
    etcdctl(endpoint, "alarm", "disarm")
    harness.eventually(lambda: etcdctl.run(endpoint, "put", "a", "1").returncode == 0)
    name, _ = add_by_hand(cluster)
    for each in (name, "v1"):  # with both checks
        cluster.stop([each])
        cluster.start(each)
        cluster.wait_ready([each])
    assert "voters are the same" in cluster.log_text("v1")
    harness.eventually(lambda: "keys of 3 voters are the same" in cluster.log_text(harness.leader(cluster)))
    assert not etcdctl(endpoint, "alarm", "list")


# --- Space.

def raises_its_own(cluster):
    """A follower whose quota is passed."""
    endpoint = cluster.node("p1").client
    etcdctl(endpoint, "put", "a", "1")
    follower = harness.follower(cluster)
    wanted = f"memberID:{int(member_id(cluster, follower), 16)} alarm:NOSPACE"
    cluster.stop([follower])
    cluster.config["extra"]["voter"] = ["--quota-backend-bytes=1"]
    cluster.start(follower)

    def raised_by_a_put():
        etcdctl.run(endpoint, "put", "a", "1")
        return etcdctl(endpoint, "alarm", "list").strip() == wanted

    harness.eventually(raised_by_a_put)
    assert "database space exceeded" in etcdctl.run(endpoint, "put", "a", "2").stderr
    etcdctl(endpoint, "alarm", "disarm")
    harness.eventually(raised_by_a_put)  # its cause is still there
    cluster.stop([follower])
    cluster.config["extra"]["voter"] = []
    cluster.start(follower)
    cluster.wait_ready([follower])
    etcdctl(endpoint, "alarm", "disarm")
    etcdctl(endpoint, "put", "a", "2")


def main():
    results = harness.Results()
    with harness.coppice(3, 1, 1) as cluster, harness.etcd() as etcd:
        results.case("a hash is etcd's after each of some commands", same_hash, cluster, etcd["client"])
        results.case("a follower raises NOSPACE for itself", raises_its_own, cluster)
    with harness.coppice(3, 1, 1, {"voter": ["--corrupt-check-time=1s"]}) as cluster:
        results.case("a voter with another value is found by the clock", is_found, cluster)
        results.case("it is refused when it starts", is_refused, cluster)
        results.case("another one takes its place", is_replaced, cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
