#!/usr/bin/python3
"""Every RPC, on every tier, for every kind of caller: the exact code and message. The expectations are etcd 3.7.1's,
except where stricter() says otherwise. auth_cluster.py explains how to run them against etcd."""

import base64
import dataclasses
import itertools

import harness
from support import auth_cluster
from support.auth_client import (BAD_TOKEN, DENIED, LOGIN_FAILED, METHODS, NO_USER, OK, UNKNOWN, USER_NOT_FOUND, Client,
                                 cancel_reason, password_of, prefix)

# The reader, writer and editor may read, write, and do both under t/. The editor's certificate has the CN editor; the
# stranger's CN is no user. A token takes precedence over the certificate of its connection.
ROOT = {"root", "root's certificate"}
EDIT = ROOT | {"editor", "editor's certificate"}
READ = EDIT | {"reader", "reader's token over root's certificate"}
WRITE = EDIT | {"writer"}
USERS = READ | WRITE | {"no role"}
STRANGER = "stranger's certificate"
ANYONE = USERS | {"no token", STRANGER}
EVEN_BAD_TOKENS = ANYONE | {"bad token"}

ENDS = (0, "the stream ends without a response")
NO_MEMBER = (5, "etcdserver: member not found")
NOT_ATTACHED = (9, "coppice: the cluster is not following etcd; see `coppicectl attach status`")
KEY, OTHER = {"key": b"t/k"}, {"key": b"u/k"}
numbers = itertools.count()


@dataclasses.dataclass
class Row:
    rpc: str
    detail: str
    allowed: set
    request: object = dataclasses.field(default_factory=dict)  # or a function of root's client that prepares one
    result: tuple = OK  # for the allowed callers; an error shows that a disruptive call passed the permission check
    admin: bool = False  # etcd checks it with IsAdminPermitted


def admin(rpc, request=None, result=OK, detail="", allowed=ROOT):
    return Row(rpc, detail, allowed, request or {}, result, admin=True)


def txn(*success, failure=(), compare=()):
    return {"compare": list(compare), "success": list(success), "failure": list(failure)}


def nested(operation):
    """The operation two levels down, in a branch that is not taken."""
    return txn({"request_txn": txn(failure=[{"request_txn": txn(operation)}])})


def fresh(stem):
    return f"{stem}{next(numbers)}"


def operations():
    """(RPC, detail, allowed, request) of the operations that can also be part of a transaction."""
    yield "Range", "one key", READ, KEY
    yield "Range", "serializable", READ, {**KEY, "serializable": True}
    yield "Range", "the whole prefix", READ, prefix(b"t/")
    yield "Range", "one key past the prefix", ROOT, {"key": b"t/", "range_end": b"t0\0"}
    yield "Range", "an open end", ROOT, {**KEY, "range_end": b"\0"}
    yield "Range", "a count of all keys", ROOT, {"key": b"\0", "range_end": b"\0", "count_only": True}
    yield "Range", "another key", ROOT, OTHER
    yield "Put", "one key", WRITE, KEY
    yield "Put", "prev_kv", EDIT, {**KEY, "prev_kv": True}
    yield "Put", "another key", ROOT, OTHER
    yield "Put", "a lease with own keys", WRITE, lambda root: {"key": b"t/m", "lease": root.lease(b"t/l")}
    yield "Put", "a lease with another key", ROOT, lambda root: {"key": b"t/m", "lease": root.lease(b"t/l", b"u/l")}
    yield "DeleteRange", "a range", WRITE, prefix(b"t/d")
    yield "DeleteRange", "prev_kv", EDIT, {**prefix(b"t/d"), "prev_kv": True}
    yield "DeleteRange", "past the prefix", ROOT, {"key": b"t/z", "range_end": b"t1"}
    yield "DeleteRange", "an open end", ROOT, {"key": b"t/z", "range_end": b"\0"}


def prepared(request, root):
    return request(root) if callable(request) else request


def kv_rows():
    fields = {"Range": "request_range", "Put": "request_put", "DeleteRange": "request_delete_range"}
    for rpc, detail, allowed, request in operations():
        def operation(root, field=fields[rpc], request=request):
            return {field: prepared(request, root)}
        yield Row(rpc, detail, allowed, request)
        yield Row("Txn", f"{rpc}, {detail}", allowed, lambda root, make=operation: txn(make(root)))
        yield Row("Txn", f"nested {rpc}, {detail}", allowed, lambda root, make=operation: nested(make(root)))
        if rpc == "Range":
            yield Row("RangeStream", detail, allowed, request)
            watched = {name: request[name] for name in ("key", "range_end") if name in request}
            if "serializable" not in request:
                yield Row("Watch", detail, allowed, {"create_request": watched})
    yield Row("Txn", "empty", ANYONE)
    yield Row("Txn", "a comparison", READ, txn(compare=[KEY]))
    yield Row("Txn", "a comparison with an open end", ROOT, txn(compare=[{**KEY, "range_end": b"\0"}]))
    yield Row("Txn", "a nested comparison of another key", ROOT, nested({"request_txn": txn(compare=[OTHER])}))
    yield Row("Txn", "compare and put", EDIT, txn({"request_put": KEY}, compare=[KEY]))
    yield Row("Txn", "another key in the branch not taken", ROOT,
              txn({"request_put": KEY}, failure=[{"request_put": OTHER}]))
    yield admin("Compact", lambda root: {"revision": root.put(b"t/k")})


def lease_rows():
    def lease(*keys, **fields):
        return lambda root: {"ID": root.lease(*keys), **fields}

    def with_key(key):
        def prepare(root):
            for held in root.call("LeaseLeases").get("leases", []):
                root.call("LeaseRevoke", ID=held["ID"])
            root.lease(key)
            return {}
        return prepare

    yield Row("LeaseLeases", "own keys", READ, with_key(b"t/l"))
    yield Row("LeaseLeases", "another key", ROOT, with_key(b"u/l"))
    yield Row("LeaseGrant", "", USERS, {"TTL": 600})
    for rpc in ("LeaseRevoke", "LeaseKeepAlive"):
        yield Row(rpc, "no keys", USERS, lease())
        yield Row(rpc, "own keys", WRITE, lease(b"t/l"))
        yield Row(rpc, "another key", ROOT, lease(b"t/l", b"u/l"))
    yield Row("LeaseTimeToLive", "keys not asked for", USERS, lease(b"u/l"))
    yield Row("LeaseTimeToLive", "own keys", READ, lease(b"t/l", keys=True))
    yield Row("LeaseTimeToLive", "another key", ROOT, lease(b"t/l", b"u/l", keys=True))


def lock_rows(space, read, write, edit):
    def contend(root):
        return {"name": space + fresh("lock").encode(), "lease": root.lease()}

    def held(root):
        return {"key": base64.b64decode(root.call("Lock", **contend(root))["key"])}

    def leader(root):
        return {"leader": root.call("Campaign", **contend(root), value=b"v")["leader"]}

    def election(root):
        return {"name": leader(root)["leader"]["name"]}

    for rpc, allowed, request in (("Lock", edit, contend), ("Unlock", write, held), ("Campaign", edit, contend),
                                  ("Proclaim", edit, leader), ("Resign", edit, leader), ("Leader", read, election),
                                  ("Observe", read, election)):
        yield Row(rpc, f"under {space.decode()}", allowed, request)


def cluster_rows(tier, is_etcd):
    yield Row("MemberList", "", USERS)
    yield Row("MemberList", "linearizable", USERS, {"linearizable": True})
    yield admin("MemberAdd", lambda root: {"peerURLs": root.call("MemberList")["members"][0]["peerURLs"],
                                           "isLearner": True}, (9, "etcdserver: Peer URLs already exists"))
    yield admin("MemberRemove", {"ID": 1}, NO_MEMBER)
    yield admin("MemberUpdate", {"ID": 1, "peerURLs": ["http://127.0.0.1:1"]}, NO_MEMBER)
    yield admin("MemberPromote", {"ID": 1}, NO_MEMBER)
    yield Row("Status", "", USERS)
    yield Row("Alarm", "GET", USERS, {"action": "GET"})
    yield admin("Alarm", {"action": "DEACTIVATE", "memberID": 1, "alarm": "NOSPACE"}, detail="DEACTIVATE")
    yield admin("Alarm", {"action": "ACTIVATE", "memberID": 1, "alarm": "NONE"}, detail="ACTIVATE")
    for rpc in ("Defragment", "Hash", "HashKV", "Snapshot"):
        yield admin(rpc)
    yield admin("MoveLeader", lambda root: {"targetID": root.call("Status")["leader"]},
                {"follower": (9, "etcdserver: not leader"),
                 "learner": (9, "etcdserver: rpc not supported for learner")}.get(tier, OK))
    yield admin("Downgrade", {"action": "VALIDATE", "version": "x"},
                (3, "etcdserver: wrong downgrade target version format"))
    yield Row("Health/Check", "", EVEN_BAD_TOKENS)
    yield Row("Health/Watch", "", EVEN_BAD_TOKENS)
    if not is_etcd:
        yield Row("ClusterStatus", "", USERS)
        yield Row("RevisionAt", "", USERS, {"time_us": 1, "lower_bound": True})
        yield Row("Stamps", "of no key", USERS)
        yield from read_lease_rows()
        yield admin("KeyUsage")
        yield admin("Top")
        yield admin("AttachStatus")
        yield admin("AttachCutover", result=NOT_ATTACHED)


def read_lease_rows():
    def marked(root):
        root.call("ReadLeaseAdd", prefix=b"leased/")
        return {"prefix": b"leased/"}

    yield admin("ReadLeaseAdd", {"prefix": b"leased/"})
    yield admin("ReadLeaseSetDuration", {"duration_ms": 1000})
    yield admin("ReadLeaseList")
    yield admin("ReadLeaseRemove", marked)


def auth_rows():
    def user(root):
        root.add_user(name := fresh("user"), "READ", b"x/")
        return name

    yield Row("Authenticate", "", EVEN_BAD_TOKENS, {"name": "reader", "password": password_of("reader")})
    yield Row("Authenticate", "a wrong password", EVEN_BAD_TOKENS, {"name": "reader", "password": "x"}, LOGIN_FAILED)
    yield Row("AuthStatus", "", ANYONE)
    yield admin("AuthEnable")
    yield admin("UserAdd", lambda _: {"name": fresh("user"), "password": password_of("new")})
    yield admin("UserGet", {"name": "editor"}, detail="the editor", allowed=EDIT)
    yield admin("UserGet", {"name": "nobody"}, USER_NOT_FOUND, "no such user")
    yield admin("UserList")
    yield admin("UserDelete", lambda root: {"name": user(root)})
    yield admin("UserChangePassword", lambda root: {"name": user(root), "password": password_of("new")})
    yield admin("UserGrantRole", lambda root: {"user": user(root), "role": "reader"})
    yield admin("UserRevokeRole", lambda root: dict.fromkeys(("name", "role"), user(root)))
    yield admin("RoleAdd", lambda _: {"name": fresh("role")})
    yield admin("RoleGet", {"role": "editor"}, detail="the editor's", allowed=EDIT)
    yield admin("RoleList")
    yield admin("RoleDelete", lambda root: {"role": user(root)})
    yield admin("RoleGrantPermission", lambda root: {"name": user(root), "perm": KEY})
    yield admin("RoleRevokePermission", lambda root: {"role": user(root), **prefix(b"x/")})
    # These two end tokens when they succeed (the first only in etcd), so they come last.
    yield admin("UserChangePassword", {"name": "editor", "password": password_of("editor")}, detail="the editor's own")
    yield admin("AuthDisable")


def rows(tier, is_etcd):
    return [*lease_rows(), *kv_rows(), *lock_rows(b"t/", READ, WRITE, EDIT), *lock_rows(b"u/", ROOT, ROOT, ROOT),
            *cluster_rows(tier, is_etcd), *auth_rows()]


def stricter(row, caller):
    """Returns etcd's status where Coppice denies the call on purpose, else None.

    A certificate whose CN is no user may do nothing here. etcd takes it for a user without roles.
    """
    if caller != STRANGER or caller in row.allowed:
        return None
    if row.admin:
        return USER_NOT_FOUND
    return row.result if "no role" in row.allowed else None


def expected(row, caller, is_etcd):
    if caller in row.allowed:
        return row.result
    if is_etcd and stricter(row, caller):
        return stricter(row, caller)
    error = {"no token": NO_USER, "bad token": BAD_TOKEN}.get(caller, DENIED)
    if row.rpc == "Watch":
        return 0, "canceled: " + cancel_reason(error)
    if row.rpc == "Observe":
        return ENDS
    if METHODS[row.rpc][0].startswith(("/v3lockpb", "/v3electionpb")):
        return UNKNOWN, error[1]
    return error


def observe(client, rpc, request):
    """The status of a unary call. For a stream: OK after a first response, else how it was refused."""
    if METHODS[rpc][1] == "unary_unary":
        return client.status(rpc, **request)
    stream = client.stream(rpc, **request)
    response = stream.next()
    if response is None:
        return ENDS if stream.status() == OK else stream.status()
    stream.close()
    if response.get("canceled"):
        assert response.get("created") and response["watch_id"] == "-1", response
        return 0, "canceled: " + response["cancel_reason"]
    return OK


def callers(cluster, node):
    """Root comes last, because some of its calls end the others' tokens."""
    found = {"no token": cluster.client(node), "bad token": cluster.client(node, "nonsense.1"),
             "no role": cluster.login(node, "norole")}
    found.update({user: cluster.login(node, user) for user in ("reader", "writer", "editor")})
    found["reader's token over root's certificate"] = Client(cluster.channel(node, "root"), found["reader"].token)
    for name in ("stranger", "editor", "root"):
        found[f"{name}'s certificate"] = Client(cluster.channel(node, name))
    return {**found, "root": cluster.login(node, "root")}


def check_tier(cluster, tier, node):
    """Returns the cells that differ. Leaves authentication off."""
    wrong, clients = [], callers(cluster, node)
    for row in rows(tier, cluster.is_etcd):
        request = None
        for caller, client in clients.items():
            if row.rpc == "AuthDisable" and caller == "root's certificate":
                continue  # root's own call must still find authentication on
            if (cluster.is_etcd, tier, row.rpc, caller) == (True, "follower", "MemberPromote", "root's certificate"):
                continue  # etcd forwards this call without the CN, and times out
            if request is None:
                request = prepared(row.request, clients["root"])
            found, wanted = observe(client, row.rpc, request), expected(row, caller, cluster.is_etcd)
            if found != wanted:
                wrong.append(f"{tier}: {row.rpc} ({row.detail}) by {caller}: got {found}, expected {wanted}")
            if found == OK:
                request = None  # the call may have used up what was prepared
        if row.detail == "the editor's own":
            clients["editor"] = cluster.login(node, "editor")
    return wrong


def table(cluster):
    missing = set(METHODS) - {row.rpc for row in rows("leader", False)}
    assert not missing, f"no row for {missing}"
    root = cluster.enable()
    root.add_user("norole")
    for user, kind in (("reader", "READ"), ("writer", "WRITE"), ("editor", "READWRITE")):
        root.add_user(user, kind, b"t/")
    wrong = []
    for tier, node in cluster.tiers().items():
        wrong += check_tier(cluster, tier, node)
        cluster.client(node).call("AuthEnable")
    assert not wrong, f"{len(wrong)} cells differ:\n" + "\n".join(wrong[:200])


if __name__ == "__main__":
    harness.finish(auth_cluster.main([auth_cluster.case("RPC by tier by caller", table, certificates=True)]))
