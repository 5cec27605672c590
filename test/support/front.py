"""A relay between gRPC clients and a server, which can change the server, close, and hang the watches."""

import contextlib
import socket
import threading

from cluster import HOST
from support.watch_tap import CREATED, DATA, FRAME_HEADER_BYTES


def _shut_down(*sockets):
    for each in sockets:
        with contextlib.suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)


class _Link:
    """_Link relays one plain HTTP/2 connection. It recognizes a watch stream by its `created` response."""

    def __init__(self, client, server, watches_pass):
        self.sockets = client, server
        self._watches_pass = watches_pass
        self._watches, self._held, self._lock = set(), [], threading.Lock()

    def copy_requests(self):
        client, server = self.sockets
        with contextlib.suppress(OSError):
            while data := client.recv(1 << 16):
                server.sendall(data)
        _shut_down(server)

    def copy_responses(self):
        client, server = self.sockets
        with contextlib.suppress(OSError), server.makefile("rb") as frames:
            while len(header := frames.read(FRAME_HEADER_BYTES)) == FRAME_HEADER_BYTES:
                frame, stream = header + frames.read(int.from_bytes(header[:3], "big")), header[5:]
                with self._lock:
                    if header[3] == DATA and stream in self._watches and (self._held or not self._watches_pass()):
                        self._held.append(frame)
                    else:
                        client.sendall(frame)
                if header[3] == DATA and frame.endswith(CREATED):
                    self._watches.add(stream)
        _shut_down(client)

    def release(self):
        with self._lock, contextlib.suppress(OSError):
            held, self._held = self._held, []
            self.sockets[0].sendall(b"".join(held))


class Front:
    """Front listens at `address`, and relays each new connection to `server`, which a test may change at any time."""

    def __init__(self, server):
        self.server = server
        self._links, self._hung = set(), False
        self._entrance = threading.Lock()
        self._listener = socket.create_server((HOST, 0))
        self.address = f"{HOST}:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self):
        _shut_down(self._listener)
        with self._listener, self.closed():
            pass

    @contextlib.contextmanager
    def closed(self):
        """Breaks all connections. New ones wait for the end of the block."""
        with self._entrance:
            for link in list(self._links):
                _shut_down(*link.sockets)
            yield

    @contextlib.contextmanager
    def watches_hung(self):
        """Holds back the responses of watches after `created`, while all other calls go on."""
        self._hung = True
        try:
            yield
        finally:
            self._hung = False
            for link in list(self._links):
                link.release()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._relay, args=(self._listener.accept()[0],), daemon=True).start()

    def _relay(self, client):
        with contextlib.suppress(OSError), client, socket.socket() as server:
            with self._entrance:
                host, port = self.server.rsplit(":", 1)
                server.connect((host, int(port)))
                link = _Link(client, server, lambda: not self._hung)
                self._links.add(link)
            for each in link.sockets:
                each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            requests = threading.Thread(target=link.copy_requests, daemon=True)
            requests.start()
            link.copy_responses()
            requests.join()
            self._links.discard(link)
