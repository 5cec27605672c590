#!/usr/bin/env python3
"""Configurations that must not start, etcd's that must, and --check-config, which agrees with a start."""

import dataclasses
import functools
import os
import pathlib
import socket
import subprocess
import sys

import yaml

import harness
from cluster.certificates import Authority
from support import network
from support.network import PATIENCE_S

ROLES = ("voter", "learner", "proxy")
CERT = "--cert-file=tls/node.pem --key-file=tls/node.key"
PEER_CERT = "--peer-cert-file=tls/node.pem --peer-key-file=tls/node.key"
CA = "tls/ca.pem"
PAIR = "cert-file: tls/node.pem, key-file: tls/node.key"


@functools.cache
def address_of(_purpose):
    """The cases run one at a time, so they share their ports."""
    return f"{harness.HOST}:{harness.free_port()}"


@dataclasses.dataclass
class Config:
    """A node's flags, variables and configuration file. Its required settings are in the file if it has one.
    `tls` names the ports that have https:// URLs: client, peer or both."""

    flags: str = ""
    env: dict = dataclasses.field(default_factory=dict)
    file: str | None = None
    tls: str = ""
    roles: tuple = ROLES

    def command(self, role):
        def address(port):
            return f"http{'s' * (port in self.tls)}://{address_of(port)}"

        required = {"name": "n", "listen-client-urls": address("client")}
        if role != "proxy":
            required["listen-peer-urls"] = address("peer")
        if role != "voter":
            required["upstream"] = address("peer")
        words = [f"--{key}={value}" for key, value in required.items()]
        if self.file is not None:
            lines = [f"{key}: {value}\n" for key, value in required.items() if f"\n{key}:" not in "\n" + self.file]
            pathlib.Path("node.yml").write_text("".join(lines) + self.file + "\n")
            words = ["--config-file=node.yml"]
        given = [word.replace("URL", f"http://{address_of(i)}") for i, word in enumerate(self.flags.split(" ")) if word]
        return [os.path.join(harness.BIN_DIR, f"coppice-{role}"), *words, *given]

    def run(self, command):
        return subprocess.run(command, env=harness.server_environment() | self.env, capture_output=True, text=True,
                              timeout=PATIENCE_S, check=False)

    def check(self, role):
        return self.run([*self.command(role), "--check-config"])


PROXY, VOTER = ("proxy",), ("voter",)
# Each with a part of its error.
REFUSED = {
    "misspelt keys": [
        (Config(file=f"client-transport-security: {{{PAIR}, trusted-ca-flie: {CA}}}", tls="client"),
         "correct it to trusted-ca-file"),
        (Config(file="peer-transport-security: {allowed-cns: [a]}"), "peer-transport-security.allowed-cns"),
        (Config(file="client-transport-security: {verify: true}"), "may be meant to restrict access"),
        (Config(file=f"client-transport-securty: {{{PAIR}}}"), "correct it to client-transport-security"),
        (Config(file=f"client-transport-securty: &tls {{{PAIR}}}\npeer-transport-security: *tls"), "correct it to"),
        (Config(file=f"tls: {{trusted-ca-file: {CA}}}"), "may be meant to restrict access"),
        (Config(file=f"etcd: {{peer-transport-security: {{{PAIR}}}}}"), "may be meant to restrict access"),
        (Config(file=f"trusted-ca: {CA}"), "correct it to trusted-ca-file"),
        (Config(file="crl-file: a"), "correct it to client-crl-file"),
        (Config(file="hostWhitelist: a"), "correct it to host-whitelist"),
        (Config(file="max_txn_ops: 5"), "correct it to max-txn-ops"),
        (Config(file=f"client-transport-security: {{{PAIR}, ca-file: {CA}}}", tls="client"),
         "rename it to trusted-ca-file"),
        (Config(file="namespace: /a/", roles=("voter", "learner")), "add ?namespace=PREFIX"),
        (Config(file="---\ncors: http://a"), "second YAML document")],
    "misspelt variables": [
        (Config(CERT, {"COPPICE_TRUSTED_CA_FLIE": CA}, tls="client"), "correct it to COPPICE_TRUSTED_CA_FILE"),
        (Config(env={"ETCD_CLIENT_CERT_AUHT": "true"}, roles=VOTER), "correct it to ETCD_CLIENT_CERT_AUTH"),
        (Config(env={"COPPICE_PEER_SECRET": "hidden"}), "correct it to COPPICE_PEER_SECRET_FILE"),
        (Config(env={"COPPICE_CONFIG_FLIE": "node.yml"}), "correct it to COPPICE_CONFIG_FILE"),
        (Config(env={"\ufeffCOPPICE_PEER_SECRET_FILE": "secret"}), "byte order mark"),
        (Config(env={"COPPICE_NAMESPACE": "/a/"}), "COPPICE_NAMESPACE")],
    "empty values": [
        (Config("--namespace=", roles=PROXY), "--namespace is empty"),
        (Config("--namespace --threads=1", roles=PROXY), "read as the value of --namespace"),
        (Config(file="namespace: ''", roles=PROXY), "is empty"),
        (Config(f"{CERT} --trusted-ca-file=", tls="client"), "--trusted-ca-file is empty"),
        (Config(f"--zone --trusted-ca-file={CA}"), "read as the value of --zone"),
        (Config("--attach-etcd=", roles=VOTER), "--attach-etcd is empty"),
        (Config("--attach-etcd=", file="", roles=VOTER), "--attach-etcd is empty"),
        (Config("--host-whitelist=,"), "--host-whitelist is empty"),
        (Config(env={"COPPICE_PEER_SECRET_FILE": ""}), "COPPICE_PEER_SECRET_FILE is empty"),
        (Config("--listen-client-urls=URL?namespace="), "namespace is empty")],
    "settings beside a file": [
        (Config("--namespace=/a/", file="namespace: /", roles=PROXY), "have different values"),
        (Config(env={"COPPICE_ARCHIVE": "a"}, file="archive: b", roles=("learner",)), "COPPICE_ARCHIVE and archive"),
        (Config("--listen-client-urls=URL?namespace=/a/", file=""), "--listen-client-urls restricts access"),
        (Config("--enable-grpc-gateway=false", file=""), "move it into node.yml"),
        (Config(env={"ETCD_CLIENT_CERT_AUTH": "true"}, file="", roles=VOTER), "move it into node.yml")],
    "repeated settings": [
        (Config(file="cors: http://a\ncors: http://b"), "remove one of them"),
        (Config(file="client-cert-auth: true\nclient-transport-security: {client-cert-auth: false}"), "overrides it"),
        (Config("--namespace=/a/ --namespace=/", roles=PROXY), "a later value overrides it"),
        (Config("--listen-client-urls=URL?namespace=/a/ --listen-client-urls=URL"), "a later value overrides it"),
        (Config("--cors=*", {"COPPICE_CORS": "http://a"}), "COPPICE_CORS restricts access")],
    "listeners beside namespaces": [
        (Config("--listen-client-urls=URL?namespace=/a/ --listen-client-http-urls=URL"), "would serve all keys"),
        (Config("--listen-client-urls=URL?namespace=/a/ --listen-proxy-protocol-urls=URL "
                "--proxy-protocol-trusted-networks=127.0.0.1"), "would serve all keys")],
    "namespaces that overlap by accident": [
        (Config("--listen-client-urls=URL?namespace=/team-ab/,unix://a?namespace=/team-a"),
         'the namespace "/team-a" contains the namespace "/team-ab/"'),
        (Config("--listen-client-urls=URL?namespace=app --listen-client-http-urls=URL?namespace=app-test"),
         'end it with a separator, as in "app/"'),
        (Config("--namespace=/team --listen-client-urls=URL,unix://a?namespace=2/", roles=PROXY), '"/team2/"')],
    "passwords in URLs, which are not printed": [
        *((Config(f"--attach-etcd={url}", roles=VOTER), "no user name or password")
          for url in ("http://ann:hidden@127.0.0.1:1", "ann:hidden@127.0.0.1:1",
                      "http://ann:hidden,hidden/@127.0.0.1:1")),
        *((Config(f"--archive=s3://key:{secret}@bucket/prefix", roles=("learner",)), "--archive-credentials-file")
          for secret in ("hidden", "hidden/hidden")),
        *((Config(f"{flag}http://ann:{secret}@127.0.0.1:1", roles=VOTER), "no user name or password")
          for flag in ("--listen-client-urls=", "--listen-client-http-urls=", "--initial-cluster=n=",
                       "--host-whitelist=")
          for secret in ("hidden", "hidden,hidden", "1?hidden=hidden")),
        (Config("--listen-client-urls=URL?namespace=a@b/&zoen=c"), "write an option's @ as %40"),
        (Config("--endpoints=ann:hidden,hidden@127.0.0.1:1", roles=PROXY), "no user name or password"),
        (Config("--cors=http://ann:hidden/hidden,hidden@127.0.0.1:1"), "no user name or password"),
        (Config("--enable-distributed-tracing --distributed-tracing-address=ann:hidden@127.0.0.1:1"),
         "is not HOST:PORT")],
    "certificate checks that cannot apply": [
        (Config(f"{CERT} --trusted-ca-file={CA}"), "change --listen-client-urls to https://"),
        (Config(f"{PEER_CERT} --peer-trusted-ca-file={CA}"), "change the peer URLs to https://"),
        (Config("--auto-tls --client-cert-auth", tls="client"), "--auto-tls accepts every client"),
        (Config("--peer-auto-tls --peer-cert-allowed-cn=a", tls="peer"), "--peer-auto-tls accepts every peer"),
        (Config(f"{CERT} --client-cert-allowed-cn=a", tls="client"), "set --trusted-ca-file")],
    "the system's CAs alone": [
        (Config(PEER_CERT, tls="peer"), "peer TLS needs --peer-trusted-ca-file"),
        (Config(f"{PEER_CERT} --peer-auto-tls", tls="peer"), "peer TLS needs"),
        (Config(f"{PEER_CERT} --peer-tls-optional"), "peer TLS needs"),
        (Config(f"{PEER_CERT} --peer-secret-file=secret --peer-secret-optional", tls="peer"), "peer TLS needs"),
        (Config(f"{CERT} --client-cert-auth", tls="client"), "--client-cert-auth needs --trusted-ca-file")],
    "an OpenSSL configuration without algorithms": [
        (Config(env={"OPENSSL_CONF": "no-provider.cnf"}), "OpenSSL cannot provide SHA256"),
        (Config(CERT, {"OPENSSL_CONF": "no-provider.cnf"}, tls="client"), "set OPENSSL_CONF"),
        (Config(CERT, {"OPENSSL_CONF": "no-random.cnf"}, tls="client"), "OpenSSL cannot set up TLS")],
    "other mistakes": [
        (Config("--config-file=/dev/null"), "has no settings"),
        (Config("--cert-file=tls/node.pem --key-file=tls/ca.key", tls="client"), "does not match"),
        (Config("--limits-file=secret"), "--limits-file"),
        (Config("--listen-client-urls=unix://a --listen-metrics-urls=unix://a"), "given twice"),
        (Config("--initial-cluster-state=existing", roles=VOTER), "names no other voter")],
}
ACCEPTED = [
    Config(env={f"{prefix}_CLIENT_{name}": CA for prefix in ("ETCD", "COPPICE")
                for name in ("CA_FILE", "CERT_FILE", "CERT_PATH")}),
    Config("--peer-auto-tls", tls="peer"),
    Config(f"{PEER_CERT} --peer-secret-file=secret", tls="peer"),
    Config(f"{PEER_CERT} --peer-cert-allowed-cn=node", tls="peer"),
    Config(f"{CERT} --client-cert-auth --client-cert-allowed-hostname=localhost", tls="client"),
    Config("--listen-client-urls=URL?namespace=/a/,unix://all --listen-client-http-urls=unix://http"),
    Config("--listen-client-urls=URL?namespace=/a/ --listen-client-http-urls=unix://http?namespace=/a/"),
    Config("--namespace=/a/ --listen-client-http-urls=URL", {"COPPICE_NAMESPACE": "production"}, roles=PROXY),
    Config("--listen-client-urls=URL?namespace=/team/,unix://a?namespace=/team/a/,unix://b?namespace=/team/b"),
    Config("--listen-client-urls=URL?namespace=/team,unix://a?namespace=/team/a/,unix://b?namespace=/team"),
    Config("--listen-client-urls=URL?namespace=app:,unix://a?namespace=app:cache:"),
    Config("--cors=http://b", {"COPPICE_CORS": "http://a"}),
    Config("--cors= --cert-file= --trusted-ca-file= --peer-trusted-ca-file="),
    Config("--peer-auto-tls --peer-client-cert-auth", tls="peer"),
    Config("--cors=http://a,http://b --host-whitelist=* --client-cert-auth=false --name=other",
           file="cors: [http://a, http://b]"),
    Config(file=f"x-tls: &tls {{{PAIR}, trusted-ca-file: {CA}}}\npeer-transport-security: {{<<: *tls}}", tls="peer"),
]

# The keys of etcd's sample files from 3.3 to 3.7 together, with the samples' values.
UNUSED_TLS = "ca-file: , cert-file: , key-file: , client-cert-auth: false, trusted-ca-file: , auto-tls: false"
SAMPLE = "\n".join([
    *(f"{key}:" for key in ("data-dir", "wal-dir", "cors", "discovery", "discovery-proxy", "discovery-srv",
                            "initial-cluster", "log-package-levels")),
    *("snapshot-count: 10000; heartbeat-interval: 100; election-timeout: 1000; quota-backend-bytes: 0; "
      "max-snapshots: 5; max-wals: 5; discovery-fallback: proxy; initial-cluster-token: etcd-cluster; "
      "initial-cluster-state: new; strict-reconfig-check: false; enable-v2: true; enable-pprof: true; proxy: 'off'; "
      "proxy-failure-wait: 5000; proxy-refresh-interval: 30000; proxy-dial-timeout: 1000; proxy-write-timeout: 5000; "
      "proxy-read-timeout: 0; self-signed-cert-validity: 1; debug: false; log-level: debug; logger: zap; "
      "log-output: default; log-outputs: [stderr]; force-new-cluster: false; auto-compaction-mode: periodic; "
      "auto-compaction-retention: '1'; tls-min-version: TLS1.2; tls-max-version: TLS1.3; "
      "cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384]").split("; "),
    f"client-transport-security: {{{UNUSED_TLS}}}",
    f"peer-transport-security: {{{UNUSED_TLS}, peer-client-cert-auth: false, allowed-cn: , allowed-hostname: }}"])
MUTUAL = f"{PAIR}, client-cert-auth: true, trusted-ca-file: {CA}"
FROM_ETCD = {
    "etcd's samples": Config(file=SAMPLE),
    "a file like k3s's": Config(tls="client peer", file=f"""
client-transport-security: {{{MUTUAL}}}
peer-transport-security: {{{MUTUAL}}}
experimental-initial-corrupt-check: true
experimental-watch-progress-notify-interval: 5000000000
socket-options: {{reuse-address: true, reuse-port: true}}
log-outputs: [stderr]"""),
    "retired and foreign keys": Config(tls="client peer", file=f"""
client-transport-security: {{{MUTUAL}, ca-file: {CA}, skip-client-san-verification: false}}
peer-transport-security: {{{MUTUAL}, ca-file: {CA}, peer-client-cert-auth: true}}
grpc-additional-server-options: [a]
experimental-some-later-feature: true
version: 3
backup: {{schedule: daily, cert-dir: /a}}"""),
    "flags like kubeadm's": Config(
        f"{CERT} {PEER_CERT} --client-cert-auth=true --peer-client-cert-auth=true --trusted-ca-file={CA} "
        f"--peer-trusted-ca-file={CA} --feature-gates=InitialCorruptCheck=true --snapshot-count=10000 "
        "--watch-progress-notify-interval=5s", tls="client peer"),
    "an image's variables beside a file": Config(file="", env={
        "ETCD_NAME": "other", "ETCD_LISTEN_CLIENT_URLS": "http://localhost:2379", "ETCD_TRUSTED_CA_FILE": "",
        "ETCD_CLIENT_CERT_AUTH": "false", "ETCD_AUTO_TLS": "false", "ETCD_CORS": "\r", "ETCD_CONF_FILE": "a",
        "ETCD_NAMESPACE": "default", "ETCD_CLIENT_CERT": "a", "ETCD_PORT": "tcp://a:1", "ETCD_ROOT_PASSWORD": "a"}),
}


def make_files():
    Authority("tls").certify("node")
    pathlib.Path("secret").write_text("hidden, and long enough for a secret\n")
    for name, section in (("no-provider", "alg_section=b\n[b]\ndefault_properties=provider=absent"),
                          ("no-random", "random=b\n[b]\nrandom=absent")):
        pathlib.Path(f"{name}.cnf").write_text(f"openssl_conf=a\n[a]\n{section}\n")


def neither_a_check_nor_a_start_accepts(_nodes, cases):
    make_files()
    for config, cause in cases:
        for role in config.roles:
            command = config.command(role)
            check = config.run([*command, "--check-config"])
            assert check.returncode == 2 and cause in check.stderr and "hidden" not in check.stderr, (config, check)
            start = config.run(command)
            assert (start.returncode, start.stderr) == (2, check.stderr), (config, start)


def safe_neighbours_are_accepted(_nodes):
    make_files()
    for config in ACCEPTED:
        for role in config.roles:
            done = config.check(role)
            assert done.returncode == 0, (config, done)


def starts_as_in_etcd(nodes, config):
    make_files()
    command = config.command("voter")
    done = config.run([*command, "--check-config"])
    assert done.returncode == 0, done
    nodes.launch("voter", ["env", *(f"{name}={value}" for name, value in config.env.items()), *command])
    network.await_log("voter", "ready to serve client requests")


def a_check_prints_the_settings_and_touches_nothing(_nodes, role):
    make_files()
    before = sorted(pathlib.Path().rglob("*"))
    with socket.create_server((harness.HOST, 0)) as taken:
        address = f"https://{harness.HOST}:{taken.getsockname()[1]}"
        own = {"voter": "--discovery-password=hidden", "proxy": f"--namespace=/outer --upstream=http{address[5:]}",
               "learner": f"--archive=archive --archive-endpoint=https://a:hidden@b --upstream=http{address[5:]}"}
        done = Config(f"{CERT} --trusted-ca-file={CA} --listen-client-urls={address}?namespace=/a/ {own[role]} "
                      "--auth-token=jwt,sign-method=HS256,priv-key=secret,key=hidden --log-outputs=node.log",
                      {"COPPICE_PEER_SECRET_FILE": "secret", "COPPICE_PASSWORD": "hidden"}).check(role)
        taken.setblocking(False)
        try:
            taken.accept()
            raise AssertionError("the check connected to its upstream")
        except BlockingIOError:
            pass
    assert done.returncode == 0 and "hidden" not in done.stdout + done.stderr, done
    assert sorted(pathlib.Path().rglob("*")) == before
    settings = yaml.safe_load(done.stdout)
    assert (settings["max-txn-ops"], settings["client-cert-auth"]) == ("128", "false"), settings
    assert settings.get("data-dir") == (None if role == "proxy" else "n.coppice"), settings
    namespace = "/outer/a/" if role == "proxy" else "/a/"
    for line in ('peer-secret-file: "secret"  # COPPICE_PEER_SECRET_FILE', "# Peers are authenticated.",
                 "# Transactions are limited to 128 operations, and to 10000 in all nested transactions.",
                 f'# The client listener {address} serves the namespace "{namespace}", and requires a certificate.'):
        assert line in done.stdout.splitlines(), (line, done.stdout)
    assert "warning: COPPICE_PASSWORD is not a known setting" in done.stderr, done.stderr


def flags_that_etcd_lacks_apply_beside_a_file(_nodes):
    make_files()
    for role, key, value in (("learner", "archive", "archive"), ("proxy", "namespace", "/a/"), ("voter", "zone", "a")):
        done = Config(f"--{key}={value} --name=other", {"COPPICE_PEER_SECRET_FILE": "secret"}, file="").check(role)
        settings = yaml.safe_load(done.stdout)
        assert done.returncode == 0 and (settings.get(key), settings["name"]) == (value, "n"), done
        assert "# Peers are authenticated." in done.stdout, done


def a_check_warns_of_an_expired_certificate(_nodes):
    make_files()
    for words in ("req -new -key tls/node.key -subj /CN=old -out old.csr",
                  "x509 -req -in old.csr -CA tls/ca.pem -CAkey tls/ca.key -days 0 -out old.pem"):
        subprocess.run(["openssl", *words.split()], capture_output=True, check=True)
    config = Config("--cert-file=old.pem --key-file=tls/node.key", tls="client")
    harness.eventually(lambda: "expired" in config.check("proxy").stderr)
    done = config.check("proxy")
    assert done.returncode == 0 and "old.pem" in done.stderr, done


def a_namespace_without_a_separator_gets_a_warning(_nodes):
    for namespace, warns in (("/team-a", True), ("/team-a/", False)):
        done = Config(f"--namespace={namespace}").check("proxy")
        assert done.returncode == 0 and ("does not end with a separator" in done.stderr) == warns, done


def main():
    results = harness.Results()
    for name, cases in REFUSED.items():
        results.case(f"refused: {name}", network.run, neither_a_check_nor_a_start_accepts, cases)
    results.each((safe_neighbours_are_accepted, a_check_warns_of_an_expired_certificate,
                  a_namespace_without_a_separator_gets_a_warning, flags_that_etcd_lacks_apply_beside_a_file),
                 through=network.run)
    for name, config in FROM_ETCD.items():
        results.case(f"starts: {name}", network.run, starts_as_in_etcd, config)
    for role in ROLES:
        results.case(f"{role}: a check prints the settings and touches nothing", network.run,
                     a_check_prints_the_settings_and_touches_nothing, role)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
