#!/usr/bin/python3
"""--cors, --host-whitelist, WebSocket streams and HTTP/1.0 on every tier, with curl and websocket-client.

The cases in SHARED also run against the etcd on PATH, which shows that they expect etcd's behaviour."""

import base64
import contextlib
import json
import os
import socket
import subprocess

import grpc
import websocket

import harness
from cluster.gateway import b64
from support import network

LISTED = "https://ui.test"
FLAGS = [f"--cors={LISTED}:443", f"--host-whitelist=db.test,{harness.HOST}"]
CURL_STREAM_ERROR = 92
VERSIONS = ("--http1.0", "--http1.1", "--http2-prior-knowledge")


def curl(url, *options, body=None):
    """Returns the status, the headers and the body."""
    if body is not None:
        options += ("-H", "Content-Type: text/plain", "-H", "Expect:", "-d", "@-")
    done = subprocess.run(["curl", "-sSi", "--noproxy", "*", *options, url], input=json.dumps(body),
                          stdout=subprocess.PIPE, text=True, timeout=30, check=True)
    head, _, text = done.stdout.partition("\n\n")
    first, *lines = head.splitlines()
    return int(first.split()[1]), {name.lower(): value for name, value in (x.split(": ", 1) for x in lines)}, text


def call(address, path, body):
    status, _, text = curl(f"http://{address}/v3/{path}", body=body)
    assert status == 200, text
    return json.loads(text)


def connect(address, path, origin=LISTED, **options):
    return contextlib.closing(websocket.create_connection(
        f"ws://{address}/v3/{path}", timeout=30, origin=origin, skip_utf8_validation=True, **options))


def result(stream):
    reply = json.loads(stream.recv())
    assert "result" in reply, reply
    return reply["result"]


def watches_over_websocket(address):
    with connect(address, "watch") as stream:
        stream.send(json.dumps({"create_request": {"key": b64("a")}}))
        assert result(stream)["created"]
        for line in json.dumps({"create_request": {"key": b64("b")}}, indent=1).splitlines():
            stream.send(line)
        assert result(stream)["watch_id"] == "1"
        stream.ping("hello")
        assert stream.recv_data(control_frame=True) == (websocket.ABNF.OPCODE_PONG, b"hello")
        stream.send_binary(b'{"cancel_request": {"watch_id": 0}}')
        assert result(stream)["canceled"]
        for value in (b64("v" * 600_000), b64("small")):
            call(address, "kv/put", {"key": b64("a")})
            call(address, "kv/put", {"key": b64("b"), "value": value})
            assert result(stream)["events"][0]["kv"]["value"] == value


def keeps_alive_over_websocket(address):
    lease = call(address, "lease/grant", {"TTL": 600})["ID"]
    burst = 10_000
    with connect(address, "lease/keepalive") as stream:
        stream.send(json.dumps({"ID": lease}) * burst)
        assert [result(stream)["TTL"] for _ in range(burst)] == ["600"] * burst


def streams_to_http10_without_chunks(address):
    host, port = address.split(":")
    body = json.dumps({"ID": 7})
    with socket.create_connection((host, port), timeout=30) as client:
        client.sendall(f"POST /v3/lease/keepalive HTTP/1.0\r\nHost: {host}\r\n"
                       f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
        head, _, text = client.makefile("rb").read().partition(b"\r\n\r\n")
    assert b"chunked" not in head and json.loads(text)["result"]["ID"] == "7", (head, text)


def answers_preflights(address):
    status, headers, text = curl(f"http://{address}/v3/kv/put", "-X", "OPTIONS", "-H", f"Origin: {LISTED}")
    assert (status, text) == (200, ""), (status, text)
    assert headers["access-control-allow-origin"] in ("*", LISTED), headers
    assert headers["access-control-allow-methods"] == "POST, GET, OPTIONS, PUT, DELETE", headers
    assert headers["access-control-allow-headers"].startswith("accept, content-type, authorization"), headers


def a_page_of_another_origin_sends_and_reads_coppices_headers(address):
    url, origin = f"http://{address}/v3/kv/range", ("-H", f"Origin: {LISTED}")
    allowed = curl(url, "-X", "OPTIONS", *origin)[1]["access-control-allow-headers"].split(", ")
    for name in ("coppice-consistency", "coppice-max-staleness", "coppice-min-revision"):
        assert name in allowed and f"grpc-metadata-{name}" in allowed, allowed
    headers = curl(url, *origin, "-H", "coppice-consistency: linearizable", body={"key": b64("k")})[1]
    own = {name for name in headers if "coppice-" in name}
    assert len(own) == 3 and own == set(headers["access-control-expose-headers"].split(", ")), headers


def takes_any_grpc_authority(address):
    """The first three are what etcd's Go clients 3.5.0 and 3.4 send."""
    for authority in (f"#initially=[{address};{address}]", f"http://{address}", "/run/my etcd.sock", "other.test"):
        with grpc.insecure_channel(address, [("grpc.default_authority", authority)]) as channel:
            channel.unary_unary("/etcdserverpb.Maintenance/Status")(b"", timeout=30, metadata=[("note", " padded ")])


def grpc_exceptions_do_not_open_the_gateway(address):
    key = {"key": b64("disguised")}
    for host, kind in (("db.test:1/x", "text/plain"), ("db.test:1/x", "application/grpc"),
                       ("other.test", "application/grpc")):
        done = subprocess.run(["curl", "-si", "--http2-prior-knowledge", "-H", f"Host: {host}", "-H",
                               f"Content-Type: {kind}", "-d", json.dumps(key), f"http://{address}/v3/kv/put"],
                              stdout=subprocess.PIPE, text=True, timeout=30, check=False)
        assert done.returncode == CURL_STREAM_ERROR or "grpc-status: 12" in done.stdout, done
    assert "kvs" not in call(address, "kv/range", key)


def serves_single_requests_over_websocket(address):
    with connect(address, "kv/put") as stream:
        stream.send(json.dumps({"key": b64("unary"), "value": b64("v" * 500_000)}))
        assert "header" in json.loads(stream.recv())
        assert stream.recv_data() == (websocket.ABNF.OPCODE_CLOSE, b"\x03\xe8")
    with connect(address, "maintenance/snapshot") as stream:
        stream.send("{}")
        size = sum(len(base64.b64decode(json.loads(line)["result"]["blob"])) for line in iter(stream.recv, ""))
        assert size > 500_000 and size % 512 == 32, size


def reports_a_malformed_later_request(address):
    for request, cause in (("not JSON", "not JSON"), ('{"create_request": {"key": 7}}', "create_request.key")):
        with connect(address, "watch") as stream:
            stream.send(json.dumps({"create_request": {"key": b64("quiet")}}))
            stream.send("\n")
            assert result(stream)["created"]
            stream.send(request)
            error = json.loads(stream.recv())["error"]
            assert error["code"] == 3 and cause in error["message"], error
            assert stream.recv_data() == (websocket.ABNF.OPCODE_CLOSE, b"\x03\xe8")


def ends_a_stream_at_its_timeout(address):
    for version in VERSIONS:
        _, _, text = curl(f"http://{address}/v3/watch", version, "-H", "Grpc-Timeout: 300m",
                          body={"create_request": {"key": b64("quiet")}})
        error = json.loads(text.splitlines()[-1])["error"]
        assert (error["http_code"], error["http_status"]) == (504, "Gateway Timeout"), text


def refuses_other_origins_and_hosts(address):
    url, key = f"http://{address}/v3/kv/put", {"key": b64("refused")}
    for header, value, expected in (("origin", "https://other.test", 403), ("host", "other.test", 421)):
        for version in VERSIONS:
            for method in ("POST", "OPTIONS"):
                status, headers, text = curl(url, version, "-X", method, "-H", f"{header}: {value}", body=key)
                assert status == expected and value in text, (version, status, text)
                assert "access-control-allow-origin" not in headers, headers
        try:
            with connect(address, "watch", **{header: value}):
                raise AssertionError(f"a WebSocket with {header} {value} was accepted")
        except websocket.WebSocketBadStatusException as error:
            assert error.status_code == expected, error
    assert "kvs" not in call(address, "kv/range", key)
    for version in VERSIONS:
        for method in ("POST", "OPTIONS"):
            status, headers, _ = curl(url, version, "-X", method, "-H", f"Origin: {LISTED}", "-H", "Host: db.test:1",
                                      body={"key": b64("allowed")})
            assert (status, headers["access-control-allow-origin"]) == (200, LISTED), (version, status, headers)


def tls_and_metrics_ports_take_any_host():
    with harness.coppice(extra={"voter": ["--host-whitelist=db.test", f"--cors={LISTED}"]}, tls=True) as cluster:
        node = cluster.node("v1")
        ca = cluster.authority.path("ca.pem")
        cert, key = cluster.authority.certify("client")
        for version in ("--http1.1", "--http2"):
            request = (f"https://{node.client}/version", version, "--cacert", ca, "--cert", cert, "--key", key)
            assert curl(*request)[0] == 200
            assert curl(*request, "-H", "Origin: null")[0] == 403
        assert curl(f"http://{node.metrics}/version")[0] == 200
        with contextlib.closing(websocket.create_connection(
                f"wss://{node.client}/v3/watch", timeout=30, origin=LISTED,
                sslopt={"ca_certs": ca, "certfile": cert, "keyfile": key})) as stream:
            stream.send(json.dumps({"create_request": {"key": b64("a")}}))
            assert result(stream)["created"]
            cluster.stop(["v1"])
            assert json.loads(stream.recv())["error"]["http_status"] == "Service Unavailable"


def a_page_under_a_foreign_name_is_refused_until_authentication_is_on():
    def status(address, path, name):
        page = ("-H", f"Host: {name}", "-H", f"Origin: http://{name}")
        return curl(f"http://{address}{path}", *page, body={"key": b64("k")})[0]

    def opens(url, **options):
        try:
            websocket.create_connection(url, timeout=30, **options).close()
            return True
        except websocket.WebSocketBadStatusException:
            return False

    named = ["--advertise-client-urls=http://db.test:1"]
    with harness.coppice(1, 0, 1, extra={"voter": named, "proxy": named}) as cluster:
        nodes = [cluster.node("v1"), cluster.node("p1")]
        for node in nodes:
            for address, path in ((node.client, "/v3/kv/range"), (node.metrics, "/ui/data")):
                assert status(address, path, "other.test:2") == 403, (address, path)
                harness.eventually(lambda place=(address, path): status(*place, "db.test:2") == 200)
            assert curl(f"http://{node.client}/v3/kv/range", "-H", "Host: other.test", body={"key": b64("k")})[0] == 200
            for name in ("db.test", "other.test"):
                assert opens(f"ws://{node.client}/v3/watch", host=name, origin=f"http://{name}") == (name == "db.test")
            assert not opens(f"ws://{node.metrics}/ui/data", origin=LISTED)
        network.add_root(f"http://{nodes[0].client}")
        harness.etcdctl(nodes[0].client, "auth", "enable")
        for node in nodes:
            harness.eventually(lambda node=node: status(node.metrics, "/ui/data", "other.test:2") == 401)
            harness.eventually(lambda node=node: status(node.client, "/v3/kv/range", "other.test:2") == 400)


SHARED = (watches_over_websocket, keeps_alive_over_websocket, streams_to_http10_without_chunks, answers_preflights,
          takes_any_grpc_authority)
OWN = (serves_single_requests_over_websocket, ends_a_stream_at_its_timeout, refuses_other_origins_and_hosts,
       grpc_exceptions_do_not_open_the_gateway, a_page_of_another_origin_sends_and_reads_coppices_headers,
       reports_a_malformed_later_request)


def main():
    os.environ["no_proxy"] = harness.HOST
    results = harness.Results()
    with harness.etcd() as etcd:
        for case in SHARED:
            results.case(f"etcd {case.__name__}", case, etcd["client"])
    with harness.coppice(1, 1, 1, extra=dict.fromkeys(("voter", "learner", "proxy"), FLAGS)) as cluster:
        for tier in ("v1", "l1", "p1"):
            for case in SHARED + OWN:
                results.case(f"{tier} {case.__name__}", case, cluster.node(tier).client)
    results.case("TLS and metrics ports take any host", tls_and_metrics_ports_take_any_host)
    results.case("a page under a foreign name", a_page_under_a_foreign_name_is_refused_until_authentication_is_on)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
