"""Starts a cluster whose peer connections pass through a FaultProxy."""

import contextlib
import re

from support import harness
from support.fault_proxy import FaultProxy


def backends_reached(log: str) -> int:
    return len(set(re.findall(r"connected to (?:voter|learner) (\w+)", log)))


@contextlib.contextmanager
def relayed(voters, learners, extra=None):
    """Yields a ready cluster with one proxy, which is connected to every node, and its network."""
    network = FaultProxy()
    with harness.coppice(voters, learners, 1, extra, started=["p1"], ready=False) as cluster:
        command, names = cluster.command, cluster.config["names"]

        def behind_network(node):
            words = command(node)
            if "--listen-peer-urls" in words:  # the proxy has none
                url = f"http://{node.host}:{node.client_port + 1 + network.offset}"
                words[words.index("--listen-peer-urls") + 1] = url
            return words

        cluster.command = behind_network
        network.start(cluster)
        try:
            for name in names:
                cluster.start(name)
            cluster.wait_ready(names)
            # A proxy is ready with one backend. Cut off from that too early, it would never discover the learners.
            harness.eventually(lambda: backends_reached(cluster.log_text("p1")) == voters + learners)
            yield cluster, network
        finally:
            network.heal()
            cluster.stop(names)
            network.stop()
