#!/usr/bin/python3
"""A client of a listener with a namespace has the rights of an ordinary user of that prefix, on every tier."""

import contextlib
import json
import os
import signal
import subprocess
import tempfile

import grpc
import websocket

import harness
from harness import coppicectl, eventually
from support import attached, listeners, stubs
from support.auth_client import BAD_TOKEN, DENIED, NO_USER, OK, Client, Gateway, expect, password_of, prefix

OPTIONS = dict.fromkeys(("voter", "learner", "proxy"), ["namespace=/a/", "namespace=/b/&compaction=allow"])
NOT_FOUND = (5, "etcdserver: requested lease not found")
INSIDE = {"key": b"/a/k"}
ADMINISTRATION = {
    "Compact": {"revision": 1}, "Alarm": {"action": "ACTIVATE", "alarm": "NOSPACE"}, "Defragment": {}, "Hash": {},
    "HashKV": {}, "MoveLeader": {}, "Downgrade": {}, "MemberAdd": {}, "MemberRemove": {}, "MemberUpdate": {},
    "MemberPromote": {}, "AuthEnable": {}, "AuthDisable": {},
    "UserAdd": {"name": "u", "password": "p"}, "UserGet": {"name": "root"}, "UserList": {}, "UserDelete": {"name": "u"},
    "UserChangePassword": {"name": "u", "password": "p"}, "UserGrantRole": {"user": "u", "role": "r"},
    "UserRevokeRole": {"name": "u", "role": "r"}, "RoleAdd": {"name": "r"}, "RoleGet": {"role": "r"}, "RoleList": {},
    "RoleDelete": {"role": "r"}, "RoleGrantPermission": {"name": "r", "perm": INSIDE},
    "RoleRevokePermission": {"role": "r", **INSIDE}}


class Site:
    """Site has clients of one node's three listeners."""

    def __init__(self, cluster, addresses, name):
        self.cluster, self.name, self.address = cluster, name, addresses[name][0]
        self.plain, self.a, self.b = (Client(stubs.channel(each))
                                      for each in (cluster.node(name).client, *addresses[name]))
        self.voter = Client(stubs.channel(cluster.node("v1").client))

    def login(self, user, client=None):
        token = self.voter.call("Authenticate", name=user, password=password_of(user))["token"]
        return Client((client or self.a).channel, token)


def listed(client):
    return sorted(int(lease["ID"]) for lease in client.call("LeaseLeases").get("leases", []))


def revoke_all(client):
    for lease in listed(client):
        client.call("LeaseRevoke", ID=lease)


def expect_refusal(status, remedy="use one without"):
    assert status[0] == DENIED[0] and "this listener has a namespace" in status[1] and remedy in status[1], status


def administration_is_refused(site):
    for rpc, request in ADMINISTRATION.items():
        expect_refusal(site.a.status(rpc, **request))
    expect_refusal(site.a.status("Alarm", action="DEACTIVATE", alarm="NOSPACE"))
    expect_refusal(Client(site.a.channel, "any token").status("UserList"))
    expect_refusal(Gateway(site.address).status("AuthEnable"))
    with contextlib.closing(websocket.create_connection(f"ws://{site.address}/v3/kv/compaction", timeout=30)) as socket:
        socket.send(json.dumps({"revision": 1}))
        assert "compaction=allow" in socket.recv()
    assert "compaction=allow" in coppicectl.run(site.address, "compaction", "1").stderr
    eventually(lambda: "refused Compact by a client of namespace" in site.cluster.log_text(site.name))
    expect(harness.http_get(site.address, "/ui/")[0], 404)
    for rpc in ("Status", "MemberList", "Alarm", "AuthStatus"):
        expect(site.a.status(rpc), OK, rpc)
    assert "alarms" not in site.plain.call("Alarm") and "users" not in site.plain.call("UserList")


def an_option_allows_compaction(site):
    old, new = site.a.put(b"k"), site.a.put(b"k")
    expect_refusal(site.a.status("Compact", revision=new), "compaction=allow")
    site.a.get(b"k", revision=old)
    site.b.call("Compact", revision=new)
    eventually(lambda: "compacted" in site.a.status("Range", key=b"k", revision=old)[1])
    expect_refusal(site.b.status("Defragment"))


def only_leases_inside_are_listed_or_revoked(site):
    revoke_all(site.plain)
    own = [site.a.lease(b"one"), site.a.lease(b"two", b"\xff")]
    empty, theirs = site.a.lease(), site.b.lease(b"one")
    others = [theirs, *(site.plain.lease(*keys) for keys in ([b"/a"], [b"/a.", b"/a/3"], [b"/a/4", b"/a0"]))]
    expect(listed(site.a), sorted(own))
    expect(listed(site.b), [theirs])
    assert coppicectl(site.address, "lease", "list").startswith("found 2 leases")
    for lease in others:
        expect_refusal(site.a.status("LeaseRevoke", ID=lease), "revoke it at a listener without one")
    for lease in (*own, empty):
        site.a.call("LeaseRevoke", ID=lease)
    expect(site.a.status("LeaseRevoke", ID=empty), NOT_FOUND)
    expect(listed(site.plain), sorted(others))


def renew(client, lease):
    with contextlib.closing(client.stream("LeaseKeepAlive", ID=lease)) as stream:
        return OK if stream.next() else eventually(stream.status)


def uses_of(client, lease):
    """Returns the status of each call that attaches a key to the lease or renews it."""
    put = {"request_put": {"key": b"used", "lease": lease}}
    own = client.lease()
    leader = client.call("Campaign", name=b"%d" % own, lease=own)["leader"]
    return {"Put": client.status("Put", key=b"used", lease=lease),
            "Txn": client.status("Txn", success=[{"request_put": {"key": b"first", "lease": own}}, put]),
            "nested": client.status("Txn", success=[{"request_txn": {"failure": [put]}}]),
            "Lock": client.status("Lock", name=b"lock%d" % own, lease=lease),
            "Campaign": client.status("Campaign", name=b"campaign%d" % own, lease=lease),
            "Proclaim": client.status("Proclaim", leader=dict(leader, lease=lease)),
            "keep-alive": renew(client, lease)}


def anothers_lease_takes_no_key_and_no_renewal(site):
    theirs = site.b.lease(b"k")
    # An attached cluster checks its copy, which has the key after a linearizable read.
    site.b.get(b"k")
    for name, status in uses_of(site.a, theirs).items():
        assert status != OK, name
        expect_refusal(status, "grant a lease for this namespace alone")
    assert "keys" not in site.a.call("LeaseTimeToLive", ID=theirs, keys=True)
    expect(set(uses_of(site.b, theirs).values()), {OK})
    site.b.call("LeaseRevoke", ID=theirs)


def a_lease_is_usable_as_soon_as_its_key_outside_is_gone(site):
    lease = site.a.lease(b"k")
    site.plain.put(b"/b/k", lease=lease)
    site.b.get(b"k")
    expect_refusal(renew(site.a, lease), "has a key outside")
    site.a.put(b"k", ignore_lease=True)
    site.b.put(b"k")
    site.a.put(b"more", lease=lease)
    expect(renew(site.a, lease), OK)


def a_refused_renewal_does_not_hide_the_earlier_ones(site):
    """etcd's Go client renews all its leases on one stream, and gives up those that get no answer."""
    own, theirs = [site.a.lease(b"own%d" % i) for i in range(3)], site.b.lease(b"k")
    for _ in range(10):
        with contextlib.closing(site.a.stream("LeaseKeepAlive", ID=own[0])) as stream:
            for lease in (*own[1:], theirs):
                stream.send(ID=lease)
            expect(sorted(int(answer["ID"]) for answer in iter(stream.next, None)), sorted(own))
            expect_refusal(eventually(stream.status), "has a key outside")


def leases_with_extreme_ids_are_listed(site):
    revoke_all(site.plain)
    leases = [-2**63, -1, 1, 2**63 - 1]
    for lease in leases:
        site.a.call("LeaseGrant", ID=lease, TTL=600)
        site.a.put(b"%d" % lease, lease=lease)
    expect(listed(site.a), leases)


def one_key_outside_protects_a_large_lease(site):
    lease = site.a.lease()
    for batch in range(4):
        site.a.call("Txn", success=[{"request_put": {"key": b"%01000d" % (batch * 100 + i), "lease": lease}}
                                    for i in range(100)])
    site.plain.put(b"/b/last", lease=lease)
    expect_refusal(site.a.status("LeaseRevoke", ID=lease), "has a key outside")
    site.b.put(b"last")
    site.a.call("LeaseRevoke", ID=lease)


def authors_are_hidden(site):
    revision = site.a.put(b"k")
    inside = site.a.call("Stamps", changes=[{"key": b"k", "revision": revision}])
    outside = site.plain.call("Stamps", changes=[{"key": b"/a/k", "revision": revision}])
    assert outside["stamps"][0].pop("address")
    expect(inside, dict(outside, authors_hidden=True))


@contextlib.contextmanager
def hung(site):
    site.cluster.signal(site.name, signal.SIGSTOP)
    try:
        yield
    finally:
        site.cluster.signal(site.name, signal.SIGCONT)


def a_lagging_node_knows_a_new_key_outside(site):
    lease = site.a.lease(b"k")
    with hung(site):
        revocation = site.a.start("LeaseRevoke", ID=lease)
        site.voter.put(b"/b/new", lease=lease)
    assert "has a key outside" in revocation.exception().details()


def times_out(client, rpc, **request):
    try:
        stubs.ask(client.channel, stubs.SERVICES[rpc], rpc, request, 0.2)
    except grpc.RpcError:
        return True
    return False


def a_canceled_revocation_starts_nothing(site):
    lease = site.a.lease(b"k")
    with hung(site):
        # The client sends its cancellation within the time of the second call.
        assert times_out(site.a, "LeaseRevoke", ID=lease) and times_out(site.a, "Status")
    for _ in range(5):
        expect(site.a.status("Put", key=b"k", lease=lease), OK)


def a_revocation_outlives_its_client(site):
    """The node may drop one between the cancellation and the end of the connection, so several clients try."""
    clients = [Client(stubs.channel(site.address)) for _ in range(4)]
    leases = [client.lease(b"exits%d" % i) for i, client in enumerate(clients)]
    site.cluster.kill("v1")
    eventually(lambda: times_out(site.a, "Range", key="aw=="))
    for client, lease in zip(clients, leases):
        revocation = client.start("LeaseRevoke", ID=lease)
        assert times_out(client, "Range", key="aw==")  # both have arrived by now
        client.channel.close()
        del revocation  # dropping it earlier would cancel it
    site.cluster.start("v1")
    eventually(lambda: any(site.a.status("Put", key=b"k", lease=lease) == NOT_FOUND for lease in leases))


def enable_authentication(site):
    site.voter.add_user("ann", "READWRITE", b"/a/", b"/b/")
    site.voter.add_user("writer", "WRITE", b"/a/")
    site.voter.enable()


def a_user_is_a_tenant_and_root_is_not(site):
    admin, root, ann, writer = site.login("root", site.voter), *map(site.login, ("root", "ann", "writer"))
    revoke_all(admin)
    own, theirs, hidden = admin.lease(b"/a/k"), admin.lease(b"/b/k"), admin.lease(b"/c/k")
    expect(listed(ann), [own])
    expect(listed(root), sorted([own, theirs, hidden]))
    for rpc, request in (("LeaseLeases", {}), ("LeaseRevoke", {"ID": theirs}), ("UserList", {})):
        expect(site.a.status(rpc, **request), NO_USER, rpc)
        expect(Client(site.a.channel, "wrong").status(rpc, **request), BAD_TOKEN, rpc)
        expect(writer.status(rpc, **request), DENIED, rpc)
    expect(ann.status("LeaseRevoke", ID=theirs), DENIED)
    expect((ann.status("Put", key=b"x", lease=theirs), renew(ann, theirs)), (DENIED, DENIED))
    expect(renew(Client(site.a.channel, "wrong"), theirs), BAD_TOKEN)
    expect((root.status("Put", key=b"x", lease=theirs), renew(root, theirs), renew(ann, own)), (OK, OK, OK))
    expect(site.login("ann", site.b).status("Compact", revision=1), DENIED)
    expect(ann.call("UserGet", name="ann")["roles"], ["ann"])
    writer.call("LeaseRevoke", ID=own)
    root.call("LeaseRevoke", ID=theirs)
    root.call("Compact", revision=root.put(b"k"))
    root.grant("ann", "READWRITE", **prefix(b"/a/"))
    assert root.call("Stamps", changes=[{"key": b"k", "revision": root.put(b"k")}])["stamps"][0]["user"] == "root"


def root_keeps_its_rights_at_a_proxy_without_the_jwt_key():
    with tempfile.TemporaryDirectory() as folder:
        key = os.path.join(folder, "key")
        subprocess.run(["openssl", "rand", "-hex", "-out", key, "32"], check=True)
        flags = {"voter": ["--bcrypt-cost=4", f"--auth-token=jwt,sign-method=HS256,priv-key={key}"]}
        with listeners.cluster_with(OPTIONS, 1, 0, 1, flags) as (cluster, addresses):
            site = Site(cluster, addresses, "p1")
            enable_authentication(site)
            root, ann = site.login("root"), site.login("ann")
            other = site.login("root", site.voter).lease(b"/b/k")
            expect((listed(root), listed(ann)), ([other], []))
            for rpc, request in (("UserList", {}), ("Put", {"key": b"k", "lease": other}),
                                 ("LeaseRevoke", {"ID": other})):
                expect((ann.status(rpc, **request), root.status(rpc, **request)), (DENIED, OK), rpc)


def an_attached_cluster_has_tenants():
    with harness.coppice(1) as etcd:
        flags = {"voter": attached.flags(etcd.node("v1").client)}
        with listeners.cluster_with(OPTIONS, 1, 0, 1, flags) as (cluster, addresses):
            for name in addresses:
                for case in (an_option_allows_compaction, only_leases_inside_are_listed_or_revoked,
                             one_key_outside_protects_a_large_lease, anothers_lease_takes_no_key_and_no_renewal,
                             a_lease_is_usable_as_soon_as_its_key_outside_is_gone):
                    case(Site(cluster, addresses, name))


def main():
    results = harness.Results()
    with listeners.cluster_with(OPTIONS, 1, 1, 1, {"voter": ["--bcrypt-cost=4"]}) as (cluster, addresses):
        def check(names, *cases):
            for name in names:
                for case in cases:
                    results.case(f"{name}: {case.__name__.replace('_', ' ')}", case, Site(cluster, addresses, name))

        check(addresses, an_option_allows_compaction, only_leases_inside_are_listed_or_revoked,
              leases_with_extreme_ids_are_listed, one_key_outside_protects_a_large_lease, authors_are_hidden,
              anothers_lease_takes_no_key_and_no_renewal, a_lease_is_usable_as_soon_as_its_key_outside_is_gone,
              a_refused_renewal_does_not_hide_the_earlier_ones)
        check(["l1", "p1"], a_lagging_node_knows_a_new_key_outside, a_canceled_revocation_starts_nothing,
              a_revocation_outlives_its_client)
        check(addresses, administration_is_refused)
        check(["v1"], enable_authentication)
        check(addresses, a_user_is_a_tenant_and_root_is_not)
    results.each([root_keeps_its_rights_at_a_proxy_without_the_jwt_key, an_attached_cluster_has_tenants])
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
