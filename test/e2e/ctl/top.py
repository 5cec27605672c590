#!/usr/bin/python3
"""coppicectl top and the slow-request log, at every tier."""

import contextlib
import http.client
import json
import os
import re
import signal

import harness
from support import auth_cluster
from support.auth_client import expect, password_of, prefix, to_json
from support.ctl_tool import Tool
from support.terminal import ENTER, LEAVE, Terminal

SOURCES = {"v1": "127.0.0.71", "l1": "127.0.0.72", "p1": "127.0.0.73"}
ROOT = f"--user=root:{password_of('root')}"
VALUE = b"a-private-value"
ODD_KEY, ODD_KEY_SHOWN = b"/\x1b[2J<b>\n\xff/", r"/\x1b[2J<b>\x0a\xff/"
# A user name cannot have ASCII control characters.
ODD_USER, ODD_USER_SHOWN = "\x9b2J<i>\u202e", r"\xc2\x9b2J<i>\xe2\x80\xae"
BAD_LINES = [("a", 128, "no argument"), ("--sort=name", 128, "--sort must be"), ("--limit=-1", 128, "--limit must"),
             ("-w fields", 4, "not supported")]


def tool_at(cluster, name="p1"):
    return Tool(cluster.node(name).client)


def post(cluster, name, path, token=None, **request):
    """Calls the gateway of a node from that node's entry in SOURCES."""
    connection = http.client.HTTPConnection(cluster.node(name).client, timeout=harness.WAIT_S,
                                            source_address=(SOURCES[name], 0))
    with contextlib.closing(connection):
        connection.request("POST", "/v3/" + path, json.dumps(to_json(request)),
                           {"Authorization": token} if token else {})
        response = connection.getresponse()
        expect(response.status, 200, response.read())


def rows(report, kind, measure="requests"):
    return {entry["name"]: entry["load"][measure] for entry in report[kind]["entries"] if entry["load"][measure]}


def await_report(tool, load, condition, flags=""):
    """Repeats `load` until a report meets the condition."""
    reports = []

    def met():
        load()
        reports.append(tool.json("top " + flags))
        return condition(reports[-1])
    try:
        harness.eventually(met)
    except AssertionError as error:
        raise AssertionError(f"{error}; the last report: {reports[-1:]}") from error
    return reports[-1]


@contextlib.contextmanager
def top_in_terminal(cluster, flags="", name="p1", term="xterm"):
    with contextlib.closing(Terminal(term)) as terminal:
        terminal.type(f"{harness.COPPICECTL} --endpoints={cluster.node(name).client} top {flags}\n")
        yield terminal


def counts_each_request_once(cluster):
    """A request that was also counted where it is forwarded would appear under another address."""
    def load():
        for name in SOURCES:
            post(cluster, name, "kv/put", key=f"/app/{name}/deep/key".encode(), value=VALUE)
            post(cluster, name, "kv/range", **prefix(f"/app/{name}/".encode()))
    for asked in SOURCES:
        report = await_report(tool_at(cluster, asked), load, lambda report: (
            set(SOURCES.values()) <= set(rows(report, "clients")) and report["nodes"] == 3))
        expect(report["missing_nodes"], [])
        for name, source in SOURCES.items():
            of_prefix, of_client = rows(report, "prefixes")[f"/app/{name}/"], rows(report, "clients")[source]
            assert abs(of_prefix - of_client) <= 0.01 * of_client, report
        assert abs(sum(rows(report, "clients").values()) / report["total"]["requests"] - 1) < 0.01, report
        assert any(name.startswith("127.0.0.7") and ":" in name for name in rows(report, "connections")), report


def prints_once_without_a_terminal(cluster):
    tool = tool_at(cluster)
    text = tool.ok("top --limit 1 --sort bytes")
    assert re.fullmatch(r"Load on 3 nodes, sorted by bytes\n.*NAME\n.*\(total\)\n\n.*CLIENT\n.+\n\n.*USER\n"
                        r".*\(anonymous\)\n\n.*PREFIX\n.+\n.+\n", text), text
    assert re.search(r"CONNECTION\n.*127\.0\.0\.\d+:\d+\n", tool.ok("top --connections"))
    with top_in_terminal(cluster, "; echo status $?", term="dumb") as terminal:
        terminal.await_output(b"status 0")
        assert b"(total)" in terminal.output and b"\x1b" not in terminal.output, terminal.output
    for line, status, message in BAD_LINES:
        tool.fails("top " + line, status, message)


def prints_a_table_once(cluster):
    def shown():
        post(cluster, "p1", "kv/put", key=ODD_KEY + b"key", value=VALUE)
        lines = tool_at(cluster).ok("top -w table --limit 100").splitlines()
        assert lines[0].startswith("Load on 3 nodes") and len(set(map(len, lines[1:-1]))) == 1, lines
        cells = {tuple(cell.strip() for cell in line.split("│")[-3:-1]) for line in lines}
        return {("LIST", "NAME"), ("", "(total)"), ("client", SOURCES["p1"]), ("user", "(anonymous)"),
                ("prefix", ODD_KEY_SHOWN)} <= cells
    harness.eventually(shown)
    done = tool_at(cluster).run("top -w table --hex")
    assert r"\x2f\x1b" in done.stdout and not done.stderr, done
    with top_in_terminal(cluster, "-w table; echo status $?") as terminal:
        terminal.await_output(b"status 0")
        assert "┌".encode() in terminal.output and ENTER not in terminal.output, terminal.output


def follows_keys_and_resizes(cluster):
    with top_in_terminal(cluster) as terminal:
        terminal.await_screen("any measure.*LIMITED/S.*CLIENT.*USER.*PREFIX.*q quit")
        terminal.type("bc")
        terminal.await_screen("sorted by bytes.*CONNECTION")
        terminal.resize(40, 12)
        terminal.await_screen("sort: a r b t e")
        lines = terminal.screen().split("\n")
        assert len(lines) <= 12 and max(map(len, lines)) <= 40, lines


def restores_the_terminal(cluster):
    for key, status in (("q", 0), ("\x03", 130), (None, 143)):
        with top_in_terminal(cluster) as terminal:
            terminal.await_screen("q quit")
            assert terminal.modes() != terminal.modes_at_start, "keys are read one at a time"
            terminal.type("\x1a")
            terminal.await_output(b"Stopped")
            assert LEAVE in terminal.output, terminal.output
            terminal.type("fg\n")
            terminal.await_output(ENTER)
            terminal.await_screen("q quit")
            if key:
                terminal.type(key)
            else:
                os.kill(terminal.job(), signal.SIGTERM)
            terminal.await_output(LEAVE)
            expect(terminal.modes(), terminal.modes_at_start)
            terminal.type("echo status $?\n")
            terminal.await_output(b"status %d" % status)


def counts_merged_reads_and_watch_events(cluster):
    client = cluster.client("p1")
    watches = [client.watch(**prefix(b"/watched/")) for _ in range(3)]

    def load():
        cluster.client("v1").put(b"/watched/key")
        for read in [client.start("Range", key=b"/merged/key") for _ in range(20)]:
            read.result()
    await_report(tool_at(cluster), load, lambda report: (
        "/watched/" in rows(report, "prefixes", "watch_events")
        and harness.HOST in rows(report, "clients", "watch_events")
        and rows(report, "prefixes").get("/merged/", 0) > 10 * rows(report, "prefixes").get("/watched/", 1e9)))
    for watch in watches:
        watch.close()


def names_a_missing_node(cluster):
    cluster.signal("l1", signal.SIGSTOP)
    try:
        harness.eventually(lambda: "Not counted: l1\n" in tool_at(cluster, "v1").ok("top"))
    finally:
        cluster.signal("l1", signal.SIGCONT)
    cluster.wait_ready(["l1", "p1"])


def needs_root(cluster):
    root = cluster.enable()
    root.add_user("etl", "READWRITE", b"/")
    root.add_user(ODD_USER, "READWRITE", b"/")
    for name in SOURCES:
        tool, etl = tool_at(cluster, name), cluster.login(name, "etl")
        tool.fails("top", 1, "user name is empty")
        tool.fails(f"top --user=etl:{password_of('etl')}", 1, "permission denied")
        await_report(tool, lambda: etl.put(b"/etl/key"), lambda report: "etl" in rows(report, "users"), ROOT)


def shows_names_as_text(cluster):
    token = cluster.login("p1", ODD_USER).token
    with top_in_terminal(cluster, ROOT) as terminal:
        terminal.resize(200, 50)

        def shown():
            post(cluster, "p1", "kv/put", token, key=ODD_KEY + b"key", value=VALUE)
            return ODD_KEY_SHOWN in terminal.screen() and ODD_USER_SHOWN in terminal.screen()
        terminal.wait(shown)
        assert b"\x1b[2J" not in terminal.output and b"\x1b]" not in terminal.output, terminal.output
        assert "\u202e" not in terminal.output.decode()


def messages(cluster, *names):
    return [json.loads(line)["msg"] for line in cluster.log_text(*names).split("\n") if line.endswith("}")]


def logs_slow_requests(cluster):
    token = cluster.login("v1", ODD_USER).token
    for batch in range(50):  # so many keys that a worker thread sorts them
        puts = [{"request_put": {"key": ODD_KEY + b"many/%d/%d" % (batch, i), "value": VALUE}} for i in range(100)]
        post(cluster, "v1", "kv/txn", token, success=puts)
    for name, source in SOURCES.items():
        reading = "(, reading .*)?" if name == "p1" else ", reading .*"  # a proxy hears of whole milliseconds
        pattern = (re.escape(f'slow request: Range of "{ODD_KEY_SHOWN}" to "{ODD_KEY_SHOWN[:-1]}0" by user '
                             f'"{ODD_USER_SHOWN}" from {source}:') +
                   rf"\d+ took \S+ \([^)]*{reading}\): 500[01] keys scanned, \d+ bytes in, \d+ bytes out")

        def logged():
            post(cluster, name, "kv/range", token, sort_target="VALUE", limit=1, **prefix(ODD_KEY))
            return any(re.search(pattern, message) for message in messages(cluster, name))
        harness.eventually(logged)
    for line in messages(cluster, *SOURCES):
        assert VALUE.decode() not in line and to_json(VALUE) not in line, line
        assert line.isprintable() or "slow request" not in line, line


def keeps_names_out_of_metrics(cluster):
    for name in SOURCES:
        text = str(harness.http_get(cluster.node(name).metrics, "/metrics"))
        assert "coppice_" in text
        expect([part for part in ("/app/", "<b>", "<i>", '"etl"', *SOURCES.values()) if part in text], [], name)


def outlives_its_server_and_token(cluster):
    with top_in_terminal(cluster, ROOT) as terminal:
        terminal.await_screen("Load on")
        cluster.kill("p1")
        terminal.await_screen(r"Not updated: .*\(total\)")
        # A new password, even the same one, revokes the user's tokens.
        cluster.login("v1", "root").call("UserChangePassword", name="root", password=password_of("root"))
        cluster.start("p1")
        terminal.await_screen("Load on")


def advises_an_upgrade():
    """etcd answers Unimplemented."""
    with harness.etcd() as etcd:
        Tool(etcd["client"]).fails("top", 1, "needs Coppice")


def main():
    results = harness.Results()
    with auth_cluster.running(auth_cluster.Coppice, "--warning-unary-request-duration=1us", voters=1) as cluster:
        for case in (counts_each_request_once, prints_once_without_a_terminal, prints_a_table_once,
                     follows_keys_and_resizes, restores_the_terminal, counts_merged_reads_and_watch_events,
                     names_a_missing_node, needs_root, shows_names_as_text, logs_slow_requests,
                     keeps_names_out_of_metrics, outlives_its_server_and_token):
            results.case("top " + case.__name__.replace("_", " "), case, cluster)
    results.case("a server without top leads to advice", advises_an_upgrade)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
