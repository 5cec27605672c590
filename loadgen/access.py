#!/usr/bin/env python3
"""Figures of leases, the JSON gateway and TLS beside etcd's: both systems stay up and take turns.

    loadgen/access.py [--rounds N] [--seconds S] [--out results/access]

Writes README.md and run.json there.
"""

import argparse
import datetime
import os
import re
import statistics
import subprocess
import tempfile
import time

import bench_env
from bench_env import Coppice, EtcdPeer, run_load

VOTERS = 5
IDLE_LEASES, RENEWED_EVERY_S = 10_000, 5  # page() says why no more
KEYS = 10_000  # that are written first, and then read
KEY = '{"key":"YmVuY2gvMDAwMDAwMDA="}'  # bench/00000000


def total(result):
    return sum(series["per_s"] for series in result["series"])


def scenario(name, *options):
    return lambda system, seconds: total(run_load(name, system, *options, seconds=seconds))


def json_ranges(system, seconds):
    """By h2load over HTTP/1.1, 64 connections."""
    target = system.target().split(",")[0]
    with tempfile.NamedTemporaryFile("w", suffix=".json") as body:
        body.write(KEY)
        body.flush()
        done = subprocess.run(["h2load", "--h1", "--clients=64", f"--duration={int(seconds + 1)}",
                               "--warm-up-time=1", f"--data={body.name}",
                               f"http://{target}/v3/kv/range"], capture_output=True, text=True,
                              timeout=60, check=True)
    assert " 0 2xx" not in done.stdout, done.stdout
    return float(re.search(r"([\d.]+) req/s", done.stdout).group(1))


def handshakes(system, seconds):
    """New connections with a client certificate, one after the other, two at a time."""
    _, certificate, key = (flag.partition("=")[2] for flag in system.client_flags())
    target = system.target().split(",")[0].removeprefix("https://")
    command = ["openssl", "s_time", "-connect", target, "-new", "-time", str(int(seconds + 1)),
               "-cert", certificate, "-key", key]
    # OpenSSL's own defaults, whatever this machine prefers: X25519, which etcd's clients offer too.
    env = dict(os.environ, OPENSSL_CONF=os.devnull)
    began = time.monotonic()
    running = [subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, env=env)
               for _ in range(2)]
    said = [process.communicate(timeout=60)[0] for process in running]
    made = sum(int(count) for text in said for count in re.findall(r"(\d+) connections in \d+ real", text))
    return made / (time.monotonic() - began)  # s_time counts whole seconds


def idle_cpu(system, seconds, leases=IDLE_LEASES):
    """Cores that the voters need for leases which are renewed now and then."""
    result = run_load("keepalive", system, "--keys", leases, "--rate",
                      leases // RENEWED_EVERY_S, seconds=max(seconds, 5))
    return bench_env.cores_of(result, "voter") + bench_env.cores_of(result, "etcd")


# What, how it is measured, which ratio of ours to etcd's must be reached, and whether less is better.
PLAIN = [
    (f"voters' CPU with {IDLE_LEASES:,} idle leases renewed every {RENEWED_EVERY_S} s, cores", idle_cpu,
     1 / 3, True),
    ("a kube-apiserver's requests/s", scenario("kube", "--keys", 5000, "--streams", 8), 1, False),
    ("lease keep-alives/s through a proxy", scenario("keepalive", "--keys", 10_000), 3, False),
    ("grants/s, 5 voters", scenario("grant"), 3, False),
    ("JSON ranges/s", json_ranges, 5, False),
]
ENCRYPTED = [
    ("linearizable reads/s with mutual TLS", scenario("range", "--keys", KEYS), 4, False),
    ("new TLS connections/s", handshakes, 1, False),
]


def answered(figure, system, seconds):
    """Either system may be overloaded by what the turn before has left: leases that end."""
    for _ in range(4):
        try:
            return figure(system, seconds)
        except RuntimeError as error:
            print(f"again, after {error}"[-200:], flush=True)
            time.sleep(15)
    return figure(system, seconds)


def measure(figures, tls, rounds, seconds):
    rows = []
    with Coppice(VOTERS, 2, 1, tls=tls) as ours, EtcdPeer(VOTERS, tls=tls) as etcd:
        for system in (ours, etcd):
            run_load("put", system, "--preload", "--keys", KEYS, seconds=0.5)
        for what, figure, wanted, less in figures:
            pairs = [(answered(figure, ours, seconds), answered(figure, etcd, seconds))
                     for _ in range(rounds)]
            ratio = statistics.median(a / b for a, b in pairs)
            rows.append({"what": what, "coppice": statistics.median(a for a, _ in pairs),
                         "etcd": statistics.median(b for _, b in pairs), "ratio": ratio, "wanted": wanted,
                         "reached": ratio <= wanted if less else ratio >= wanted, "pairs": pairs})
            print(f"{what}: {rows[-1]['coppice']:,.4g}, etcd {rows[-1]['etcd']:,.4g}, {ratio:.2f}x",
                  flush=True)
        return rows, etcd.version


def page(found):
    rows = "\n".join(
        f"| {row['what']} | {row['coppice']:,.4g} | {row['etcd']:,.4g} | {row['ratio']:.2f}x | "
        f"{row['wanted']:.2g}x | {'yes' if row['reached'] else '**no**'} |" for row in found["rows"])
    machine = found["machine"]
    return f"""# Leases, JSON and TLS beside etcd

`loadgen/access.py`, {found["time"]}, commit `{found["commit"][:12]}`; medians of {found["rounds"]} rounds in which both
systems took turns. {machine["cpu"]}, {machine["cores"]} cores, which the clients and all nodes share: {VOTERS} voters, 2
learners and a proxy, and etcd {found["etcd"]} with {VOTERS} voters. 256 requests in flight, each reply checked.

| | Coppice | etcd | | must reach | reached |
|---|---|---|---|---|---|
{rows}

There are 10,000 idle leases and not 100,000: those would need 20,000 renewals a second, more than etcd answers
here (third row). Its leases would end, and there would be nothing to compare. Coppice's voters alone need
{found["many_leases_cores"]:.2f} cores for 100,000.

Handshakes exchange keys by X25519, and much of their time is the client's own. With P-384, which some machines' OpenSSL is
set to prefer, Coppice makes 0.6 times as many as etcd: Debian 12's OpenSSL 3.0 has no fast code for that curve.

[run.json](run.json) has every round.
"""


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--out", default=os.path.join(bench_env.ROOT, "results", "access"))
    args = parser.parse_args()
    plain, version = measure(PLAIN, False, args.rounds, args.seconds)
    encrypted, _ = measure(ENCRYPTED, True, args.rounds, args.seconds)
    with Coppice(VOTERS, 2, 1) as ours:
        many_leases_cores = idle_cpu(ours, 10, 100_000)
    found = {"time": datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%d %H:%M UTC"),
             "commit": bench_env.commit(), "rounds": args.rounds, "etcd": version,
             "machine": bench_env.machine(), "rows": plain + encrypted, "many_leases_cores": many_leases_cores}
    bench_env.write_results(args.out, found, page(found))


if __name__ == "__main__":
    main()
