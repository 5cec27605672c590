#!/usr/bin/env python3
"""Users that a client certificate names, and tokens and HTTP statuses at the JSON gateway, on every tier."""

import json
import subprocess
import sys

import harness
from harness import etcdctl
from cluster.certificates import Authority
from support import network
from support.network import add_root, log_of, url

RANGE = '{"key": "aw=="}'


def curl(address, path, body, *options):
    """The status and the body of the response."""
    done = subprocess.run(["curl", "-sS", "--noproxy", "*", "-w", "%{http_code}", *options, "-d", body, address + path],
                          capture_output=True, text=True, timeout=network.PATIENCE_S, check=True)
    return int(done.stdout[-3:]), done.stdout[:-3]


def curl_flags(authority, name):
    return [word for flag in authority.client_flags(name) for word in flag.split("=", 1)]


def start_tiers(nodes, authority, **flags):
    """Returns the plain and the encrypted address of each tier. Only the user ann may read the key k."""
    certificate, key = authority.certify("server")
    peer, tiers = url(), []
    for role in ("voter", "learner", "proxy"):
        tiers.append((url(), url(scheme="https")))
        own = {"listen_peer_urls": peer, "bcrypt_cost": 4} if role == "voter" else {"upstream": peer}
        nodes.start(role, role, listen_client_urls=",".join(tiers[-1]), cert_file=certificate, key_file=key,
                    trusted_ca_file=authority.path("ca.pem"), **own, **flags)
    network.serves(*(plain for plain, _ in tiers))
    voter, encrypted = tiers[0]
    assert curl(encrypted, "/v3/kv/range", RANGE, *curl_flags(authority, "ann"))[0] == 200
    add_root(voter)
    for words in (["role", "add", "reader"], ["role", "grant-permission", "reader", "read", "k"],
                  ["user", "add", "ann:pw"], ["user", "add", "bob:pw"], ["user", "grant-role", "ann", "reader"],
                  ["auth", "enable"]):
        etcdctl(voter, *words)
    for plain, _ in tiers:
        harness.eventually(lambda: curl(plain, "/v3/kv/range", RANGE)[0] == 400)
    return tiers


def the_common_name_is_the_user(nodes):
    authority = Authority("tls")
    ann = authority.client_flags("ann")
    for _, address in start_tiers(nodes, authority, client_cert_auth="true"):
        assert etcdctl(address, *ann, "get", "k") == "k\nv\n"
        for words in ([*ann, "put", "k", "w"], [*authority.client_flags("nobody"), "get", "k"],
                      [*ann, "--user=bob:pw", "get", "k"]):
            assert "permission denied" in etcdctl.run(address, *words).stderr, (address, words)
        for version in ("--http1.1", "--http2"):
            status, body = curl(address, "/v3/kv/range", RANGE, version, *curl_flags(authority, "ann"))
            assert status == 400 and "CommonName of client" in body, (address, status, body)


def not_without_client_cert_auth(nodes):
    authority = Authority("tls")
    for _, address in start_tiers(nodes, authority):
        assert "user name is empty" in etcdctl.run(address, *authority.client_flags("ann"), "get", "k").stderr
        assert curl(address, "/v3/auth/authenticate", '{"name": "ann", "password": "pw"}',
                    *curl_flags(authority, "ann"))[0] == 200


def the_gateway_passes_tokens(nodes):
    for address, _ in start_tiers(nodes, Authority("tls")):
        logins = (json.dumps({"name": name, "password": "pw"}) for name in ("ann", "bob"))
        ann, bob = (json.loads(curl(address, "/v3/auth/authenticate", login)[1])["token"] for login in logins)
        for headers, status in (([], 400), (["Authorization: x.1"], 401), ([f"Authorization: {bob}"], 403),
                                ([f"Authorization: {ann}"], 200), ([f"Authorization: Bearer {ann}"], 200),
                                ([f"Authorization: {bob}", f"Grpc-Metadata-Token: {ann}"], 200),
                                ([f"Grpc-Metadata-Token: {bob}", f"Authorization: {ann}"], 403)):
            options = [word for header in headers for word in ("-H", header)]
            for version in ("--http1.1", "--http2-prior-knowledge"):
                assert curl(address, "/v3/kv/range", RANGE, version, *options)[0] == status, (address, version, headers)


def one_ca_for_clients_and_peers_is_warned_of(nodes):
    authority = Authority("tls")
    certificate, key = authority.certify("server")
    for name, names in (("open", {}), ("listed", {"peer_cert_allowed_cn": "server"})):
        nodes.start("voter", name, listen_client_urls=url(scheme="https"), listen_peer_urls=url(scheme="https"),
                    cert_file=certificate, key_file=key, trusted_ca_file=authority.path("ca.pem"), peer_key_file=key,
                    peer_cert_file=certificate, peer_trusted_ca_file=authority.path("ca.pem"), **names)
        harness.eventually(lambda: "ready to serve" in log_of(name))
        assert ("have the same CAs" in log_of(name)) == (name == "open")


def main():
    results = harness.Results()
    results.each((the_common_name_is_the_user, not_without_client_cert_auth, the_gateway_passes_tokens,
                  one_ca_for_clients_and_peers_is_warned_of), through=network.run)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
