#!/usr/bin/python3
"""The status page without a browser: its files, its data on every tier, and who may see that."""

import base64
import concurrent.futures
import contextlib
import http.client
import json
import os
import signal
import ssl
import sys
import threading
import time
import unittest.mock

import harness
from harness import coppicectl, eventually
from cluster import gateway
from cluster.certificates import Authority
from support.status_setup import HOSTILE, ODD_PREFIX_SHOWN, ODD_USER_SHOWN, add_odd_user, auth_flags, enable_auth

ROOT = {"name": "root", "password": "secret"}
SOURCE, PREFIX = "127.0.0.74", "/hidden-prefix/"
STOPPED, UNREACHABLE, REACHABLE, STALLED = 7, 8, 9, 10  # ui::ClusterEvent::Kind
PAGE = os.path.join(harness.ROOT, "common", "ui", "page")


def request(address, method, path, body=None, headers=None, tls=None):
    with gateway.stream(address, path, body, headers, method=method, tls=tls) as reply:
        return reply.status, reply.read(), reply.headers


def data(node, token=None):
    status, body, _ = request(node.metrics, "POST", "/ui/data", headers={"Authorization": token} if token else {})
    return status, json.loads(body)


def nodes_at(node):
    status, report = data(node)
    assert status == 200, report
    return {each["name"]: each for each in report["nodes"]}


def complete(node, count):
    """The nodes by name, once `node` has the figures of `count`."""
    def look():
        nodes = nodes_at(node)
        return nodes if sum(each["contact"] == "ok" for each in nodes.values()) == count else None
    return eventually(look, every_s=0.2)


def every_tier_serves_the_files(cluster):
    for node in map(cluster.node, ("v1", "l1", "p1")):
        for name in os.listdir(PAGE):
            path = {"index.html": "/ui", "redirect.html": "/ui/"}.get(name, f"/ui/{name}")
            status, body, headers = request(node.metrics, "GET", path)
            with open(os.path.join(PAGE, name), "rb") as f:
                assert (status, body) == (200, f.read()), (node.name, path, status)
            assert headers["Content-Security-Policy"].startswith("default-src 'none'; script-src 'self';"), headers
            assert headers["X-Content-Type-Options"] == "nosniff"


def other_methods_and_paths_are_refused(cluster):
    node = cluster.node("p1")
    for method, path, expected in (("GET", "/ui/data", 405), ("PUT", "/ui/data", 405), ("DELETE", "/ui", 405),
                                   ("POST", "/ui", 405), ("POST", "/metrics", 405), ("POST", "/v3/kv/put", 405),
                                   ("GET", "/ui/missing.js", 404), ("GET", "/ui/../ui/app.js", 404),
                                   ("HEAD", "/ui", 200)):
        assert request(node.metrics, method, path)[0] == expected, (method, path)
    assert request(node.metrics, "POST", "/ui/login", headers={"Content-Length": "100000"})[0] == 413
    for method, path in (("GET", "/ui"), ("POST", "/ui/data")):
        assert request(node.client, method, path)[0] == 404, path
    assert "Access-Control-Allow-Origin" not in request(node.metrics, "POST", "/ui/data")[2]


def every_tier_sees_all_nodes(cluster):
    for name in ("v1", "l1", "p1"):
        nodes = complete(cluster.node(name), 5)
        assert set(nodes) == {"v1", "v2", "v3", HOSTILE, "p1"}, list(nodes)
        assert nodes[HOSTILE]["parent"] in [nodes[voter]["id"] for voter in ("v1", "v2", "v3")], nodes[HOSTILE]
        assert [len(nodes[each]["figures"]["loops"]) for each in (HOSTILE, "p1")] == [3, 2]


def calls_are_counted_and_keys_stay_private(cluster):
    proxy, key = cluster.node("p1"), base64.b64encode(b"private-key").decode()
    bounded = {"coppice-consistency": "bounded", "coppice-max-staleness": "5s"}
    for path, body, headers, times in (("put", {"value": key}, {}, 1), ("range", {}, {}, 2), ("range", {}, bounded, 3),
                                       ("range", {"serializable": True}, {}, 4)):
        for _ in range(times):
            assert request(proxy.client, "POST", f"/v3/kv/{path}", json.dumps({"key": key, **body}), headers)[0] == 200
    with contextlib.ExitStack() as watches:
        for _ in range(5):
            watch = gateway.stream(proxy.client, "/v3/watch", {"create_request": {"key": key}})
            watches.enter_context(watch).readline()
        eventually(lambda: complete(cluster.node("v2"), 5)["p1"]["figures"]["watchers"] == 5, every_s=0.2)
        nodes = complete(cluster.node("v2"), 5)
    figures = nodes["p1"]["figures"]
    counts = {kind: sum(buckets) for kind, buckets in figures["latency"].items()}
    assert counts == {"write": 1, "linearizable": 2, "bounded": 3, "serializable": 4, "leased": 0}, counts
    assert figures["subscriptions"] == 1, figures
    assert sum(node["figures"]["forwarded_reads"] for node in nodes.values()) >= 9
    assert key not in json.dumps(nodes) and "private-key" not in json.dumps(nodes)


def read_leases_are_reported_without_their_prefixes(cluster):
    prefix, viewer = "private-prefix/", cluster.node("v2")
    read = json.dumps({"key": base64.b64encode(f"{prefix}key".encode()).decode()})

    def figures():
        return {name: node["figures"] for name, node in complete(viewer, 5).items()}

    def change_list(command, count):
        coppicectl.run(cluster.endpoints("voter"), "read-lease", command, prefix)
        return all(each["read_lease_prefixes"] == count for name, each in figures().items() if name != "p1")

    def served_by_lease():
        for name in ("l1", "p1"):
            request(cluster.node(name).client, "POST", "/v3/kv/range", read, {"coppice-consistency": "leased"})
        found = figures()
        counted = all(sum(found[name]["latency"]["leased"]) for name in (HOSTILE, "p1"))
        return found if counted and found[HOSTILE]["read_leases_held"] == 1 else None

    assert not any(each["read_lease_prefixes"] or each["read_leases_held"] for each in figures().values())
    eventually(lambda: change_list("add", 1), every_s=0.2)
    holder = eventually(served_by_lease, every_s=0.2)[HOSTILE]
    assert (holder["read_lease_list_version"], holder["read_lease_duration_us"]) == (1, 2_000_000), holder
    # The first read finds no lease. The loops are sampled after these counters, so look again.
    eventually(lambda: all(figures()[HOSTILE][f"read_lease_{kind}_reads"] for kind in ("local", "fallback")),
               every_s=0.2)
    report = json.dumps(complete(viewer, 5))
    assert "private-prefix" not in report and base64.b64encode(prefix.encode()).decode() not in report
    eventually(lambda: change_list("remove", 0), every_s=0.2)
    assert not any(each["read_leases_held"] or each["read_lease_local_reads"] for each in figures().values())


def read_from_source(node, token=None):
    """Reads a key under PREFIX from the address SOURCE."""
    connection = http.client.HTTPConnection(node.client, timeout=harness.WAIT_S, source_address=(SOURCE, 0))
    body = json.dumps({"key": base64.b64encode(f"{PREFIX}key".encode()).decode()})
    with contextlib.closing(connection):
        connection.request("POST", "/v3/kv/range", body, {"Authorization": token} if token else {})
        assert connection.getresponse().status == 200


def top_names(node, token=None):
    top = data(node, token)[1].get("top", {})
    return {entry["name"] for ranking in top.values() if "entries" in ranking for entry in ranking["entries"]}


def assert_hidden(reason, node, token, load, shown):
    """Checks a report of `node` from a time when `shown` is true, which needs calls of `load`."""
    def report():
        load()
        if not shown():
            return None
        status, found = data(node, token)
        return found if status == 200 and shown() else None
    found = eventually(report, every_s=0.2)
    assert found["top"] == {"hidden": reason} and found["nodes"], (node.name, found["top"])
    for private in (PREFIX.strip("/"), SOURCE, "hacked=1>"):
        assert private not in json.dumps(found), (node.name, private)


def names_need_the_flag(cluster):
    """Only the learner has --ui-show-names."""
    for node in map(cluster.node, ("v1", "p1")):
        assert_hidden("flag", node, None, lambda: read_from_source(node),
                      lambda: {PREFIX, SOURCE} <= top_names(cluster.node("l1")))


def clean_stops_are_recorded(cluster):
    names = [cluster.add(kind) for kind in "lp"]
    command = cluster.command
    with unittest.mock.patch.object(cluster, "command", lambda node: command(node) + ["--name", node.name]):
        for name in names:
            cluster.start(name)
    complete(cluster.node("v1"), 7)
    for voter in ("v2", "v3"):
        eventually(lambda: set(names) <= set(nodes_at(cluster.node(voter))), every_s=0.2)
    assert not cluster.stop(names)

    def stopped(voter):
        events = nodes_at(cluster.node("v1"))[voter]["figures"]["events"]
        return sorted(event["name"] for event in events if event["kind"] == STOPPED)
    eventually(lambda: all(stopped(voter) == names for voter in ("v1", "v2", "v3")), every_s=0.2)


def browsers_share_rounds(cluster):
    begun = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        rounds = {report["round"] for _, report in pool.map(data, [cluster.node("l1")] * 100)}
    assert len(rounds) <= (time.monotonic() - begun) / 0.8 + 2, rounds


def an_alarm_names_its_member(cluster):
    member = str(int(complete(cluster.node("p1"), 5)["v2"]["id"], 16))
    alarm = json.dumps({"action": "ACTIVATE", "memberID": member, "alarm": "NOSPACE"})
    assert request(cluster.node("v1").client, "POST", "/v3/maintenance/alarm", alarm)[0] == 200
    eventually(lambda: complete(cluster.node("p1"), 5)["v2"]["figures"]["own_alarms"] == 2, every_s=0.2)


def a_voters_outage_is_recorded(cluster):
    def events_of(name):
        events = nodes_at(cluster.node("v1"))["v1"]["figures"]["events"]
        return [event["kind"] for event in events if event["name"] == name and event["kind"] >= UNREACHABLE]
    cluster.kill("v2")
    eventually(lambda: events_of("v2")[-1:] == [UNREACHABLE], every_s=0.2)
    cluster.start("v2")
    eventually(lambda: events_of("v2")[-2:] == [UNREACHABLE, REACHABLE], every_s=0.2)
    cluster.wait_ready(["v2"])
    cluster.signal("v3", signal.SIGSTOP)
    try:
        eventually(lambda: events_of("v3")[-1:] == [UNREACHABLE], every_s=0.2)
    finally:
        cluster.signal("v3", signal.SIGCONT)
    eventually(lambda: events_of("v3")[-2:] == [UNREACHABLE, REACHABLE], every_s=0.2)


def resumed_voters_record_their_stall_and_blame_nobody(cluster):
    def kinds(voter, name):
        return [event["kind"] for event in nodes_at(cluster.node(voter))[voter].get("figures", {}).get("events", [])
                if event["name"] == name and event["kind"] >= UNREACHABLE]
    paused = ("v2", "v3")
    before = [kinds(name, "v1") for name in paused]
    stalls = [kinds(name, "").count(STALLED) for name in paused]
    for name in paused:
        cluster.signal(name, signal.SIGSTOP)
    try:
        eventually(lambda: all(kinds("v1", name)[-1:] == [UNREACHABLE] for name in paused), every_s=0.2)
    finally:
        for name in paused:
            cluster.signal(name, signal.SIGCONT)
    assert [nodes_at(cluster.node(name))["v1"]["contact"] for name in paused].count("unreachable") == 0
    eventually(lambda: all(kinds("v1", name)[-1:] == [REACHABLE] for name in paused), every_s=0.2)
    eventually(lambda: all(kinds(name, "").count(STALLED) > had for name, had in zip(paused, stalls)), every_s=0.2)
    eventually(lambda: [kinds(name, "v1") for name in paused] == before, every_s=0.2)
    cluster.wait_ready(["v1", *paused])


def it_reports_without_a_leader(cluster):
    cluster.kill("v1")
    cluster.signal("v2", signal.SIGSTOP)

    def outage(name):
        nodes = nodes_at(cluster.node(name))
        contacts = [nodes[each]["contact"] for each in ("v1", "v2", "v3", "p1")]
        return contacts in (["unreachable", hung, "ok", "ok"] for hung in ("silent", "unreachable")) \
            and nodes["v3"]["state"]["leader"] is None
    for name in ("v3", "p1"):
        eventually(lambda: outage(name), every_s=0.2)
    cluster.kill("v2")


def log_in(node, body):
    status, answer, _ = request(node.metrics, "POST", "/ui/login", body if isinstance(body, str) else json.dumps(body))
    return status, json.loads(answer)


def the_flag_shows_names(cluster):
    for node in map(cluster.node, ("v1", "p1")):
        eventually(lambda: read_from_source(node) or {PREFIX, SOURCE} <= top_names(node), every_s=0.2)


def data_needs_a_login(cluster):
    enable_auth(cluster)
    for node in cluster.nodes():
        eventually(lambda: data(node)[0] == 401)
        assert "--ui-allow-anonymous" in data(node)[1]["message"] and "nodes" not in data(node)[1]
        assert data(node, "made.up")[0] == 401
        assert request(node.metrics, "GET", "/ui")[0] == 200
        status, refusal = log_in(node, {"name": "viewer", "password": "wrong"})
        assert status == 400 and "authentication failed" in refusal["message"], refusal
        for malformed in ("", "[" * 10000, "[1]", {"name": "viewer"}, {"name": 1, "password": 2}):
            assert log_in(node, malformed)[0] == 400, malformed
        token = log_in(node, {"name": "viewer", "password": "secret"})[1]["token"]
        eventually(lambda: sum("figures" in each for each in data(node, token)[1].get("nodes", [])) == 3, every_s=0.2)
    coppicectl(cluster.endpoints("voter"), "--user", "root:secret", "user", "delete", "viewer")
    eventually(lambda: data(node, token)[0] == 401)


def token_of(node, credentials):
    return json.loads(request(node.client, "POST", "/v3/auth/authenticate", json.dumps(credentials))[1])["token"]


def only_root_sees_names(cluster):
    """Every node has --ui-show-names. Those that restart with --ui-allow-anonymous hide names even from root."""
    write_oddly, voter, witness = add_odd_user(cluster), cluster.node("v1"), cluster.node("l1")
    coppicectl(cluster.endpoints("voter"), "--user=root:secret", "user", "add", "other:secret")
    other, root, command = {"name": "other", "password": "secret"}, token_of(voter, ROOT), cluster.command
    session = log_in(witness, ROOT)[1]["token"]

    def load():
        write_oddly()
        read_from_source(voter, root)

    def shown(node=witness, token=session):
        return {PREFIX, SOURCE, ODD_USER_SHOWN, ODD_PREFIX_SHOWN} <= top_names(node, token)

    for node in map(cluster.node, ("v1", "p1")):
        for token in (log_in(node, ROOT)[1]["token"], root):
            eventually(lambda: load() or shown(node, token), every_s=0.2)
        for token in (log_in(node, other)[1]["token"], token_of(node, other)):
            assert_hidden("root", node, token, load, shown)
    for node in map(cluster.node, ("p1", "v1")):
        cluster.stop([node.name])
        with unittest.mock.patch.object(cluster, "command", lambda each: command(each) + ["--ui-allow-anonymous"]):
            cluster.start(node.name)
        cluster.wait_ready([node.name])
        for token in (None, session):
            assert_hidden("root", node, token, load, shown)


def a_session_opens_only_the_page(cluster):
    for node in cluster.nodes():
        session = log_in(node, ROOT)[1]["token"]
        for other in cluster.nodes():
            assert data(other, session)[0] == (200 if other == node else 401)
            for path in ("/v3/kv/range", "/v3/kv/put"):
                status, body, _ = request(other.client, "POST", path, '{"key": "aw=="}', {"Authorization": session})
                assert status == 401 and b"invalid auth token" in body, (node.name, other.name, status, body)
        assert data(node, token_of(node, ROOT))[0] == 200


def a_logout_ends_the_session_without_a_quorum(cluster):
    sessions = {node.name: [log_in(node, ROOT)[1]["token"] for _ in range(2)] for node in cluster.nodes()}
    cluster.signal("v1", signal.SIGSTOP)
    try:
        for node in map(cluster.node, ("l1", "p1")):
            ended, kept = sessions[node.name]
            assert data(node, ended)[0] == 200
            for token in (ended, ended, "", "made.up"):
                assert request(node.metrics, "POST", "/ui/logout", headers={"Authorization": token})[0] == 200
            assert (data(node, ended)[0], data(node, kept)[0]) == (401, 200)
    finally:
        cluster.signal("v1", signal.SIGCONT)
    cluster.wait_ready(list(sessions))
    assert all(data(cluster.node("v1"), sessions[name][0])[0] == 401 for name in ("l1", "p1"))


def wrong_passwords_lock_nobody_out(cluster):
    node, done, guesses = cluster.node("p1"), threading.Event(), []

    def guess():
        while not done.is_set():
            guesses.append(log_in(node, {"name": "root", "password": "wrong"})[0])

    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        guessers = [pool.submit(guess) for _ in range(12)]
        try:
            eventually(lambda: len(guesses) > 50)
            statuses = [log_in(node, ROOT)[0] for _ in range(20)]
        finally:
            done.set()
    assert statuses == [200] * 20 and not any(guesser.exception() for guesser in guessers), statuses


def logins_need_what_the_client_port_needs(cluster):
    authority, secure = Authority(os.path.join(cluster.folder, "ca")), f"{harness.HOST}:{harness.free_port()}"
    certificate, key = authority.certify("node")
    node, command = cluster.node(cluster.add("l")), cluster.command
    flags = [f"--listen-client-urls=https://{node.client}", f"--advertise-client-urls=https://{node.client}",
             f"--listen-metrics-urls=http://{node.metrics},https://{secure}", f"--cert-file={certificate}",
             f"--key-file={key}", "--client-cert-auth", f"--trusted-ca-file={authority.path('ca.pem')}"]
    with unittest.mock.patch.object(cluster, "command", lambda each: command(each) + flags):
        cluster.start(node.name)
    cluster.wait_ready([node.name])
    tls = ssl.create_default_context(cafile=authority.path("ca.pem"))
    with contextlib.suppress(OSError):
        assert not request(secure, "POST", "/ui/login", json.dumps(ROOT), tls=tls), "served without a certificate"
    tls.load_cert_chain(*authority.certify("client"))
    session = json.loads(request(secure, "POST", "/ui/login", json.dumps(ROOT), tls=tls)[1])["token"]
    assert request(secure, "POST", "/ui/data", headers={"Authorization": session}, tls=tls)[0] == 200
    refusal = log_in(node, ROOT)
    assert refusal[0] == 403 and "https://" in refusal[1]["message"], refusal
    assert log_in(node, {**ROOT, "password": "wrong"}) == data(node, session) == data(node) == refusal
    cluster.stop([node.name])


def the_flag_opens_the_data(cluster):
    cluster.config["extra"]["proxy"].append("--ui-allow-anonymous")
    name = cluster.add("p")
    cluster.start(name)
    cluster.wait_ready([name])
    complete(cluster.node(name), 4)
    assert data(cluster.node("p1"))[0] == 401
    assert log_in(cluster.node(name), ROOT)[0] == 403


def a_node_that_has_not_joined_serves_no_data():
    """It cannot know whether authentication is on."""
    def once_it_listens(node):
        # While the learner waits for its silent upstreams, its startup probes answer in plain text.
        with contextlib.suppress(ConnectionError, json.JSONDecodeError):
            return data(node)

    with harness.coppice(3, 1, 1, started=["v1", "l1", "p1"], ready=False) as cluster:
        for node in map(cluster.node, ("l1", "p1")):
            status, answer = eventually(lambda: once_it_listens(node))
            assert status == 503 and "nodes" not in answer, (node.name, status, answer)


def main():
    results = harness.Results()
    extra = {"learner": ["--name", HOSTILE, "--threads=3", "--ui-show-names"],
             "proxy": ["--threads=2", "--connections-per-thread=1"]}
    with harness.coppice(3, 1, 1, extra) as cluster:
        for case in (every_tier_serves_the_files, other_methods_and_paths_are_refused, every_tier_sees_all_nodes,
                     calls_are_counted_and_keys_stay_private, read_leases_are_reported_without_their_prefixes,
                     names_need_the_flag, browsers_share_rounds, an_alarm_names_its_member, clean_stops_are_recorded,
                     a_voters_outage_is_recorded, resumed_voters_record_their_stall_and_blame_nobody,
                     it_reports_without_a_leader):
            results.case(case.__name__, case, cluster)
    with harness.coppice(1, 1, 1, auth_flags("--ui-show-names")) as cluster:
        for case in (the_flag_shows_names, data_needs_a_login, a_session_opens_only_the_page,
                     a_logout_ends_the_session_without_a_quorum,
                     wrong_passwords_lock_nobody_out, the_flag_opens_the_data, logins_need_what_the_client_port_needs,
                     only_root_sees_names):
            results.case(case.__name__, case, cluster)
    results.case("a node that has not joined serves no data", a_node_that_has_not_joined_serves_no_data)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
