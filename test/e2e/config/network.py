#!/usr/bin/env python3
"""Listeners, peer addresses and DNS.

The suite runs itself in a network and mount namespace with a mock name server. Where namespaces are not permitted,
the cases that need one are reported as skipped.
"""

import contextlib
import json
import os
import re
import socket
import subprocess
import sys

import harness
from harness import etcdctl
from support.network import PATIENCE_S, await_log, await_ok, isolate, log_of, request, run, serves, url


def etcdctl_get(endpoints):
    # etcdctl 3.4 ignores the second flag without the first.
    tls = ["--insecure-transport=false", "--insecure-skip-tls-verify"] if endpoints.startswith("https") else []
    return etcdctl.run(endpoints, "--command-timeout=5s", *tls, "get", "k")


def listeners_count_against_the_limit_of_files(nodes):
    metrics, sockets = url(), ",".join(f"unix://s{i}?namespace=/{i}/" for i in range(100))
    nodes.launch("p", ["prlimit", "--nofile=512", os.path.join(harness.BIN_DIR, "coppice-proxy"),
                       f"--upstream={url()}", f"--listen-client-urls={sockets}", f"--listen-metrics-urls={metrics}"])
    found = harness.eventually(
        lambda: re.search(rb"^coppice_client_connections_max (\d+)", request(metrics, "/metrics")[1], re.M), PATIENCE_S)
    assert int(found[1]) == 512 - 64 - 101, found[0]


def probes_answer_while_nodes_wait(nodes):
    peers, metrics = [url(), url()], url()
    cluster = f"a={peers[0]},b={peers[1]}"
    voter = nodes.start("voter", "a", listen_peer_urls=peers[0], initial_cluster=cluster, listen_metrics_urls=metrics)
    learner = nodes.start("learner", "l", upstream=peers[1], listen_client_urls=url(scheme="https"), auto_tls="true")
    proxy = nodes.start("proxy", "p", upstream=peers[1])
    for address in (metrics, voter, learner, proxy):
        await_ok(address, "/livez")
        assert request(address, "/health?serializable=true")[0] == 200, address
        assert request(address, "/readyz")[0] == request(address, "/health")[0] == 503, address
    assert subprocess.check_output(["curl", "-sk", "--noproxy", "*", "--http2", f"{learner}/livez"]) == b"ok\n"
    for address in (voter, learner):
        assert request(address, "/version")[0] == request(address, "/v3/kv/range", "{}")[0] == 503, address
    running = nodes.start("voter", "other")
    serves(running)
    for _ in range(5):
        assert etcdctl_get(f"{voter},{running}").stdout == "k\nv\n", "a gRPC client chose the waiting node"
    nodes.start("voter", "b", listen_peer_urls=peers[1], initial_cluster=cluster)
    serves(voter, learner, proxy)
    await_ok(metrics, "/metrics")


def all_tiers_use_unix_sockets(nodes):
    tls = {"auto_tls": "true", "peer_auto_tls": "true"}
    clients = [nodes.start("voter", name, listen_client_urls=f"unix://{name}:1", listen_peer_urls=f"unixs://{name}:2",
                           initial_cluster="a=unixs://a:2, b=unixs://b:2,", **tls) for name in "ab"]
    clients.append(nodes.start("learner", "l", upstream="unixs://a:2", listen_client_urls="unixs://l.sock",
                               listen_peer_urls=f"unixs://{os.getcwd()}/peer.sock", **tls))
    clients.append(nodes.start("proxy", "p", upstream="unixs://peer.sock", listen_client_urls="unix://p.sock", **tls))
    serves(*clients)
    assert etcdctl_get(clients[0]).stdout == "k\nv\n"
    nodes.restart("a")
    serves(clients[0])
    nodes.stop("a")
    assert not os.path.exists("a:1") and not os.path.exists("a:2"), "socket files are left"


def one_port_has_both_schemes_and_another_only_http(nodes):
    peer = url()
    for role, flags in (("voter", {"listen_peer_urls": peer}), ("proxy", {"upstream": peer})):
        plain, http_only = url(), url()
        secure = plain.replace("http", "https")
        nodes.start(role, role, listen_client_urls=f"{plain}, {secure},{plain}", listen_client_http_urls=http_only,
                    auto_tls="true", threads=3, **flags)
        serves(http_only)
        with socket.create_connection((harness.HOST, int(plain.rsplit(":", 1)[1]))):  # says nothing
            serves(plain, secure)
        assert etcdctl_get(plain).stdout == etcdctl_get(secure).stdout == "k\nv\n"
        assert "--listen-client-urls" in etcdctl_get(http_only).stderr


def all_tiers_get_past_a_hung_first_url(nodes):
    with contextlib.ExitStack() as stack:
        hung = {name: stack.enter_context(socket.create_server((harness.HOST, 0))) for name in "abc"}
        peers = {name: [f"http://{harness.HOST}:{each.getsockname()[1]}", url()] for name, each in hung.items()}
        cluster = ",".join(f"{name}={each}" for name in peers for each in peers[name])
        clients = [nodes.start("voter", name, listen_peer_urls=both[1], initial_advertise_peer_urls=",".join(both),
                               initial_cluster=cluster) for name, both in peers.items()]
        clients += [nodes.start(role, role, upstream=",".join(peers["a"])) for role in ("learner", "proxy")]
        serves(*clients)
        harness.eventually(lambda: len(set(re.findall(r"connected to voter (\w+)", log_of("proxy")))) == 3, PATIENCE_S)
        nodes.stop("a")
        serves(*clients[1:])


def wildcards_take_both_ip_versions(nodes, _names):
    nodes.start("voter", "a", listen_client_urls="http://0.0.0.0:2001,http://[::]:2002,"
                "http://0.0.0.0:2003,http://[::1]:2003,http://[::]:2004,http://0.0.0.0:2004")
    serves(*(f"http://{host}:{port}" for host in ("127.0.0.1", "[::1]") for port in range(2001, 2005)))


def a_wildcard_proxy_registers_its_own_address_for_the_resolver(nodes, _names):
    peer = url()
    client = nodes.start("voter", "a", listen_peer_urls=peer)
    nodes.start("proxy", "p", upstream=peer, listen_client_urls="http://0.0.0.0:2005", resolver_prefix="r",
                resolver_ttl=60)
    serves(client)
    harness.eventually(lambda: f'"Addr":"{harness.HOST}:2005"' in etcdctl(client, "get", "--prefix", "r/"), PATIENCE_S)


def a_silent_name_delays_neither_dials_nor_exits(nodes, names):
    names.silent |= {"lost.test", "_etcd-server._tcp.lost.test"}
    peer = url("a.test")
    serves(nodes.start("voter", "a", listen_peer_urls=peer))
    for role in ("learner", "proxy"):
        serves(nodes.start(role, role, upstream=f"{url('lost.test')},{peer}"))
        nodes.stop(role)
    await_ok(nodes.start("voter", "b", discovery_srv="lost.test"), "/livez")
    harness.eventually(lambda: names.silent <= names.asked, PATIENCE_S)
    nodes.stop("b")


def a_silent_collector_name_delays_neither_requests_nor_exits(nodes, names):
    names.silent.add("collector.test")
    client = nodes.start("voter", "a", enable_distributed_tracing="true", distributed_tracing_sampling_rate="1000000",
                         distributed_tracing_address="collector.test:4317")
    serves(client)
    harness.eventually(lambda: "collector.test" in names.asked, PATIENCE_S)
    serves(client)
    nodes.stop("a")


def srv_records_count_at_the_first_start_only(nodes, names):
    peers = {name: url(f"{name}.db.test") for name in "abc"}
    for peer in peers.values():
        names.publish("_etcd-server-blue._tcp.db.test", peer)
    peers["c"] = peers["c"].replace("c.db.test", harness.HOST)
    clients = [nodes.start("voter", name, listen_peer_urls=peer, discovery_srv="db.test", discovery_srv_name="blue")
               for name, peer in peers.items()]

    def member_names(client):
        members = json.loads(request(client, "/v3/cluster/member/list", "{}")[1])["members"]
        return sorted(member["name"] for member in members)

    serves(*clients)
    harness.eventually(lambda: all(member_names(client) == list(peers) for client in clients), PATIENCE_S)
    names.services.clear()
    for name in peers:
        nodes.restart(name)
    serves(*clients)
    assert all(member_names(client) == list(peers) for client in clients)


def learners_and_proxies_wait_for_srv_records(nodes, names):
    peer = url("a.up.test")
    serves(nodes.start("voter", "a", listen_peer_urls=peer))
    names.silent.add("_etcd-server._tcp.down.test")
    await_ok(nodes.start("proxy", "cut-off", discovery_srv="down.test"), "/livez")
    nodes.stop("cut-off")
    srv = {"discovery_srv": "up.test", "discovery_srv_name": "blue"}
    clients = [nodes.start(role, role, **srv) for role in ("learner", "proxy")]
    secure = nodes.start("proxy", "secure", peer_auto_tls="true", **srv)
    for client in clients:
        harness.eventually(lambda at=client: b"has no usable SRV record" in request(at, "/readyz")[1], PATIENCE_S)
    names.publish("_etcd-server-blue._tcp.up.test", peer)
    serves(*clients)
    harness.eventually(lambda: b"DNS cannot turn off" in request(secure, "/readyz")[1], PATIENCE_S)


def learners_and_proxies_read_a_corrected_srv_record(nodes, names):
    service, peer, srv = "_etcd-server._tcp.moved.test", url("a.moved.test"), {"discovery_srv": "moved.test"}
    names.publish(service, url("old.moved.test"))
    serves(nodes.start("voter", "a", listen_peer_urls=peer))
    clients = [nodes.start(role, role, **srv) for role in ("learner", "proxy")]
    await_log("learner", "waiting for an upstream")
    await_log("proxy", "cannot use old.moved.test")
    names.services.clear()
    names.publish(service, peer)
    serves(*clients)
    # A learner with data knows the voter too, but at the address from which it has moved.
    nodes.stop("learner")
    nodes.stop("a")
    moved = url("b.moved.test")
    serves(nodes.start("voter", "a", listen_peer_urls=moved))
    learner = nodes.start("learner", "learner", **srv)
    await_log("learner", "cannot connect to an upstream")
    names.services.clear()
    names.publish(service, moved)
    await_ok(learner, "/v3/kv/range", '{"key": "aw=="}')


def main():
    names = isolate()
    results = harness.Results()
    results.each((probes_answer_while_nodes_wait, all_tiers_use_unix_sockets,
                  one_port_has_both_schemes_and_another_only_http, all_tiers_get_past_a_hung_first_url,
                  listeners_count_against_the_limit_of_files), through=run)
    for case in (wildcards_take_both_ip_versions, a_silent_name_delays_neither_dials_nor_exits,
                 a_silent_collector_name_delays_neither_requests_nor_exits,
                 srv_records_count_at_the_first_start_only, learners_and_proxies_wait_for_srv_records,
                 learners_and_proxies_read_a_corrected_srv_record,
                 a_wildcard_proxy_registers_its_own_address_for_the_resolver):
        if names:
            results.case(case.__name__.replace("_", " "), run, case, names)
        else:
            results.skip(case.__name__.replace("_", " "), "namespaces are not permitted here")
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
