#!/usr/bin/python3
"""The time and author of each write: history, reads as of a time, permissions and namespaces."""

import json
import re
import signal
import time
from datetime import datetime, timezone
from typing import Any

import harness
from support import auth_cluster, listeners
from support.auth_client import expect, password_of
from support.ctl_tool import Tool
from support.docs_pages import Page

INVALID, DENIED, OUT_OF_RANGE = 3, 7, 11
BAD_LINES = [("get a --as-of=10", "is not a time"), ("get a --as-of=", "empty"), ("get a --as-of=1m --rev=2", "either"),
             ("history --since=1m --rev=2", "either"), ("diff --as-of=1m --rev=2", "either"),
             ("get a '--as-of= '", "empty"), ("history '--since=\r'", "empty"), ("diff '--to-time= '", "empty"),
             ("undo 1m..2m", "earlier time first"), ("undo 1m", "undo takes one revision")]


def tool_at(cluster: auth_cluster.Coppice, name: str = "p1") -> Tool:
    return Tool(cluster.node(name).client)


def now() -> str:
    return datetime.now(timezone.utc).isoformat()


def trail(tool: Tool, line: str) -> list[dict[str, Any]]:
    return [json.loads(each) for each in tool.ok(f"history {line} -w json").splitlines()]


def stamps_writes_at_every_tier(cluster: auth_cluster.Coppice) -> None:
    names, began = list(cluster.tiers().values()), now()
    for name in names:
        cluster.client(name).put(b"/tiers/" + name.encode())
    ended = now()
    found = trail(tool_at(cluster), "/tiers/ --prefix --stamps")
    times = [datetime.fromisoformat(each) for each in (began, *(change["time"] for change in found), ended)]
    assert len(found) == len(names) and times == sorted(times), (times, found)
    assert all(re.fullmatch(re.escape(harness.HOST) + r":\d+", change["address"]) for change in found), found
    for name in names:
        expect(trail(tool_at(cluster, name), f"/tiers/ --prefix --since={began}"), found, name)
    assert "only while authentication is on" in tool_at(cluster).run("history --since=1h --by=deploy").stderr
    assert "time" not in trail(tool_at(cluster), "")[0] and " at " not in tool_at(cluster).ok("history")


def reads_and_undoes_by_time(cluster: auth_cluster.Coppice) -> None:
    tool = tool_at(cluster)
    tool.ok("put colour blue")
    blue = now()
    tool.ok("put colour red")
    for name in cluster.tiers().values():
        expect(tool_at(cluster, name).ok(f"get colour --as-of={blue}"), "colour\nblue\n", name)
        expect(tool_at(cluster, name).ok("get colour --as-of=now"), "colour\nred\n", name)
    expect(tool.ok(f"diff --as-of={blue} --to-time=now"), '- "colour" "blue"\n+ "colour" "red"\n')
    tool.ok(f"undo {blue}..now --yes")
    expect(tool.ok("get colour"), "colour\nblue\n")
    expect(tool.ok("get colour --as-of=1h"), "")


def runs_the_manual(cluster: auth_cluster.Coppice) -> None:
    tool = tool_at(cluster)
    tool.ok("put /app/colour blue")
    for line in "\n".join(Page("docs/reference/stamps.md").code("sh")).splitlines():
        if line:
            tool.ok(line.removeprefix("coppicectl ").replace("--follow", "--follow --rev=2 --limit=1"))


def writes_only_to_close_a_time(cluster: auth_cluster.Coppice) -> None:
    client = cluster.client("l1")
    leader = cluster.client(harness.leader(cluster))

    def idle_index():
        """Nodes may still be registering, which they retry every 0.5 s."""
        first = leader.call("Status")["raftIndex"]
        time.sleep(0.6)
        return leader.call("Status")["raftIndex"] == first and int(first)

    before = harness.eventually(idle_index)
    soon = time.time_ns() // 1000 + 900_000
    answer = client.call("RevisionAt", time_us=soon)
    assert time.time_ns() // 1000 > soon
    index = leader.call("Status")["raftIndex"]
    assert int(index) - before <= 4, "one write has two entries, and the cluster may add its own"
    expect(client.call("RevisionAt", time_us=soon), answer)
    expect(leader.call("Status")["raftIndex"], index)
    expect(client.put(b"later"), int(answer["revision"]) + 1)
    expect(client.call("RevisionAt", time_us=soon), answer)


def refuses_bad_input(cluster: auth_cluster.Coppice) -> None:
    for line, message in BAD_LINES:
        tool_at(cluster).fails(line, 128, message)
    tool_at(cluster).fails("get a --as-of=2999-01-01T00:00:00Z", 1, "in the future")
    client = cluster.client("p1")
    expect(client.status("RevisionAt", time_us=-1)[0], INVALID)
    expect(client.status("Stamps", changes=[{}] * 1001)[0], INVALID)
    expect(client.status("Stamps", changes=[{"key": b"a", "revision": 2**62}])[0], OUT_OF_RANGE)


def follows_through_an_election(cluster: auth_cluster.Coppice) -> None:
    tool, client = tool_at(cluster, "l1"), cluster.client("p1")
    first = client.put(b"/trail/1")
    with tool.background(f"history /trail/ --prefix --follow --rev={first} -w json") as running:
        client.lease(b"/trail/leased", ttl_s=1)
        running.expect("lease_expired")
        leader = harness.leader(cluster)
        cluster.kill(leader)
        harness.eventually(lambda: tool.run("put other 1").returncode == 0)
        last = client.put(b"/trail/2")
        running.expect(f'"revision":{last},.*\n')
        found = [json.loads(line) for line in running.stdout.splitlines()]
    cluster.start(leader)
    cluster.wait_ready([leader])
    assert len(found) == 4 and all(change["time"] for change in found), found
    expect(trail(tool_at(cluster, leader), "/trail/ --prefix --stamps"), found)


def follows_with_one_call_for_many_revisions(cluster: auth_cluster.Coppice) -> None:
    """A call for each revision could not keep up with the writes."""
    def calls() -> float:
        return cluster.scrape("l1").sum("grpc_server_started_total", grpc_method="Stamps")

    client = cluster.client(harness.leader(cluster))
    with tool_at(cluster, "l1").background(f"history /many --follow --rev={client.put(b'/many')}") as running:
        running.expect("/many")
        before = calls()
        running.process.send_signal(signal.SIGSTOP)
        last = [client.put(b"/many") for _ in range(300)][-1]
        running.process.send_signal(signal.SIGCONT)
        running.expect(f"Revision {last}:")
        assert 0 < calls() - before < 150, calls() - before


def forgets_what_is_compacted(cluster: auth_cluster.Coppice) -> None:
    tool, before = tool_at(cluster), now()
    tool.ok(f"compaction {cluster.client('p1').put(b'a')}")
    last = cluster.client("p1").put(b"b")
    tool.fails(f"get a --as-of={before}", 1, "compacted")
    done = tool.run("history --since=1h")
    assert re.findall(r"Revision (\d+)", done.stdout) == [str(last)] and "are compacted" in done.stderr, done


def shows_authors_only_to_root(cluster: auth_cluster.Coppice) -> None:
    root = cluster.enable()
    root.add_user("zoë", "READWRITE", b"/app/")
    own, secret = cluster.login("p1", "zoë").put(b"/app/a"), root.put(b"/secret")
    as_root, as_user = (f"--user={user}:{password_of(user)}" for user in ("root", "zoë"))
    expect([(change["revision"], change["user"]) for change in trail(tool_at(cluster), f"--by=zoë {as_root}")],
           [(own, "zoë")])
    long_name = "spiffe://example.org/" + "deploy/" * 40
    root.call("UserAdd", name=long_name, password=password_of("long"))
    root.call("UserGrantRole", user=long_name, role="zoë")
    by_long_name = cluster.login("p1", long_name, password_of("long")).put(b"/app/long")
    expect([change["revision"] for change in trail(tool_at(cluster), f"--by={long_name} {as_root}")], [by_long_name])
    assert re.search(r"Z by zoë from \S+\n", tool_at(cluster).ok(f"history /app/a --stamps {as_root}"))
    for name in ("l1", "p1"):
        tool, client = tool_at(cluster, name), cluster.login(name, "zoë")
        expect(set(trail(tool, f"/app/a --stamps {as_user}")[0]), {"revision", "time", "puts", "deletes", "changes"})
        assert "needs the root role" in tool.run(f"history /app/a --stamps {as_user}").stderr
        assert "root role" not in tool.run(f"history /app/a --stamps {as_root}").stderr
        expect(tool.ok(f"get /app/a --as-of=now {as_user}"), "/app/a\nx\n")
        tool.fails(f"history /app/a --by=root {as_user}", 1, "needs the root role")
        expect(client.status("Stamps", changes=[{"key": b"/secret", "revision": secret}])[0], DENIED)
        expect(client.call("Stamps", changes=[{"key": b"/app/a", "revision": secret}])["stamps"],
               [{"revision": str(secret)}])


def stays_inside_a_namespace() -> None:
    with listeners.cluster_with({"voter": ["namespace=/a/"]}, 1, 0, 0) as (cluster, more):
        outside, inside = Tool(cluster.node("v1").client), Tool(more["v1"][0])
        inside.ok("put k 1")
        then = now()
        outside.ok("put k 2")
        inside.ok("del k")
        found = trail(inside, "--since=1h")
        assert [change["revision"] for change in found] == [2, 4] and all(change["time"] for change in found), found
        expect(inside.ok(f"get k --as-of={then}"), "k\n1\n")


def main() -> int:
    results = harness.Results()
    with auth_cluster.running(auth_cluster.Coppice) as cluster:
        for case in (stamps_writes_at_every_tier, reads_and_undoes_by_time, writes_only_to_close_a_time,
                     runs_the_manual, refuses_bad_input, follows_through_an_election,
                     follows_with_one_call_for_many_revisions, forgets_what_is_compacted, shows_authors_only_to_root):
            results.case("the cluster " + case.__name__.replace("_", " "), lambda: case(cluster))
    results.case("history stays inside a namespace", stays_inside_a_namespace)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
