#!/usr/bin/env python3
"""The peer port's procedures in docs/operating/secure.md, with authentication on and a client at every node.

Where namespaces are permitted, the nodes use an address that is not loopback, so that they count as other hosts
(see peer_access.py).
"""

import contextlib
import itertools
import pathlib
import subprocess
import sys
import threading

import harness
from harness import etcdctl
from cluster import gateway
from cluster.gateway import b64
from support import network
from support.network import AS_ROOT, REMOTE, add_root, await_log, await_members, certificate_flags, log_of

ROLES = {"v1": "voter", "v2": "voter", "v3": "voter", "l": "learner", "p": "proxy"}
TRANSITION = "is in transition"


class Client(threading.Thread):
    """Writes and reads at one node, without retries. Holding `drained` takes the node out of service."""

    def __init__(self, name, address, token):
        super().__init__(name=name, daemon=True)
        self.address, self.token = address, token
        self.drained, self.stopping = threading.Lock(), threading.Event()
        self.rounds, self.failures = 0, []

    def run(self):
        key, headers = b64(self.name), {"Authorization": self.token}
        for number in itertools.count():
            if self.stopping.wait(0.005):
                return
            value = b64(str(number))
            with self.drained:
                try:
                    gateway.call(self.address, "kv/put", {"key": key, "value": value}, headers)
                    assert gateway.call(self.address, "kv/range", {"key": key}, headers)["kvs"][0]["value"] == value
                except Exception as error:
                    self.failures.append(f"{self.name}: {error!r}")
                self.rounds += 1


class Fleet:
    """Three voters, a learner and a proxy."""

    def __init__(self, nodes, host):
        self.nodes, self.host, self.clients = nodes, host, {}
        self.addresses = {name: network.url() for name in ROLES}
        self.peers = {name: f"{host}:{harness.free_port()}" for name in ROLES}

    def start(self, name, scheme="http", waiver=False, **flags):
        voters = {each: f"{scheme}://{self.peers[each]}" for each, role in ROLES.items() if role == "voter"}
        if name in voters:
            flags.update(initial_cluster=",".join(map("=".join, voters.items())),
                         initial_advertise_peer_urls=voters[name], election_timeout=2000)
        else:
            flags.update(upstream=",".join(voters.values()))
        if ROLES[name] != "proxy":
            flags.update(listen_peer_urls=f"{scheme}://{self.peers[name]}",
                         auth_allow_unverified_peers=str(waiver).lower())
        pathlib.Path(f"{name}.log").write_text("")
        self.nodes.start(ROLES[name], name, listen_client_urls=self.addresses[name], bcrypt_cost=4, threads=1, **flags)

    @contextlib.contextmanager
    def under_load(self):
        """Starts the cluster without a secret or TLS, which authentication allows only with the waiver."""
        for name in ROLES:
            self.start(name, waiver=True)
        first = self.addresses["v1"]
        network.serves(*self.addresses.values())
        await_members(first, len(ROLES))
        add_root(first)
        harness.eventually(lambda: etcdctl.run(first, "auth", "enable").returncode == 0)
        token = gateway.call(first, "auth/authenticate", {"name": "root", "password": "pw"})["token"]
        self.clients = {name: Client(name, address, token) for name, address in self.addresses.items()}
        for client in self.clients.values():
            client.start()
        try:
            yield
        finally:
            for client in self.clients.values():
                client.stopping.set()

    def await_requests(self, step):
        marks = [(client, client.rounds + 2) for client in self.clients.values()]
        harness.eventually(lambda: all(client.rounds >= mark for client, mark in marks), every_s=0.01)
        failures = [failure for client in self.clients.values() for failure in client.failures]
        assert not failures, (step, failures[:5])

    def roll(self, transitional, order=tuple(ROLES), **flags):
        for name in order:
            with self.clients[name].drained:
                self.nodes.stop(name)
                self.start(name, **flags)
                harness.eventually(lambda name=name: network.request(self.addresses[name], "/readyz")[0] == 200,
                                   every_s=0.01)
            self.await_requests((name, flags))
            assert (TRANSITION in log_of(name)) == transitional, (name, flags)
        for name in ROLES:
            assert "audit: refused" not in log_of(name) and "peer secret (" not in log_of(name), (name, flags)

    def refuses(self, why, **flags):
        """A proxy with these flags is kept out."""
        pathlib.Path("stranger.log").write_text("")
        address = self.nodes.start("proxy", "stranger", upstream=f"http://{self.peers['v1']}", **flags)
        await_log("stranger", why)
        assert network.request(address, "/readyz")[0] != 200
        self.nodes.processes["stranger"].kill()
        self.nodes.processes["stranger"].wait()


def the_secret_is_turned_on_rotated_and_turned_off(nodes, host):
    for name in ("old", "new"):
        pathlib.Path(name).write_text(f"the {name} secret\n")
    fleet = Fleet(nodes, host)
    backwards = tuple(reversed(ROLES))
    with fleet.under_load():
        fleet.roll(True, waiver=True, peer_secret_file="old", peer_secret_optional="true")
        fleet.roll(False, backwards, peer_secret_file="old")
        fleet.refuses("asks for the peer secret")
        fleet.roll(True, peer_secret_file="old", peer_second_secret_file="new")
        fleet.roll(False, peer_secret_file="new")
        fleet.refuses("does not know the peer secret", peer_secret_file="old", peer_secret_optional="true")
        fleet.roll(True, backwards, waiver=True, peer_secret_file="new", peer_secret_optional="true")
        fleet.roll(False, waiver=True)


def tls_is_turned_on(nodes, host):
    files = certificate_flags(host)
    fleet = Fleet(nodes, host)

    def members():
        return etcdctl.json(fleet.addresses["v1"], AS_ROOT, "member", "list")["members"]

    with fleet.under_load():
        fleet.roll(True, waiver=True, peer_tls_optional="true", **files)
        fleet.roll(True, scheme="https", waiver=True, peer_tls_optional="true", **files)
        for member in members():
            etcdctl(fleet.addresses["v1"], AS_ROOT, "member", "update", f"{member['ID']:x}",
                    f"--peer-urls=https://{fleet.peers[member['name']]}")
        fleet.roll(False, scheme="https", **files)
        assert [member["peerURLs"][0][:6] for member in members()] == ["https:"] * 3
        fleet.refuses("whether it needs https://")
        await_log("v1", "speaks plain text")


def a_transition_admits_only_verified_nodes_under_authentication(nodes, host):
    """Without the waiver, an optional secret or certificate counts for exactly the connections that use it."""
    pathlib.Path("secret").write_text("a secret")
    files, peer = certificate_flags(host), network.url(host)
    voter = nodes.start("voter", "v", listen_peer_urls=peer, bcrypt_cost=4, peer_secret_file="secret",
                        peer_secret_optional="true", peer_tls_optional="true", **files)
    add_root(voter)
    etcdctl(voter, "auth", "enable")
    await_log("v", "the peer port is unprotected")
    network.await_ok(nodes.start("proxy", "secret", upstream=peer, peer_secret_file="secret"), "/readyz")
    network.await_ok(nodes.start("proxy", "tls", upstream=peer.replace("http", "https"), **files), "/readyz")
    nodes.start("proxy", "neither", upstream=peer)
    await_log("neither", "refuses this node", "--peer-secret-optional")


def main():
    results = harness.Results()
    cases, host = [the_secret_is_turned_on_rotated_and_turned_off, tls_is_turned_on], harness.HOST
    if network.isolate():
        subprocess.run(["ip", "address", "add", f"{REMOTE}/32", "dev", "lo"], check=True)
        cases, host = [*cases, a_transition_admits_only_verified_nodes_under_authentication], REMOTE
    else:
        results.skip("the check of unverified nodes", "namespaces are not permitted here")
    results.each(cases, host, through=network.run)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
