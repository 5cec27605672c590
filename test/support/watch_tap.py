"""Tells a test when a command-line client's watch exists, which neither etcdctl nor coppicectl prints."""

import contextlib
import socket
import threading

FRAME_HEADER_BYTES, DATA = 9, 0  # RFC 9113, sections 4.1 and 6.1
CREATED = b"\x18\x01"  # WatchResponse.created, the last field of a response without events


class WatchTap:
    """WatchTap relays plain HTTP/2 from `address` to a server, and sets `created` when the server confirms a watch."""

    def __init__(self, server):
        host, port = server.rsplit(":", 1)
        self.created = threading.Event()
        self.messages = 0  # DATA frames from the server; a small message is one frame
        self._server = (host, int(port))
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self):
        """Stops accepting. Each connection ends when its client or the server closes it."""
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._relay, args=(self._listener.accept()[0],), daemon=True).start()

    def _relay(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(self._server) as server:
            threading.Thread(target=self._copy_requests, args=(client, server), daemon=True).start()
            with server.makefile("rb") as frames:
                while len(header := frames.read(FRAME_HEADER_BYTES)) == FRAME_HEADER_BYTES:
                    payload = frames.read(int.from_bytes(header[:3], "big"))
                    client.sendall(header + payload)
                    self.messages += header[3] == DATA
                    if header[3] == DATA and payload.endswith(CREATED):
                        self.created.set()
            client.shutdown(socket.SHUT_RDWR)

    @staticmethod
    def _copy_requests(client, server):
        with contextlib.suppress(OSError):
            while data := client.recv(1 << 16):
                server.sendall(data)
        with contextlib.suppress(OSError):
            server.shutdown(socket.SHUT_RDWR)
