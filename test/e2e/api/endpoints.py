#!/usr/bin/python3
"""What a client sees at one address: the URLs to sync to, the consistency it asks for, the term and the members."""

import re
import signal

import grpc

import harness
from cluster.gateway import b64
from support import network, stubs
from support.ctl_tool import Tool
from support.stubs import call

QUERIES = {"strict": "", "bounded": "?consistency=bounded&max-staleness=30s",
           "older": "?consistency=bounded&max-staleness=1m"}
TIERS = {"voter": ["v1"], "learner": ["l1", "l2"], "proxy": ["p1", "p2"]}


def listed(url):
    answer = call(url.removeprefix("http://"), "MemberList", {"linearizable": True})
    return sorted(answer["members"][0].get("clientURLs", [])) if "members" in answer else answer


def start_tiers(nodes):
    """Returns each node's URLs by the name of their default. Every second node has them in reverse order."""
    peer, urls = network.url(), {}
    for role, names in TIERS.items():
        for number, name in enumerate(names):
            urls[name] = {default: network.url() for default in QUERIES}
            listeners = [url + QUERIES[default] for default, url in urls[name].items()][::-1 if number else 1]
            flags = {"listen_peer_urls": peer} if role == "voter" else {"upstream": peer}
            if name == "p2":
                flags["advertise_client_urls"] = ",".join(urls[name].values())
            nodes.start(role, name, listen_client_urls=",".join(listeners), **flags)
    network.serves(*(each["strict"] for each in urls.values()))
    return urls


def syncing_keeps_the_tier_and_the_default(nodes):
    urls = start_tiers(nodes)
    for names in TIERS.values():
        for default in QUERIES:
            wanted = sorted(urls[name][default] for name in names)
            for name in names:
                harness.eventually(lambda: listed(urls[name][default]) == wanted)
    for name in ("v1", "l1", "p1"):
        checked = Tool(urls[name]["bounded"]).json("endpoint status --cluster")
        assert [each["Endpoint"] for each in checked] == list(urls["v1"].values()), checked


def syncing_keeps_the_side_of_a_forwarded_port(nodes):
    """As in the Compose file, each node has a second listener for the clients that reach it through another host."""
    peer, urls = network.url(), {}
    for role, name in (("voter", "v1"), ("proxy", "p1"), ("proxy", "p2")):
        direct, forwarded = network.url(), network.url()
        urls[name] = direct, forwarded.replace(harness.HOST, "localhost")
        nodes.start(role, name, listen_client_urls=f"{direct},{forwarded}?via=localhost",
                    advertise_client_urls=",".join(urls[name][::-1]),
                    **{"listen_peer_urls" if role == "voter" else "upstream": peer})
        network.serves(direct)
    for side in (0, 1):
        voter, *proxies = (each[side] for each in urls.values())
        for asked, wanted in ((voter, [voter]), (proxies[0], sorted(proxies))):
            harness.eventually(lambda: listed(asked) == wanted)
            assert [each["Endpoint"] for each in Tool(asked).json("endpoint status --cluster")] == [voter]


def the_consistency_that_is_asked_for_is_sent(nodes):
    strict, bounded = network.url(), network.url()
    nodes.start("voter", "v1", listen_client_urls=f"{strict},{bounded}{QUERIES['bounded']}")
    network.serves(strict)
    for line, wanted in (("get k", "bounded"), ("get k --consistency=l", "linearizable"),
                         ("get k --consistency=linearizable", "linearizable"),
                         ("get k --consistency=s", "serializable"),
                         ("member list --consistency=l", "linearizable"),
                         ("member list --consistency=linearizable", "linearizable"),
                         ("txn < \nget k\n\n\n", "bounded"), ("txn < \nget k --consistency=l\n\n\n", "linearizable")):
        said = Tool(bounded).run("--show-served " + line).stderr
        assert re.match(rf"served by v1 \([0-9a-f]+\), consistency {wanted},", said), (line, said)
    # These have no trailers. The server rejects a bound only if it was sent `linearizable`.
    for line in ("watch k", "get k --stream"):
        assert "and it is linearizable" in Tool(bounded).run(f"{line} --consistency=l --max-staleness=1s").stderr, line


def the_term_never_falls(cluster):
    """The learner misses an election, and is then the only node left."""
    channels = [stubs.channel(cluster.node("p1").client) for _ in range(4)]  # spread over the proxy's loops
    learner = Tool(cluster.node("l1").client)
    learner.ok("put large < " + "v" * 500_000)
    before = learner.json("get large --count-only")["header"]["raft_term"]

    def term(channel, service, rpc, request):
        try:
            answer = stubs.ask(channel, service, rpc, request, 5)
            return (next(answer) if stubs.streams(service, rpc) else answer).header.raft_term
        except grpc.RpcError:
            return None

    cluster.signal("l1", signal.SIGSTOP)
    try:
        cluster.kill("v1")
        cluster.start("v1")
        with stubs.channel(cluster.node("p1").client) as writer:  # Its reads would wait for the write.
            seen = harness.eventually(lambda: term(writer, "KV", "Put", {"key": "aw=="}))
        cluster.kill("v1")
    finally:
        cluster.signal("l1", signal.SIGCONT)
    assert seen > before
    for channel in channels:
        for key in ("none", "large"):
            request = {"key": b64(key), "serializable": True}
            served = harness.eventually(lambda: term(channel, "KV", "Range", request))
            assert served >= seen, f"term {served} after {seen}, for the key {key}"
    cluster.start("v1")
    seen = harness.eventually(lambda: term(channels[0], "KV", "Put", {"key": "aw=="}))
    for channel in channels:
        assert harness.eventually(lambda: term(channel, "Watch", "Watch", {"create_request": {"key": "aw=="}})) >= seen


def cluster_commands_reach_the_voters(cluster):
    voters = {node.name: f"http://{node.client}" for node in cluster.nodes("voter")}
    tool = Tool(cluster.node("p1").client)
    harness.eventually(lambda: tool.run("endpoint health --cluster").returncode == 0)
    assert {each["endpoint"] for each in tool.json("endpoint health --cluster")} == set(voters.values())
    dead = harness.follower(cluster)
    cluster.kill(dead)
    for name in ("p1", "l1"):
        for command in ("endpoint health", "endpoint status", "endpoint hashkv", "defrag"):
            done = Tool(cluster.node(name).client).fails(f"{command} --cluster", 1, voters[dead])
            assert len(done.stdout.splitlines()) == 2, done


def a_voter_without_a_client_url_fails_the_check(nodes):
    """It has never run, or its registration has expired."""
    peers = {name: network.url() for name in "abcde"}
    initial = ",".join(f"{name}={url}" for name, url in peers.items())
    clients = [nodes.start("voter", name, listen_peer_urls=peers[name], initial_cluster=initial) for name in "abcd"]
    network.serves(*clients)
    tool = Tool(clients[0])
    tool.fails("endpoint health --cluster", 1, "e is unhealthy")
    harness.eventually(lambda: "skipped e:" in tool.fails("endpoint status --cluster", 1, "no client URL").stderr)


def main():
    results = harness.Results()
    results.each((syncing_keeps_the_tier_and_the_default, syncing_keeps_the_side_of_a_forwarded_port,
                  the_consistency_that_is_asked_for_is_sent, a_voter_without_a_client_url_fails_the_check),
                 through=network.run)
    for case, voters in ((the_term_never_falls, 1), (cluster_commands_reach_the_voters, 3)):
        with harness.coppice(voters, 1, 1, {"proxy": ["--threads=2", "--connections-per-thread=1"]}) as cluster:
            results.case(case.__name__.replace("_", " "), case, cluster)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
