#!/usr/bin/python3
"""The maximum connection age and the PROXY protocol, without a load balancer. haproxy.py and nginx.py use real ones."""

import contextlib
import http.client
import os
import pathlib
import queue
import socket
import ssl
import subprocess
import time

import grpc

import harness
from cluster.metrics import Scrape
from harness import coppicectl, eventually
from support import network, stubs
from support.network import await_log, log_of, serves, url

BALANCER = "127.0.0.2"
V1 = b"PROXY TCP4 192.0.2.7 127.0.0.1 4000 2379\r\n"
V2 = b"\r\n\r\n\0\r\nQUIT\n"
V2_IPV6 = V2 + b"\x21\x21\0\x28" + socket.inet_pton(socket.AF_INET6, "2001:db8::7") * 2 + b"\0\0\0\1" + b"\4\0\1x"
RANGE = ("POST", "/v3/kv/range", '{"key": "aw=="}')


def place(address):
    return address.split("://")[1]


def connect(address, source=BALANCER):
    return socket.create_connection((harness.HOST, int(address.rsplit(":", 1)[1])), harness.WAIT_S, (source, 0))


def ask(address, pieces, request=RANGE, source=BALANCER):
    """Sends the pieces of a header and a request. Returns the HTTP status, or 0 if the connection is closed."""
    with contextlib.suppress(ConnectionError), contextlib.closing(http.client.HTTPConnection("localhost")) as client:
        client.sock = connect(address, source)
        for piece in pieces:
            time.sleep(0.02)
            client.sock.sendall(piece)
        if address.startswith("https"):
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            client.sock = context.wrap_socket(client.sock)
        client.request(*request)
        return client.getresponse().status
    return 0


def trusting(urls):
    return {"listen_proxy_protocol_urls": urls, "proxy_protocol_trusted_networks": f"fd00::/8, {BALANCER}/31"}


def the_header_names_the_client_for_top_the_slow_log_and_limits(nodes):
    peer, plain = url(), url()
    secure = plain.replace("http", "https")
    pathlib.Path("limits").write_text("one network=192.0.2.0/24 requests=0.02\n")
    nodes.start("voter", "v", listen_peer_urls=peer)
    direct = nodes.start("proxy", "p", upstream=peer, threads=3, auto_tls="true", limits_file="limits",
                         warning_unary_request_duration="1us", **trusting(f"{plain},{secure}"))
    serves(direct)
    assert [ask(plain, [V1[:3], V1[3:-1], V1[-1:]]), ask(secure, [V1])] == [200, 429]
    assert ask(plain, [V2 + b"\x20\0\0\0"], ("GET", "/livez")) == ask(secure, [b"PROXY UNKNOWN\r\n"]) == 200
    eventually(lambda: ask(secure, [V2_IPV6[:15], V2_IPV6[15:]]) == 200 and "[2001:db8::7]" in log_of("p"))
    eventually(lambda: ask(plain, [V2_IPV6]) == 200 and "2001:db8::7" in coppicectl(direct, "top"))
    assert place(plain) not in coppicectl(direct, "cluster") + coppicectl(direct, "member", "list")
    assert ask(direct, [V1]) != 200, "an ordinary listener took a header"


def bad_headers_and_strangers_are_closed_and_logged_once(nodes):
    front = url()
    serves(nodes.start("voter", "v", **trusting(front)))
    connect(front).close()  # A TCP health check is not logged.
    with connect(front) as stalled:
        stalled.sendall(V1[:10])
        began = time.monotonic()
        for header in (V1.replace(b"4000", b"70000"), b"", V2 + b"\x21\x11\xff\xff", b"PROXY " + b"x" * 200):
            assert ask(front, [header]) == ask(front, [V1], source="127.0.0.4") == 0
        lines_max = 2 + 2 * ((time.monotonic() - began) // 10)
        assert ask(front, [V1]) == 200
        await_log("v", BALANCER, "its PROXY protocol header has an invalid address or port")
        await_log("v", "127.0.0.4", "it is not from --proxy-protocol-trusted-networks")
        assert log_of("v").count("PROXY protocol header") + log_of("v").count("is not from") <= lines_max


def a_starting_node_answers_health_checks_with_a_header(nodes):
    front, peer, metrics = url(), url(), url()
    nodes.start("voter", "a", listen_peer_urls=peer, initial_cluster=f"a={peer},b={url()}",
                listen_metrics_urls=metrics, **trusting(front))
    eventually(lambda: ask(front, [V1], ("GET", "/livez")) == 200)
    assert ask(front, [V1], ("GET", "/readyz")) == 503
    eventually(lambda: ask(metrics, [V2_IPV6], ("GET", "/readyz")) == 503)


def the_metrics_port_takes_health_checks_with_and_without_a_header(nodes):
    plain, secure, check = url(), url().replace("http", "https"), ("GET", "/readyz")
    serves(nodes.start("voter", "v", listen_metrics_urls=f"{plain},{secure}", auto_tls="true", **trusting(url())))
    eventually(lambda: ask(plain, [], check) == 200)
    for metrics in (plain, secure):
        for pieces in ([], [V2 + b"\x20\0\0\0"], [V2_IPV6[:1], V2_IPV6[1:]], [V1]):
            assert ask(metrics, pieces, check) == 200, pieces
        assert ask(metrics, [], check, source="127.0.0.4") == 200
    assert ask(plain, [V1], check, source="127.0.0.4") != 200


def bad_flags_name_the_cause(_nodes):
    networks = "--proxy-protocol-trusted-networks="
    for flags, cause in (([f"--listen-proxy-protocol-urls={url()}"], "must be set together"),
                         ([networks + "10.0.0.0/33"], "CIDR network"),
                         ([networks + "::1", "--listen-proxy-protocol-urls=unix://a"], "use TCP"),
                         (["--max-connection-age=5ms"], "from 1s")):
        done = subprocess.run([os.path.join(harness.BIN_DIR, "coppice-proxy"), f"--upstream={url()}",
                               f"--listen-client-urls={url()}", *flags],
                              capture_output=True, text=True, check=False, timeout=harness.WAIT_S)
        assert done.returncode == 2 and cause in done.stderr, done


def open_watch(channel, stack):
    path, _, request, answer = stubs.METHODS["Watch", "Watch"]
    requests = queue.SimpleQueue()
    requests.put(request(create_request={"key": b"k"}))
    stack.callback(requests.put, None)
    watch = channel.stream_stream(path, request.SerializeToString, answer.FromString)(iter(requests.get, None), 120)
    assert next(watch).created
    return watch


def a_client_that_keeps_opening_watches_loses_none_and_holds_four_connections(nodes):
    metrics = url()
    address = nodes.start("voter", "v", max_connection_age="1s", threads=16, listen_metrics_urls=metrics)
    serves(address)
    with stubs.channel(place(address)) as channel, contextlib.ExitStack() as stack:
        watches = []

        def connections_after_a_new_watch():
            watches.append(open_watch(channel, stack))
            return Scrape(place(metrics)).sum("coppice_client_connections")
        eventually(lambda: connections_after_a_new_watch() == 4, every_s=0.2)
        for _ in range(12):
            time.sleep(0.2)
            assert connections_after_a_new_watch() == 4
        serves(address)
        assert all(next(watch).events for watch in watches)


def http1_is_told_to_reconnect_and_a_grace_ends_streams(nodes):
    address = nodes.start("voter", "v", max_connection_age="1s", max_connection_age_grace="1s")
    serves(address)
    with stubs.channel(place(address)) as channel, contextlib.ExitStack() as stack:
        watch = open_watch(channel, stack)
        client, streaming = (stack.enter_context(contextlib.closing(
            http.client.HTTPConnection(place(address), timeout=harness.WAIT_S))) for _ in range(2))
        client.request(*RANGE)
        assert client.getresponse().read()
        streaming.request("POST", "/v3/watch", '{"create_request": {"key": "aw=="}}')
        assert b"server stopped" in streaming.getresponse().read()
        assert watch.code() == grpc.StatusCode.UNAVAILABLE
        client.request(*RANGE)  # It was idle throughout, and is still open.
        response = client.getresponse()
        assert (response.status, response.getheader("Connection")) == (200, "close") and response.read()


def a_proxy_without_a_quorum_keeps_its_clients(nodes):
    address = nodes.start("proxy", "p", upstream=(peer := url()), max_connection_age="1s")
    nodes.start("voter", "v", listen_peer_urls=peer)
    serves(address)
    nodes.stop("v")
    eventually(lambda: network.request(address, "/readyz")[0] == 503)
    with contextlib.closing(http.client.HTTPConnection(place(address), timeout=harness.WAIT_S)) as client:
        def is_retired():
            client.request("GET", "/version")
            response = client.getresponse()
            return response.read() and response.will_close
        assert not is_retired()
        time.sleep(1.5)
        assert not is_retired()
        nodes.restart("v")
        eventually(is_retired)


def main():
    results = harness.Results()
    for case in (the_header_names_the_client_for_top_the_slow_log_and_limits,
                 bad_headers_and_strangers_are_closed_and_logged_once,
                 a_starting_node_answers_health_checks_with_a_header, bad_flags_name_the_cause,
                 the_metrics_port_takes_health_checks_with_and_without_a_header,
                 a_client_that_keeps_opening_watches_loses_none_and_holds_four_connections,
                 http1_is_told_to_reconnect_and_a_grace_ends_streams, a_proxy_without_a_quorum_keeps_its_clients):
        results.case(case.__name__.replace("_", " "), network.run, case)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
