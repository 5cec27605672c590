#!/usr/bin/python3
"""Certificates that are due or not valid are reported everywhere, fail only /readyz, and stop nothing."""

import json
import os
import re
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

import grpc

import harness
from harness import coppicectl, eventually, http_get
from cluster.certificates import Authority
from support import stubs

DAY = 86400
SERVING = b"\x08\x01"
CA_CONFIG = """[ca]
default_ca = it
[it]
database = index
serial = serial
new_certs_dir = .
default_md = sha256
policy = any
copy_extensions = copy
[any]
commonName = supplied
"""


def redate(authority, name, start, end):
    """Replaces NAME's certificate with one for the same key, valid between these offsets from now in seconds.
    Returns its expiry."""
    now, (certificate, key) = int(time.time()), authority.certify(name)
    dates = [time.strftime("%Y%m%d%H%M%SZ", time.gmtime(now + offset)) for offset in (start, end)]
    signer = ["-selfsign"] if name == "ca" else ["-cert", authority.path("ca.pem")]
    extension = "basicConstraints=critical,CA:TRUE" if name == "ca" else f"subjectAltName=IP:{harness.HOST}"
    subject = "/CN=coppice local authority" if name == "ca" else f"/CN={name}"
    with tempfile.TemporaryDirectory(dir=authority.folder) as folder:
        for file, text in (("config", CA_CONFIG), ("index", "")):
            Path(folder, file).write_text(text, encoding="ascii")
        for words in (["req", "-new", "-key", key, "-subj", subject, "-addext", extension, "-out", "request"],
                      ["ca", "-batch", "-config", "config", "-rand_serial", *signer, "-in", "request", "-out", "new",
                       "-keyfile", authority.path("ca.key"), "-startdate", dates[0], "-enddate", dates[1]]):
            subprocess.run(["openssl", *words], cwd=folder, check=True, capture_output=True)
        shutil.move(Path(folder, "new"), certificate)
    return now + end


def renew(authority, *names):
    for name in names:
        redate(authority, name, -DAY, 365 * DAY)


def status(cluster, name, path):
    return http_get(cluster.node(name).metrics, path)[0]


def gauge(cluster, name, metric, flag="--cert-file"):
    return cluster.scrape(name).sum(f"coppice_certificate_{metric}", flag=flag)


def run(cluster, name, *words):
    return coppicectl.run(f"https://{cluster.node(name).client}", *cluster.client_flags(), "--dial-timeout=1s", *words)


def await_problem(cluster, pattern):
    eventually(lambda: re.search(pattern, run(cluster, "v1", "cluster").stderr), every_s=0.2)


def connect(cluster, name):
    certificate, key = cluster.authority.certify("client")
    files = (Path(path).read_bytes() for path in (cluster.authority.path("ca.pem"), key, certificate))
    return grpc.secure_channel(cluster.node(name).client, grpc.ssl_channel_credentials(*files))


def the_metrics_are_those_of_the_manual_and_the_alerts(cluster):
    def names(text):
        return set(re.findall(r"coppice_certificate_\w+", text))
    for node in cluster.nodes():
        scrape = cluster.scrape(node.name)
        for path in ("docs/reference/metrics.md", "deploy/monitoring/alerts.yml"):
            assert names(scrape.text) == names(Path(harness.ROOT, path).read_text(encoding="utf-8")) != set(), path
        assert scrape.series("coppice_certificate_invalid") == [
            ({"flag": flag}, 0)
            for flag in ("--cert-file", "--peer-cert-file", "--peer-trusted-ca-file", "--trusted-ca-file")]
    assert "Certificate" not in run(cluster, "v1", "cluster").stderr


def a_warning_comes_weeks_ahead_but_not_for_a_fresh_short_certificate(cluster):
    expiry = redate(cluster.authority, "p1", -340 * DAY, 25 * DAY)
    redate(cluster.peer_authority, "ca", -3000 * DAY, 25 * DAY)
    assert gauge(cluster, "p1", "expiry_timestamp_seconds") == expiry
    assert gauge(cluster, "p1", "renewal_due") == gauge(cluster, "l1", "renewal_due", "--peer-trusted-ca-file") == 1
    await_problem(cluster, r'due for renewal: At p1, the certificate "p1" in \S+ expires at .* At v1, p1, l1, ')
    assert status(cluster, "p1", "/readyz/certificate") == 200
    renew(cluster.peer_authority, "ca")
    redate(cluster.authority, "p1", 0, DAY)
    assert gauge(cluster, "p1", "renewal_due") == 0


def proxies_keep_using_a_learner_that_clients_cannot_reach(cluster):
    redate(cluster.authority, "l1", -2 * DAY, -DAY)
    assert status(cluster, "l1", "/readyz") == 503 and run(cluster, "l1", "get", "k").returncode != 0
    await_problem(cluster, r'(?s)Certificate not valid: At l1, the certificate "l1" in \S+ expired at .*l1 is unready')
    eventually(lambda: "served by l1" in run(cluster, "p1", "get", "k", "--show-served").stderr)
    redate(cluster.authority, "l1", DAY, 2 * DAY)
    assert "is not valid before" in http_get(cluster.node("l1").metrics, "/readyz")[1]
    renew(cluster.authority, "l1")
    eventually(lambda: status(cluster, "l1", "/readyz") == 200)


def when_all_expire_at_once_open_connections_go_on(cluster):
    names = [node.name for node in cluster.nodes()]
    pids, channels = [cluster.pid(name) for name in names], [connect(cluster, name) for name in names]

    def all_serve():
        for channel in channels:
            for method in ("Put", "Range"):
                channel.unary_unary(f"/etcdserverpb.KV/{method}")(b"\x0a\x01k", timeout=harness.WAIT_S)
            for service in (b"", b"\x0a\x08liveness", b"\x0a\x0cserializable"):
                assert channel.unary_unary("/grpc.health.v1.Health/Check")(service, timeout=harness.WAIT_S) == SERVING
    all_serve()
    for name in names:
        for authority in (cluster.authority, cluster.peer_authority):
            redate(authority, name, -DAY, 1)
    for name in names:
        eventually(lambda: gauge(cluster, name, "invalid") == gauge(cluster, name, "invalid", "--peer-cert-file") == 1)
        assert [status(cluster, name, path) for path in ("/readyz", "/livez", "/health")] == [503, 200, 200]
    all_serve()
    for authority in (cluster.authority, cluster.peer_authority):
        renew(authority, *names)
    cluster.wait_ready(names)
    assert pids == [cluster.pid(name) for name in names]
    for channel in channels:
        channel.close()


def an_expired_client_ca_fails_readiness(cluster):
    redate(cluster.authority, "ca", -2 * DAY, -DAY)
    assert (status(cluster, "v1", "/readyz"), gauge(cluster, "v1", "invalid", "--trusted-ca-file")) == (503, 1)
    renew(cluster.authority, "ca")
    cluster.wait_ready(["v1"])


def a_plain_listener_keeps_a_node_ready_and_every_log_line_is_json(cluster):
    node, plain = cluster.node("p1"), f"{harness.HOST}:{harness.free_port()}"
    cluster.stop(["p1"])
    os.truncate(cluster.log_path("p1"), 0)
    redate(cluster.authority, "p1", -2 * DAY, -DAY)
    cluster.config["extra"]["proxy"] = [f"--listen-client-urls=https://{node.client},http://{plain}"]
    cluster.start("p1")
    cluster.wait_ready(["p1"])
    await_problem(cluster, "Certificate not valid: At p1")
    with stubs.channel(plain) as channel:
        for path in ("/etcdserverpb.Auth/UserGet", "/grpc.health.v1.Health/Check"):
            try:
                channel.unary_unary(path)(b"\x0a\x01\xff", timeout=harness.WAIT_S)
            except grpc.RpcError:
                continue
            raise AssertionError(f"{path} took invalid UTF-8")
    cluster.stop(["p1"])
    messages = [json.loads(line)["msg"] for line in cluster.log_text("p1").splitlines()]
    assert any(re.match(r'tls: the certificate "p1" in \S+ expired at', message) for message in messages), messages


def the_files_for_an_attached_etcd_are_watched():
    """Nothing listens at the address, which this test has reserved."""
    with tempfile.TemporaryDirectory() as folder:
        authority = Authority(folder)
        redate(authority, "root", -2 * DAY, -DAY)
        certificate, key = authority.certify("root")
        flags = [f"--attach-etcd=https://{harness.HOST}:{harness.free_port()}", f"--attach-cert={certificate}",
                 f"--attach-key={key}", f"--attach-cacert={authority.path('ca.pem')}"]
        with harness.coppice(1, extra={"voter": flags}, ready=False) as cluster:
            eventually(lambda: cluster.scrape("v1", required=False).series("coppice_certificate_invalid")
                       == [({"flag": "--attach-cacert"}, 0), ({"flag": "--attach-cert"}, 1)])


def main():
    results = harness.Results()
    with harness.coppice(1, 1, 1, tls=True) as cluster:
        for case in (the_metrics_are_those_of_the_manual_and_the_alerts,
                     a_warning_comes_weeks_ahead_but_not_for_a_fresh_short_certificate,
                     proxies_keep_using_a_learner_that_clients_cannot_reach,
                     when_all_expire_at_once_open_connections_go_on, an_expired_client_ca_fails_readiness,
                     a_plain_listener_keeps_a_node_ready_and_every_log_line_is_json):
            results.case(case.__name__, case, cluster)
    results.case("the files for an attached etcd are watched", the_files_for_an_attached_etcd_are_watched)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
