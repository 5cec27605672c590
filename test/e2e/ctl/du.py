#!/usr/bin/python3
"""coppicectl du, at every tier."""

import base64
import re

import harness
from support import auth_cluster
from support.auth_client import expect, password_of
from support.ctl_tool import Tool, raise_alarm

INVALID = 3
TIERS = ("v1", "l1", "p1")
BAD_LINES = [("a b", 128, "at most one argument"), ("--depth=0", 128, "--depth must be"),
             ("--depth=4294967297", 128, "--depth must be"), ("--limit=0", 128, "--limit must be"),
             ("--limit=10001", 128, "--limit must be"), ("--separator=", 128, "one byte"),
             ("--separator=::", 128, "one byte"), ("--sort=name", 128, "bytes or history"),
             ("-w fields", 4, "not supported")]


def tool_at(cluster, name="p1"):
    return Tool(cluster.node(name).client)


def await_replicas(cluster):
    def revisions(name):
        report = tool_at(cluster, name).json("du")
        return report["revision"], report["compact_revision"]
    harness.eventually(lambda: revisions("l1") == revisions("v1"))


def groups(tool, line=""):
    return [(base64.b64decode(group["prefix"]), group["keys"], group["history_versions"])
            for group in tool.json("du " + line)["groups"]]


def groups_keys(cluster):
    tool, client = tool_at(cluster), cluster.client("v1")
    expect(groups(tool), [], "an empty store")
    for key, size in ((b"/registry/pods/a/1", 9000), (b"/registry/pods/b/1", 9000), (b"/registry/nodes/1", 100),
                      (b"/jobs/1", 10), (b"/jobs/huge", 50_000), (b"/jobs/3", 20), (b"x:y:z", 1)):
        client.put(key, b"v" * size)
    await_replicas(cluster)
    for name in TIERS:
        expect(groups(tool_at(cluster, name), "--depth 2"),
               [(b"/jobs/", 3, 0), (b"/registry/pods/", 2, 0), (b"/registry/nodes/", 1, 0), (b"x:y:z", 1, 0)], name)
    expect(groups(tool), [(b"/jobs/", 3, 0), (b"/registry/", 3, 0), (b"x:y:z", 1, 0)])
    expect(groups(tool, "x --separator : --depth 5"), [(b"x:y:", 1, 0)])
    expect([line.split() for line in tool.ok("du /jobs/ --limit 1").splitlines()[1:]],
           [["50", "kB", "1", "0", "B", "0", "/jobs/huge"], ["68", "B", "2", "0", "B", "0", "(2", "more)"],
            ["50", "kB", "3", "0", "B", "0", "(total)"]])
    assert re.search(r"│ +/jobs/ │", tool.ok("du -w table"))


def shows_history(cluster):
    tool, client = tool_at(cluster), cluster.client("v1")
    for _ in range(10):
        client.put(b"h/hot/1", b"v" * 5000)
    client.put(b"h/cold/1", b"v" * 6000)
    client.put(b"h/gone/1", b"v" * 90_000)
    tool.ok("del h/gone/1")
    await_replicas(cluster)
    expect(groups(tool, "h/ --sort history"), [(b"h/gone/", 0, 2), (b"h/hot/", 1, 9), (b"h/cold/", 1, 0)])
    total = tool.json("du h/hot/")["total"]
    assert 9 * 5000 < total["history_bytes"] <= 9 * total["bytes"], total
    tool.ok(f"compaction {tool.revision()}")
    await_replicas(cluster)
    expect(groups(tool, "h/"), [(b"h/cold/", 1, 0), (b"h/hot/", 1, 0)])


def escapes_keys(cluster):
    tool, name = tool_at(cluster, "v1"), b"odd/\x1b[2J\n\xff\0/"
    cluster.client("v1").put(name + b"key")
    expect(tool.ok("du odd/").splitlines()[1].split()[-1], r"odd/\x1b[2J\x0a\xff\x00/")
    expect(groups(tool, "odd/"), [(name, 1, 0)])
    done = tool.run("du odd/ -w table --hex")
    assert r"\x6f\x64\x64" in done.stdout and not done.stderr, done


def refuses_bad_input(cluster):
    for line, status, message in BAD_LINES:
        tool_at(cluster).fails("du " + line, status, message)
    client = cluster.client("p1")
    expect(client.status("KeyUsage", separator=b"::")[0], INVALID)
    expect(client.status("KeyUsage", limit=10_001)[0], INVALID)
    expect(client.call("KeyUsage", depth=2**32 - 1)["total"]["keys"], client.call("KeyUsage")["total"]["keys"])


def has_help_that_matches_its_flags(cluster):
    tool = tool_at(cluster, "v1")
    defaults = re.findall(r"(--\w+) .*\(default (\S+)\)", tool.ok("du --help").split("Connection:")[0])
    expect(defaults, [("--depth", "1"), ("--separator", "/"), ("--limit", "20"), ("--sort", "bytes")])
    expect(tool.ok("du " + " ".join(map("=".join, defaults))), tool.ok("du"))
    for flag in ("--max-staleness=1s", "--min-revision=999999"):
        name = flag.split("=")[0]
        assert name in tool.ok("get --help")
        for command in ("du", "top"):
            assert name not in tool.ok(f"{command} --help")
            done = tool.run(f"{command} {flag}")
            expect((done.returncode, done.stderr), (0, f"Warning: {name} has no effect on {command}\n"))


def works_without_space(cluster):
    tool = tool_at(cluster)
    raise_alarm(cluster.node("v1").client, tool.member_ids()["v1"])
    tool.fails("put a b", 1, "space exceeded")
    expect(groups(tool, "/jobs/h"), [(b"/jobs/huge", 1, 0)])
    tool.ok("alarm disarm")


def needs_root(cluster):
    root = cluster.enable()
    root.add_user("web", "READWRITE", b"/")
    cluster.client("l1", root.token).call("Range", key=b"any")  # du reads the learner's state without waiting
    for name in TIERS:
        tool = tool_at(cluster, name)
        tool.fails("du", 1, "user name is empty")
        tool.fails(f"du /jobs/ --user=web:{password_of('web')}", 1, "permission denied")
        expect(groups(tool, f"/jobs/h --user=root:{password_of('root')}"), [(b"/jobs/huge", 1, 0)])
    tool.ok(f"auth disable --user=root:{password_of('root')}")


def needs_no_leader(cluster):
    harness.eventually(lambda: all(tool_at(cluster, name).run("du").returncode == 0 for name in TIERS))
    cluster.kill("v1")
    for name in ("l1", "p1"):
        expect(groups(tool_at(cluster, name), "/jobs/h"), [(b"/jobs/huge", 1, 0)], name)


def advises_an_upgrade():
    """etcd answers Unimplemented."""
    with harness.etcd() as etcd:
        Tool(etcd["client"]).fails("du", 1, "needs Coppice")


def main():
    results = harness.Results()
    with auth_cluster.running(auth_cluster.Coppice, voters=1) as cluster:
        for case in (groups_keys, shows_history, escapes_keys, refuses_bad_input, has_help_that_matches_its_flags,
                     works_without_space, needs_root, needs_no_leader):
            results.case("du " + case.__name__.replace("_", " "), lambda: case(cluster))
    results.case("a server without du leads to advice", advises_an_upgrade)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
