#!/usr/bin/env python3
"""A client port given as --upstream, and the names and CAs in the shipped settings."""

import os
import pathlib
import re
import socket
import sys

import harness
from cluster.certificates import Authority
from support import network
from support.network import await_log, log_of, url

CLIENT_PORT = "is a client port, or another port"
SHIPPED = pathlib.Path(harness.ROOT, "deploy", "packaging", "config")


def start_etcd(nodes, plain, encrypted, files):
    peer, clients = url(), f"{plain},{encrypted}"
    nodes.launch("etcd", ["etcd", "--data-dir=etcd", f"--listen-client-urls={clients}",
                          f"--advertise-client-urls={clients}", f"--listen-peer-urls={peer}",
                          f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}",
                          *(f"--{flag.replace('_', '-')}={path}" for flag, path in files.items())])


def files_of(folder, prefix=""):
    authority = Authority(folder)
    certificate, key = authority.certify("node")
    return {f"{prefix}cert_file": certificate, f"{prefix}key_file": key,
            f"{prefix}trusted_ca_file": authority.path("ca.pem")}


def a_client_port_is_named_once(nodes):
    """Each node gets all four client ports and a peer port, in its own scheme. The servers start last."""
    client_files, peer_files = files_of("clients"), files_of("peers", "peer_")
    plain, encrypted, etcd_plain, etcd_encrypted, peer = (url(scheme=scheme) for scheme in
                                                          ("http", "https", "http", "https", "https"))
    wrong = {}
    for role, scheme in (("learner", "http"), ("proxy", "http"), ("learner", "https"), ("proxy", "https")):
        urls = [re.sub("^https?", scheme, each) for each in (peer, plain, encrypted, etcd_plain, etcd_encrypted)]
        flags = dict(peer_files) if scheme == "https" else {}
        if role == "learner":
            flags["listen_peer_urls"] = url(scheme=scheme)
        nodes.start(role, f"{role}-{scheme}", upstream=",".join(urls), threads=2, **flags)
        wrong[f"{role}-{scheme}"] = urls[1:]
    start_etcd(nodes, etcd_plain, etcd_encrypted, client_files)
    nodes.start("voter", "v", listen_client_urls=f"{plain},{encrypted}", listen_peer_urls=peer, **client_files,
                **peer_files)
    for name, urls in wrong.items():
        for each in urls:
            await_log(name, f"--upstream {each} {CLIENT_PORT}")
    for name, urls in wrong.items():
        assert log_of(name).count(CLIENT_PORT) == len(urls), log_of(name)
        closings = re.findall(r"closing the connection with .*", log_of(name))
        assert len(closings) == len(set(closings)), log_of(name)


def shipped_names_are_the_hosts(nodes):
    ports = {}
    for role in ("voter", "learner", "proxy"):
        text = (SHIPPED / f"{role}.yml").read_text().replace("/var/lib/coppice", os.getcwd())
        text = re.sub(r":(2[345]\d\d)\b", lambda found: f":{ports.setdefault(found[1], harness.free_port())}", text)
        pathlib.Path(f"{role}.yml").write_text(text)
        nodes.launch(role, [os.path.join(harness.BIN_DIR, f"coppice-{role}"), f"--config-file={role}.yml"])

    def names():
        return set(network.node_names(f"127.0.0.1:{ports['2379']}"))

    harness.eventually(lambda: len(names()) == 3)
    assert names() == {"v1", *(f"{socket.gethostname()}:{ports[port]}" for port in ("2479", "2579"))}, names()


def shipped_peer_files_are_not_the_clients():
    files = re.findall(r"^# (?:peer-)?(?:cert|key|trusted-ca)-file: (\S+)", (SHIPPED / "voter.yml").read_text(), re.M)
    assert len(set(files)) == 6, files


def main():
    results = harness.Results()
    results.each((a_client_port_is_named_once, shipped_names_are_the_hosts), through=network.run)
    results.case("shipped peer files are not the clients'", shipped_peer_files_are_not_the_clients)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
