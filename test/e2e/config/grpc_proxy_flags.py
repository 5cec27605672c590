#!/usr/bin/env python3
"""Replaces grpc-proxy: the commands of etcd's guide and of the manual, its flags, and the resolver's entries."""

import base64
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys

import harness
from harness import etcdctl, eventually
from cluster.certificates import Authority
from support.docs_pages import Page
from support.network import AS_ROOT, PATIENCE_S, add_root, await_log, await_ok, request, run, serves, url

PREFIX = "___grpc_proxy_endpoint"
PAGE = "docs/reference/grpc-proxy.md"
PROXY = os.path.join(harness.BIN_DIR, "coppice-proxy")
# The flags of the commands in etcd's op-guide/grpc_proxy.md, with this suite's addresses.
RESOLVER = f"--advertise-client-url={{listen}} --resolver-prefix={PREFIX} --resolver-ttl=60"
GUIDE = {
    "static endpoints": "--endpoints={etcd},{etcd},{etcd} --listen-addr={listen}",
    "resolver": "--endpoints={etcd} --listen-addr={listen} " + RESOLVER,
    "advertised URL": "--endpoints={etcd} --listen-addr={listen} --advertise-client-url={listen}",
    "namespace": "--endpoints={etcd} --listen-addr={listen} --namespace=my-prefix/",
    "limits that grpc-proxy ignores": "--endpoints={etcd} --listen-addr={listen} --max-send-bytes=0 "
                                      "--max-concurrent-streams=1",
    "TLS termination": "--endpoints=https://{etcd} --listen-addr {listen} --cert tls/client.pem --key tls/client.key "
                       "--cacert=tls/ca.pem --insecure-skip-tls-verify",
    "metrics": "--endpoints https://{etcd} --metrics-addr https://{metrics} --listen-addr {listen} "
               "--key tls/client.key --key-file tls/server.key --cert tls/client.pem --cert-file tls/server.pem "
               "--cacert tls/ca.pem --trusted-ca-file tls/ca.pem",
}


def address():
    return url().removeprefix("http://")


def launch(nodes, name, line):
    """Runs a line of shell as the process `name`."""
    nodes.launch(name, ["env", f"PATH={harness.BIN_DIR}:{os.environ['PATH']}", "sh", "-c", f"exec {line}"])


def start_store(nodes, tls=False, **flags):
    """Starts a voter that also plays etcd. Returns its client address and its peer URL."""
    scheme = "https" if tls else "http"
    if tls:
        authority, peers = Authority("tls"), Authority("peers")
        authority.certify("client")
        (certificate, key), (peer_certificate, peer_key) = authority.certify("server"), peers.certify("peer")
        flags.update(cert_file=certificate, key_file=key, trusted_ca_file="tls/ca.pem", peer_cert_file=peer_certificate,
                     peer_key_file=peer_key, peer_trusted_ca_file="peers/ca.pem")
        for source, placeholder in ((peer_certificate, ".crt"), (peer_key, ".key"), ("peers/ca.pem", "-ca.crt")):
            shutil.copy(source, "coppice-peer" + placeholder)
    peer, metrics = url(scheme=scheme), url()
    client = nodes.start("voter", "store", listen_client_urls=url(scheme=scheme), listen_peer_urls=peer,
                         listen_metrics_urls=metrics, heartbeat_interval=50, election_timeout=500, **flags)
    await_ok(metrics, "/readyz")
    return client.split("://")[1], peer


def curl(place, path, tls):
    secure = ["--cacert", "tls/ca.pem", "--cert", "tls/client.pem", "--key", "tls/client.key"] if tls else []
    return subprocess.run(["curl", "-sf", "--noproxy", "*", *secure, f"http{'s' * tls}://{place}{path}"],
                          capture_output=True, text=True, timeout=PATIENCE_S, check=False).stdout


def entries(endpoint, prefix=PREFIX, *flags):
    found = etcdctl.json(endpoint, *flags, "get", "--prefix", prefix + "/").get("kvs", [])
    return {base64.b64decode(kv["key"]).decode(): (json.loads(base64.b64decode(kv["value"])), kv["lease"])
            for kv in found}


def guide_command_leads_to_working_ones(nodes, flags):
    to_etcd, to_proxy = "--cacert" in flags, "--cert-file" in flags
    store, peer = start_store(nodes, to_etcd)
    login = Authority("tls").client_flags() if to_etcd else []
    for way in range(2):
        listen, metrics = address(), address()
        words = flags.format(etcd=store, listen=listen, metrics=metrics).split()
        done = subprocess.run([PROXY, "grpc-proxy", "start", *words], capture_output=True, text=True,
                              timeout=PATIENCE_S, check=False)
        assert done.returncode == 2, done
        ways = [re.findall(r"^  (.*)", part, re.M) for part in done.stderr.split("In front of etcd")]
        assert len(ways) == 2 and "tls/client" not in ways[0][0], done.stderr
        for number, line in enumerate(ways[way]):
            # The command guesses the peer port, and this suite's is a free one.
            line = re.sub(r"(--upstream=https?://[^:]+):\d+", rf"\1:{peer.rsplit(':', 1)[1]}", line)
            launch(nodes, f"{way}-{number}", line)
        pages = metrics if "--metrics-addr" in flags else listen
        eventually(lambda at=pages: '"true"' in curl(at, "/proxy/health", to_proxy), PATIENCE_S)
        assert "# TYPE" in curl(pages, "/proxy/metrics", to_proxy)
        etcdctl(f"http{'s' * to_proxy}://{listen}", *login * to_proxy, "put", "key", listen)
        key = "my-prefix/key" if "--namespace" in flags else "key"
        assert etcdctl(f"http{'s' * to_etcd}://{store}", *login, "get", key).split() == [key, listen]
        if "--namespace" in flags:
            etcdctl(listen, "compact", str(etcdctl.json(listen, "get", "key")["header"]["revision"]))
        if "--max-concurrent-streams" in flags:
            etcdctl(listen, "lock", "name", "true")  # It renews a lease on one stream, and locks on another.
        if "--resolver-prefix" in flags:
            eventually(lambda at=listen: f"{PREFIX}/{at}" in entries(store), PATIENCE_S)
        if "--advertise-client-url" in flags:
            eventually(lambda at=listen: at in etcdctl(at, "member", "list"), PATIENCE_S)


def the_manuals_commands_work(nodes):
    store, peer = start_store(nodes)
    blocks = Page(PAGE).shell_blocks()
    assert len(blocks) == 2, blocks
    for number, (line,) in enumerate(blocks):
        listen = address()
        line = re.sub(r"--upstream \S+", f"--upstream {peer}", line.replace("10.0.2.1:23790", listen))
        launch(nodes, f"node-{number}", line.replace("$ETCD", f"http://{store}"))
        await_ok(f"http://{listen}", "/readyz")
        etcdctl(listen, "put", "key", listen)
        assert etcdctl(store, "get", "/team-a/key").split() == ["/team-a/key", listen]


def every_flag_of_the_installed_etcd_is_known_and_documented(_nodes):
    documented = set(Page(PAGE).table("Flags"))
    text = subprocess.run(["etcd", "grpc-proxy", "start", "--help"], capture_output=True, text=True,
                          timeout=PATIENCE_S, check=True)
    flags = set(re.findall(r"^ {6}(--[a-z-]+)", text.stdout + text.stderr, re.M))
    assert "--endpoints" in flags and flags <= documented, flags - documented
    for flag in documented:
        # Without an upstream, the proxy always exits.
        done = subprocess.run([PROXY, f"{flag}="], capture_output=True, text=True, timeout=PATIENCE_S, check=False)
        assert done.returncode == 2 and "not expected" not in done.stderr, done


def the_resolver_entry_is_grpc_proxys(nodes):
    store, peer = start_store(nodes)
    theirs, ours = address(), address()
    flags = "--listen-addr={listen} --namespace=a/ " + RESOLVER
    nodes.launch("theirs", ["etcd", "grpc-proxy", "start", f"--endpoints={store}",
                            *flags.format(listen=theirs).split()])
    nodes.launch("ours", [PROXY, f"--upstream={peer}", f"--name={os.uname().nodename}",
                          *flags.format(listen=ours).split()])
    eventually(lambda: len(entries(store, f"a/{PREFIX}")) == 2, PATIENCE_S)
    found = entries(store, f"a/{PREFIX}")
    assert found[f"a/{PREFIX}/{ours}"][0] == found[f"a/{PREFIX}/{theirs}"][0] | {"Addr": ours}, found
    eventually(lambda: ours in etcdctl(theirs, "member", "list"), PATIENCE_S)


def the_resolver_entry_follows_the_proxy(nodes):
    pathlib.Path("secret").write_text("a secret of this test's peers\n")
    store, peer = start_store(nodes, peer_secret_file="secret", bcrypt_cost=4)
    add_root(f"http://{store}")
    etcdctl(store, "auth", "enable")
    listen = address()
    nodes.start("proxy", "p", upstream=peer, listen_client_urls=f"http://{listen}",
                resolver_prefix=PREFIX, resolver_ttl=2, peer_secret_file="secret", shutdown_delay="1m")

    def lease():
        return entries(store, PREFIX, AS_ROOT).get(f"{PREFIX}/{listen}", (None, None))[1]

    first = eventually(lease, PATIENCE_S)
    etcdctl(store, AS_ROOT, "lease", "revoke", f"{first:x}")
    await_log("p", "has ended; registering again")
    assert eventually(lease, PATIENCE_S) != first
    nodes.restart("store")
    await_ok(f"http://{store}", "/readyz")
    await_ok(f"http://{listen}", "/readyz")
    eventually(lease, PATIENCE_S)
    nodes.processes["p"].send_signal(signal.SIGTERM)
    eventually(lambda: not lease(), PATIENCE_S)
    assert request(f"http://{listen}", "/livez")[0] == 200


def a_proxy_deregisters_before_it_exits(nodes):
    store, peer = start_store(nodes)
    serves(nodes.start("proxy", "p", upstream=peer, resolver_prefix=PREFIX, resolver_ttl=600, threads=2))
    eventually(lambda: entries(store), PATIENCE_S)
    nodes.stop("p")
    assert not entries(store)


def main():
    results = harness.Results()
    for name, flags in GUIDE.items():
        results.case(f"guide: {name}", run, guide_command_leads_to_working_ones, flags)
    results.each((the_manuals_commands_work, every_flag_of_the_installed_etcd_is_known_and_documented,
                  the_resolver_entry_is_grpc_proxys, the_resolver_entry_follows_the_proxy,
                  a_proxy_deregisters_before_it_exits), through=run)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
