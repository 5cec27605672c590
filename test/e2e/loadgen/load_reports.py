#!/usr/bin/python3
"""The load generator gets what it asks for, reports what it measured, and keeps its results. Nothing asserts a time."""

import concurrent.futures
import contextlib
import json
import os
import re
import signal
import subprocess
from pathlib import Path

import grpc

import harness
from cluster import gateway
from cluster.gateway import b64
from cluster.metrics import Scrape
from support import network, stubs

FEW = ("--keys=4", "--connections=2", "--streams=2", "--rate=400")
DEFAULTS = {"plain": "", "bounded": "?consistency=bounded&max-staleness=30s", "stale": "?consistency=serializable"}
RANGE_RESPONSE = stubs.METHODS["KV", "Range"][3]


def command(target, line):
    scenario, *options = line.split()
    return [harness.LOADGEN, "run", scenario, f"--endpoints={target}", *FEW, *options]


def run(target, line):
    return subprocess.run(command(target, line), capture_output=True, text=True, timeout=60, check=False)


def measure(target, line, status=0):
    """Returns the result, with its series by name."""
    done = run(target, line + " --json=-")
    assert done.returncode == status, done
    result = json.loads(done.stdout)
    return result | {"series": {one["name"]: one for one in result["series"]}}


def check_history(path):
    done = subprocess.run([harness.LOADGEN, "check", path], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done


def revision(target):
    return int(gateway.call(target, "kv/range", {"key": b64("k")})["header"]["revision"])


@contextlib.contextmanager
def mock(served):
    """Yields a server's address, and a list of each read's (metadata, request). served(metadata, number of the read)
    gives the consistency that its trailers name, or None for no trailers."""
    reads = []

    def read(request, context):
        metadata = {name: value for name, value in context.invocation_metadata() if name.startswith("coppice-")}
        reads.append((metadata, request))
        if metadata and (mode := served(metadata, len(reads))):
            context.set_trailing_metadata((("coppice-served-by", "1"), ("coppice-served-consistency", mode)))
        return RANGE_RESPONSE(header={"revision": 1}).SerializeToString()

    handler = grpc.unary_unary_rpc_method_handler(read, stubs.METHODS["KV", "Range"][2].FromString)
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(1),
                         [grpc.method_handlers_generic_handler("etcdserverpb.KV", {"Range": handler})])
    port = server.add_insecure_port(f"{harness.HOST}:0")
    server.start()
    try:
        yield f"{harness.HOST}:{port}", reads
    finally:
        server.stop(0).wait()


def on_a_linearizable_listener_only_a_sample_of_reads_has_metadata():
    with mock(lambda *_: "linearizable") as (target, reads):
        result = measure(target, "range --operations=100 --connections=1")
    assert [metadata for metadata, _ in reads if metadata] == [{"coppice-min-revision": "0"}] * 5, "a probe, 4 audits"
    assert result["series"]["linearizable"]["confirmed"] == 4, result


def an_audit_finds_a_default_that_the_probe_missed():
    def served(metadata, number):
        return metadata.get("coppice-consistency", "linearizable" if number == 1 else "bounded")

    with mock(served) as (target, _):
        result = measure(target, "range --operations=20 --connections=1 --streams=1", status=1)
    assert result["errors"] == [{"message": "a linearizable read was served as bounded", "count": 1}], result
    assert result["series"]["linearizable"]["confirmed"] == 19, result


def replies_of_another_consistency_are_reported():
    for mode, status, count in (("serializable", 1, "wrong_consistency"), (None, 1, "wrong_consistency"),
                                ("linearizable", 0, "stricter")):
        with mock(lambda _, number, mode=mode: "linearizable" if number == 1 else mode) as (target, _):
            result = measure(target, "range --operations=10 --consistency=bounded", status)
        assert result["series"]["bounded"][count] == 10, result


def a_server_without_trailers_gets_etcds_flag():
    with mock(lambda *_: None) as (target, reads):
        measure(target, "range --operations=10 --consistency=serializable")
    assert [(metadata, request.serializable) for metadata, request in reads[1:]] == [({}, True)] * 10, reads


def etcd_is_detected():
    with harness.etcd() as etcd:
        target = etcd["client"]
        result = measure(target, "mixed --preload --operations=20 --consistency=linearizable,serializable")
        assert result["run"]["etcd"] and result["run"]["server"] == "etcd" and not result["bad"], result
        for option in ("--consistency=bounded", "--consistency=leased", "--sessions=1", "--min-revision=1"):
            done = run(target, f"range --operations=1 {option}")
            assert done.returncode == 1 and f"{target} is etcd" in done.stderr, done
        assert "(etcd): 4 existing keys of 256 B" in run(target, "list --existing-keys --operations=5").stdout


def every_listener_serves_the_consistency_that_was_asked_for(voter):
    modes = ("linearizable", "bounded", "serializable", "leased")
    for default in ("bounded", "stale"):
        result = measure(voter[default], f"range --preload --operations=40 --consistency={','.join(modes)}")
        assert [result["series"][mode]["confirmed"] for mode in modes] == [10] * 4 and not result["bad"], result
    result = measure(voter["bounded"], "range --operations=10 --etcd")
    assert result["series"]["linearizable"]["confirmed"] == 10 and "--etcd has no effect" in result["warnings"][0]
    reads = measure(voter["bounded"], "kube --streams=1 --warmup=0s --duration=0.3s")["series"]["linearizable"]
    assert reads["confirmed"] == reads["ok"] > 0, reads


def a_wrong_reply_fails_the_run(voter):
    target, line = voter["plain"], "range --prefix=wrong/ --operations=100"
    measure(target, line + " --preload")
    key = gateway.call(target, "kv/range", {"key": b64("wrong/"), "range_end": b64("wrong0")})["kvs"][0]["key"]
    gateway.call(target, "kv/put", {"key": key, "value": b64("another program's")})
    done = run(target, line)
    assert done.returncode == 1 and "replies were wrong" in done.stderr and "linearizable" in done.stdout, done


def the_report_has_the_stored_value_size(voter):
    measure(voter["plain"], "put --prefix=sized/ --preload --operations=1 --value-size=1KiB")
    for scenario in ("range", "list"):
        result = measure(voter["plain"], f"{scenario} --prefix=sized/ --operations=5 --value-size=99 --read-ratio=0.5")
        assert (result["run"]["value_size"], result["run"]["read_ratio"]) == (1024, 1), result
        assert [text.split()[0] for text in result["warnings"][:2]] == ["--read-ratio", "--value-size"], result


def mixed_has_rows_for_its_lists(voter):
    series = measure(voter["plain"], "mixed --preload --operations=80 --read-ratio=0.7 --list-ratio=0.5 "
                                     "--list-keys=2")["series"]
    lists = series["list linearizable"]
    assert len(series) == 3 and lists["values"]["count"] == 2 * lists["ok"] > 0, series


def existing_keys_are_read_and_never_written(voter):
    target, prefix = voter["bounded"], "/an/application/with/a/long/prefix/"
    keys = {prefix.encode() + bytes([7 * i]): "v" * i for i in range(30)} | {prefix[:-1] + "0": "outside" * 20}
    gateway.call(target, "kv/txn", {"success": [{"request_put": {"key": b64(key), "value": b64(value)}}
                                                for key, value in keys.items()]})
    before, load = revision(target), f"--existing-keys --prefix={prefix} --operations=60"
    result = measure(target, f"mixed {load} --keys=1000 --read-ratio=1 --list-ratio=0.5 --list-keys=20 --threads=2")
    assert result["run"]["keys"] == 30 and not result["bad"], result
    assert not any(one["missing"] for one in result["series"].values()), result
    assert [result["series"]["list linearizable"]["values"][end] for end in ("min", "max")] == [0, 29], result
    assert "only the first 20 of 30" in measure(target, f"range {load} --keys=20")["warnings"][0]
    assert measure(target, f"range {load} --prefix= --keys=1000")["run"]["keys"] > 30
    for line, status in ((f"mixed {load}", 2), (f"range {load} --preload", 2), (f"range {load} --prefix=none/", 1)):
        done = run(target, line)
        assert done.returncode == status and "--existing-keys" in done.stderr, done
    assert revision(target) == before


@contextlib.contextmanager
def measuring(voter, line):
    """Yields a generator whose load has started, and has had some replies."""
    def sent():
        return Scrape(voter["metrics"]).sum("etcd_network_client_grpc_sent_bytes_total")

    def catches_sigterm():
        caught = re.search(r"SigCgt:\s*(\w+)", Path(f"/proc/{process.pid}/status").read_text(encoding="utf-8"))
        return int(caught[1], 16) >> (signal.SIGTERM - 1) & 1

    with subprocess.Popen(command(voter["plain"], f"{line} --duration=60s --quiet"), stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE, text=True) as process:
        try:
            harness.eventually(catches_sigterm, every_s=0.02)
            before = sent()
            harness.eventually(lambda: sent() > before + 3000, every_s=0.05)
            yield process
        finally:
            process.kill()


def every_scenario_reports_when_it_is_interrupted(voter):
    lines = ("put --threads=2", "range", "mixed --watchers=2 --prefix=recorded/ --record=history", "list", "txn",
             "watch --watchers=4", "grant", "keepalive", "kube --streams=1")
    for line, number in zip(lines, (signal.SIGINT, signal.SIGTERM) * len(lines)):
        with measuring(voter, f"{line} --warmup=0s --json=result") as process:
            process.send_signal(number)
            table, log = process.communicate(timeout=20)
        assert process.returncode == -number and table.splitlines()[0].endswith(", partial"), (line, table, log)
        result = json.loads(Path("result").read_text(encoding="utf-8"))
        assert result["partial"] and result["requests_per_s"] > 0 and not result["bad"] and not log, (result, log)
    check_history("history")


def a_hung_server_does_not_hold_up_the_partial_report(voter):
    with measuring(voter, "put --warmup=0s --prefix=hung/ --record=hung") as process:
        os.kill(voter["pid"], signal.SIGSTOP)
        try:
            process.terminate()
            table = process.communicate(timeout=20)[0]
        finally:
            os.kill(voter["pid"], signal.SIGCONT)
    assert ", partial" in table and '"unknown"' in Path("hung").read_text(encoding="utf-8"), table
    check_history("hung")


def output_paths_are_checked_first(voter):
    before = revision(voter["plain"])
    for options in ("--json=absent/result", "--json=.", "--record=absent/history", "--json=same --record=./same"):
        done = run(voter["plain"], f"put --preload --operations=1 {options}")
        assert done.returncode == 1 and not done.stdout and revision(voter["plain"]) == before, done
    done = run(voter["plain"], "range --operations=1 --json=/dev/full")
    assert done.returncode == 1 and "p99" in done.stdout and "cannot write /dev/full" in done.stderr, done


def files_are_replaced_only_by_a_result(voter):
    os.mkdir("kept")
    files, options = [Path("kept/history"), Path("kept/result")], "--json=kept/result --record=kept/history"
    for file in files:
        file.write_text("earlier\n" * 1000, encoding="utf-8")
    with mock(lambda *_: None) as (etcd, _):
        assert run(etcd, f"range --consistency=bounded {options}").returncode == 1
        assert run(etcd, "range --consistency=bounded --json=kept/new").returncode == 1
    with measuring(voter, f"put --warmup=60s {options}") as process:
        process.terminate()
        assert "nothing was measured" in process.communicate(timeout=20)[1]
    assert all(file.read_text(encoding="utf-8") == "earlier\n" * 1000 for file in files)
    with files[0].open(encoding="utf-8") as history, files[1].open(encoding="utf-8") as result:
        assert run(voter["plain"], f"put --operations=5 {options}").returncode == 0
        assert not json.load(result)["partial"] and all(json.loads(line) for line in history)
    assert sorted(Path("kept").iterdir()) == files


def kube_leaves_other_data_alone():
    line = "kube --keys=100 --streams=1 --warmup=0s --duration=0.2s"

    def compactions():
        """Each attempt writes this key first."""
        return gateway.call(target, "kv/range", {"key": b64("compact_rev_key")}).get("kvs")

    with harness.coppice(1, 0, 0) as cluster:
        target = cluster.node("v1").client
        harness.coppicectl(target, "put", "bench/00000000", "value")
        for _ in range(2):
            assert "compact" not in str(measure(target, line)["warnings"]) and compactions()
        harness.coppicectl(target, "del", "compact_rev_key")
        for key in ("/app/colour", "app", "colour", "zone"):
            harness.coppicectl(target, "put", key, "value")
            warnings = str(measure(target, line)["warnings"])
            assert "does not compact" in warnings and f'"{key}"' in warnings and not compactions(), warnings
            harness.coppicectl(target, "del", key)
        harness.coppicectl(target, "put", "/app/colour", "value")
        for key in ("/registry/configmaps/a/b", "/registry/namespaces/default", "/registry/pods/default/web"):
            harness.coppicectl(target, "put", key, "value")
            before, done = revision(target), run(target, line)
            assert done.returncode == 1 and f'"{key}"' in done.stderr and revision(target) == before, done
            harness.coppicectl(target, "del", key)


def on_one_voter(nodes, results):
    """The cases get the address of each of its listeners, and its process ID."""
    voter = {name: f"{harness.HOST}:{harness.free_port()}" for name in (*DEFAULTS, "metrics")}
    nodes.start("voter", "v1", listen_metrics_urls=f"http://{voter['metrics']}",
                listen_client_urls=",".join(f"http://{voter[name]}{query}" for name, query in DEFAULTS.items()))
    network.serves(f"http://{voter['plain']}")
    results.each((every_listener_serves_the_consistency_that_was_asked_for, the_report_has_the_stored_value_size,
                  a_wrong_reply_fails_the_run, mixed_has_rows_for_its_lists, existing_keys_are_read_and_never_written,
                  output_paths_are_checked_first, files_are_replaced_only_by_a_result,
                  every_scenario_reports_when_it_is_interrupted, a_hung_server_does_not_hold_up_the_partial_report),
                 voter | {"pid": nodes.processes["v1"].pid})


def main():
    results = harness.Results()
    results.each((on_a_linearizable_listener_only_a_sample_of_reads_has_metadata,
                  an_audit_finds_a_default_that_the_probe_missed, replies_of_another_consistency_are_reported,
                  a_server_without_trailers_gets_etcds_flag, etcd_is_detected, kube_leaves_other_data_alone))
    network.run(on_one_voter, results)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
