#!/usr/bin/env python3
"""coppicectl's maintenance commands, formats and connection flags. ctl_etcdctl.py compares them with etcdctl's."""

import contextlib
import os
import pty
import re
import signal
import sys
import tempfile
import threading

import harness
from support import network, passwords
from support.ctl_tool import Tool, raise_alarm
from support.releases import PREVIOUS


def revision_filters_and_streams(ctl, _cluster):
    first = ctl.json("put f/a 1")["header"]["revision"]
    for line in ("put f/b 2", "put f/c 3", "put f/a 4"):
        ctl.ok(line)
    for flags, values in ((f"--min-create-rev={first + 1}", "2 3"), (f"--max-create-rev={first + 1}", "4 2"),
                          (f"--min-mod-rev={first + 2}", "4 3"), (f"--max-mod-rev={first + 1}", "2"),
                          ("--stream", "4 2 3")):
        assert ctl.ok(f"get f/ --prefix --print-value-only {flags}").split() == values.split(), flags
    ctl.fails("get f/ --min-mod-rev=5 --max-mod-rev=4", 4, "is above")
    ctl.fails("get f/ --prefix --stream --order=DESCEND", 1, "RangeStream")
    ctl.fails("get f/ --keys-only --count-only -w fields", 128, "not both")
    ctl.fails("elect --listen f proposal", 128, "takes no proposal")
    assert ctl.ok("--consistency s get f/b") == "f/b\n2\n"
    for key in "abc":
        ctl.ok(f"put large/{key} < " + key * 900_000)
    assert ctl.json("get large/ --prefix --stream") == ctl.json("get large/ --prefix")
    ctl.fails("get large/a --max-recv-bytes=1000", 1, "--max-recv-bytes=1000")
    ctl.fails("get large/a --stream --max-recv-bytes=1000", 1, "--max-recv-bytes=1000")
    ctl.fails("put f/z 123456 --max-request-bytes=5", 1, "--max-request-bytes=5")
    assert ctl.ok("get f/z") == ""


def range_deletion_warns_first(ctl, _cluster):
    ctl.ok("txn < \np d/a 1\nput d/b 1\n\n\n")
    done = ctl.run("del d/a d/b --range")
    assert (done.stdout, done.stderr) == ("1\n", ""), done
    done = ctl.run("del d/b d/c")
    assert done.stdout == "1\n" and "--range" in done.stderr, done


def formats(ctl, _cluster):
    ids = ctl.member_ids()
    assert {int(member, 16) for member in ids.values()} == {member["ID"]
                                                            for member in ctl.json("member list")["members"]}
    assert f'"ID" : {ids["v2"]}\n' in ctl.ok("member list -w fields --hex")
    table = ctl.ok("end stat -w table").splitlines()
    status = dict(zip(*([cell.strip() for cell in row.split("│")[1:-1]] for row in (table[1], table[3]))))
    assert len(status) == 16 and (status["ID"], status["QUOTA"], status["DOWNGRADE ENABLED"]) == (ids["v1"], "2.1 GB",
                                                                                                  "false")
    ctl.ok("put wire value")
    assert re.fullmatch(rf"{ctl.endpoints}, \d+, {ctl.revision()}\n", ctl.ok("endpoint hashkv"))
    wire = ctl.ok("get wire -w protobuf")
    assert "\n\x04wire" in wire and wire.endswith("*\x05value \x01"), wire  # the key, the value and count = 1
    assert ctl.ok("--version") == ctl.ok("version") and ctl.ok("version").startswith("coppicectl version: ")
    assert ctl.ok("help lease grant") == ctl.ok("lease grant -h")
    ctl.fails("endpoint h", 1, "It could mean: health, hashkv")
    ctl.fails("--no-such-flag", 1, "unknown flag")
    debug = ctl.run("get wire --debug --user=ann:sesame1 --password=sesame2").stderr
    assert "COPPICECTL_USER=ann\n" in debug and "sesame" not in debug, debug


def health_counts_every_endpoint_and_alarms(ctl, _cluster):
    dead = f"127.0.0.1:{harness.free_port()}"
    done = ctl.fails(f"--endpoints={dead} --endpoints={ctl.endpoints} endpoint health", 1, f"{dead} is unhealthy")
    assert done.stdout.startswith(f"{ctl.endpoints} is healthy"), done
    assert ctl.run(f"ETCDCTL_ENDPOINTS={dead} --endpoints={ctl.endpoints} endpoint health").stderr == ""
    member = ctl.member_ids()["v1"]
    raise_alarm(ctl.endpoints, member)
    alarm = f"memberID:{int(member, 16)} alarm:NOSPACE\n"
    assert ctl.ok("alarm list") == alarm
    ctl.fails("endpoint health", 1, "Active Alarm(s): NOSPACE")
    assert ctl.ok("alarm disarm") == alarm and ctl.ok("alarm list") == ""
    assert ctl.ok("defrag --cluster").count("Finished defragmenting") == 2
    assert "Finished" in ctl.fails(f"defrag --endpoints={dead},{ctl.endpoints}", 1, "Failed to defragment").stdout


def downgrade(ctl, _cluster):
    ctl.fails("downgrade enable 0.1", 1, "invalid downgrade target version")
    assert ctl.ok(f"downgrade enable {PREVIOUS}").startswith("Downgrade enable success")
    harness.eventually(lambda: ctl.ok("endpoint status").endswith(f", {PREVIOUS}.0, true\n"))
    assert ctl.ok("downgrade cancel").startswith("Downgrade cancel success")
    harness.eventually(lambda: ctl.ok("endpoint status").endswith(", , false\n"))


def move_leader(ctl, cluster):
    ids, old, new = ctl.member_ids(), harness.leader(cluster), harness.follower(cluster)
    Tool(cluster.node(new).client).fails(f"move-leader {ids[new]}", 128, "leader is not among the endpoints")
    moved = Tool(cluster.endpoints("voter")).ok(f"move-leader {ids[new]}")
    assert moved == f"Leadership transferred from {ids[old]} to {ids[new]}\n"
    harness.eventually(lambda: cluster.leader() == new)


def numbers_are_trimmed_and_data_is_not(ctl, _cluster):
    lease = ctl.ok("COPPICECTL_COMMAND_TIMEOUT='30s ' COPPICECTL_DEBUG='\r' lease grant '60\r'").split()[1]
    revision = ctl.json(f"put --lease='{lease}\r' ' t ' ' v\r'")["header"]["revision"]
    assert ctl.ok(f"get ' t ' --min-revision='{revision}\r' --keys-only='false ' -w 'simple\r'") == " t \n v\r\n"
    ctl.ok(f"lease revoke ' {lease}'")


def a_bom_is_named(ctl, _cluster):
    for line in ("txn < \ufeff\r\nput bom 1\r\n\r\n\r\n", "put bom2 < \ufeff2",
                 "user add bom --interactive=false < \ufeffsecret\r\n", "user add bom2:\ufeffsecret"):
        done = ctl.fails(line, 0, "byte order mark")
        assert "secret" not in done.stderr, done
    ctl.ok("user delete bom")
    ctl.ok("user delete bom2")
    assert ctl.ok("get bom --prefix") == "bom\n1\nbom2\n\ufeff2\n"
    done = harness.coppicectl.run(ctl.endpoints, "txn", stdin="\nput bom 3\n\n\n".encode("utf-16"))
    assert done.returncode == 3 and "UTF-16" in done.stderr, done
    ctl.fails("txn < \rput bom 3\r\r\r", 3, "CR alone")
    with ctl.background("watch -i < \ufeffwatch bom --rev 1\r\n") as watch:
        watch.expect("^PUT\nbom\n1\n$")


def interactive_watch(ctl, _cluster):
    start = ctl.json("put i/a 1")["header"]["revision"]
    with ctl.background(f"watch -i < nonsense\nwatch i/a --rev {start}\n") as watch:
        watch.expect("^PUT\ni/a\n1\n$")
        watch.send(f"watch --prefix i/b --rev={start} -- sh -c 'echo ran $ETCD_WATCH_KEY'\n")
        ctl.ok("put i/b 2")
        watch.expect('PUT\ni/b\n2\nran "i/b"\n$')
        harness.eventually(lambda: watch.send("progress\n") or f"progress notify: {start + 1}\n" * 2 in watch.stdout)
        watch.process.stdin.close()
        assert watch.process.wait(harness.WAIT_S) == 3 and "Invalid command" in watch.stderr, watch.stderr
        assert "cannot read the next command" in watch.stderr, watch.stderr
    ctl.fails(f"ETCDCTL_WATCH_KEY=i/a watch --rev={start} -- false", 1, "exit status 1")
    ctl.fails("ETCDCTL_WATCH_KEY=i/a watch other", 128, "ETCDCTL_WATCH_KEY")


def watches_leave_a_frozen_server(ctl, cluster):
    start = ctl.json("put frozen 1")["header"]["revision"]
    both = Tool(f"{cluster.node('p1').client},{ctl.endpoints}")
    flags = "--keepalive-time=100ms --keepalive-timeout=500ms --dial-timeout=2s"
    with both.background(f"{flags} watch frozen --rev={start}") as plain, \
            both.background(f"{flags} watch -i < watch frozen --rev={start}\n") as interactive:
        for watch in (plain, interactive):
            watch.expect("1\n")
        cluster.signal("p1", signal.SIGSTOP)
        try:
            ctl.ok("put frozen 2")
            for watch in (plain, interactive):
                watch.expect("^PUT\nfrozen\n1\nPUT\nfrozen\n2\n$")
        finally:
            cluster.signal("p1", signal.SIGCONT)


def interactive_watch_logs_in_again(ctl, _cluster):
    for line in ("user add root:pw", "auth enable"):
        ctl.ok(line)
    start = ctl.json("--user=root:pw put t/a 1")["header"]["revision"]
    with ctl.background(f"--user=root:pw watch -i < watch t/a --rev={start}\n") as watch:
        watch.expect("1\n")
        passwords.end_tokens(ctl.endpoints, "pw", "root", "pw")
        watch.send(f"watch t/b --rev={start}\n")
        ctl.ok("--user=root:pw put t/b 2")
        watch.expect("2\n")
        ctl.ok("--user=root:pw put t/a 3")
        watch.expect("^PUT\nt/a\n1\nPUT\nt/b\n2\nPUT\nt/a\n3\n$")
    ctl.ok("--user=root:pw auth disable")


def on_terminal(ctl, line):
    """What the command writes to standard error when that is a terminal."""
    master, slave = pty.openpty()
    shown = []

    def read():
        with contextlib.suppress(OSError):
            while data := os.read(master, 4096):
                shown.append(data)

    reader = threading.Thread(target=read)
    reader.start()
    try:
        done = ctl.run(line, stderr=slave)
    finally:
        os.close(slave)
        reader.join()
        os.close(master)
    assert done.returncode == 0 and "%" not in done.stdout, (done, shown)
    return b"".join(shown).decode()


def snapshots_show_progress_on_a_terminal(ctl, _cluster):
    ctl.ok("put large/snapshot < " + "x" * 900_000)
    with tempfile.TemporaryDirectory() as folder:
        saving = on_terminal(ctl, f"snapshot save {folder}/db")
        assert re.search(r"\rSaving \[=* +\] +\d+%.*\rSaving \[=+\] 100%  (.*B) of \1 *\r\n$", saving), saving
        restoring = on_terminal(ctl, f"snapshot restore {folder}/db --data-dir {folder}/a")
        assert re.search(r"\rRestoring \[=+\] 100%  (\d+) of \1 revisions *\r\n$", restoring), restoring
        done = ctl.run(f"snapshot save {folder}/db")
        assert done.stderr == "" and "\nServer version " in done.stdout, done
        assert "Restoring" not in ctl.run(f"snapshot restore {folder}/db --data-dir {folder}/b").stderr


def check_perf(ctl, _cluster):
    before = ctl.revision()
    done = ctl.run("check perf --duration=1s --auto-compact --auto-defrag")
    # The verdict depends on the machine.
    assert done.stdout.endswith({0: "\nPASS\n", 1: "\nFAIL\n"}[done.returncode]) and "Defragmented" in done.stdout, done
    assert 1 < ctl.revision() - before <= 152
    ctl.fails(f"get a --rev={before}", 1, "compacted")
    with ctl.background("check perf --prefix=c/") as check:
        harness.eventually(lambda: ctl.ok("get c/ --prefix --limit=1"))
        check.process.send_signal(signal.SIGINT)
        assert check.process.wait(harness.WAIT_S) == 5
    assert ctl.ok("get /etcdctl-check-perf/ --prefix") + ctl.ok("get c/ --prefix") == ""
    ctl.ok("put c/mine 1")
    ctl.fails("check perf --prefix=c/", 3, "has keys")
    ctl.fails("check perf --prefix=", 128, "--prefix is empty")
    assert ctl.ok("get c/mine") == "c/mine\n1\n"


def check_datascale_with_tls():
    with harness.coppice(1, tls=True) as cluster:
        ctl, flags = Tool(cluster.node("v1").client), " ".join(cluster.client_flags())
        assert re.search(r"\nPASS: Approximate system memory used : [\d.]+ MB.\n$", ctl.ok(f"{flags} check datascale"))
        left = ctl.json(f"{flags} get '' --prefix")
        assert left["header"]["revision"] == 10_002 and "kvs" not in left, left


def discovery(ctl, names):
    names.publish("_etcd-client-blue._tcp.db.test", "http://" + ctl.endpoints.replace(harness.HOST, "a.db.test"))
    names.publish("_etcd-client-ssl-green._tcp.db.test", "https://" + ctl.endpoints.replace(harness.HOST,
                                                                                            "a.other.test"))
    lost = Tool(f"127.0.0.1:{harness.free_port()}")
    assert lost.ok("-d db.test --discovery-srv-name=blue put found 1") == "OK\n"
    lost.fails("-d db.test get found", 1, "no usable SRV record")
    exported = "ETCDCTL_DISCOVERY_SRV=db.test ETCDCTL_DISCOVERY_SRV_NAME=blue"
    assert "a.db.test" in lost.ok(f"{exported} ETCDCTL_ENDPOINTS={lost.endpoints} endpoint status")
    assert ctl.ok(f"{exported} endpoint status").startswith(ctl.endpoints + ",")
    lost.fails("-d db.test --discovery-srv-name=blue --insecure-discovery=false get found", 1, "without TLS")
    lost.fails("-d db.test --discovery-srv-name=green --insecure-discovery=false get found", 1, "outside db.test")


def main():
    names = network.isolate()
    results = harness.Results()
    # A long election timeout keeps a busy machine from causing elections.
    with harness.coppice(2, 0, 1, extra={"voter": ["--election-timeout=3000"]}) as cluster:
        ctl = Tool(cluster.node("v1").client)
        results.each((revision_filters_and_streams, range_deletion_warns_first, formats,
                      numbers_are_trimmed_and_data_is_not, health_counts_every_endpoint_and_alarms,
                      downgrade, a_bom_is_named, interactive_watch,  # a user would prevent the downgrade
                      watches_leave_a_frozen_server, snapshots_show_progress_on_a_terminal, check_perf,
                      interactive_watch_logs_in_again, move_leader), ctl, cluster)
        if names:
            results.case("discovery by SRV records", discovery, Tool(cluster.node("p1").client), names)
        else:
            results.skip("discovery by SRV records", "namespaces are not permitted here")
    results.case("check datascale with TLS", check_datascale_with_tls)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
