#!/usr/bin/python3
"""Listeners with a namespace, on every tier: what clients see, and what they never do."""

import base64
import concurrent.futures
import contextlib
import json
import os
import tempfile

import grpc
import websocket

import harness
from cluster import gateway
from cluster.gateway import b64
from harness import coppicectl, eventually
from support import listeners, stubs
from support.stubs import call

ALL = {"key": b64("\0"), "range_end": b64("\0")}
SECRET = b"hidden-from-the-namespace"
OPTIONS = ["namespace=/a/", "namespace=/b/"]


def keys(answer, field="kvs"):
    return [base64.b64decode(kv["key"]) for kv in answer.get(field, [])]


def put(address, key, value="v", **more):
    answer = call(address, "Put", {"key": b64(key), "value": b64(value), **more})
    assert isinstance(answer, dict), answer
    return answer


def clear(site):
    call(site.plain, "DeleteRange", ALL)
    for key in (b"/a", b"/a/", b"/a0", b"/b/" + SECRET, SECRET):
        put(site.plain, key, SECRET)


class Site:
    def __init__(self, cluster, addresses, name):
        self.cluster, self.plain, (self.a, self.b) = cluster, cluster.node(name).client, addresses[name]


def two_namespaces_share_no_key(site):
    put(site.a, "k", "of a")
    put(site.b, "k", "of b")
    assert put(site.a, "k", "again", prev_kv=True)["prev_kv"]["key"] == b64("k")
    assert keys(call(site.a, "Range", ALL)) == [b"k"]
    assert keys(call(site.a, "DeleteRange", dict(ALL, prev_kv=True)), "prev_kvs") == [b"k"]
    assert keys(call(site.plain, "Range", ALL)) == [b"/a", b"/a/", b"/a0", b"/b/" + SECRET, b"/b/k", SECRET]


def large_responses_are_whole(site):
    wanted = [b"%0120d" % i for i in range(2048)]
    lease = call(site.a, "LeaseGrant", {"TTL": 600})["ID"]
    for at in range(0, len(wanted), 128):
        call(site.a, "Txn", {"success": [{"request_put": {"key": b64(key), "value": b64(key * 4), "lease": lease}}
                                         for key in wanted[at:at + 128]]})
    put(site.plain, b"/b/" + SECRET, lease=lease)
    with stubs.channel(site.a) as channel:
        with concurrent.futures.ThreadPoolExecutor(8) as pool:  # a proxy merges some of these
            for listed in pool.map(lambda _: stubs.ask(channel, "KV", "Range", ALL), range(8)):
                assert [(kv.key, kv.value) for kv in listed.kvs] == [(key, key * 4) for key in wanted]
        assert [kv.key for chunk in stubs.ask(channel, "KV", "RangeStream", ALL)
                for kv in chunk.range_response.kvs] == wanted
        attached = stubs.ask(channel, "Lease", "LeaseTimeToLive", {"ID": lease, "keys": True})
        assert sorted(attached.keys) == wanted and SECRET not in attached.SerializeToString()
        assert keys(gateway.call(site.a, "kv/range", ALL)) == wanted
        watches = [stubs.ask(channel, "Watch", "Watch", {"create_request": dict(ALL, prev_kv=True, fragment=fragment)})
                   for fragment in (False, True)]
        assert all(next(watch).created for watch in watches)
        deleted = stubs.ask(channel, "KV", "Txn", {"success": [
            {"request_txn": {"success": [{"request_delete_range": dict(ALL, prev_kv=True)}]}}]})
        inner = deleted.responses[0].response_txn.responses[0]
        assert [kv.key for kv in inner.response_delete_range.prev_kvs] == wanted
        for watch in watches:
            responses = [next(watch)]
            while responses[-1].fragment:
                responses.append(next(watch))
            assert [(event.kv.key, event.prev_kv.key) for response in responses for event in response.events] == [
                (key, key) for key in wanted]


def a_large_revision_arrives_in_slices(site):
    wanted = [b"%01000d" % i for i in range(3072)]
    for at in range(0, len(wanted), 128):
        call(site.a, "Txn", {"success": [{"request_put": {"key": b64(key)}} for key in wanted[at:at + 128]]})
    create = {"create_request": dict(ALL, prev_kv=True)}
    with stubs.channel(site.a) as channel, contextlib.closing(
            websocket.create_connection(f"ws://{site.a}/v3/watch", timeout=60, skip_utf8_validation=True)) as socket:
        socket.send(json.dumps(create))
        assert json.loads(socket.recv())["result"]["created"]
        watches = [stubs.ask(channel, "Watch", "Watch", {"create_request": dict(ALL, prev_kv=True, fragment=fragment)})
                   for fragment in (False, True)]
        assert all(next(watch).created for watch in watches)
        call(site.a, "DeleteRange", ALL)
        put(site.a, "next")
        for watch in watches:
            events = []
            while len(events) <= len(wanted):
                events += [(event.kv.key, event.prev_kv.key) for event in next(watch).events]
            assert events == [(key, key) for key in wanted] + [(b"next", b"")]
        events = json.loads(socket.recv())["result"]["events"]
        assert [base64.b64decode(event["prev_kv"]["key"]) for event in events] == wanted


def locks_and_elections_are_inside(site):
    leases = [call(site.a, "LeaseGrant", {"TTL": 600})["ID"] for _ in range(2)]
    for name in ("job", ""):
        held = call(site.a, "Lock", {"name": b64(name), "lease": leases[0]})["key"]
        assert held == b64(f"{name}/{int(leases[0]):x}")
        assert keys(call(site.a, "Range", ALL)) == [base64.b64decode(held)]
        assert "key" in call(site.b, "Lock", {"name": b64(name), "lease": leases[1]})
        rival = {"name": b64("/a/" + name), "lease": leases[1]}
        assert call(site.plain, "Lock", rival, timeout_s=0.3)[0] == "DEADLINE_EXCEEDED"
        assert call(site.a, "Unlock", {"key": held}) == {}
        call(site.plain, "Unlock", {"key": call(site.plain, "Lock", rival)["key"]})
    name = {"name": b64("boss")}
    leader = call(site.a, "Campaign", dict(name, lease=leases[0], value=b64("one")))["leader"]
    assert (leader["name"], leader["key"]) == (b64("boss"), b64(f"boss/{int(leases[0]):x}"))
    with stubs.channel(site.a) as channel:
        observed = stubs.ask(channel, "Election", "Observe", name)
        first = next(observed).kv
        refused = call(site.b, "Proclaim", {"leader": dict(leader, lease=leases[1]), "value": b64("other")})
        assert refused == ("UNKNOWN", "election: not leader")
        assert call(site.a, "Proclaim", {"leader": leader, "value": b64("two")}) == {}
        assert [(b64(kv.key), kv.value) for kv in (first, next(observed).kv)] == [
            (leader["key"], b"one"), (leader["key"], b"two")]
    assert call(site.a, "Leader", name)["kv"]["key"] == leader["key"]
    assert call(site.a, "Resign", {"leader": leader}) == {}
    assert call(site.a, "Leader", name) == ("UNKNOWN", "election: no leader")


def the_gateway_and_websocket_are_inside(site):
    with contextlib.closing(websocket.create_connection(f"ws://{site.a}/v3/watch", timeout=30)) as stream:
        stream.send(json.dumps({"create_request": ALL}))
        assert json.loads(stream.recv())["result"]["created"]
        gateway.call(site.b, "kv/put", {"key": b64("other")})
        gateway.call(site.a, "kv/put", {"key": b64("json")})
        assert [event["kv"]["key"] for event in json.loads(stream.recv())["result"]["events"]] == [b64("json")]
    assert keys(call(site.plain, "Range", {"key": b64("/a/json")})) == [b"/a/json"]


def calls_about_all_keys_are_refused(site):
    with stubs.channel(site.a) as channel:
        for (_, rpc), (path, *_) in stubs.ADMIN_METHODS.items():
            if rpc in ("RevisionAt", "Stamps"):  # stamps.py checks that they stay inside
                continue
            try:
                channel.unary_unary(path)(b"", timeout=20)
                raise AssertionError(f"{rpc} was served")
            except grpc.RpcError as error:
                assert "has a namespace" in error.details(), error
    with tempfile.TemporaryDirectory() as folder:
        backup = os.path.join(folder, "backup")
        for words in (["snapshot", "save", backup], ["du"], ["top"], ["read-lease", "list"], ["defrag", "--cluster"]):
            done = coppicectl.run(site.a, *words)
            assert done.returncode != 0 and "has a namespace" in done.stderr, done
        assert not os.listdir(folder)
        coppicectl(site.plain, "snapshot", "save", backup)
        done = coppicectl.run(site.a, "snapshot", "extract", backup, "--yes")
        assert done.returncode != 0 and "has a namespace" in done.stderr, done


def the_tool_works_inside(site):
    put(site.a, "k", "old")
    put(site.a, "k", "new")
    history = coppicectl(site.a, "history", "", "--prefix")
    assert "old" in history and "/a/" not in history and SECRET.decode() not in history, history
    assert site.a in coppicectl(site.a, "endpoint", "health")


def listed(address):
    return sorted({url for member in call(address, "MemberList")["members"] for url in member.get("clientURLs", [])})


def syncing_stays_in_the_namespace(cluster, addresses):
    for role in ("voter", "learner", "proxy"):
        nodes = cluster.nodes(role)
        for place in range(len(OPTIONS)):
            own = sorted(f"http://{addresses[node.name][place]}" for node in nodes)
            eventually(lambda own=own: all(listed(url.removeprefix("http://")) == own for url in own))
        assert listed(nodes[0].client) == sorted(f"http://{node.client}" for node in nodes)


def watches_share_a_subscription(cluster, addresses):
    with stubs.channel(addresses["p2"][0]) as inside, stubs.channel(cluster.node("p2").client) as plain:
        watches = [stubs.ask(channel, "Watch", "Watch", {"create_request": {"key": b64(key)}})
                   for channel, key in ((inside, "w"), (inside, "w"), (plain, "/a/w"))]
        assert all(next(watch).created for watch in watches)
        put(addresses["v1"][0], "w")
        assert [next(watch).events[0].kv.key for watch in watches] == [b"w", b"w", b"/a/w"]
        eventually(lambda: cluster.scrape("p2").sum("coppice_proxy_watchers") == 3)
        assert cluster.scrape("p2").sum("coppice_proxy_subscriptions") == 1


def the_flag_encloses_every_listener():
    http_only = f"{harness.HOST}:{harness.free_port()}"
    flags = {"proxy": ["--namespace=/outer/", f"--listen-client-http-urls=http://{http_only}"]}
    with listeners.cluster_with({"proxy": [f"namespace={i}/" for i in range(40)]}, 1, 0, 1, flags) as (cluster, more):
        voter, proxy = cluster.node("v1").client, cluster.node("p1").client
        put(proxy, "grpc")
        gateway.call(http_only, "kv/put", {"key": b64("http")})
        put(more["p1"][39], "inner")
        assert keys(call(voter, "Range", ALL)) == [b"/outer/39/inner", b"/outer/grpc", b"/outer/http"]
        eventually(lambda: "p1" in coppicectl(voter, "cluster"))
        for address in (proxy, more["p1"][0], more["p1"][39]):  # the registry has no space for the last
            assert listed(address) == [f"http://{address}"]
        assert listed(voter) == [f"http://{voter}"]


def permissions_name_full_keys():
    with listeners.cluster_with({"voter": OPTIONS}) as (cluster, addresses):
        a, b = addresses["v1"]
        for words in ("user add root:root", "user add ann:ann", "role add team", "user grant-role ann team",
                      "role grant-permission team readwrite /a/ --prefix", "auth enable"):
            eventually(lambda words=words: coppicectl.run(cluster.node("v1").client, *words.split()).returncode == 0)
        coppicectl(a, "--user=ann:ann", "put", "k", "v")
        assert "permission denied" in coppicectl.run(b, "--user=ann:ann", "get", "k").stderr
        assert "/a/" not in coppicectl(b, "--user=root:root", "role", "get", "team")
        refused = coppicectl.run(b, "--user=root:root", "role", "grant-permission", "team", "read", "k")
        assert "permissions name full keys" in refused.stderr, refused


def main():
    results = harness.Results()
    options = dict.fromkeys(("voter", "learner", "proxy"), OPTIONS)
    # Fragments are as large as a request may be, and 16 threads take a proxy's events across loops.
    flags = {role: ["--max-request-bytes=262144"] for role in options}
    flags["proxy"] += ["--threads=16"]
    with listeners.cluster_with(options, 1, 1, 2, flags) as (cluster, addresses):
        for name in ("v1", "l1", "p1"):
            site = Site(cluster, addresses, name)
            for case in (two_namespaces_share_no_key, large_responses_are_whole, a_large_revision_arrives_in_slices,
                         locks_and_elections_are_inside, the_gateway_and_websocket_are_inside,
                         calls_about_all_keys_are_refused, the_tool_works_inside):
                clear(site)
                results.case(f"{name}: {case.__name__.replace('_', ' ')}", case, site)
        results.each([syncing_stays_in_the_namespace, watches_share_a_subscription], cluster, addresses)
    results.each([the_flag_encloses_every_listener, permissions_name_full_keys])
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
