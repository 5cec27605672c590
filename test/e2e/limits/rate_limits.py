#!/usr/bin/python3
"""Rate limits by network and by user on every tier, and the reloading of their file."""

import json
import os
import pathlib
import subprocess
import threading
import time

import harness
from harness import etcdctl
from cluster import gateway
from cluster.certificates import Authority
from cluster.metrics import Scrape
from support import network, stubs
from support.network import AS_ROOT, await_log, log_of, url

ROLES = ("voter", "learner", "proxy")
LARGE = "v" * 1000  # at one byte per second, one of these leaves the longest debt
REFUSED = 'rate limit "slow" exceeded'


def start_tiers(nodes, **flags):
    """Returns the client and the metrics address of each role."""
    pathlib.Path("limits").write_text("# none yet\n")
    peer, tiers = url(), {}
    for role in ROLES:
        own = {"listen_peer_urls": peer, "bcrypt_cost": 4} if role == "voter" else {"upstream": peer}
        metrics = url()
        tiers[role] = nodes.start(role, role, limits_file="limits", listen_metrics_urls=metrics, **own,
                                  **flags), metrics
    network.serves(*(client for client, _ in tiers.values()))
    return tiers


def set_limits(text, *logged):
    """Replaces a symbolic link, as Kubernetes does for a ConfigMap."""
    name = f"limits-{len(os.listdir())}"
    pathlib.Path(name).write_text(text)
    os.symlink(name, "next")
    os.replace("next", "limits")
    for role in ROLES:
        await_log(role, *logged)


def metric(address, name):
    return Scrape(address.removeprefix("http://")).sum(f"coppice_rate_limit_{name}")


def delay_left_out(address):
    """Returns the seconds that clients waited for puts and that the node does not count as its latency."""
    scrape = Scrape(address.removeprefix("http://"))
    return (scrape.sum("grpc_server_handling_seconds_sum", grpc_method="Put")
            - scrape.sum("coppice_request_seconds_sum", method="Put"))


def hurried(address, *words):
    """A refusal is delayed by half the timeout."""
    return etcdctl.run(address, "--command-timeout=1500ms", *words)


def from_elsewhere(address):
    return subprocess.run(["curl", "-sSf", "--noproxy", "*", "--interface", "127.0.0.2", "-d", '{"key": "aw=="}',
                           address + "/v3/kv/range"], capture_output=True, timeout=network.PATIENCE_S).returncode


def a_network_is_limited_at_each_node(nodes):
    tiers = start_tiers(nodes)
    voter, voter_metrics = tiers["voter"]
    lease = etcdctl(voter, "lease", "grant", "600").split()[1]
    set_limits("slow network=127.0.0.1 bytes=1\n", "rate limits in force", ": 1")
    # The voter is first: what the others forward to it must not count there.
    for client, metrics in tiers.values():
        etcdctl(client, "put", "large", LARGE)
        assert REFUSED in hurried(client, "put", "k", "refused").stderr
        assert metric(metrics, "refused_total") >= 1
        harness.eventually(lambda: hurried(client, "put", "k", "refused") and delay_left_out(metrics) > 0.4)
        assert from_elsewhere(client) == 0
        for words in (["endpoint", "health"], ["member", "list"], ["lease", "keep-alive", "--once", lease]):
            etcdctl(client, *words)

    set_limits("slow network=127.0.0.1 bytes=1\nbad user\n", "keeping the previous rate limits", "line 2")
    harness.eventually(lambda: metric(voter_metrics, "reload_failed") == 1)
    reply = gateway.request(voter, "/v3/kv/range", {"key": "aw=="})
    assert reply.status == 429 and REFUSED in reply.json()["message"], reply
    assert log_of("voter").count("keeping the previous") == 1

    set_limits("a network=127.0.0.0/8 requests=1\nb network=::1 requests=1\n", "rate limits in force", ": 2")
    harness.eventually(lambda: metric(voter_metrics, "reload_failed") == 0)
    harness.eventually(lambda: etcdctl(voter, "get", "k") == "k\nv\n" and metric(voter_metrics, "delayed_total"))
    with gateway.stream(voter, "/v3/watch", {"create_request": {"key": "aw==", "start_revision": 1}}) as watch:
        assert "canceled" not in json.loads(watch.readline())["result"]
        assert json.loads(watch.readline())["result"]["events"]
    for role in reversed(ROLES):
        nodes.stop(role)


def a_user_is_limited(nodes, tokens):
    if tokens == "jwt":
        subprocess.run(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", "key"], check=True)
        tokens = "jwt,sign-method=ES256,priv-key=key"
    tiers = start_tiers(nodes, auth_token=tokens)
    voter = tiers["voter"][0]
    network.add_root(voter)
    for words in (["user", "add", "batch job:pw"], ["user", "grant-role", "batch job", "root"], ["auth", "enable"]):
        etcdctl(voter, *words)
    set_limits('slow user="batch job" bytes=1\n', "rate limits in force", ": 1")
    token = gateway.call(voter, "auth/authenticate", {"name": "batch job", "password": "pw"})["token"]
    invalid = token[:-8] + ("A" if token[-8] != "A" else "B") + token[-7:]
    put = {"key": "aw==", "value": gateway.b64(LARGE)}
    for client, _ in tiers.values():
        assert gateway.request(client, "/v3/kv/put", put, {"Authorization": invalid}).status == 401
        gateway.call(client, "kv/put", put, {"Authorization": token})  # the invalid token has spent nothing
        assert REFUSED in hurried(client, "--user=batch job:pw", "get", "k").stderr
        etcdctl(client, AS_ROOT, "get", "k")
        etcdctl(client, "--user=batch job:pw", "user", "list")
    etcdctl(voter, AS_ROOT, "user", "add", "plain:pw")
    set_limits("slow network=::/0 requests=0.02\nother user=other bytes=1\n", "rate limits in force", ": 2")
    hurried(voter, "--user=plain:pw", "get", "k")
    assert REFUSED in hurried(voter, "--user=plain:pw", "get", "k").stderr
    etcdctl(voter, AS_ROOT, "del", "--prefix", "k")  # root can clean up
    for role in ROLES:
        await_log(role, "matches no user: there is no user", "other")
        assert log_of(role).count("matches no user") == 1


def a_lock_is_released_above_the_limit(nodes):
    pathlib.Path("limits").write_text("slow network=127.0.0.1 bytes=1KiB\n")
    voter, key = nodes.start("voter", "voter", limits_file="limits"), gateway.b64("k")
    network.serves(voter)
    etcdctl(voter, "put", "large", 60 * LARGE)
    held, delete = {"key": key, "target": "VALUE", "value": "dg=="}, {"request_delete_range": {"key": key}}
    for other in ({"request_put": {"key": "eA=="}}, delete, {"request_range": {"key": key, "range_end": "AA=="}}):
        reply = gateway.request(voter, "/v3/kv/txn", {"success": [delete, other]}, {"Grpc-Timeout": "1S"})
        assert reply.status in (429, 504), reply
    # These are the requests of Go's Campaign and Resign.
    gateway.call(voter, "kv/range", {"key": key, "range_end": "bA==", "sort_target": "CREATE", "limit": 1})
    assert gateway.call(voter, "kv/txn", {"compare": [held], "success": [delete]})["succeeded"]


def collect(address, service, rpc, request, count):
    """Returns a list that a thread fills with the stream's keys, or with how it failed."""
    keys = []

    def read():
        with stubs.channel(address.removeprefix("http://")) as channel:
            try:
                for answer in stubs.ask(channel, service, rpc, request, 120):
                    assert not getattr(answer, "canceled", False), answer
                    kvs = [event.kv for event in answer.events] if rpc == "Watch" else answer.range_response.kvs
                    keys.extend(kv.key.decode() for kv in kvs)
                    if len(keys) >= count:
                        return
            except Exception as error:
                keys.append(error)
    threading.Thread(target=read, daemon=True).start()
    return keys


def streams_are_slowed_and_never_fail(nodes):
    tiers = start_tiers(nodes, threads=3)
    keys, span = [f"s{i:02}" for i in range(40)], {"key": gateway.b64("s"), "range_end": gateway.b64("t")}
    for key in keys:
        gateway.call(tiers["voter"][0], "kv/put", {"key": gateway.b64(key), "value": gateway.b64(100 * LARGE)})
    watch = ("Watch", "Watch", {"create_request": {**span, "start_revision": 1}}, len(keys))
    set_limits("slow network=127.0.0.1 bytes=1KiB\n", "rate limits in force", ": 1")
    begun = [collect(tiers[role][0], *watch) for role in ("voter", "proxy")]
    begun.append(collect(tiers["learner"][0], "KV", "RangeStream", span, len(keys)))
    harness.eventually(lambda: all(begun))
    resumed = [collect(client, *watch) for client, _ in tiers.values()]
    time.sleep(2)  # a refusal takes one second
    assert begun + resumed == [keys[:1], keys[:1], keys[:10], [], [], []], begun + resumed
    set_limits("slow network=127.0.0.1 bytes=4MiB\n", "rate limits in force")
    harness.eventually(lambda: all(got == keys for got in begun + resumed))


def whoever_top_names_is_limited(nodes):
    authority, secure, plain = Authority("tls"), url(scheme="https"), url()
    certificate, key = authority.certify("reporter", address=harness.HOST)
    wrong = ("*", "Reporter", "\u2018reporter\u2019")
    rules = ["slow user=reporter", "local user=(anonymous) network=unix"]
    rules += [f"wrong{i} user={name}" for i, name in enumerate(wrong)]
    pathlib.Path("limits").write_text("".join(f"{rule} requests=0.02\n" for rule in rules), encoding="utf-8")
    nodes.start("voter", "voter", limits_file="limits", listen_client_urls=f"{plain},{secure},unix://socket:0",
                cert_file=certificate, key_file=key, trusted_ca_file=authority.path("ca.pem"), client_cert_auth="true")
    network.serves(plain)
    read = (f"--cert={certificate}", f"--key={key}", f"--cacert={authority.path('ca.pem')}", "get", "k")
    etcdctl(secure, *read)
    assert REFUSED in etcdctl.run(secure, *read).stderr
    assert [network.request("unix://socket:0", "/v3/kv/range", '{"key": "aw=="}')[0] for _ in "12"] == [200, 429]
    for i in range(len(wrong)):
        await_log("voter", f"wrong{i}", "matches no user: authentication is off")


def each_range_of_a_batch_counts(nodes):
    """A limit of one request in 10 s refuses 7 ranges at any time, and passes them beside a write."""
    tiers = start_tiers(nodes)
    tenant = url()
    nodes.start("proxy", "tenant", limits_file="limits", upstream=gateway.call(
        tiers["voter"][0], "cluster/member/list", {})["members"][0]["peerURLs"][0],
        listen_client_urls=tenant + "?namespace=/tenant/")
    network.serves(tenant)
    reads = [{"request_range": {"key": gateway.b64(key)}} for key in ["a/k"] * 5 + ["b/k"] * 2]
    batch = {"success": [{"request_txn": {"success": reads[:3]}}, *reads[3:]], "failure": reads[:2]}

    def top_shows_each_range():
        gateway.call(tenant, "kv/txn", batch)
        top = harness.coppicectl.json(tiers["voter"][0], "top")
        rates = {row["name"]: row["load"]["requests"] for row in top["prefixes"]["entries"]}
        return "/tenant/b/" in rates and abs(rates["/tenant/a/"] / rates["/tenant/b/"] - 2.5) < 0.1
    harness.eventually(top_shows_each_range)

    set_limits("slow network=127.0.0.1 requests=0.1\n", "rate limits in force", ": 1")
    await_log("tenant", "rate limits in force", ": 1")
    for client in (tenant, *(client for client, _ in tiers.values())):
        reply = gateway.request(client, "/v3/kv/txn", batch)
        assert reply.status == 429 and f"{REFUSED}: the transaction has 7 ranges" in reply.json()["message"], reply
        gateway.call(client, "kv/txn", {"success": [*reads, {"request_put": {"key": "aw=="}}]})


def a_bad_file_stops_the_start(nodes):
    pathlib.Path("bad").write_text("# limits\nslow user=etl requests=many\n")
    for role in ROLES:
        for path, cause in (("bad", 'line 2: "many"'), ("missing", "No such file"), (".", "not a regular file")):
            nodes.start(role, role, limits_file=path, **({} if role == "voter" else {"upstream": url()}))
            assert nodes.processes[role].wait(network.PATIENCE_S) == 2 and cause in log_of(role), log_of(role)


def a_user_with_a_simple_token_is_limited(nodes):
    a_user_is_limited(nodes, "simple")


def a_user_with_a_jwt_is_limited(nodes):
    a_user_is_limited(nodes, "jwt")


def main():
    results = harness.Results()
    results.each((a_network_is_limited_at_each_node, a_user_with_a_simple_token_is_limited,
                  a_user_with_a_jwt_is_limited, a_lock_is_released_above_the_limit, streams_are_slowed_and_never_fail,
                  whoever_top_names_is_limited, each_range_of_a_batch_counts, a_bad_file_stops_the_start),
                 through=network.run)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
