#!/usr/bin/python3
"""What the logs, the error counters and coppicectl cluster say after a large delete or during an outage."""

import contextlib
import signal
import tempfile
import time

import grpc

import harness
from harness import coppicectl, etcdctl, eventually
from cluster import gateway
from cluster.gateway import b64
from cluster.metrics import Scrape
from support import network, stubs
from support.ctl_tool import raise_alarm
from support.network import await_log, log_of, url

APP = {"key": b64("/app/"), "range_end": b64("/app0")}


def start(nodes, **voter_flags):
    """Returns the client URLs of the voter and the proxy, and the voter's peer URL."""
    peer = url()
    voter = nodes.start("voter", "voter", listen_peer_urls=peer, bcrypt_cost=4, **voter_flags)
    proxy = nodes.start("proxy", "proxy", upstream=peer, threads=1)  # coppice_proxy_backends counts per thread
    network.serves(voter, proxy)
    return voter, proxy, peer


def delete(address, method, request, headers=None, count=120, lease=0):
    """Puts keys and deletes them, and returns how the log lines must begin."""
    puts = [{"request_put": {"key": b64(f"/app/{i:03}"), "value": b64("secret" * 500), "lease": lease}}
            for i in range(count)]
    gateway.call(address, "kv/txn", {"success": puts}, headers)
    revision = gateway.call(address, method, request, headers)["header"]["revision"]
    return f"large delete: revision {revision} deleted {count} keys: "


def large_deletes_are_logged(nodes):
    voter, proxy, _ = start(nodes)
    network.add_root(voter)
    etcdctl(voter, "auth", "enable")
    root = {"Authorization": gateway.call(proxy, "auth/authenticate", {"name": "root", "password": "pw"})["token"]}
    small = delete(proxy, "kv/deleterange", APP, root, count=99)
    nested = {"compare": [{"key": "eA==", "target": "VERSION", "version": 9}],
              "success": [{"request_delete_range": {"key": "eA==", "range_end": "eQ=="}}],
              "failure": [{"request_txn": {"success": [{"request_delete_range": {**APP, "prev_kv": True}}]}}]}
    for name, address in (("voter", voter), ("proxy", proxy)):
        for method, request in (("DeleteRange", APP), ("Txn", nested)):
            line = delete(address, "kv/" + method.lower(), request, root)
            await_log(name, line + method, r'of \"/app/\" to \"/app0\" by user \"root\" from 127.0.0.1:')
    gateway.call(proxy, "lease/grant", {"ID": 255, "TTL": 600}, root)
    line = delete(proxy, "lease/revoke", {"ID": 255}, root, lease=255)
    await_log("voter", line + r'first \"/app/000\" of lease ff, last \"/app/119\"')
    assert not any(text in log_of(name) for text in (small, "secret") for name in nodes.processes)


def large_deletes_are_logged_while_attached(nodes):
    """Another cluster stands in for etcd, because Debian's is too old to attach to."""
    source = nodes.start("voter", "source")
    network.serves(source)
    _, proxy, _ = start(nodes, attach_etcd=source)
    await_log("proxy", delete(proxy, "kv/deleterange", {**APP, "prev_kv": True}) + "DeleteRange")
    await_log("voter", delete(source, "kv/deleterange", APP) + "first")


def timeouts_count_as_errors(nodes):
    proxy = start(nodes)[1].removeprefix("http://")

    def counts():
        scrape = Scrape(proxy)
        return (scrape.sum("coppice_request_errors_total"),
                sum(scrape.sum("grpc_server_handled_total", grpc_type="unary", grpc_code=code)
                    for code in ("DeadlineExceeded", "Unavailable")))
    expected = tuple(count + 11 for count in counts())
    with stubs.channel(proxy) as channel:
        watch = stubs.ask(channel, "Watch", "Watch", {"create_request": APP})
        next(watch)
        nodes.processes["voter"].send_signal(signal.SIGSTOP)
        puts = [channel.unary_unary("/etcdserverpb.KV/Put").future(b"\n\x01k", timeout=2) for _ in range(10)]
        with contextlib.suppress(TimeoutError):
            gateway.request(proxy, "/v3/kv/put", {"key": "aw=="}, timeout_s=2)
        assert all(put.code() != grpc.StatusCode.OK for put in puts)
        watch.cancel()
    eventually(lambda: Scrape(proxy).sum("grpc_server_handled_total", grpc_method="Watch", grpc_code="Canceled"))
    eventually(lambda: counts() == expected, 10)


def cluster_shows_problems(nodes):
    voter, proxy, peer = start(nodes)
    network.serves(*(nodes.start("learner", name, upstream=peer) for name in ("dead", "stopped")))
    network.await_members(voter, 4)
    eventually(lambda: coppicectl.run(proxy, "cluster").stderr == "")
    nodes.stop("stopped")
    nodes.processes["dead"].kill()
    raise_alarm(voter, f"{coppicectl.json(voter, 'cluster')['nodes'][0]['id']:x}")
    problems = ["Alarm NOSPACE: Raised for voter. Writes that need space are refused.",
                "1 node lost: dead left without a clean stop and did not return."]
    eventually(lambda: coppicectl.json(proxy, "cluster")["problems"] == problems, 60, every_s=0.5)
    done = coppicectl.run(proxy, "cluster")
    assert (done.returncode, done.stderr.splitlines()) == (0, problems), done
    assert [line.split()[0] for line in done.stdout.splitlines()] == ["NAME", "voter", "proxy"], done


def overlapping_namespaces_are_a_problem(nodes):
    voter, proxy, peer = start(nodes)
    page = url()
    tenant = nodes.start("proxy", "a", upstream=peer, namespace="/team-a", listen_metrics_urls=page)
    network.serves(tenant, *(nodes.start("proxy", name, upstream=peer, namespace=prefix)
                             for name, prefix in (("ab", "/team-ab"), ("nested", "/team-a/b/"))))
    named = 'Namespaces overlap: "/team-a" at a contains "/team-ab" at ab. Clients'
    unnamed = "A namespace at a contains one at ab. Clients"

    def overlaps():
        return Scrape(voter.removeprefix("http://")).sum("coppice_cluster_namespace_overlaps")

    def page_data(headers=None):
        return gateway.request(page.removeprefix("http://"), "/ui/data", {}, headers=headers).json()
    eventually(lambda: named in coppicectl.run(proxy, "cluster").stderr)
    eventually(lambda: overlaps() == 1)
    assert "team" not in eventually(lambda: unnamed in (text := str(page_data())) and text)
    assert coppicectl.json(tenant, "cluster")["problems"] == []
    network.add_root(voter)
    coppicectl(voter, "user", "add", "ann:pw")
    etcdctl(voter, "auth", "enable")
    eventually(lambda: named in coppicectl.run(proxy, "--user=root:pw", "cluster").stderr)
    assert "team" not in eventually(
        lambda: unnamed in (said := coppicectl.run(proxy, "--user=ann:pw", "cluster").stderr) and said)

    def problems_for(user):
        login = {"Authorization": gateway.call(proxy, "auth/authenticate", {"name": user, "password": "pw"})["token"]}
        return str(eventually(lambda: page_data(login).get("problems")))
    eventually(lambda: "/team-ab" in problems_for("root"))  # the page's proxy learns of the new rules on its own
    assert "/team-ab" not in problems_for("ann")
    nodes.stop("ab")
    eventually(lambda: overlaps() == 0)


def cluster_needs_no_leader(nodes):
    voter, proxy, peer = start(nodes)
    network.serves(nodes.start("learner", "learner", upstream=peer))
    network.await_members(voter, 3)
    eventually(lambda: Scrape(proxy.removeprefix("http://")).sum("coppice_proxy_backends") >= 2)
    nodes.processes["voter"].kill()
    wanted = ("No leader", "1 voter down: voter", "not ready")
    eventually(lambda: (said := coppicectl.run(proxy, "cluster").stderr) and all(text in said for text in wanted))


def cluster_tells_unready_from_unreachable(_):
    with harness.coppice(3, 1, 1) as cluster:
        proxy = cluster.node("p1").client
        eventually(lambda: coppicectl(proxy, "cluster").count(" ok ") == 5)
        for name in ("v2", "v3"):
            cluster.kill(name)

        def is_explained():
            done = coppicectl.run(proxy, "cluster")
            health = [line.split()[9] for line in done.stdout.splitlines()[1:]]
            return (health == ["unready", "unreachable", "unreachable", "unready", "unready"] and done.returncode == 0
                    and "p1 is unready: no voter or learner is ready" in done.stderr)
        eventually(is_explained, 60)
        assert not any(node["healthy"] for node in coppicectl.json(proxy, "cluster")["nodes"])


def a_pause_of_the_quorum_loses_no_node(_):
    with harness.coppice(3, 2, 1) as cluster:
        leader = eventually(cluster.leader)
        follower = next(node.name for node in cluster.nodes("voter") if node.name != leader)
        address = cluster.node(leader).client
        eventually(lambda: coppicectl(address, "cluster").count(" ok ") == 6)
        # The others pause too, so that no heartbeat can wait in the leader's sockets.
        paused = [leader, follower, "l1", "l2", "p1"]
        for name in paused:
            cluster.signal(name, signal.SIGSTOP)
        try:
            time.sleep(12)  # longer than a registration's TTL
            cluster.signal(leader, signal.SIGCONT)
            eventually(lambda: coppicectl.run(address, "put", "key", "resumed").returncode == 0)
            listed = coppicectl.json(address, "--command-timeout=2s", "--dial-timeout=2s", "cluster")
            names = {node["name"] for node in listed["nodes"]}
        finally:
            for name in paused:
                cluster.signal(name, signal.SIGCONT)
        assert names >= {"l1", "l2", "p1"}, names
        eventually(lambda: coppicectl.json(address, "cluster")["problems"] == [])


def cluster_explains_a_login_without_a_quorum(_):
    with tempfile.NamedTemporaryFile("w") as secret, contextlib.ExitStack() as stack:
        print("s" * 48, file=secret, flush=True)
        flags = dict.fromkeys(("voter", "proxy"), [f"--peer-secret-file={secret.name}"])
        cluster = stack.enter_context(harness.coppice(3, 0, 1, flags))
        proxy = cluster.node("p1").client
        coppicectl(proxy, "user", "add", "root:secret")
        eventually(lambda: coppicectl.run(proxy, "auth", "enable").returncode == 0)
        for name in ("v2", "v3"):
            cluster.kill(name)
        words = ("--user=root:secret", "--command-timeout=1s", "--dial-timeout=1s", "cluster")
        eventually(lambda: "is unready: no voter or learner is ready" in coppicectl.run(proxy, *words).stderr)
        for command in (["get", "k", "--consistency=s"], ["put", "k", "v"]):
            assert "A login needs a quorum" in coppicectl.fails(proxy, *words[:-1], *command)


def cluster_shows_utilization_without_a_metrics_port(nodes):
    voter, proxy, _ = start(nodes)
    eventually(lambda: list(coppicectl.json(proxy, "cluster")["utilization"])
               == ["proxies", "learners", "leader", "disks", "memory"])
    assert "Utilization: " in coppicectl.run(proxy, "cluster", "--utilization").stderr
    assert len(Scrape(voter.removeprefix("http://")).series("coppice_cluster_limited")) == 5
    assert 0 <= Scrape(proxy.removeprefix("http://")).sum("coppice_busy_ratio") <= 1


def cluster_shows_the_alarms_of_etcd(_):
    with harness.etcd() as etcd:
        raise_alarm(etcd["client"], "ab")
        assert coppicectl.json(etcd["client"], "cluster")["problems"] == ["Alarm NOSPACE: Raised for ab."]


def main():
    results = harness.Results()
    results.each((large_deletes_are_logged, large_deletes_are_logged_while_attached, timeouts_count_as_errors,
                  cluster_shows_problems, cluster_needs_no_leader, cluster_tells_unready_from_unreachable,
                  cluster_explains_a_login_without_a_quorum, cluster_shows_utilization_without_a_metrics_port,
                  cluster_shows_the_alarms_of_etcd, a_pause_of_the_quorum_loses_no_node,
                  overlapping_namespaces_are_a_problem),
                 through=network.run)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
