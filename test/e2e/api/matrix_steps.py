"""What matrix.py asks of etcd and of each tier: every RPC, well and badly, in an order that makes sense."""

import harness  # noqa: F401  (extends sys.path)
from cluster.gateway import b64

A, B = b64("m/a"), b64("m/b")
ALL = {"key": b64("m/"), "range_end": b64("m0")}
NOBODY = {"ID": "1234"}
USER, ROLE = {"name": "root"}, {"role": "r"}
# Of an earlier answer: which RPC's last one, and where in it.
ADDED, FIRST = ("MemberAdd", "member", "ID"), ("MemberList", "members", 0)
LEADER = ("Campaign", "leader")
# The first way and the second have their own: etcd makes a member's id of its address and the time in seconds.
URL = ("URL",)
FULL = {"alarm": "NOSPACE", "memberID": (*FIRST, "ID")}
# Service, RPC, its path in the gateway if it has one, the request. Of a stream's answers the first counts.
STEPS = [
    ("KV", "Put", "kv/put", {"key": A, "value": b64("1")}),
    ("KV", "Put", "kv/put", {"key": A, "value": b64("2"), "prev_kv": True}),
    ("KV", "Put", "kv/put", {"value": b64("2")}),
    ("KV", "Put", "kv/put", {"key": A, "lease": "99"}),
    ("KV", "Range", "kv/range", {"key": A}),
    ("KV", "Range", "kv/range", {**ALL, "limit": "1", "sort_order": "DESCEND", "sort_target": "MOD"}),
    ("KV", "Range", "kv/range", {"key": A, "revision": "99999"}),
    ("KV", "Txn", "kv/txn", {
        "compare": [{"key": A, "target": "VERSION", "result": "GREATER", "version": "0"}],
        "success": [{"request_put": {"key": B, "value": b64("3")}}, {"request_range": ALL}],
        "failure": [{"request_delete_range": {"key": A}}]}),
    ("KV", "Txn", "kv/txn", {"success": [{"request_put": {"key": B}}, {"request_put": {"key": B}}]}),
    ("KV", "DeleteRange", "kv/deleterange", {"key": B, "prev_kv": True}),
    ("KV", "Compact", "kv/compaction", {"revision": "3"}),
    ("KV", "Compact", "kv/compaction", {"revision": "3"}),
    ("KV", "Range", "kv/range", {"key": A, "revision": "2"}),
    ("Watch", "Watch", "watch", {"create_request": {"key": A, "start_revision": "4", "prev_kv": True}}),
    ("Lease", "LeaseGrant", "lease/grant", {"TTL": "100", "ID": "77"}),
    ("Lease", "LeaseGrant", "lease/grant", {"TTL": "100", "ID": "77"}),
    ("KV", "Put", "kv/put", {"key": B, "value": b64("5"), "lease": "77"}),
    ("Lease", "LeaseTimeToLive", "lease/timetolive", {"ID": "77", "keys": True}),
    ("Lease", "LeaseKeepAlive", "lease/keepalive", {"ID": "77"}),
    ("Lease", "LeaseKeepAlive", "lease/keepalive", {"ID": "78"}),
    ("Lease", "LeaseLeases", "lease/leases", {}),
    ("Lease", "LeaseRevoke", "lease/revoke", {"ID": "77"}),
    ("Lease", "LeaseRevoke", "lease/revoke", {"ID": "77"}),
    ("Lease", "LeaseTimeToLive", "lease/timetolive", {"ID": "77"}),
    ("Lease", "LeaseGrant", "lease/grant", {"TTL": "100", "ID": "78"}),
    ("Lock", "Lock", "lock/lock", {"name": b64("lock"), "lease": "99"}),
    ("Lock", "Lock", "lock/lock", {"name": b64("lock"), "lease": "78"}),
    ("Lock", "Unlock", "lock/unlock", {"key": ("Lock", "key")}),
    ("Lock", "Unlock", "lock/unlock", {"key": ("Lock", "key")}),
    ("Lock", "Unlock", "lock/unlock", {}),
    ("Election", "Leader", "election/leader", {"name": b64("e")}),
    ("Election", "Campaign", "election/campaign", {"name": b64("e"), "lease": "99", "value": A}),
    ("Election", "Campaign", "election/campaign", {"name": b64("e"), "lease": "78", "value": A}),
    ("Election", "Leader", "election/leader", {"name": b64("e")}),
    ("Election", "Proclaim", "election/proclaim", {"leader": LEADER, "value": B}),
    ("Election", "Proclaim", "election/proclaim", {"value": B}),
    ("Election", "Observe", "election/observe", {"name": b64("e")}),
    ("Election", "Resign", "election/resign", {}),
    ("Election", "Resign", "election/resign", {"leader": LEADER}),
    ("Election", "Resign", "election/resign", {"leader": LEADER}),
    ("Election", "Proclaim", "election/proclaim", {"leader": LEADER, "value": B}),
    ("Lease", "LeaseRevoke", "lease/revoke", {"ID": "78"}),
    ("Maintenance", "Alarm", "maintenance/alarm", {"action": "GET"}),
    ("Maintenance", "Status", "maintenance/status", {}),
    ("Maintenance", "Defragment", "maintenance/defragment", {}),
    ("Maintenance", "HashKV", "maintenance/hashkv", {}),
    ("Maintenance", "HashKV", "maintenance/hashkv", {"revision": "99999"}),
    ("Maintenance", "Hash", "maintenance/hash", {}),
    ("Maintenance", "Snapshot", "maintenance/snapshot", {}),
    ("Maintenance", "MoveLeader", "maintenance/transfer-leadership", {"targetID": "1234"}),
    ("Maintenance", "Downgrade", "maintenance/downgrade", {"action": "VALIDATE", "version": "0.17"}),
    ("Cluster", "MemberList", "cluster/member/list", {}),
    ("Cluster", "MemberAdd", "cluster/member/add", {}),
    ("Cluster", "MemberAdd", "cluster/member/add", {"peerURLs": ["nonsense"]}),
    ("Cluster", "MemberAdd", "cluster/member/add", {"peerURLs": [URL], "isLearner": True}),
    ("Cluster", "MemberAdd", "cluster/member/add", {"peerURLs": [URL, "http://127.0.0.1:9"], "isLearner": True}),
    ("Cluster", "MemberPromote", "cluster/member/promote", {"ID": ADDED}),
    ("Cluster", "MemberList", "cluster/member/list", {"linearizable": True}),
    ("Cluster", "MemberRemove", "cluster/member/remove", {"ID": ADDED}),
    ("Cluster", "MemberRemove", "cluster/member/remove", {"ID": ADDED}),
    ("Cluster", "MemberList", "cluster/member/list", {"linearizable": True}),
    ("Cluster", "MemberUpdate", "cluster/member/update", {"ID": (*FIRST, "ID"), "peerURLs": (*FIRST, "peerURLs")}),
    ("Cluster", "MemberUpdate", "cluster/member/update", {**NOBODY, "peerURLs": [URL]}),
    ("Cluster", "MemberRemove", "cluster/member/remove", NOBODY),
    ("Cluster", "MemberPromote", "cluster/member/promote", NOBODY),
    ("Maintenance", "Alarm", "maintenance/alarm", {"action": "ACTIVATE", **FULL}),
    ("KV", "Put", "kv/put", {"key": A, "value": b64("1")}),
    ("Maintenance", "Alarm", "maintenance/alarm", {"action": "GET"}),
    ("Maintenance", "Alarm", "maintenance/alarm", {"action": "DEACTIVATE", **FULL}),
    ("Maintenance", "Alarm", "maintenance/alarm", {"action": "GET"}),
    ("Health", "Check", None, {}),
    ("Health", "Check", None, {"service": "x"}),
    ("Health", "Watch", None, {}),
    ("Auth", "Authenticate", "auth/authenticate", {"name": "root", "password": "x"}),
    ("Auth", "AuthEnable", "auth/enable", {}),
    ("Auth", "AuthDisable", "auth/disable", {}),
    ("Auth", "UserAdd", "auth/user/add", {**USER, "password": "x"}),
    ("Auth", "UserGet", "auth/user/get", USER),
    ("Auth", "UserList", "auth/user/list", {}),
    ("Auth", "UserChangePassword", "auth/user/changepw", {**USER, "password": "y"}),
    ("Auth", "RoleAdd", "auth/role/add", {"name": "r"}),
    ("Auth", "RoleGet", "auth/role/get", ROLE),
    ("Auth", "RoleList", "auth/role/list", {}),
    ("Auth", "RoleGrantPermission", "auth/role/grant", {"name": "r", "perm": {"key": A}}),
    ("Auth", "RoleRevokePermission", "auth/role/revoke", {"role": "r", "key": A}),
    ("Auth", "UserGrantRole", "auth/user/grant", {"user": "root", "role": "r"}),
    ("Auth", "UserRevokeRole", "auth/user/revoke", {"name": "root", "role": "r"}),
    ("Auth", "RoleDelete", "auth/role/delete", ROLE),
    ("Auth", "UserDelete", "auth/user/delete", USER),
]
# What the peer, Debian's etcd 3.4, does not have. With the answer of 3.7.1, but for its header.
NEWER = [
    ("KV", "RangeStream", None, {**ALL, "revision": "3"}, {"range_response": {
        "kvs": [{"key": A, "create_revision": "2", "mod_revision": "3", "version": "2", "value": b64("2")}],
        "count": "1"}}),
    ("KV", "RangeStream", None, {**ALL, "sort_order": "DESCEND"}, "RangeStream does not support custom sort orders"),
    ("KV", "RangeStream", None, {**ALL, "min_mod_revision": "2"}, "RangeStream does not support revision filters"),
    ("Maintenance", "HashKV", "maintenance/hashkv", {"revision": "5"},
     {"hash": 1996944942, "compact_revision": "3", "hash_revision": "5"}),
    ("Auth", "AuthStatus", "auth/status", {}, {"authRevision": "19"}),  # STEPS makes nine changes, twice
]
