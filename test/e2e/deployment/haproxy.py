#!/usr/bin/python3
"""The HAProxy configurations of docs/reference/load-balancers.md, unchanged but for addresses: etcdctl puts, gets
and watches through HAProxy while nodes are drained and killed, and a node that is not ready gets nothing.

  test/e2e/deployment/haproxy.py             all cases, with a short connection age
  test/e2e/deployment/haproxy.py age         only those of the connection age and the PROXY protocol
  test/e2e/deployment/haproxy.py region      only the configuration for a cut-off region, from learners.md
  test/e2e/deployment/haproxy.py measure     how a third proxy gets its share at the documented age; takes five minutes
"""

import contextlib
import dataclasses
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import types

import grpc

import harness
from cluster.certificates import Authority
from cluster.metrics import Scrape
from harness import etcdctl
from support import auth_cluster, commands, lost_backend, network
from support.auth_client import Client, password_of
from support.balancer import HaProxy, recipes, with_addresses
from support.docs_pages import Page
from support.etcdctl_load import BACK_S, WRITERS, Clients, requests
from support.go_clients import go
from support.operations import local

NODES = 3  # servers in each configuration


def goes_and_comes(cluster, balancer, names, number, failed_puts_max, puts_twice=False):
    """Each of these nodes gets the signal in turn, and is started again."""
    port = balancer.endpoint.split(":")[1]  # keys of its own: the watch begins with the first revision
    with contextlib.closing(Clients(balancer.endpoint, f"{names[0]}-{number}-{port}/")) as clients:
        with clients:
            for name in names:
                clients.progressed()
                balancer.after(name, "DOWN", lambda name=name: os.kill(cluster.require_pid(name), number))
                clients.progressed()
                harness.eventually(lambda name=name: cluster.pid(name) is None, BACK_S)
                balancer.after(name, "UP", lambda name=name: cluster.start(name))
        clients.check(failed_puts_max, puts_twice)


def proxy_loses_its_backend(recipe):
    with lost_backend.filled_cluster() as cluster:
        port = harness.free_port()
        # The proxy must get the retry although it was not ready a moment ago.
        text = with_addresses(recipe.replace("/readyz", "/livez"), cluster.nodes("proxy"), port)
        with HaProxy(text, port) as balancer:
            lost_backend.check(cluster, balancer.endpoint)


def only_ready_nodes(cluster, balancer):
    """A proxy that reaches no voter or learner takes connections, and gets none."""
    command = cluster.command
    nowhere = f"http://{harness.HOST}:{harness.free_port()}"

    def cut_off(node):
        words = command(node)
        words[words.index("--upstream") + 1] = nowhere
        return words

    balancer.after("p3", "DOWN", lambda: cluster.stop(["p3"]))
    cluster.command = cut_off
    cluster.start("p3")
    cluster.command = command
    harness.eventually(lambda: harness.http_get(cluster.node("p3").metrics, "/readyz")[0] == 503)
    for _ in range(3 * NODES):
        etcdctl(balancer.endpoint, "get", "any")
    assert requests(cluster, "p3") == 0
    cluster.stop(["p3"])
    balancer.after("p3", "UP", lambda: cluster.start("p3"))
    harness.eventually(lambda: etcdctl.run(balancer.endpoint, "get", "any").returncode == 0
                       and requests(cluster, "p3") > 0)


def says_that_it_stops(cluster, name):
    """A node that is told to stop is not ready at once, and serves until --shutdown-delay is over."""
    node = cluster.node(name)
    assert cluster.not_ready(name) is None
    cluster.signal(name, signal.SIGTERM)
    harness.eventually(lambda: "stopping" in harness.http_get(node.metrics, "/readyz")[1], every_s=0.001)
    etcdctl(node.client, "get", "any")
    harness.eventually(lambda: cluster.pid(name) is None, BACK_S)
    cluster.start(name)
    cluster.wait_ready([name])


def grows(recipe):
    """HAProxy knows of learners that are not there yet. Each gets clients once it is added, and nobody an error."""
    port = harness.free_port()
    with harness.coppice(1, 1) as cluster:
        nodes = [dataclasses.replace(cluster.node("l1"), name=f"l{i}") for i in range(1, NODES + 1)]
        with HaProxy(with_addresses(recipe, nodes, port), port) as balancer:
            harness.eventually(lambda: all(balancer.says(node.name, "DOWN") for node in nodes[1:]), BACK_S)
            with contextlib.closing(Clients(balancer.endpoint, "grows/")) as clients:
                with clients:
                    for node in nodes[1:]:
                        cluster.config["names"].append(local(cluster, "add-learner"))
                        harness.eventually(lambda node=node: requests(cluster, node.name) > 2, BACK_S)
                clients.check(0)


def a_third_proxy_gets_its_share(nodes, recipe, age_s, clients, options=(), secure=False, grace_s=0):
    """etcd's Go clients use two proxies, and then a third one starts. `secure` adds TLS, logins and 16 threads."""
    subprocess.run(["go", "build", "-buildvcs=false", "-o", os.path.abspath("balanced"), "./balanced"],
                   cwd=os.path.join(harness.ROOT, "test", "soak", "client"), check=True)
    peer, port, tls = network.url(), harness.free_port(), []
    voter = nodes.start("voter", "v", listen_peer_urls=peer, bcrypt_cost=4)
    flags = {"upstream": peer, "max_connection_age": f"{age_s}s", "max_connection_age_grace": f"{grace_s}s",
             "proxy_protocol_trusted_networks": harness.HOST}
    if secure:
        network.add_root(voter)
        etcdctl(voter, "auth", "enable")
        certificate, key = Authority("tls").certify("proxy")
        flags.update(cert_file=certificate, key_file=key, threads=16)
        tls = ["--cacert=tls/ca.pem", "--password=pw"]
    proxies = [types.SimpleNamespace(name=f"p{i}", client=f"{harness.HOST}:{harness.free_port()}",
                                     metrics=f"{harness.HOST}:{harness.free_port()}") for i in range(1, NODES + 1)]

    def start(proxy):
        nodes.start("proxy", proxy.name, listen_metrics_urls=f"http://{proxy.metrics}", **flags,
                    listen_proxy_protocol_urls=f"{'https' if secure else 'http'}://{proxy.client}")
        network.await_ok(f"http://{proxy.metrics}", "/readyz")

    def each(metric, **labels):
        return [int(Scrape(proxy.metrics, required=False).count(metric, **labels)) for proxy in proxies]

    start(proxies[0])
    start(proxies[1])
    text = re.sub(r"(?m)^ +server .*", r"\g<0> send-proxy-v2", with_addresses(recipe, proxies, port))
    with HaProxy(text, port, tls and [*tls, "--user=root"]) as balancer:
        harness.eventually(lambda: balancer.says("p3", "DOWN"), BACK_S)
        load = subprocess.Popen(["./balanced", f"--endpoint={balancer.endpoint}", f"--clients={clients}", *tls,
                                 *options], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        try:
            harness.eventually(lambda: sum(each("grpc_server_started_total", grpc_method="Watch")) >= clients)
            balancer.after("p3", "UP", lambda: start(proxies[2]))
            time.sleep(1.5 * age_s)
            before = each("grpc_server_started_total", grpc_method="Range")
            time.sleep(max(0.9 * age_s, 10))
            reads = [now - then for now, then in zip(each("grpc_server_started_total", grpc_method="Range"), before)]
            connections = each("coppice_client_connections")
            output = load.communicate(timeout=BACK_S)[0]
        finally:
            load.kill()
            load.wait()
    assert load.returncode == 0, "a call failed"
    counts = json.loads(output)
    print(f"     reads {reads}, connections {connections}, {counts}")
    assert not any(name.startswith("failed") for name in counts), counts
    assert all(abs(NODES * one / sum(reads) - 1) <= 0.2 for one in reads), reads
    assert sum(connections) <= 3 * clients, connections
    for stream in ("Watch", "LeaseKeepAlive"):
        assert counts[stream] > clients if grace_s else counts[stream] == clients, counts


def age_cases(results, recipe):
    # This client's grpc-go, 1.41, can itself drop a request of over 256 KiB at a GOAWAY.
    cases = {"a short age": (3, 30), "with a grace, streams resume": (2, 30, (), False, 1),
             "TLS, logins, a slow link and large values": (1, 9, ("--delay=20ms", "--size=250000", "--pause=0"), True)}
    if sys.argv[1:] == ["measure"]:
        minutes = re.search(r"--max-connection-age=(\d+)m", Page("docs/reference/load-balancers.md").text)[1]
        cases = {"the documented age": (60 * int(minutes), 60)}
    for name, arguments in cases.items():
        if shutil.which("go"):
            results.case(f"a third proxy: {name}", network.run, a_third_proxy_gets_its_share, recipe, *arguments)
        else:
            results.skip(f"a third proxy: {name}", "Go is missing")


def concurrent_large_puts(recipe):
    """A put that waits for memory must fit HAProxy's buffer, or it blocks its client's other calls."""
    port = harness.free_port()
    with (harness.coppice(1, 0, NODES, {"proxy": ["--memory-limit=256MiB"]}) as cluster,
          HaProxy(with_addresses(recipe, cluster.nodes("proxy"), port), port) as balancer,
          tempfile.TemporaryDirectory() as folder):
        go("build", "-o", f"{folder}/bulk", "./bulk")
        counts = subprocess.check_output([f"{folder}/bulk", f"--endpoint={balancer.endpoint}", "--clients=100",
                                          "--puts=3"], text=True)
        assert "failed" not in counts, counts


def a_cut_off_region_stays_readable():
    """The balancer has a proxy and a learner, and their only voter hangs."""
    text, = Page("docs/operating/add-learners.md").code("haproxy")
    port = harness.free_port()
    with auth_cluster.running(auth_cluster.Coppice, voters=1, certificates=True) as cluster:
        text = text.replace("bind :2379", f"bind {harness.HOST}:{port}").replace(" port 2381", "") + "\n"
        for address, node in (("10.0.2.1:2379", cluster.node("p1")), ("10.0.2.2:2379", cluster.node("l1"))):
            text = text.replace(address, f"{node.client} port {node.metrics.split(':')[1]}")
        cluster.client("v1").add_user("app", "READ", b"/app/")
        cluster.client("v1").put(b"/app/key", b"known")
        with HaProxy(text, port) as balancer:
            cluster.enable()
            token = cluster.login("p1", "app").token
            cluster.client("l1", token).get(b"/app/key")
            cluster.signal("v1", signal.SIGSTOP)
            try:
                harness.eventually(lambda: all(cluster.not_ready(name) for name in ("p1", "l1")))
                harness.eventually(lambda: balancer.says("p1", "DOWN") and balancer.says("p2", "DOWN"))
                for _ in range(2):  # one connection to each
                    with grpc.insecure_channel(balancer.endpoint, auth_cluster.CHANNEL_OPTIONS) as channel:
                        assert Client(channel, token).get(b"/app/key", serializable=True) == b"known"
                certified = Client(cluster.channel("p1", "app"))
                assert certified.get(b"/app/key", serializable=True) == b"known"
                assert "permission denied" in certified.status("Range", key=b"/other", serializable=True)[1]
                login = harness.coppicectl.run(balancer.endpoint, f"--user=app:{password_of('app')}", "get", "/app/key",
                                               "--consistency=serializable", "--command-timeout=1s")
                assert "A login needs a quorum" in login.stderr, login
            finally:
                cluster.signal("v1", signal.SIGCONT)


def main():
    if sys.argv[1:] not in ([], ["age"], ["measure"], ["region"]):
        sys.exit(__doc__)
    results = harness.Results()
    if sys.argv[1:] in ([], ["region"]):
        results.case("a cut-off region stays readable", a_cut_off_region_stays_readable)
    if sys.argv[1:] == ["region"]:
        return results.close()
    (tcp, http), delay = recipes()
    age_cases(results, tcp)
    if sys.argv[1:]:
        return results.close()
    with harness.coppice(1, NODES, NODES, {"learner": [delay], "proxy": [delay]}) as cluster:
        for name in ("l1", "p1"):
            results.case(f"{cluster.node(name).role}: says that it stops", says_that_it_stops, cluster, name)
        for what, recipe, role in (("TCP, proxies", tcp, "proxy"), ("TCP, learners", tcp, "learner"),
                                   ("HTTP/2, proxies", http, "proxy")):
            nodes = cluster.nodes(role)
            names = [n.name for n in nodes]
            port = harness.free_port()
            with HaProxy(with_addresses(recipe, nodes, port), port) as balancer:
                results.case(f"{what}: put, get, txn, watch", commands.serves, balancer.endpoint,
                             f"{role}{port}")
                if what == "TCP, proxies":
                    results.case("only ready nodes get requests", only_ready_nodes, cluster, balancer)
                results.case(f"{what}: drained, no error", goes_and_comes, cluster, balancer, names,
                             signal.SIGTERM, 0)
                results.case(f"{what}: killed, no error but of puts in flight", goes_and_comes, cluster, balancer,
                             names, signal.SIGKILL, WRITERS * len(names), what.startswith("HTTP/2"))
    for mode, recipe in (("TCP", tcp), ("HTTP/2", http)):
        results.case(f"{mode}: a proxy loses its backend during a list", proxy_loses_its_backend, recipe)
    results.case("HTTP/2: concurrent large puts", concurrent_large_puts, http)
    results.case("learners are added behind it", grows, tcp)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
