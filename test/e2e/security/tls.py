#!/usr/bin/env python3
"""TLS on every port, as kubeadm configures etcd: who has a certificate of the authority is served, everybody
else is refused, and both ends say why."""

import contextlib
import http.client
import os
import ssl
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import harness
from harness import coppicectl, etcdctl
from cluster.certificates import Authority
from support import network
from support.operations import local

TIERS = ("v1", "l1", "p1")


def run(command):
    return subprocess.run(command, capture_output=True, text=True, timeout=40, check=False)


def is_refused(client, flags):
    """etcdctl retries a refused connection until its timeout."""
    return etcdctl.run(client, *flags, "--command-timeout=2s", "--dial-timeout=1s", "get", "tls").returncode != 0


def serves(cluster):
    """etcdctl, coppicectl and curl at each tier; a watch sees a write made elsewhere."""
    flags = cluster.client_flags()
    for name in TIERS:
        client = "https://" + cluster.node(name).client
        etcdctl(client, *flags, "put", "tls", name)
        assert etcdctl.run(client, *flags, "get", "tls", "--print-value-only").stdout == f"{name}\n"
        found = coppicectl.run(client, *flags, "get", "tls", "--print-value-only")
        assert found.stdout == f"{name}\n", found
        loose = coppicectl.run(client, "--insecure-skip-tls-verify", *flags[1:], "get", "tls")
        assert loose.returncode == 0, loose
        files = [word for flag in flags for word in flag.split("=")]
        done = run(["curl", "-sS", *files, "-d", '{"key":"dGxz"}', f"{client}/v3/kv/range"])
        assert '"kvs"' in done.stdout, done
        assert run(["curl", "-sS", *files, f"{client}/health"]).stdout.startswith('{"health":"true"')
    proxy = "https://" + cluster.node("p1").client
    harness.eventually(
        lambda: coppicectl.run(proxy, *flags, "cluster").stdout.count(" ok ") == len(cluster.config["names"]))


def refuses(cluster):
    flags = cluster.client_flags()
    with tempfile.TemporaryDirectory() as folder:
        stranger = Authority(folder).client_flags()
        stranger[0] = flags[0]
        for name in TIERS:
            client = "https://" + cluster.node(name).client
            assert is_refused(client, stranger)
            assert is_refused(client, flags[:1])
            harness.eventually(lambda name=name: "certificate" in cluster.log_text(name))
            said = coppicectl.run(client, *stranger, "--dial-timeout=2s", "--command-timeout=5s", "get", "tls")
            assert said.returncode != 0 and "certificate" in said.stderr, said


def plain_text(cluster):
    """On a port with TLS, and TLS on a port without."""
    node = cluster.node("p1")
    done = run(["curl", "-sS", f"http://{node.client}/health"])
    assert "https://" in done.stdout, done
    assert is_refused(f"http://{node.client}", [])
    done = run(["curl", "-sSk", f"https://{node.metrics}/health"])
    assert done.returncode != 0
    harness.eventually(lambda: "speaks TLS to an address without it" in cluster.log_text("p1"))


def strangers_at_peer_ports():
    """A learner with a client's certificate, and one without TLS, get nothing; the voter's log has the reason."""
    with harness.coppice(1, 0, tls=True) as cluster, tempfile.TemporaryDirectory() as folder:
        voter = cluster.node("v1")
        certificate, key = cluster.authority.certify("client")
        urls = [f"http://{harness.HOST}:{harness.free_port()}" for _ in range(2)]
        for scheme, tls, why in (
                ("https", [f"--peer-cert-file={certificate}", f"--peer-key-file={key}",
                           f"--peer-trusted-ca-file={cluster.peer_authority.path('ca.pem')}"], "certificate"),
                ("http", [], "plain text")):
            learner = subprocess.Popen(
                [os.path.join(harness.BIN_DIR, "coppice-learner"), "--name=x", f"--data-dir={folder}/x",
                 f"--upstream={scheme}://{voter.peer}", f"--listen-client-urls={urls[0]}",
                 f"--listen-peer-urls={urls[1].replace('http', scheme)}", *tls],
                stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            try:
                harness.eventually(lambda why=why: why in cluster.log_text("v1"))
                assert learner.poll() is None, "it goes on trying"
            finally:
                learner.kill()
                learner.wait()


def shown_by(node):
    return subprocess.run(["openssl", "s_client", "-connect", node.client, "-showcerts"], input="",
                          capture_output=True, text=True, timeout=10, check=False).stdout


def shows_its_file(cluster):
    """Without the authority's own certificate, which each client would have to read."""
    assert shown_by(cluster.node("p1")).count("BEGIN CERTIFICATE") == 1


def subject_of(node):
    return shown_by(node).partition("subject=")[2].splitlines()[0]


def retries_a_failed_reload(cluster):
    """The key's file is repaired without a change that stat shows, since permissions do not stop root."""
    authority, node = cluster.authority, cluster.node("p1")
    (certificate, key), (new_certificate, new_key) = authority.certify("p1"), authority.certify("retried")
    good = Path(new_key).read_bytes()
    Path(key).write_bytes(bytes(len(good)))
    os.replace(new_certificate, certificate)
    broken, until = os.stat(key), time.monotonic() + 2.5  # for several attempts
    while time.monotonic() < until:
        assert "p1" in subject_of(node)
        time.sleep(0.2)
    logged = harness.eventually(lambda: cluster.log_text("p1").count("no valid private key"))
    assert logged <= 2, "once for the client port, and once for peers"
    with open(key, "r+b") as file:
        file.write(good)
    os.utime(key, ns=(broken.st_atime_ns, broken.st_mtime_ns))
    harness.eventually(lambda: "retried" in subject_of(node))


def changes_certificates(cluster):
    """New files are shown to who connects next, without a restart."""
    authority, node = cluster.authority, cluster.node("v1")
    assert "v1" in subject_of(node)
    for new, old in zip(authority.certify("renewed"), authority.certify("v1")):
        os.replace(new, old)
    assert "renewed" in subject_of(node)
    etcdctl("https://" + node.client, *cluster.client_flags(), "get", "tls")


def made_at_the_start():
    """--auto-tls and --peer-auto-tls, and what contradicts itself."""
    binary = os.path.join(harness.BIN_DIR, "coppice-voter")
    client, peer = (f"https://{harness.HOST}:{harness.free_port()}" for _ in range(2))
    with tempfile.TemporaryDirectory() as folder:
        command = [binary, f"--data-dir={folder}/d", f"--listen-client-urls={client}",
                   f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}"]
        refused = run(command)
        assert refused.returncode == 2 and "--cert-file" in refused.stderr, refused
        refused = run([*command, "--auto-tls", "--peer-cert-file=/nowhere", "--peer-key-file=/nowhere"])
        assert refused.returncode == 2 and "/nowhere" in refused.stderr, refused
        voter = subprocess.Popen([*command, "--auto-tls", "--peer-auto-tls"], stderr=subprocess.DEVNULL,
                                 stdout=subprocess.DEVNULL)
        try:
            flags = ["--insecure-skip-tls-verify", "--insecure-transport=false"]
            harness.eventually(lambda: etcdctl.run(client, *flags, "put", "a", "1").returncode == 0)
        finally:
            voter.terminate()
            voter.wait(harness.WAIT_S)


def publish_crl(*revoked):
    """Replaces the file `crl` with a list of these names of the authority in `tls`."""
    Path("ca.cnf").write_text("[ca]\ndefault_ca=c\n[c]\ndatabase=index\ndefault_md=sha256\n")
    Path("index").write_text("")
    for words in (*(f"-revoke tls/{name}.pem" for name in revoked), "-gencrl -crldays 1 -out new"):
        done = run(f"openssl ca -config ca.cnf -cert tls/ca.pem -keyfile tls/ca.key {words}".split())
        assert done.returncode == 0, done
    os.replace("new", "crl")


def a_reloaded_crl_closes_open_connections(nodes):
    """No connection is opened after the revocation, so the voter must notice the file by itself."""
    authority = Authority("tls")

    def flags(name):
        certificate, key = authority.certify(name)
        return {"peer_cert_file": certificate, "peer_key_file": key, "peer_trusted_ca_file": "tls/ca.pem"}

    def connect(address, name):
        context = ssl.create_default_context(cafile="tls/ca.pem")
        context.load_cert_chain(*authority.certify(name))
        connection = http.client.HTTPSConnection(address.removeprefix("https://"), context=context, timeout=30)
        stack.callback(connection.close)
        connection.connect()
        return connection

    def answers(connection):
        connection.request("GET", "/version")
        return b"etcdserver" in connection.getresponse().read()

    publish_crl()
    client, metrics, peer = (network.url(scheme="https") for _ in range(3))
    nodes.start("voter", "v", listen_client_urls=client, listen_metrics_urls=metrics, listen_peer_urls=peer,
                **flags("v"), cert_file="tls/v.pem", key_file="tls/v.key", trusted_ca_file="tls/ca.pem",
                client_crl_file="crl", peer_crl_file="crl", grpc_keepalive_timeout="1s")
    network.await_log("v", "ready to serve client requests")
    proxies = {name: nodes.start("proxy", name, upstream=peer, **flags(name)) for name in ("good", "old")}
    network.serves(*proxies.values())
    with contextlib.ExitStack() as stack:
        kept, retired = ([connect(each, name) for each in (client, metrics)] for name in ("kept", "retired"))
        assert all(map(answers, kept + retired))
        Path("crl").write_bytes(Path("crl").read_bytes()[:100])
        network.await_log("v", "reload failed")
        assert all(map(answers, kept + retired))
        publish_crl("retired", "old")
        assert [connection.sock.recv(1) for connection in retired] == [b"", b""]
        network.await_log("v", "closing a connection", "old")
        assert all(map(answers, kept))
    assert network.request(proxies["old"], "/v3/kv/put", '{"key": "aw=="}')[0] != 200
    network.serves(proxies["good"])
    assert network.log_of("v").count('connection of \\"good') == 0


def adds_a_proxy(cluster):
    cluster.config["names"].append(local(cluster, "add-proxy"))
    etcdctl(local(cluster, "endpoints", "proxy").split(",")[1], *cluster.client_flags(), "put", "tls", "p2")


def main():
    results = harness.Results()
    with harness.coppice(3, 1, 1, tls=True) as cluster:
        results.case("every tier serves who has a certificate", serves, cluster)
        results.case("an added proxy gets certificates", adds_a_proxy, cluster)
        results.case("nobody else is served", refuses, cluster)
        results.case("plain text and TLS are told apart", plain_text, cluster)
        results.case("a server shows what its certificate's file has", shows_its_file, cluster)
        results.case("certificates change without a restart", changes_certificates, cluster)
        results.case("a failed reload is retried", retries_a_failed_reload, cluster)
    results.case("peer ports are closed to strangers", strangers_at_peer_ports)
    results.case("a reloaded CRL closes open connections", network.run, a_reloaded_crl_closes_open_connections)
    results.case("certificates made at the start", made_at_the_start)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
