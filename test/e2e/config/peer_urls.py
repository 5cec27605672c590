#!/usr/bin/python3
"""Nodes advertise ports where nothing listens. With the argument `long`, it waits for the leader's log."""

import re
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


if __name__ == "__main__":
    results = harness.Results()
    results.each([the_wrong_address_is_named, a_client_url_of_another_network_is_no_failure])
    sys.exit(results.close())
