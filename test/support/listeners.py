"""Starts a cluster whose nodes have further client listeners with options."""

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from cluster import gateway, ports
from support import harness


def free_addresses(count: int) -> list[str]:
    if count <= 16:
        return [f"{harness.HOST}:{harness.free_port()}" for _ in range(count)]
    assert count <= ports.PORT_SPAN
    first = ports.free_base_port()  # single ports are scarce
    return [f"{harness.HOST}:{first + i}" for i in range(count)]


def add_listeners(cluster: Any, options: Mapping[str, Sequence[str]]) -> dict[str, list[str]]:
    """From their next start, gives the nodes of each role a listener for each query. Returns the addresses by node."""
    addresses = {node.name: free_addresses(len(options.get(node.role, ()))) for node in cluster.nodes()}
    command = cluster.command

    def with_listeners(node: Any) -> list[str]:
        words: list[str] = command(node)
        for address, query in zip(addresses[node.name], options.get(node.role, ())):
            words[words.index("--listen-client-urls") + 1] += f",http://{address}?{query}"
            words[words.index("--advertise-client-urls") + 1] += f",http://{address}"
        return words

    cluster.command = with_listeners
    return addresses


def add_namespaces(cluster: Any, count: int) -> dict[str, list[str]]:
    """Gives all proxies the same namespaces. Returns the addresses by proxy."""
    addresses = add_listeners(cluster, {"proxy": [f"namespace=/{i}/" for i in range(count)]})
    return {name: own for name, own in addresses.items() if own}


def listed_at(address: str) -> set[str]:
    """The client addresses in this listener's member list."""
    members = gateway.request(address, "/v3/cluster/member/list", {}).json().get("members", [])
    return {url.removeprefix("http://") for member in members for url in member.get("clientURLs", [])}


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
