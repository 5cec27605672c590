"""Two regions on loopback: a TCP relay in front of every peer port delays the traffic of one process.

Nodes dial the addresses that their peers advertise, so traffic within the near region passes the relay too, undelayed.
Unlike the chaos tests' fault proxy, the relay keeps reading while data waits, so a busy link has the delay of an idle
one. It has no flow control, and suits only moderate rates.
"""

import asyncio
import collections
import contextlib
import os
import selectors
import socket
import threading
from typing import Any, cast

from cluster import HOST, Cluster

from .systems import Coppice

PEER_OFFSET = 200  # a Coppice node listens this far above the peer port that it advertises


def sockets_of(pid: int) -> set[tuple[int, int]]:
    """Returns the local and remote port of each IPv4 TCP socket of a process. A listener's remote port is 0."""
    links = set()
    for fd in os.listdir(f"/proc/{pid}/fd"):
        with contextlib.suppress(FileNotFoundError):
            links.add(os.readlink(f"/proc/{pid}/fd/{fd}"))
    with open("/proc/net/tcp", encoding="utf-8") as f:
        rows = [line.split() for line in f][1:]
    return {(int(row[1][-4:], 16), int(row[2][-4:], 16)) for row in rows if f"socket:[{row[9]}]" in links}


class End(asyncio.Protocol):
    """End is one socket of a relayed connection. It passes what it receives to the other, in order."""

    def __init__(self, link: "Link") -> None:
        self.link = link
        self.transport: asyncio.Transport | None = None
        self.waiting: collections.deque[bytes] = collections.deque()  # empty bytes close the connection
        self.early: list[bytes] = []  # sent before this end was connected

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        while self.early:
            self.send(self.early.pop(0))

    def data_received(self, data: bytes) -> None:
        self.waiting.append(data)
        if self.link.delay_s:
            asyncio.get_running_loop().call_later(self.link.delay_s, self.deliver)
        else:
            self.deliver()

    def connection_lost(self, exc: Exception | None) -> None:
        self.data_received(b"")

    def deliver(self) -> None:
        other = next(end for end in self.link.ends if end is not self)
        other.send(self.waiting.popleft())

    def send(self, data: bytes) -> None:
        if self.transport is None:
            self.early.append(data)
        elif not data:
            self.transport.close()
        elif not self.transport.is_closing():
            self.transport.write(data)


class Link:
    """Link is a relayed connection from the port `source`, by the relay's port `via`, to the port `target`."""

    def __init__(self, source: int, via: int, target: int) -> None:
        self.source, self.via, self.target = source, via, target
        self.ends = (End(self), End(self))
        self.delay_s = 0.0


class Relay:
    """Relay forwards TCP ports on its own thread, within a `with` block. Call its methods from one other thread."""

    def __init__(self, round_trip_s: float) -> None:
        self.round_trip_s = round_trip_s
        self.far_pid: int | None = None
        self.links: list[Link] = []
        self.listeners: list[socket.socket] = []
        # epoll would round each delay up to whole milliseconds.
        self.loop = asyncio.SelectorEventLoop(selectors.SelectSelector())
        self.stopping = asyncio.Event()
        self.accepting: list[object] = []  # the loop keeps only weak references to its tasks
        self.thread = threading.Thread(target=self.loop.run_until_complete, args=(self._run(),))

    def __enter__(self) -> "Relay":
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.loop.call_soon_threadsafe(self.stopping.set)
        self.thread.join()
        self.loop.close()
        for listener in self.listeners:
            listener.close()

    def forward(self, target: int, port: int = 0) -> int:
        """Forwards `port`, by default a free one, to `target`. Returns that port."""
        listener = socket.create_server((HOST, port))
        listener.setblocking(False)
        self.listeners.append(listener)
        self.accepting.append(asyncio.run_coroutine_threadsafe(self._accept(listener, target), self.loop))
        return int(listener.getsockname()[1])

    def move_far(self, pid: int) -> None:
        """Delays every present and future connection between this process and another."""
        self.far_pid = pid
        self._set_delays(list(self.links))

    def _set_delays(self, links: list[Link]) -> None:
        if self.far_pid is None:
            return
        with contextlib.suppress(FileNotFoundError):  # the cluster is being stopped
            far = sockets_of(self.far_pid)
            for link in links:
                crosses = ((link.source, link.via) in far) != ((link.target, 0) in far)
                link.delay_s = self.round_trip_s / 2 if crosses else 0

    async def _run(self) -> None:
        await self.stopping.wait()
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()
        for link in self.links:
            self._abort(link)
        await asyncio.sleep(0)  # lets the cancellations and aborts take effect

    def _abort(self, link: Link) -> None:
        for end in link.ends:
            if end.transport:
                end.transport.abort()

    async def _accept(self, listener: socket.socket, target: int) -> None:
        while True:
            accepted, (_, source) = await self.loop.sock_accept(listener)
            accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            link = Link(source, listener.getsockname()[1], target)
            self.links.append(link)
            self._set_delays([link])
            try:
                await self.loop.connect_accepted_socket(lambda: link.ends[0], accepted)
                await self.loop.create_connection(lambda: link.ends[1], HOST, target)
            except OSError:
                self._abort(link)


def relayed_coppice(relay: Relay, voters: int, learners: int, bin_dir: str) -> Coppice:
    """Returns a cluster without proxies, whose peer traffic passes the relay."""

    untyped: Any = Cluster

    class RelayedCluster(untyped):  # type: ignore[misc]
        def create(self, *arguments: Any, **options: Any) -> None:
            super().create(*arguments, **options)
            for node in self.nodes():
                relay.forward(node.client_port + 1 + PEER_OFFSET, node.client_port + 1)

        def command(self, node: Any) -> list[str]:
            words: list[str] = super().command(node)
            words[words.index("--listen-peer-urls") + 1] = f"http://{HOST}:{node.client_port + 1 + PEER_OFFSET}"
            return words

    return Coppice(voters, learners, 0, bin_dir=bin_dir, make_cluster=RelayedCluster)
