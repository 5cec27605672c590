#!/usr/bin/env python3
"""etcd's JSON gateway beyond single answers, which matrix.py compares: streams, headers, odd bodies."""

import http.client
import json
import subprocess
import sys
import time

import harness
from cluster.gateway import b64

TIERS = ("v1", "l1", "p1")


KEY = {"key": b64("g/a")}


def post(client, path, body, headers=None):
    connection = http.client.HTTPConnection(client, timeout=30)
    connection.request("POST", f"/v3/{path}".replace("/v3/..", ""), body if isinstance(body, str) else json.dumps(body),
                       headers or {})
    response = connection.getresponse()
    text = response.read().decode()
    connection.close()
    return response, text


def watches(cluster, tier):
    """One JSON object a line, each as it happens; the request's body has ended long before."""
    client = cluster.node(tier).client
    connection = http.client.HTTPConnection(client, timeout=30)
    connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": b64("w")}}))
    response = connection.getresponse()
    assert response.status == 200, response.status
    assert json.loads(response.readline())["result"]["created"]
    for value in ("1", "2"):
        time.sleep(0.2)
        post(client, "kv/put", {"key": b64("w"), "value": b64(value)})
        event = json.loads(response.readline())["result"]["events"][0]
        assert event["kv"]["value"] == b64(value), event
    # Longer than what a stream may have on its way.
    post(client, "kv/put", {"key": b64("w"), "value": b64("v" * 600_000)})
    assert len(json.loads(response.readline())["result"]["events"][0]["kv"]["value"]) == 800_000
    connection.close()


def sends_a_backup(cluster, tier):
    """To a client that takes its time."""
    client = cluster.node(tier).client
    for i in range(12):
        post(client, "kv/put", {"key": b64(f"big{i}"), "value": b64("v" * 1_000_000)})
    for version in ("--http1.1", "--http2-prior-knowledge"):
        done = subprocess.run(["curl", "-sS", version, "--limit-rate", "12M", "-d", "{}",
                               f"http://{client}/v3/maintenance/snapshot"], capture_output=True, timeout=30, check=True)
        last = json.loads(done.stdout.splitlines()[-1])
        assert len(done.stdout) > 16_000_000 and "remaining_bytes" not in last["result"], last.keys()


def says_how_it_was_served(cluster, tier):
    response, _ = post(cluster.node(tier).client, "kv/range", KEY,
                       {"coppice-consistency": "bounded", "coppice-max-staleness": "2s"})
    assert response.getheader("coppice-served-consistency") == "bounded", response.getheaders()
    response, text = post(cluster.node(tier).client, "kv/range", KEY, {"coppice-consistency": "x"})
    assert response.status == 400 and "coppice-consistency" in text, text


def takes_odd_bodies(cluster, tier):
    client = cluster.node(tier).client
    for path, body, status in (("kv/range", "{", 400), ("kv/range", "[]", 400), ("kv/range", "", 400),
                               ("kv/range", '{"key":"%"}', 400), ("nothing/there", "{}", 404)):
        response, text = post(client, path, body)
        assert response.status == status and json.loads(text)["message"], (path, body, text)
    response, text = post(client, "maintenance/alarm", {"action": "GET", "memberID": "0", "new": [1]})
    assert response.status == 200 and "alarms" not in json.loads(text), text
    for path in ("kv/lease/timetolive", "../v3beta/lease/timetolive", "../v3alpha/lease/timetolive"):
        _, text = post(client, path, {"ID": 12345})
        assert json.loads(text)["TTL"] == "-1", (path, text)
    chunked = subprocess.run(
        ["curl", "-sS", "-H", "Transfer-Encoding: chunked", "-d", json.dumps(KEY),
         f"http://{client}/v3/kv/range"], capture_output=True, text=True, check=True, timeout=30)
    assert "header" in json.loads(chunked.stdout), chunked
    large = json.dumps({"key": b64("large"), "value": b64("v" * 1_000_000)})
    done = subprocess.run(["curl", "-sS", "-d", "@-", f"http://{client}/v3/kv/put"], input=large,
                          capture_output=True, text=True, check=True, timeout=30)
    assert "header" in json.loads(done.stdout), done
    _, text = post(client, "kv/range", {"key": b64("large")})
    assert len(json.loads(text)["kvs"][0]["value"]) > 1_300_000


def speaks_http2(cluster, tier):
    """As `curl --http2-prior-knowledge` does, small and large, pages included."""
    client = cluster.node(tier).client

    def curl(path, *options, body=None):
        done = subprocess.run(["curl", "-sS", "--http2-prior-knowledge", "-w", "%{stderr}%{http_version}", *options,
                               f"http://{client}{path}"], input=body, capture_output=True, text=True, timeout=20,
                              check=True)
        assert done.stderr == "2", done.stderr
        return done.stdout

    put = json.dumps({"key": b64("h2"), "value": b64("v" * 1_000_000)})
    assert "header" in json.loads(curl("/v3/kv/put", "-d", "@-", body=put))
    answer = curl("/v3/kv/range", "-i", "-H", "coppice-consistency: serializable", "-d", json.dumps({"key": b64("h2")}))
    assert "coppice-served-by" in answer and len(answer) > 1_300_000, answer[:1000]
    assert '"health":"true"' in curl("/health")
    watch = subprocess.Popen(["curl", "-sSN", "--http2-prior-knowledge", f"http://{client}/v3/watch", "-d",
                              json.dumps({"create_request": {"key": b64("w2")}})], stdout=subprocess.PIPE, text=True)
    try:
        assert json.loads(watch.stdout.readline())["result"]["created"]
        post(client, "kv/put", {"key": b64("w2"), "value": b64("1")})
        assert json.loads(watch.stdout.readline())["result"]["events"]
    finally:
        watch.kill()
        watch.wait()


def main():
    results = harness.Results()
    for tier in TIERS:
        with harness.coppice(voters=1, learners=1, proxies=1) as cluster:
            for name, case in (("watches", watches), ("says how it was served", says_how_it_was_served),
                               ("takes odd bodies", takes_odd_bodies),
                               ("speaks HTTP/2", speaks_http2), ("sends a backup", sends_a_backup)):
                results.case(f"the gateway of {tier} {name}", case, cluster, tier)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
