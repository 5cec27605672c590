#!/usr/bin/python3
"""Nodes advertise ports where nothing listens. With the argument `long`, it waits for the leader's log."""

import contextlib
import re
import select
import socket
import sys

import harness
from harness import coppicectl, eventually


def the_wrong_address_is_named():
    url = f"http://{harness.HOST}:{harness.free_port()}"
    with harness.coppice(1, 1, 1, extra={"learner": [f"--advertise-peer-urls={url}"]}, ready=False) as cluster:
        cluster.wait_ready(cluster.config["names"])  # the proxy will never reach the learner

        def reported(name):
            done = coppicectl.run(cluster.node(name).client, "cluster")
            return f"l1 answers clients, but not at {url} (" in done.stderr and " unreachable " in done.stdout
        eventually(lambda: reported("v1") and reported("p1"))
        assert f"--advertise-peer-urls has {url}" in cluster.log_text("l1")
        if "long" in sys.argv:
            eventually(lambda: any("cannot reach learner" in line and url in line
                                   for line in cluster.log_text("v1").splitlines()), 60)


def a_client_url_of_another_network_is_no_failure():
    flags = [f"--advertise-client-urls=http://{harness.HOST}:{harness.free_port()}"]
    with harness.coppice(1, 1, 1, extra={"learner": flags, "proxy": flags}) as cluster:
        def shows(health, names):
            done = coppicectl.run(cluster.node("v1").client, "cluster", "--utilization", "--dial-timeout=500ms")
            return re.findall(r" (ok|unre\w+) ", done.stdout) == health and f"rows of {names} come" in done.stderr
        eventually(lambda: shows(["ok"] * 3, "l1, p1"))
        cluster.kill("l1")
        eventually(lambda: shows(["ok", "unreachable", "ok"], "p1"))


def hung_client_urls_are_called_side_by_side():
    """The URLs lead to sockets that never answer. Each is called before the first call times out."""
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server((harness.HOST, 0))) for _ in range(3)]
        cluster = stack.enter_context(harness.coppice(1))
        for each in sockets:
            url = f"http://{harness.HOST}:{each.getsockname()[1]}"
            cluster.config["extra"]["learner"] = [f"--advertise-client-urls={url}"]
            name = cluster.add("l")
            cluster.start(name)
            cluster.wait_ready([name])
        voter = cluster.node("v1").client
        eventually(lambda: coppicectl(voter, "cluster", "--dial-timeout=100ms").count(" ok ") == 4)
        for each in sockets:
            while select.select([each], [], [], 0)[0]:
                each.accept()[0].close()
        command = coppicectl.start(voter, "cluster", "--dial-timeout=10m", "--command-timeout=10m")
        stack.callback(command.wait)
        stack.callback(command.kill)
        eventually(lambda: len(select.select(sockets, [], [], 0)[0]) == len(sockets))


if __name__ == "__main__":
    results = harness.Results()
    results.each([the_wrong_address_is_named, a_client_url_of_another_network_is_no_failure,
                  hung_client_urls_are_called_side_by_side])
    sys.exit(results.close())
