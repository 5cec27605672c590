#!/usr/bin/python3
"""A voter that hears the leader but cannot connect to it fails its health checks, and the logs say why."""

import contextlib
import json
import os
import re
import socket
import threading
import time

import grpc

import harness
from support import network
from support.network import PATIENCE_S, await_log, await_ok, certificate_flags, log_of, request, url

NAMES = ("v1", "v2", "v3")
SERVING, NOT_SERVING = b"\x08\x01", b"\x08\x02"


class Firewall:
    """Relays connections to a peer port. While `closed`, it drops new ones and keeps the established ones."""

    def __init__(self):
        self.closed, self.inside = False, harness.free_port()
        self.listener = socket.create_server((harness.HOST, 0))
        self.url = f"http://{harness.HOST}:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            near = self.listener.accept()[0]
            with contextlib.suppress(OSError):
                if not self.closed:
                    far = socket.create_connection((harness.HOST, self.inside))
                    for ends in ((near, far), (far, near)):
                        threading.Thread(target=self.copy, args=ends, daemon=True).start()
                    continue
            near.close()

    @staticmethod
    def copy(source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


def grpc_health(address):
    with grpc.insecure_channel(address.split("://")[1], [("grpc.enable_http_proxy", 0)]) as channel:
        return channel.unary_unary("/grpc.health.v1.Health/Check")(b"", timeout=PATIENCE_S)


def await_failure(address, why):
    def says(path, text):
        status, body = request(address, path)
        return status == 503 and text in str(body)

    harness.eventually(lambda: says("/readyz", f"linearizable_read failed: {why}") and says("/health", why)
                       and grpc_health(address) == NOT_SERVING, PATIENCE_S)
    assert request(address, "/livez")[0] == request(address, "/health?serializable=true")[0] == 200


def await_recovery(address):
    await_ok(address, "/readyz")
    await_ok(address, "/health")
    harness.eventually(lambda: grpc_health(address) == SERVING, PATIENCE_S)
    network.serves(address)


def leads(address):
    status = json.loads(request(address, "/v3/maintenance/status", "{}")[1])
    return status.get("leader") == status["header"]["member_id"]


def a_voter_that_dials_with_tls_too_early_is_not_ready(nodes):
    ports = {name: harness.free_port() for name in NAMES}
    clients = {name: url() for name in NAMES}

    def start(name, scheme="http", **flags):
        peers = {each: f"{scheme}://{harness.HOST}:{port}" for each, port in ports.items()}
        nodes.start("voter", name, listen_client_urls=clients[name], listen_peer_urls=peers[name],
                    initial_cluster=",".join(map("=".join, peers.items())), **flags)

    for name in NAMES:
        start(name)
    network.serves(*clients.values())
    await_ok(clients["v3"], "/readyz")
    nodes.stop("v3")
    network.serves(clients["v1"], clients["v2"])
    os.remove("v3.log")
    began = time.monotonic()
    step_1 = dict(certificate_flags(harness.HOST), peer_tls_optional="true")
    start("v3", "https", **step_1)
    await_failure(clients["v3"], "cannot connect to the leader")
    await_log("v3", "does not speak TLS, and this node does")
    await_log("v3", "remove --peer-tls-optional once all nodes use https://")
    assert "ready to serve" not in log_of("v3")
    refusal = "speaks TLS, and this peer port does not"
    for name in ("v1", "v2"):
        await_log(name, refusal)
    for _ in range(5):  # Each attempt has a new source port.
        with socket.create_connection((harness.HOST, ports["v1"]), PATIENCE_S) as stranger:
            stranger.sendall(b"\x16\x03\x01" + bytes(64))
            assert b"does not speak TLS" in stranger.makefile("rb").read()
    assert len(re.findall(refusal, log_of("v1"))) <= 1 + (time.monotonic() - began) // 60

    nodes.stop("v3")
    start("v3", **step_1)
    await_recovery(clients["v3"])
    await_log("v3", "To turn TLS on, change the peer URLs to https://", "To turn TLS off, remove it")


def a_voter_that_cannot_forward_writes_is_not_ready(nodes):
    walls = {name: Firewall() for name in NAMES}
    cluster = ",".join(f"{name}={wall.url}" for name, wall in walls.items())
    clients = [nodes.start("voter", name, listen_peer_urls=f"http://{harness.HOST}:{wall.inside}", threads=1,
                           initial_advertise_peer_urls=wall.url, initial_cluster=cluster)
               for name, wall in walls.items()]
    for client in clients:
        await_ok(client, "/readyz")
    follower = next(client for client in clients if not leads(client))
    for wall in walls.values():
        wall.closed = True
    request(follower, "/v3/kv/put", '{"key": "aw=="}')  # The first write needs a new connection.
    await_failure(follower, "cannot connect to the leader")
    for wall in walls.values():
        wall.closed = False
    await_recovery(follower)


def main():
    results = harness.Results()
    results.each((a_voter_that_dials_with_tls_too_early_is_not_ready,
                  a_voter_that_cannot_forward_writes_is_not_ready), through=network.run)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
