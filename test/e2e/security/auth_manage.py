#!/usr/bin/python3
"""Managing users and roles over gRPC and the JSON gateway: responses, errors and the auth revision."""

import json
import ssl

import harness
from cluster.gateway import b64
from support import auth_cluster
from support.auth_client import (BAD_TOKEN, DENIED, HASHES, LOGIN_FAILED, NOT_ENABLED, NO_USER, OK, UNKNOWN,
                                 USER_NOT_FOUND, Client, Gateway, cancel_reason, expect, password_of, prefix, to_json)
from support.auth_cluster import case

INVALID = (3, "etcdserver: invalid auth management")
ROLE_NOT_FOUND = (9, "etcdserver: role name not found")
ANN = {"name": "ann", "password": password_of("ann")}
A, B = {"permType": "READWRITE", **prefix(b"a/")}, {"permType": "WRITE", "key": b"b"}

# A step is (RPC, request, what it adds to the auth revision, the error or the response without its header).
WHILE_OFF = [
    ("Authenticate", ANN, 0, NOT_ENABLED),
    ("AuthDisable", {}, 0, {}),
    ("UserList", {}, 0, {}),
    ("RoleList", {}, 0, {}),
    ("AuthEnable", {}, 0, (9, "etcdserver: root user does not exist")),
    ("UserAdd", {"name": "root", "password": password_of("root")}, 1, {}),
    ("AuthEnable", {}, 0, (9, "etcdserver: root user does not have root role")),
    ("UserGrantRole", {"user": "root", "role": "root"}, 1, {}),
    ("RoleGet", {"role": "root"}, 0, ROLE_NOT_FOUND),
]
WHILE_ON = [
    ("AuthEnable", {}, 0, {}),
    ("UserAdd", ANN, 1, {}),
    ("UserAdd", ANN, 0, (9, "etcdserver: user name already exists")),
    ("UserAdd", {**ANN, "name": ""}, 0, NO_USER),
    ("UserAdd", {"name": "Zoë", "options": {"no_password": True}}, 1, {}),
    ("UserList", {}, 0, {"users": ["Zoë", "ann", "root"]}),
    ("UserGet", {"name": "ann"}, 0, {}),
    ("Authenticate", {**ANN, "name": "nobody"}, 0, LOGIN_FAILED),
    ("Authenticate", {**ANN, "password": ""}, 0, LOGIN_FAILED),
    ("Authenticate", {}, 0, LOGIN_FAILED),
    ("Authenticate", {"name": "Zoë"}, 0,
     (UNKNOWN, "auth: authentication failed, password was given for no password user")),
    *((rpc, {"name": "nobody"}, 0, USER_NOT_FOUND) for rpc in ("UserGet", "UserDelete")),
    ("UserChangePassword", {**ANN, "name": "nobody"}, 0, USER_NOT_FOUND),
    ("UserChangePassword", {**ANN, "password": password_of("second")}, 1, {}),
    ("UserChangePassword", ANN, 1, {}),
    ("RoleAdd", {"name": "two"}, 1, {}),
    ("RoleAdd", {"name": "one"}, 1, {}),
    ("RoleAdd", {"name": "one"}, 0, (9, "etcdserver: role name already exists")),
    ("RoleAdd", {"name": ""}, 0, (3, "etcdserver: role name is empty")),
    ("RoleList", {}, 0, {"roles": ["one", "two"]}),
    ("RoleGet", {"role": "one"}, 0, {}),
    *((rpc, {"role": "none"}, 0, ROLE_NOT_FOUND) for rpc in ("RoleGet", "RoleDelete", "RoleRevokePermission")),
    ("RoleGrantPermission", {"name": "none", "perm": A}, 0, ROLE_NOT_FOUND),
    ("RoleGrantPermission", {"name": "one"}, 0, (3, "etcdserver: permission not given")),
    *(("RoleGrantPermission", {"name": "one", "perm": {"key": key, "range_end": end}}, 0, INVALID)
      for key, end in ((b"", b""), (b"", b"\0"), (b"a", b"a"), (b"b", b"a"))),
    ("RoleGrantPermission", {"name": "one", "perm": B}, 1, {}),
    ("RoleGrantPermission", {"name": "one", "perm": prefix(b"a/")}, 1, {}),
    ("RoleGet", {"role": "one"}, 0, {"perm": [prefix(b"a/"), B]}),
    ("RoleGrantPermission", {"name": "one", "perm": A}, 1, {}),
    ("RoleGrantPermission", {"name": "one", "perm": A}, 1, {}),
    ("RoleGet", {"role": "one"}, 0, {"perm": [A, B]}),
    ("RoleRevokePermission", {"role": "one", "key": b"a/"}, 0,
     (9, "etcdserver: permission is not granted to the role")),
    ("RoleRevokePermission", {"role": "one", **prefix(b"a/")}, 1, {}),
    ("RoleGet", {"role": "one"}, 0, {"perm": [B]}),
    ("UserGrantRole", {"user": "nobody", "role": "one"}, 0, USER_NOT_FOUND),
    ("UserGrantRole", {"user": "ann", "role": "none"}, 0, ROLE_NOT_FOUND),
    ("UserGrantRole", {"user": "ann", "role": "two"}, 1, {}),
    ("UserGrantRole", {"user": "ann", "role": "one"}, 1, {}),
    ("UserGrantRole", {"user": "ann", "role": "one"}, 0, {}),
    ("UserGet", {"name": "ann"}, 0, {"roles": ["one", "two"]}),
    ("UserRevokeRole", {"name": "nobody", "role": "one"}, 0, USER_NOT_FOUND),
    ("UserRevokeRole", {"name": "ann", "role": "two"}, 1, {}),
    ("UserRevokeRole", {"name": "ann", "role": "two"}, 0, (9, "etcdserver: role is not granted to the user")),
    ("RoleDelete", {"role": "one"}, 1, {}),
    ("UserGet", {"name": "ann"}, 0, {}),
    ("RoleAdd", {"name": "root"}, 1, {}),
    ("RoleGet", {"role": "root"}, 0, {"perm": [{"permType": "READWRITE", "range_end": b"\0"}]}),
    ("RoleDelete", {"role": "root"}, 0, INVALID),
    ("UserRevokeRole", {"name": "root", "role": "root"}, 0, INVALID),
    ("UserDelete", {"name": "root"}, 0, INVALID),
    ("UserDelete", {"name": "ann"}, 1, {}),
    ("AuthDisable", {}, 1, {}),
]
CLEAN_UP = [("UserRevokeRole", {"name": "root", "role": "root"}, 1, {}),
            *(("UserDelete", {"name": name}, 1, {}) for name in ("root", "Zoë")),
            *(("RoleDelete", {"role": name}, 1, {}) for name in ("root", "two"))]


def play(client, steps, where):
    for rpc, request, added, outcome in steps:
        before, context = client.auth_revision(), f"{where}: {rpc} {request}"
        if isinstance(outcome, tuple):
            expect(client.status(rpc, **request), outcome, context)
        else:
            response = client.call(rpc, **request)
            header = response.pop("header")
            assert {"cluster_id", "member_id", "raft_term"} <= set(header), f"{context}: {header}"
            expect(header.get("revision"), "1", f"{context}: the store's revision")
            expect(response, to_json(outcome), context)
        expect(client.auth_revision() - before, added, f"{context}: growth of the auth revision")


def manages(cluster):
    expect(cluster.client(cluster.front()).auth_revision(), 1, "the first auth revision")
    for tier, node in cluster.tiers().items():
        for transport, connect in (("gRPC", lambda token: cluster.client(node, token)),
                                   ("gateway", lambda token: Gateway(cluster.node(node).client, token))):
            where, anyone = f"{tier}, {transport}", connect(None)
            play(anyone, WHILE_OFF, where)
            assert not anyone.call("AuthStatus").get("enabled"), where
            play(anyone, [("AuthEnable", {}, 0, {})], where)
            assert anyone.call("AuthStatus").get("enabled"), where
            root = connect(anyone.call("Authenticate", name="root", password=password_of("root"))["token"])
            play(root, WHILE_ON, where)
            play(root, CLEAN_UP, where)  # its token is dead now, and ignored


def unites_rights(cluster):
    root = cluster.enable()
    root.add_user("ann", "READ")
    root.call("RoleAdd", name="second")
    root.call("UserGrantRole", user="ann", role="second")
    root.grant("ann", "READ", key=b"a", range_end=b"c")
    root.grant("second", "READWRITE", key=b"c", range_end=b"e")
    root.grant("second", "WRITE", key=b"e", range_end=b"g")
    root.grant("ann", "READ", key=b"k")
    root.grant("ann", "READ", key=b"x", range_end=b"\0")
    for tier, node in cluster.tiers().items():
        ann = cluster.login(node, "ann")
        for rpc, key, end, outcome in (
                ("Range", b"a", b"e", OK), ("Range", b"a", b"e\0", DENIED), ("Range", b"e", b"", DENIED),
                ("DeleteRange", b"c", b"g", OK), ("DeleteRange", b"b", b"g", DENIED), ("Range", b"k", b"", OK),
                ("Range", b"k\0", b"", DENIED), ("Range", b"k", b"l", DENIED), ("Range", b"k", b"\0", DENIED),
                ("Range", b"y", b"\0", OK), ("Range", b"\xff\xff", b"", OK), ("Range", b"w", b"\0", DENIED)):
            expect(ann.status(rpc, key=key, range_end=end), outcome, f"{tier}: {rpc} {key} to {end}")
    root.call("UserGrantRole", user="ann", role="root")
    expect(cluster.login(cluster.front(), "ann").status("UserList"), OK, "any user can hold the role root")


def replaces_a_grant(cluster):
    """etcd adds a second permission if another range has the same start, and the old right stays."""
    root = cluster.enable()
    root.add_user("ann", "READ")
    for end in (b"b", b"c", b"d"):
        root.grant("ann", "READWRITE", key=b"a", range_end=end)
    for end in (b"d", b"c", b"b"):
        root.grant("ann", "READ", key=b"a", range_end=end)
    expect(len(root.call("RoleGet", role="ann")["perm"]), 3, "permissions")
    expect(cluster.login(cluster.front(), "ann").status("Put", key=b"a"), DENIED)


def same_password_ends_nothing(cluster):
    root = cluster.enable()
    root.add_user("hashed", "READWRITE", b"a/")
    root.call("UserChangePassword", name="hashed", hashedPassword=b64(HASHES[4]))
    clients = [cluster.login(node, "hashed") for node in cluster.tiers().values()]
    watches = [client.watch(key=b"a/k") for client in clients]
    for node in cluster.tiers().values():
        for same in ({"password": password_of("hashed")}, {"hashedPassword": b64(HASHES[4])}):
            cluster.client(node, root.token).call("UserChangePassword", name="hashed", **same)
            expect(cluster.client(node, clients[0].token).status("UserChangePassword", name="hashed", **same), DENIED)
    for client in clients:
        client.put(b"a/k", b"kept")
        for watch in watches:
            expect(watch.next_values(), [b"kept"])
    root.call("UserChangePassword", name="hashed", password=password_of("second"))
    for client in clients:
        expect(client.status("Range", key=b"a/k"), BAD_TOKEN, "after a real change")


def changes_to_a_hash(cluster):
    root = cluster.enable()
    root.add_user("ann")
    cluster.client(cluster.front(), root.token).call("UserChangePassword", name="ann", hashedPassword=b64(HASHES[4]))
    cluster.login(cluster.front(), "ann", password_of("hashed"))
    expect(root.status("Authenticate", **ANN), LOGIN_FAILED, "the old password")


def adds_with_a_hash(cluster):
    """etcd ignores the hash and sets an empty password."""
    root = cluster.enable()
    cluster.client(cluster.front(), root.token).call("UserAdd", name="ann", hashedPassword=b64(HASHES[4]))
    cluster.login(cluster.front(), "ann", password_of("hashed"))
    expect(root.status("Authenticate", name="ann"), LOGIN_FAILED, "an empty password")


def takes_headers(cluster):
    root = cluster.enable()
    root.add_user("ann", "READWRITE", b"a/")
    for tier, node in cluster.tiers().items():
        address = cluster.node(node).client
        token = Gateway(address).call("Authenticate", **ANN)["token"]
        cluster.tokens.add(token)
        for value in (token, "Bearer " + token):
            expect(Gateway(address, value).status("Put", key=b"a/k"), OK, tier)
            for header in ("token", "authorization"):
                expect(Client(cluster.channel(node), value, header).status("Put", key=b"a/k"), OK, f"{tier}, {header}")
        for value, error in ((None, NO_USER), ("nonsense.1", BAD_TOKEN), (token, DENIED)):
            gateway = Gateway(address, value)
            for rpc in ("Range", "Put"):
                expect(gateway.status(rpc, key=b"b"), error, f"{tier}: {rpc}")
            expect(gateway.status("Lock", name=b"b", lease=root.lease()), (UNKNOWN, error[1]), f"{tier}: Lock")
            status, line = gateway.post("Watch", create_request={"key": b"b"})
            expect((status, json.loads(line)["result"].get("cancel_reason")), (200, cancel_reason(error)), tier)
        created = json.loads(Gateway(address, token).post("Watch", create_request={"key": b"a/k"})[1])["result"]
        assert created["created"] and not created.get("canceled"), (tier, created)
        for path, port in (("/health", address), ("/version", address), ("/metrics", cluster.node(node).metrics)):
            expect(harness.http_get(port, path)[0], 200, f"{tier}: {path} without a token")


def gateway_ignores_certificates(cluster):
    """A certificate with a CN is refused. One without is anonymous, although the server's own has the CN root."""
    root, ca = cluster.enable(), cluster.client_ca

    def gateway(node, common_name, token):
        context = ssl.create_default_context(cafile=ca.path("ca.pem"))
        context.load_cert_chain(*ca.certify(common_name))
        return Gateway(cluster.tls_address(node), token, context)

    for tier, node in cluster.tiers().items():
        for token in (None, root.token):
            status, text = gateway(node, "root", token).post("Range", key=b"k")
            assert status == 400 and "CommonName" in text, (tier, status, text)
        expect(gateway(node, "", None).status("Range", key=b"k"), NO_USER, tier)
        expect(gateway(node, "", root.token).status("Range", key=b"k"), OK, tier)
        expect(Gateway(cluster.node(node).client).status("Put", key=b"k"), NO_USER, tier)


CASES = [
    case("responses, errors and the auth revision", manages),
    case("the rights of a user's roles are united", unites_rights, voters=1),
    case("a grant replaces one of the same range", replaces_a_grant, ours=True, voters=1),
    case("setting the same password ends no token or stream", same_password_ends_nothing, ours=True),
    case("UserChangePassword takes a hash", changes_to_a_hash, voters=1),
    case("UserAdd takes a hash", adds_with_a_hash, ours=True, voters=1),
    case("token headers and HTTP statuses", takes_headers, voters=1),
    case("the gateway never takes a user from a certificate", gateway_ignores_certificates, certificates=True,
         voters=1),
]

if __name__ == "__main__":
    harness.finish(auth_cluster.main(CASES))
