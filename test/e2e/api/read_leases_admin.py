#!/usr/bin/python3
"""The list of read lease prefixes: coppicectl's commands and formats, bad input, and who may change it."""

import base64
import re

import harness
from support import read_leases_cluster
from support.auth_client import METHODS, OK, expect, password_of
from support.ctl_tool import Tool
from support.read_leases_cluster import KEY, PREFIX, on_cluster

INVALID, NOT_FOUND, PRECONDITION = 3, 5, 9
RANGE = "must be between 500ms and 4s"
BAD_REQUESTS = [
    ("ReadLeaseAdd", {"prefix": b""}, INVALID, "must not be empty"),
    ("ReadLeaseAdd", {"prefix": b"x" * 1025}, INVALID, "may have 1024 bytes, not 1025"),
    ("ReadLeaseAdd", {"prefix": b"/config/a"}, PRECONDITION, '"/config/a" overlaps the read lease prefix "/config/"'),
    ("ReadLeaseAdd", {"prefix": b"/con"}, PRECONDITION, '"/con" overlaps the read lease prefix "/config/"'),
    ("ReadLeaseRemove", {"prefix": b"/config"}, NOT_FOUND, '"/config" is not a read lease prefix'),
    ("ReadLeaseRemove", {"prefix": b""}, NOT_FOUND, '"" is not a read lease prefix'),
    ("ReadLeaseRemove", {"prefix": b"\xff\n"}, NOT_FOUND, r'"\xff\n" is not a read lease prefix'),
    *(("ReadLeaseSetDuration", {"duration_ms": ms}, INVALID, RANGE) for ms in (-2**63, -1, 0, 499, 4001, 2**63 - 1))]
BAD_LINES = [
    ("add", 128, "needs one argument"), ("add a b", 128, "needs one argument"), ("add ''", 1, "must not be empty"),
    ("add /config/a", 1, "overlaps"), ("remove", 128, "needs one argument"),
    ("remove /absent/", 1, "is not a read lease prefix"), ("duration", 128, "needs one argument"),
    ("duration 2", 128, "bad duration"), ("duration soon", 128, "bad duration"),
    ("duration -- -1s", 128, "bad duration"), ("duration 4000.5ms", 128, "whole milliseconds"),
    ("duration 499ms", 1, RANGE), ("duration 1h", 1, RANGE), ("list /config/", 128, "takes no argument"),
    ("list -w fields", 4, "not supported"), ("renew", 1, "unknown command")]
COMMANDS = ("add /new/", "duration 1s", "list", "remove /new/")


def manages_the_list(cluster):
    tool = cluster.tool()
    expect(tool.ok("read-lease list"), "PREFIX  HOLDERS  READS  HIT RATE  HELD BY\nLease duration: 2s\n")
    expect(tool.json("read-lease list"), {"duration_ms": 2000, "prefixes": []})
    cluster.mark(PREFIX)
    expect(tool.ok("read-lease add /config/"), "Read lease prefix /config/ added\n", "a listed prefix")
    expect(tool.ok("read-lease add 'a b'"), 'Read lease prefix "a b" added\n')
    expect(tool.ok("read-lease duration 1.5s"), "Read lease duration set to 1.5s\n")
    expect(cluster.listed(), (1500, [PREFIX, b"a b"]))
    done = tool.run("read-lease remove 'a b' -w json")
    expect((done.returncode, done.stdout), (0, 'Read lease prefix "a b" removed\n'))
    assert "--write-out has no effect" in done.stderr, done
    done = tool.run("read-lease add '/flags/*'")
    assert done.returncode == 0 and "matches only keys with a literal *" in done.stderr, done
    tool.ok("read-lease remove '/flags/*'")
    expect(cluster.listed(), (1500, [PREFIX]))
    assert all(f"read-lease {line.split()[0]} " in tool.ok("read-lease --help") for line in COMMANDS)


def lists_holders_and_hits(cluster):
    binary = b"\xff\x1b\n"
    cluster.mark(PREFIX, binary)
    tool = cluster.tool()
    tool.ok("put /config/key one")

    def served(name):
        done = cluster.tool(name).run("get /config/key --consistency=leased --show-served")
        assert done.stdout == "/config/key\none\n", done
        return re.search(r"consistency (\w+)", done.stderr)[1]

    def listing(flags=""):
        for name in ("l1", "l2"):
            cluster.client(name).by_lease(key=KEY)
        return tool.ok("read-lease list " + flags)

    # The relay reads first. Once its child has read, it holds the lease, and its own first read would be a hit.
    for name in cluster.relay_and_child():
        expect(served(name), "linearizable", f"{name}'s first leased read")
        harness.eventually(lambda: served(name) == "leased")
    harness.eventually(lambda: re.search(r"^/config/ +2 +\d+ +[1-9]\d?\.\d% +l1,l2$", listing(), re.M))
    assert re.search(r'^"\\xff\\x1b\\n" +0 +0 +- +-\nLease duration: 2s$', listing(), re.M), listing()
    assert "\n\\xff\\x1b\\x0a " in listing("--hex"), listing("--hex")
    harness.eventually(lambda: re.search(r"│ +/config/ │ +2 │ .*% │ +l1,l2 │", listing("-w table")))
    used, unused = tool.json("read-lease list")["prefixes"]
    assert used["local_reads"] > 0 and used["fallback_reads"] >= 2, used
    expect(unused, {"prefix": base64.b64encode(binary).decode(), "holders": 0, "holder_names": [], "local_reads": 0,
                    "fallback_reads": 0})
    message = METHODS["ReadLeaseList"][3].FromString(listing("-w protobuf").encode(errors="surrogateescape"))
    expect([one.prefix for one in message.prefixes], [PREFIX, binary])
    for line in ("get /config/key --stream", "member list"):
        done = tool.run(line + " --consistency=leased")
        assert done.returncode == 0 and "--consistency=leased has no effect" in done.stderr, done


def refuses_bad_input(cluster):
    cluster.mark(PREFIX)
    for name in ("v1", "l1", "p1"):
        for rpc, request, code, text in BAD_REQUESTS:
            status = cluster.client(name).status(rpc, **request)
            assert status[0] == code and text in status[1], (name, rpc, request, status)
    for line, exit_status, text in BAD_LINES:
        expect(cluster.tool().fails("read-lease " + line, exit_status, text).stdout, "", line)
    expect(cluster.listed(), (2000, [PREFIX]))


def accepts_the_limits(cluster):
    prefixes = sorted([b"x" * 1024, b"\xff\xff", b"\0", *(b"/%d/" % number for number in range(61))])
    cluster.mark(*prefixes)
    cluster.tool().fails("read-lease add /more/", 1, "a cluster may have 64 read lease prefixes")
    expect(cluster.client("p1").status("ReadLeaseAdd", prefix=prefixes[0]), OK, "a listed prefix in a full list")
    for duration_ms in (500, 4000):
        cluster.client("p1").call("ReadLeaseSetDuration", duration_ms=duration_ms)
        expect(cluster.listed(), (duration_ms, prefixes))
    for key in (prefixes[0], prefixes[-1] + b"\xff"):
        cluster.client("l1").by_lease(key=key)


def needs_root(cluster):
    """auth_table.py has every call for every kind of caller."""
    cluster.mark(PREFIX)
    cluster.enable().add_user("web", "READWRITE", b"/")
    tool = cluster.tool()
    for line in COMMANDS:
        tool.fails(f"read-lease {line}", 1, "user name is empty")
        tool.fails(f"--user=web:{password_of('web')} read-lease {line}", 1, "permission denied")
    as_root = f"--user=root:{password_of('root')} read-lease "
    listed = tool.json(as_root + "list")
    expect((listed["duration_ms"], len(listed["prefixes"])), (2000, 1), "after the refusals")
    for line in COMMANDS:
        tool.ok(as_root + line)


def advises_an_upgrade():
    """etcd answers these calls with Unimplemented."""
    with harness.etcd() as etcd:
        for line in COMMANDS:
            Tool(etcd["client"]).fails("read-lease " + line, 1, "they need Coppice")
    Tool(etcd["client"]).fails("read-lease list --dial-timeout=1s", 2, "cannot connect")


if __name__ == "__main__":
    harness.finish(read_leases_cluster.main({
        "coppicectl adds and removes prefixes, and sets the duration": on_cluster(manages_the_list),
        "the list shows holders and hit rates in each format": on_cluster(lists_holders_and_hits),
        "bad input gets a clear error and changes nothing": on_cluster(refuses_bad_input),
        "input at the limits works": on_cluster(accepts_the_limits),
        "the commands need root": on_cluster(needs_root),
        "a server without read leases leads to advice": advises_an_upgrade}))
