#!/usr/bin/env python3
"""coppicectl names the cause of a TLS failure."""

import subprocess
import sys

import harness
from cluster.certificates import Authority
from support import network
from support.ctl_tool import Tool


def expired(authority, name):
    _, key = authority.certify(name)
    request = subprocess.check_output(["openssl", "req", "-new", "-key", key, "-subj", f"/CN={name}",
                                       "-addext", f"subjectAltName=IP:{harness.HOST}"])
    subprocess.run(["openssl", "x509", "-req", "-CA", authority.path("ca.pem"), "-CAkey", authority.path("ca.key"),
                    "-copy_extensions", "copy", "-days", "0", "-out", f"{name}.pem"],
                   input=request, capture_output=True, check=True)
    return f"{name}.pem", key


def each_mistake_has_its_message(nodes):
    ours, other = Authority("ours"), Authority("other")
    ca, cert, key = ours.client_flags()
    good = f"{ca} {cert} {key}"

    def start(name, files, **flags):
        return nodes.start("proxy", name, upstream=peer, listen_client_urls=network.url(scheme="https"),
                           cert_file=files[0], key_file=files[1], trusted_ca_file=ours.path("ca.pem"), **flags)

    peer = network.url()
    plain = nodes.start("voter", "v1", listen_peer_urls=peer)
    secure = start("secure", ours.certify("secure"), client_cert_auth="true")
    misnamed = start("misnamed", ours.certify("misnamed", address="192.0.2.1"))
    outdated = start("outdated", expired(ours, "outdated"))
    network.serves(plain)
    harness.eventually(lambda: Tool(secure).run(f"get k {good}").returncode == 0)
    rejected = "the server rejected the client certificate"
    for endpoint, flags, cause in (
            (misnamed, good, "not valid for the host name 127.0.0.1"),
            (outdated, good, "the server's certificate has expired"),
            (secure, f"--cacert={other.path('ca.pem')} {cert} {key}", "signed by an unknown authority"),
            (secure, f"{cert} {key}", "signed by an unknown authority"),
            (secure, ca, "requires a client certificate"),
            (secure, "--insecure-skip-tls-verify", "requires a client certificate"),
            (secure, " ".join([ca, *other.client_flags()[1:]]), rejected),
            (secure, "{} --cert={} --key={}".format(ca, *expired(ours, "old")), rejected),
            (secure, f"{ca} {cert} {other.client_flags()[2]}", "private key does not match"),
            (secure, f"--cacert={ours.path('ca.key')} {cert} {key}", "no PEM certificate"),
            (plain.replace("http", "https"), good, "the server does not use TLS"),
            (secure.replace("https", "http"), "", "the server expects TLS")):
        harness.eventually(lambda: cause in Tool(endpoint).run(f"get k {flags}").stderr)
        Tool(endpoint).fails(f"endpoint health {flags}", 1, cause)
    dead = network.url(scheme="https")
    for line in ("put k v", "watch k", "snapshot save backup.db", "lock name"):
        said = Tool(f"{dead},{misnamed},{outdated}").fails(f"{line} {good}", 2, f"{misnamed}: the server's").stderr
        assert f"{outdated}: the server's certificate has expired" in said and f"{dead}: " not in said, said
    Tool(dead).fails(f"get k {good}", 2, "is the server running?")


def a_curve_that_tls_1_2_rules_out_is_named(nodes):
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-384", "-nodes",
                    "-subj", "/CN=server", "-addext", f"subjectAltName=IP:{harness.HOST}",
                    "-keyout", "P-384.key", "-out", "P-384.pem"], capture_output=True, check=True)
    old, new = (nodes.start("voter", f"v{minor}", listen_peer_urls=network.url(), tls_max_version=f"TLS1.{minor}",
                            listen_client_urls=network.url(scheme="https"), cert_file="P-384.pem",
                            key_file="P-384.key") for minor in (2, 3))

    def works_or_names_the_cause():  # Newer releases of gRPC offer more curves.
        done = Tool(old).run("get k --cacert=P-384.pem")
        return done.returncode == 0 or "allow TLS 1.3 at the server" in done.stderr
    harness.eventually(works_or_names_the_cause)
    harness.eventually(lambda: Tool(new).run("get k --cacert=P-384.pem").returncode == 0)


def help_groups_the_tls_flags():
    group = Tool("").ok("--help").split(" TLS:\n")[1].split("\n\n")[0]
    assert [line.split()[0] for line in group.splitlines()] == [
        "--cacert", "--cert", "--key", "--insecure-skip-tls-verify", "--insecure-transport"], group


def main():
    results = harness.Results()
    results.case("each TLS mistake has its message", network.run, each_mistake_has_its_message)
    results.case("a curve that TLS 1.2 rules out is named", network.run, a_curve_that_tls_1_2_rules_out_is_named)
    results.case("--help groups the TLS flags", help_groups_the_tls_flags)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
