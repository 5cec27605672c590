"""Starts a cluster whose nodes have further client listeners with options."""

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from support import harness


def add_listeners(cluster: Any, options: Mapping[str, Sequence[str]]) -> dict[str, list[str]]:
    """From their next start, gives the nodes of each role a listener for each query. Returns the addresses by node."""
    addresses = {node.name: [f"{harness.HOST}:{harness.free_port()}" for _ in options.get(node.role, ())]
                 for node in cluster.nodes()}
    command = cluster.command

    def with_listeners(node: Any) -> list[str]:
        words: list[str] = command(node)
        for address, query in zip(addresses[node.name], options.get(node.role, ())):
            words[words.index("--listen-client-urls") + 1] += f",http://{address}?{query}"
            words[words.index("--advertise-client-urls") + 1] += f",http://{address}"
        return words

    cluster.command = with_listeners
    return addresses


@contextlib.contextmanager
def cluster_with(options: Mapping[str, Sequence[str]], voters: int = 1, learners: int = 0, proxies: int = 0,
                 flags: Mapping[str, list[str]] | None = None) -> Iterator[tuple[Any, dict[str, list[str]]]]:
    """Yields the ready cluster, and the addresses of add_listeners."""
    with harness.coppice(voters, learners, proxies, flags, started=["v1"], ready=False) as cluster:
        cluster.stop(["v1"])
        addresses = add_listeners(cluster, options)
        for name in addresses:
            cluster.start(name)
        cluster.wait_ready(list(addresses))
        yield cluster, addresses
