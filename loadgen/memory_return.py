#!/usr/bin/env python3
"""Measures how much memory three voters keep after a large delete, beside three etcd members.

  loadgen/memory_return.py [--objects N] [--value-size BYTES] [--settle SECONDS] [--json FILE]

The load imitates the life of a Kubernetes namespace. Its objects are written, updated, listed and deleted, and the
history is compacted. A twentieth as many objects stay, and one of them is rewritten every second, as a lease would be.
"""

import argparse
import base64
import dataclasses
import json
import os
import subprocess
import sys
import time
import urllib.request
from typing import Any

import bench_env

env: Any = bench_env  # it has no type annotations
System = Any  # bench_env's Coppice or EtcdPeer

VOTERS = 3
DELETED, KEPT = "namespace/", "other/"
DELETES_PER_TXN = 100
GOAL = 0.7


@dataclasses.dataclass(frozen=True)
class Load:
    objects: int = 10_000
    value_size: int = 4096
    settle_s: int = 150  # long enough for Go's periodic garbage collection, and for khugepaged


def encoded(key: str) -> str:
    return base64.b64encode(key.encode()).decode()


def call(system: System, method: str, request: dict[str, Any]) -> dict[str, Any]:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    url = f"http://{system.target().split(',')[0]}/v3/kv/{method}"
    with direct.open(url, json.dumps(request).encode(), timeout=60) as reply:
        response: dict[str, Any] = json.load(reply)
    return response


def memory_mb(system: System) -> dict[str, float]:
    """Sums over all processes. `anonymous` leaves out mapped files: the programs, and etcd's database."""
    total = {"VmRSS": 0.0, "RssAnon": 0.0}
    for pids in system.tiers().values():
        for pid in pids:
            with open(f"/proc/{pid}/status", encoding="utf-8") as status:
                for name, _, value in (line.partition(":") for line in status):
                    if name in total:
                        total[name] += int(value.split()[0]) * 1024 / 1e6
    return {"resident": total["VmRSS"], "anonymous": total["RssAnon"]}


def write(system: System, prefix: str, objects: int, value_size: int) -> None:
    """Writes each key once, and a few of them again."""
    env.run_load("put", system, "--preload", "--prefix", prefix, "--keys", objects, "--value-size", value_size,
                 "--rate", 100, seconds=0.1, warmup=0)


def fill(system: System, load: Load) -> None:
    write(system, KEPT, max(load.objects // 20, 1), load.value_size)
    for _ in range(2):
        write(system, DELETED, load.objects, load.value_size)
    for endpoint in system.target().split(","):
        subprocess.run([os.path.join(env.BIN, "coppicectl"), f"--endpoints={endpoint}", "--command-timeout=60s", "get",
                        "--prefix", DELETED], stdout=subprocess.DEVNULL, check=True)


def delete_and_compact(system: System, load: Load) -> None:
    everything = {"key": encoded(DELETED), "range_end": encoded(DELETED[:-1] + chr(ord(DELETED[-1]) + 1))}
    keys = [kv["key"] for kv in call(system, "range", {**everything, "keys_only": True})["kvs"]]
    if len(keys) != load.objects:
        raise RuntimeError(f"{len(keys)} objects were written instead of {load.objects}")
    for first in range(0, len(keys), DELETES_PER_TXN):
        deletes = [{"request_delete_range": {"key": key}} for key in keys[first:first + DELETES_PER_TXN]]
        revision = call(system, "txn", {"success": deletes})["header"]["revision"]
    call(system, "compaction", {"revision": revision, "physical": True})


def measure(load: Load = Load()) -> dict[str, Any]:
    """Returns both systems' memory_mb at each stage, and `ratio`: Coppice's resident memory over etcd's at the end."""
    with env.Coppice(VOTERS, 0, 0) as ours, env.EtcdPeer(VOTERS) as etcd:
        systems: dict[str, System] = {"coppice": ours, "etcd": etcd}
        found: dict[str, Any] = {"load": dataclasses.asdict(load), "etcd_version": etcd.version}
        for name, system in systems.items():
            found[name] = {"empty": memory_mb(system)}
            fill(system, load)
            found[name]["full"] = memory_mb(system)
        for system in systems.values():
            delete_and_compact(system, load)
        end = time.monotonic() + load.settle_s
        while time.monotonic() < end:
            for system in systems.values():
                call(system, "put", {"key": encoded(KEPT + "lease"), "value": encoded("x" * 500)})
            time.sleep(1)
        for name, system in systems.items():
            found[name]["deleted"] = memory_mb(system)
    found["ratio"] = found["coppice"]["deleted"]["resident"] / found["etcd"]["deleted"]["resident"]
    return found


def table(found: dict[str, Any]) -> str:
    lines = [f"| {VOTERS} voters, MB resident (anonymous) | Coppice | etcd {found['etcd_version']} |", "|---|---|---|"]
    for stage, label in (("empty", "Empty"), ("full", "Written, updated and listed"),
                         ("deleted", f"{found['load']['settle_s']} s after deletion and compaction")):
        cells = ("{resident:.0f} ({anonymous:.0f})".format(**found[name][stage]) for name in ("coppice", "etcd"))
        lines.append(f"| {label} | {' | '.join(cells)} |")
    return "\n".join([*lines, "", f"Ratio to etcd at the end: {found['ratio']:.2f} (goal: {GOAL})"])


def positive(text: str) -> int:
    if int(text) <= 0:
        raise argparse.ArgumentTypeError(f"{text} is not a positive integer")
    return int(text)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--objects", type=positive, default=Load.objects)
    parser.add_argument("--value-size", type=positive, default=Load.value_size, metavar="BYTES")
    parser.add_argument("--settle", type=positive, default=Load.settle_s, metavar="SECONDS")
    parser.add_argument("--json", metavar="FILE", help="also write the figures there")
    args = parser.parse_args()
    found = measure(Load(args.objects, args.value_size, args.settle))
    print(table(found))
    if args.json:
        with open(args.json, "w", encoding="utf-8") as out:
            json.dump(found, out, indent=1)
    return 0


if __name__ == "__main__":
    sys.exit(main())
