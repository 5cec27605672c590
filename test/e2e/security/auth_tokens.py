#!/usr/bin/python3
"""Simple tokens: where they work, what they survive, when they expire and what ends them."""

import time

import harness
from support import auth_cluster
from support.auth_client import BAD_TOKEN, DENIED, LOGIN_FAILED, OK, expect, password_of, status_of
from support.auth_cluster import case

TTL_S = 2
PROBE_EVERY_S = 0.25
KEY = b"a/k"


def with_ann(cluster):
    root = cluster.enable()
    root.add_user("ann", "READWRITE", b"a/")
    return root


def everywhere(cluster, token, outcome, when):
    for node in cluster.nodes():
        for rpc in ("Range", "Put"):
            expect(cluster.client(node.name, token).status(rpc, key=KEY), outcome, f"{when}: {rpc} at {node.name}")


def works_everywhere(cluster):
    """Also for a serializable read, at once, on a node that may not have applied the user yet."""
    root = cluster.enable()
    for issuer in cluster.nodes():
        for node in cluster.nodes():
            root.add_user(user := issuer.name + node.name, "READ", b"a/")
            client = cluster.client(node.name, cluster.login(issuer.name, user).token)
            expect(client.status("Range", key=KEY, serializable=True), OK, f"from {issuer.name} at {node.name}")


def writes_again(cluster, token):
    for node in cluster.nodes():
        if cluster.pid(node.name):
            client = cluster.client(node.name, token)

            def written():
                status = client.status("Put", key=KEY)
                assert status != BAD_TOKEN, f"{node.name} calls the token invalid"
                return status == OK
            harness.eventually(written)


def survives_the_leader(cluster):
    with_ann(cluster)
    leader = harness.leader(cluster)
    token = cluster.login(leader, "ann").token
    cluster.kill(leader)
    harness.leader(cluster)
    writes_again(cluster, token)


def survives_restarts(cluster):
    """SIGKILL replays the log; SIGTERM flushes the store; a learner without data needs everything from others."""
    with_ann(cluster)
    token, names = cluster.login(cluster.front(), "ann").token, cluster.config["names"]
    kept = cluster.client(cluster.front(), token)
    for stop in (lambda: [cluster.kill(name) for name in names], lambda: cluster.stop(names)):
        stop()
        for name in names:
            cluster.start(name)
        cluster.wait_ready(names)  # readiness alone must be enough
        expect(kept.status("Health/Check"), OK, "the first call after a restart")
        writes_again(cluster, token)
        for name in names:
            expect(cluster.client(name, token).status("Range", key=b"b", serializable=True), DENIED, name)
    cluster.start(added := cluster.add("l"))
    cluster.wait_ready([added])
    expect(cluster.client(added, token).status("Range", key=KEY), OK, "a new learner")


def logs_no_entry(cluster):
    root = with_ann(cluster)
    before, logins = int(root.call("Status")["raftIndex"]), 0
    for node in cluster.tiers().values():
        for _ in range(25):
            cluster.login(node, "ann")
            logins += 1
    root.put(KEY)
    entries = int(root.call("Status")["raftIndex"]) - before
    if cluster.is_etcd:
        assert entries > logins, entries
    else:  # registrations and the expiry tick add a few
        assert entries < 10, f"{entries} entries for {logins} logins"


def login_continues_a_session(cluster):
    """The Go client logs in before every stream, and sends its token with that request."""
    root = with_ann(cluster)

    def login(node, token, password=password_of("ann")):
        return cluster.client(node, token).call("Authenticate", name="ann", password=password)["token"]
    token = login(cluster.front(), None)
    for tier, node in cluster.tiers().items():
        assert login(node, token) == token, tier
        assert len({token, root.token, login(node, None), login(node, root.token), login(node, "junk")}) == 5, tier
        expect(cluster.client(node, token).status("Authenticate", name="ann", password=password_of("second")),
               LOGIN_FAILED, f"a valid token and a wrong password at the {tier}")
    root.call("UserChangePassword", name="ann", password=password_of("second"))
    everywhere(cluster, login(cluster.front(), token, password_of("second")), OK, "a login with a revoked token")
    everywhere(cluster, token, BAD_TOKEN, "the revoked token")


def wait_for_expiry(cluster, meanwhile):
    """Returns once a token issued now has expired. A probe is a use, so each probe takes another token."""
    node, begun = cluster.front(), time.monotonic()
    unused = [cluster.login(node, "ann") for _ in range(int(5 * TTL_S / PROBE_EVERY_S))]

    def expired():
        meanwhile()
        assert unused, f"unused tokens still work after {5 * TTL_S} s"
        status = unused.pop().status("Range", key=KEY)
        assert status in (OK, BAD_TOKEN), status
        return status == BAD_TOKEN
    harness.eventually(expired, every_s=PROBE_EVERY_S)
    assert time.monotonic() - begun >= TTL_S, "a token expired before its TTL"


def keep_alive(stream, lease, tier):
    stream.send(ID=lease)
    response = stream.next()
    assert response and int(response["TTL"]) > 0, (tier, response or stream.status())


def expiry_slides(cluster):
    """Each token is used on one tier only, and in one way: reads, keep-alives, an idle stream, or a wait."""
    with_ann(cluster)
    tiers = cluster.tiers()
    readers = {tier: cluster.login(node, "ann") for tier, node in tiers.items()}
    lease = readers["leader"].lease(b"a/leased")
    watches = {tier: cluster.login(node, "ann").watch(key=KEY) for tier, node in tiers.items()}
    busy, idle = ({tier: cluster.login(node, "ann").stream("LeaseKeepAlive", ID=lease) for tier, node in tiers.items()}
                  for _ in range(2))
    assert all(stream.next() for stream in (*busy.values(), *idle.values()))
    holder, waiters = readers["leader"].lease(), {}
    for tier, node in tiers.items():
        readers["leader"].call("Lock", name=(lock := b"a/" + tier.encode()), lease=holder)
        waiters[tier] = cluster.login(node, "ann").start("Lock", name=lock, lease=readers["leader"].lease())

    def use():
        for tier in tiers:
            expect(readers[tier].status("Range", key=KEY, serializable=True), OK, f"a token in use at the {tier}")
            keep_alive(busy[tier], lease, tier)
    for _ in range(2):
        wait_for_expiry(cluster, use)
    use()
    readers["leader"].put(KEY, b"late")
    readers["leader"].call("LeaseRevoke", ID=holder)
    for tier, watch in watches.items():
        expect(watch.next_values(), [b"late"], tier)
        if not cluster.is_etcd:  # in etcd, an idle stream is not a use
            expect(status_of(waiters[tier]), OK, f"a wait for a lock at the {tier}")
            keep_alive(idle[tier], lease, tier)
            watch.send(create_request={"key": b"a/other"})
            response = watch.next()
            assert response and response.get("created") and not response.get("canceled"), (tier, response)


def ends(cluster):
    root, front = with_ann(cluster), cluster.front()
    token = cluster.login(front, "ann").token
    everywhere(cluster, token, OK, "at first")
    root.call("UserChangePassword", name="ann", password=password_of("second"))
    everywhere(cluster, token, BAD_TOKEN, "after a password change")
    for node in cluster.nodes():
        expect(cluster.client(node.name).status("Authenticate", name="ann", password=password_of("ann")), LOGIN_FAILED,
               f"the old password at {node.name}")

    token = cluster.login(front, "ann", password_of("second")).token
    everywhere(cluster, token, OK, "with the new password")
    root.call("UserDelete", name="ann")
    everywhere(cluster, token, BAD_TOKEN, "after the user's deletion")
    root.add_user("ann")
    root.call("UserGrantRole", user="ann", role="ann")
    everywhere(cluster, token, BAD_TOKEN, "for a new user of the same name")

    token = cluster.login(front, "ann").token
    everywhere(cluster, token, OK, "for the new user")
    root.call("AuthDisable")
    everywhere(cluster, token, OK, "ignored while authentication is off")
    root.call("AuthEnable")
    everywhere(cluster, token, BAD_TOKEN, "after AuthDisable and AuthEnable")
    everywhere(cluster, cluster.login(front, "ann").token, OK, "after a new login")


def survives_other_changes(cluster):
    root = with_ann(cluster)
    token = cluster.login(cluster.front(), "ann").token
    watches = [cluster.client(node, token).watch(key=b"a/watched") for node in cluster.tiers().values()]
    root.add_user("bob", "READ", b"a/")
    root.call("UserChangePassword", name="bob", password=password_of("second"))
    root.call("UserDelete", name="bob")
    root.call("UserGrantRole", user="ann", role="bob")
    root.call("RoleDelete", role="bob")
    root.call("AuthEnable")
    everywhere(cluster, token, OK, "after changes to another user and to its own roles")
    root.put(b"a/watched", b"later")
    for watch in watches:
        expect(watch.next_values(), [b"later"])


CASES = [
    case("a token works at every node", works_everywhere),
    case("a token survives a leader change", survives_the_leader),
    case("a token survives restarts of all nodes", survives_restarts, ours=True),
    case("a login adds no log entry, unlike in etcd", logs_no_entry, voters=1),
    case("a login that brings its user's token gets it back", login_continues_a_session, ours=True, voters=1),
    case("an unused token expires; used ones and open streams go on", expiry_slides, f"--auth-token-ttl={TTL_S}"),
    case("a password change, a deletion and AuthDisable end a token", ends),
    case("other changes end no token and no watch", survives_other_changes, voters=1),
]

if __name__ == "__main__":
    harness.finish(auth_cluster.main(CASES))
