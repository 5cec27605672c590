"""Starts a cluster whose peer connections pass through a FaultProxy."""

import contextlib

from support import harness
from support.fault_proxy import FaultProxy


@contextlib.contextmanager
def relayed(voters, learners, extra=None):
    """Yields a ready cluster with one proxy, and its network."""
    network = FaultProxy()
    with harness.coppice(voters, learners, 1, extra, started=["p1"], ready=False) as cluster:
        command, names = cluster.command, cluster.config["names"]

        def behind_network(node):
            words = command(node)
            words[words.index("--listen-peer-urls") + 1] = f"http://{node.host}:{node.client_port + 1 + network.offset}"
            return words

        cluster.command = behind_network
        network.start(cluster)
        try:
            for name in names:
                cluster.start(name)
            cluster.wait_ready(names)
            yield cluster, network
        finally:
            network.heal()
            cluster.stop(names)
            network.stop()
