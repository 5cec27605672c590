"""Starts a cluster whose peer connections pass through a FaultProxy."""

import contextlib

from support import harness
from support.fault_proxy import FaultProxy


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
            harness.await_discovery(cluster)
            yield cluster, network
        finally:
            network.heal()
            cluster.stop(names)
            network.stop()
