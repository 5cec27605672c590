#!/usr/bin/env python3
"""Which learners and proxies are admitted to a peer port while authentication is enabled.

The suite runs in its own network namespace, where it adds an address that is not loopback. A connection to that address
also comes from it, so it looks like one from another host. Where namespaces are not permitted, the suite is skipped.
"""

import os
import pathlib
import subprocess
import sys

import harness
from harness import coppicectl, etcdctl
from cluster.certificates import Authority
from support import network
from support.network import AS_ROOT, PATIENCE_S, REMOTE, add_root, await_log, await_members, log_of, request, url

WAIVER = "--auth-allow-unverified-peers"


def serves_root(*addresses):
    for address in addresses:
        network.await_ok(address, "/readyz")
        etcdctl(address, AS_ROOT, "put", "k", address)
        assert etcdctl(address, AS_ROOT, "get", "k", "--print-value-only") == address + "\n"


def start_voter(nodes, peer, **flags):
    return nodes.start("voter", "v", listen_peer_urls=peer, initial_advertise_peer_urls=peer,
                       initial_cluster=f"v={peer}", bcrypt_cost=4, **flags)


def enable_names_the_nodes_that_it_would_cut_off(nodes):
    peer = url(REMOTE)
    voter = start_voter(nodes, peer)
    network.serves(nodes.start("learner", "l", upstream=peer, listen_peer_urls=url(REMOTE)),
                   nodes.start("proxy", "p", upstream=peer))
    await_members(voter, 3)
    add_root(voter)
    refusal = etcdctl.run(voter, "auth", "enable").stderr
    for text in ("FailedPrecondition", "would cut off", "learner l", "proxy p", "--peer-secret-file", WAIVER):
        assert text in refusal, refusal
    etcdctl(voter, "get", "k")
    nodes.stop("l")
    nodes.stop("p")
    harness.eventually(lambda: etcdctl.run(voter, "auth", "enable").returncode == 0, PATIENCE_S)
    await_log("v", "the peer port is unprotected")


def unverified_nodes_wait_until_auth_is_disabled(nodes):
    peer = url(REMOTE)
    voter = start_voter(nodes, peer)
    add_root(voter)
    etcdctl(voter, "auth", "enable")
    nodes.restart("v")
    serves_root(voter)
    refused = [nodes.start("learner", "l", upstream=peer), nodes.start("proxy", "p", upstream=peer)]
    for name in ("l", "p"):
        await_log(name, "refuses this node", "--peer-secret-file", WAIVER)
    await_log("v", "audit: refused", REMOTE, "earlier refusals were not logged")
    for address in refused:
        assert request(address, "/readyz")[0] == 503
    etcdctl(voter, AS_ROOT, "auth", "disable")
    network.serves(*refused)


def a_relay_refuses_too_after_a_snapshot(nodes):
    """The log of a restored cluster has no AuthEnable, so the relay learns of it from the snapshot."""
    first = nodes.start("voter", "first", bcrypt_cost=4)
    add_root(first)
    etcdctl(first, "auth", "enable")
    etcdctl(first, AS_ROOT, "snapshot", "save", "backup.db")
    coppicectl(None, "snapshot", "restore", "backup.db", "--data-dir=restored")
    peer, relay = url(), url(REMOTE)
    start_voter(nodes, peer, data_dir="restored")
    serves_root(nodes.start("learner", "relay", upstream=peer, listen_peer_urls=relay))
    await_log("relay", "installed a snapshot")
    nodes.start("learner", "l", upstream=relay)
    await_log("l", "refuses this node")
    await_log("relay", "audit: refused learner")


def an_open_connection_gets_no_entry_after_enable(nodes):
    """A local proxy holds the remote learner's name, so that one is not registered and the leader does not object."""
    peer, local = url(REMOTE), url()
    voter = nodes.start("voter", "v", listen_peer_urls=f"{peer},{local}", initial_advertise_peer_urls=peer,
                        initial_cluster=f"v={peer}", bcrypt_cost=4)
    nodes.launch("namesake", [os.path.join(harness.BIN_DIR, "coppice-proxy"), "--name=l", f"--upstream={local}",
                              f"--listen-client-urls={url()}"])
    network.serves(voter)
    await_members(voter, 2)
    learner = nodes.start("learner", "l", upstream=peer)
    await_log("l", "is in use by node")
    add_root(voter)
    etcdctl(voter, "put", "k", "before")
    harness.eventually(lambda: etcdctl.run(learner, "get", "k", "--consistency=s").stdout == "k\nbefore\n", PATIENCE_S)
    harness.eventually(lambda: etcdctl.run(voter, "auth", "enable").returncode == 0, PATIENCE_S)
    etcdctl(voter, AS_ROOT, "put", "k", "after")
    await_log("l", "refuses this node")
    await_log("v", "audit: refused learner")
    assert etcdctl(learner, "get", "k", "--consistency=s") == "k\nbefore\n"
    assert "enabled authentication" not in log_of("l"), "it got the entry with the token key"


def admits(nodes, peers, **flags):
    """One learner and one proxy join before AuthEnable, and one of each after."""
    waiver = {"auth_allow_unverified_peers": flags.pop("waiver", "false")}
    voter = start_voter(nodes, peers[0], **flags, **waiver)
    joined = [nodes.start("learner", "l1", upstream=peers[0], listen_peer_urls=peers[1], **flags, **waiver),
              nodes.start("proxy", "p1", upstream=peers[1], **flags)]
    network.serves(*joined)
    await_members(voter, 3)
    add_root(voter)
    etcdctl(voter, "auth", "enable")
    joined += [nodes.start("learner", "l2", upstream=peers[1], listen_peer_urls=peers[2], **flags, **waiver),
               nodes.start("proxy", "p2", upstream=peers[0], **flags)]
    serves_root(*joined)
    for name in nodes.processes:
        assert "audit: refused learner" not in log_of(name) and "audit: refused proxy" not in log_of(name), name
    assert ("peer port is unprotected" in log_of("v")) == (waiver["auth_allow_unverified_peers"] == "true")


def loopback_and_unix_sockets_are_enough(nodes):
    admits(nodes, [url(), "unix://l1:1", url()])


def the_secret_is_enough(nodes):
    pathlib.Path("secret").write_text("0123456789abcdef0123456789abcdef")
    admits(nodes, [url(REMOTE) for _ in range(3)], peer_secret_file="secret")


def a_certificate_is_enough(nodes):
    authority = Authority("tls")
    certificate, key = authority.certify("peer", address=REMOTE)
    admits(nodes, [url(REMOTE, "https") for _ in range(3)], peer_cert_file=certificate, peer_key_file=key,
           peer_trusted_ca_file=authority.path("ca.pem"))


def the_waiver_is_enough(nodes):
    admits(nodes, [url(REMOTE) for _ in range(3)], waiver="true")


def a_self_signed_certificate_is_not(nodes):
    peer = url(REMOTE, "https")
    voter = start_voter(nodes, peer, peer_auto_tls="true")
    add_root(voter)
    etcdctl(voter, "auth", "enable")
    nodes.start("proxy", "p", upstream=peer, peer_auto_tls="true")
    await_log("p", "refuses this node")


def main():
    if not network.isolate():
        return harness.skip_suite("namespaces are not permitted here")
    subprocess.run(["ip", "address", "add", f"{REMOTE}/32", "dev", "lo"], check=True)
    results = harness.Results()
    results.each((enable_names_the_nodes_that_it_would_cut_off, unverified_nodes_wait_until_auth_is_disabled,
                  a_relay_refuses_too_after_a_snapshot, an_open_connection_gets_no_entry_after_enable,
                  loopback_and_unix_sockets_are_enough, the_secret_is_enough, a_certificate_is_enough,
                  the_waiver_is_enough, a_self_signed_certificate_is_not), through=network.run)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
