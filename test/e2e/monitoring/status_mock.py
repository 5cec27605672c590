"""Serves the status page from its sources, so that editing it needs no build.

    python3 status_mock.py [--learners N] [--leased-prefixes N] [--etcd STATE] [--node HOST:METRICS_PORT]

The data is that of a made-up cluster, or of a running node.
"""

import argparse
import contextlib
import http.client
import http.server
import json
import math
import mimetypes
import os
import threading
import time

import harness

PAGE = os.path.join(harness.ROOT, "common", "ui", "page")
ATTACH_MODES = {"loading": 1, "following": 2, "unreachable": 2, "fencing": 3, "own": 4, "diverged": 5}


def made_up_node(name, role, parent, seconds, reads, busy):
    """A node that has served about `reads` reads a second."""
    served = int(reads * (seconds + math.sin(seconds / 3) / 2))
    proxy = role == "proxy"
    latency = [0] * 7 + [served // 10, served // 2, served // 3, served // 15] if proxy else []
    return {
        "id": name, "name": name, "role": role, "zone": "", "url": "", "parent": parent, "contact": "ok",
        "version": "0.3.0", "status": "ready", "level": "ok", **({} if proxy else {"lag": 0}),
        "state": {"ready": True, "draining": False, "leader": None if proxy else "v1", "term": 0 if proxy else 2,
                  "applied": 0 if proxy else int(seconds * 100), "revision": int(seconds * 100),
                  "staleness_us": -1 if proxy else 2000, "alarms": 0},
        "figures": {"started_us": 1, "clock_us": int(seconds * 1e6), "own_alarms": 0, "errors": 0,
                    "forwarded_reads": 0 if proxy else served, "merged_reads": 0, "queued_reads": 0,
                    "watchers": 5000 if proxy else 0, "subscriptions": 40 if proxy else 0,
                    "loops": [{"awake_us": int(seconds * busy * 1e6), "runnable_us": 0}],
                    "latency": {"linearizable": latency, "bounded": [], "serializable": [], "write": []}}}


def problem(level: str, title: str, text: str = "", detail: str = "", lost: tuple[str, ...] = ()) -> dict:
    return {"level": level, "title": title, "text": text, "detail": detail, "lost": lost}


def add_read_leases(nodes: list[dict], prefixes: int) -> None:
    """Every third learner holds all the leases, and serves 90% of its leased reads locally."""
    holders = [node for node in nodes if node["role"] == "learner"][::3]
    for node in nodes:
        figures = node["figures"]
        if node["role"] == "proxy":
            figures["latency"]["leased"] = [count // 3 for count in figures["latency"]["linearizable"][2:]]
            continue
        reads = figures["forwarded_reads"] if node in holders else 0
        figures.update(read_lease_list_version=prefixes, read_lease_prefixes=prefixes, read_lease_duration_us=2_000_000,
                       read_leases_held=prefixes if node in holders else 0,
                       read_lease_local_reads=reads // 10 * 9, read_lease_fallback_reads=reads // 10)


def add_etcd(nodes: list[dict], state: str) -> None:
    """Attaches the cluster to an etcd, in one of the states of ATTACH_MODES."""
    for node in nodes:
        node["state"]["alarms"] = 256 if state == "diverged" else 0
        if node["role"] == "voter":
            node["figures"].update(attach_mode=ATTACH_MODES[state], attach_connected=0, attach_lag_us=0,
                                   attach_lag_revisions=0)
    leader = nodes[0]["figures"]
    if state == "unreachable":
        leader.update(attach_lag_us=12_000_000)
    elif state != "own":
        leader.update(attach_connected=1, attach_lag_us=1500, attach_lag_revisions=3)


def add_load(report: dict, name: str = "/registry/pods/") -> dict:
    """Adds the fields of release 0.8: space, events and the top lists. `name` is that of a lost node and a prefix."""
    def load(requests, size):
        return {"requests": requests, "bytes": size, "seconds": requests / 5000, "watch_events": 0, "limited": 0}

    def ranking(*names):
        loads = (load(900, 2e5), load(90, 5e7), load(10, 1e3))
        return {"error": load(0, 0), "entries": [{"name": each, "load": cost} for each, cost in zip(names, loads)]}

    for node in report["nodes"]:
        figures = node["figures"]
        figures.update(resident_bytes=300 << 20, memory_limit_bytes=1 << 30, events=[])
        if node["role"] == "voter":
            events = ((1, 9000, 2, "v1", "voter"), (2, 600, 2, "", "voter"), (3, 300, 2, "", "voter"),
                      (6, 40, 0, name, "learner"))
            figures.update(quota_used_bytes=1 << 30, quota_bytes=2 << 30, events=[
                {"kind": kind, "at_us": figures["clock_us"] - age * 10**6, "number": number, "id": who, "name": who,
                 "role": role} for kind, age, number, who, role in events])
    report["problems"].append(problem("warning", "1 node lost", f"{name} left without a clean stop.", lost=(name,)))
    report["top"] = {"total": load(1000, 5.0201e7), "clients": ranking("10.0.0.7", "10.0.0.8"),
                     "connections": ranking("10.0.0.7:41202", "[2001:db8:85a3:8d3:1319:8a2e:370:7348]:50112"),
                     "users": ranking("etl", ""), "prefixes": ranking("/config/", name, "/locks/")}
    return report


def made_up_report(learners: int, leased_prefixes: int = 0, etcd: str | None = None) -> dict:
    """Five voters, four proxies and busy learners, of which l1 and l5 are relays.

    Without leased prefixes or an etcd, the figures have only the fields of release 0.3.
    """
    seconds = time.monotonic()
    nodes = [made_up_node(f"v{i}", "voter", None, seconds, 0, 0.2) for i in range(1, 6)]
    nodes += [made_up_node(f"p{i}", "proxy", None, seconds, learners * 250, 0.4) for i in range(1, 5)]
    for i in range(1, learners + 1):
        parent = {0: "l1", 5: "l5"}.get(i % 10 if i > 5 else None, f"v{2 + i % 4}")
        nodes.append(made_up_node(f"l{i}", "learner", parent, seconds, 700 + i * 37 % 600, 0.9))
    if leased_prefixes:
        add_read_leases(nodes, leased_prefixes)
    if etcd:
        add_etcd(nodes, etcd)
    trouble = {"unreachable": "etcd unreachable", "diverged": "Diverged from etcd"}
    ratios = {"proxies": 0.4, "learners": 0.9, "leader": 0.2, "disks": None, "memory": 0.1}
    return {"cluster": "c0ff1ce", "self": "p1", "round": int(seconds), "omitted": 0, "nodes": nodes, "leader": "v1",
            "quorum": {"voters": 5, "up": 5, "needed": 3, "spare": 2},
            "problems": [problem("error", trouble[etcd])] if etcd in trouble else [],
            "utilization": [{"resource": name, "label": name, "ratio": ratio} for name, ratio in ratios.items()],
            "verdict": {"resource": "learners", "text": "Limited by the learners (90% busy): add a learner."}}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        name = "index.html" if self.path == "/ui" else self.path.removeprefix("/ui/")
        if name not in os.listdir(PAGE):
            return self.send_error(404)
        with open(os.path.join(PAGE, name), "rb") as f:
            self.answer(200, mimetypes.guess_type(name)[0], f.read())

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.server.report:
            return self.answer(200, "application/json", json.dumps(self.server.report()).encode())
        with contextlib.closing(http.client.HTTPConnection(self.server.node)) as node:
            node.request("POST", self.path, body, {"Authorization": self.headers.get("Authorization", "")})
            reply = node.getresponse()
            self.answer(reply.status, "application/json", reply.read())

    def answer(self, status, content_type, body):
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def serve(report=None, node=None):
    """Yields the page's address. Its data comes from the function `report`, or from `node`."""
    with http.server.ThreadingHTTPServer((harness.HOST, 0), Handler) as server:
        server.report, server.node = report, node
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://{harness.HOST}:{server.server_port}/ui"
        finally:
            server.shutdown()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--learners", type=int, default=100)
    parser.add_argument("--leased-prefixes", type=int, default=0)
    parser.add_argument("--etcd", choices=ATTACH_MODES)
    parser.add_argument("--node")
    options = parser.parse_args()

    def report():
        return add_load(made_up_report(options.learners, options.leased_prefixes, options.etcd))

    with serve(None if options.node else report, options.node) as url:
        print(url, flush=True)
        with contextlib.suppress(KeyboardInterrupt):
            threading.Event().wait()


if __name__ == "__main__":
    main()
