#!/usr/bin/env python3
"""The HAProxy configurations of docs/operating/load-balancers.md, unchanged but for addresses: etcdctl puts, gets
and watches through HAProxy while nodes are drained and killed, and a node that is not ready gets nothing."""

import contextlib
import dataclasses
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile

import harness
from harness import etcdctl
from support import commands
from support.etcdctl_load import BACK_S, WRITERS, Clients, requests
from support.operations import local

PAGE = os.path.join(harness.ROOT, "docs", "operating", "load-balancers.md")
NODES = 3  # servers in each configuration


def recipes():
    """(the configurations, in order; the --shutdown-delay) of the page."""
    with open(PAGE, encoding="utf-8") as f:
        text = f.read()
    return re.findall(r"^```haproxy\n(.*?)^```$", text, re.M | re.S), re.search(r"--shutdown-delay=\w+", text).group()


def with_addresses(recipe, nodes, port):
    """The recipe for these nodes, listening on `port`."""
    def replace(pattern, by, text, count):
        text, found = re.subn(pattern, by, text)
        assert found == count, f"{pattern} is there {found} times, not {count}"
        return text
    text = replace(r"(?<=bind ):2379\b", f"{harness.HOST}:{port}", recipe, 1)
    # Each node has its own metrics port here.
    text = replace(r"(?<= check) port 2381\b", "", text, 1)
    for i, node in enumerate(nodes, 1):
        text = replace(rf"\bp{i} 10\.0\.2\.{i}:2379\b(.*)", rf"{node.name} {node.client}\1 port {node.metrics.split(':')[1]}", text, 1)
    return text


class HaProxy:
    """HAProxy with a configuration until the `with` block ends."""

    def __init__(self, text, port):
        self.endpoint = f"{harness.HOST}:{port}"
        self.folder = tempfile.mkdtemp(prefix="haproxy-e2e-")
        self.log_path = os.path.join(self.folder, "log")
        config = os.path.join(self.folder, "haproxy.cfg")
        with open(config, "w", encoding="utf-8") as f:
            f.write(text)
        program = shutil.which("haproxy", path=os.environ["PATH"] + ":/usr/sbin")
        checked = subprocess.run([program, "-c", "-f", config], capture_output=True, text=True, check=False)
        said = checked.stdout + checked.stderr
        assert checked.returncode == 0 and "WARNING" not in said, said
        with open(self.log_path, "wb") as log:
            self.process = subprocess.Popen([program, "-db", "-f", config], stdout=log, stderr=log)

    def __enter__(self):
        harness.eventually(lambda: etcdctl.run(self.endpoint, "get", "any").returncode == 0)
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.folder)

    def says(self, name, state):
        """How often it has found the server with this name `UP` or `DOWN`."""
        with open(self.log_path, encoding="utf-8") as f:
            return len(re.findall(rf"Server etcd/{name} is {state}\b", f.read()))

    def after(self, name, state, act):
        """Does `act`, and waits until HAProxy has found the server in that state."""
        before = self.says(name, state)
        act()
        harness.eventually(lambda: self.says(name, state) > before, BACK_S)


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


def main():
    results = harness.Results()
    (tcp, http), delay = recipes()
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
    results.case("learners are added behind it", grows, tcp)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
