"""Runs load with other people's clients: etcd's official Go client, and h2load.

Both return a result with the fields of `coppice-loadgen run --json` that apply to them, and raise RuntimeError if a
request fails or a reply is wrong. A `system` is a bench_env.Coppice or a bench_env.EtcdPeer.
"""

import functools
import hashlib
import json
import os
import re
import shutil
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import bench_env
from cluster import etcd

Json = dict[str, Any]
env: Any = bench_env  # these have no type annotations
peer: Any = etcd

GO_SOURCE = Path(__file__).resolve().parent / "go"
SETUP_LIMIT_S = 180  # for connecting and preloading


@functools.cache
def go_driver() -> str:
    """Returns the path of the program in loadgen/go. Builds it into the user's cache if its sources have changed."""
    sources = sorted(path for path in GO_SOURCE.iterdir() if path.suffix in (".go", ".mod"))
    digest = hashlib.sha256(b"".join(path.read_bytes() for path in sources)).hexdigest()[:16]
    binary = Path(peer.cache_dir()) / f"go-driver-{digest}"
    if binary.exists():
        return str(binary)
    go = shutil.which("go")
    if go is None:
        raise RuntimeError("the Go client's driver cannot be built: install Go 1.26")
    print("building the Go client's driver", file=sys.stderr, flush=True)
    binary.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=binary.parent) as folder:
        for path in sources:
            shutil.copy(path, folder)
        done = subprocess.run([go, "build", "-mod=mod", "-buildvcs=false", "-o", "driver", "."], cwd=folder,
                              capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise RuntimeError(f"the Go client's driver cannot be built: {done.stderr.strip()[-1000:]}")
        os.replace(os.path.join(folder, "driver"), binary)
    return str(binary)


def checked(result: Json) -> Json:
    """Returns the result of a load, unless it had errors, missing keys or a server that exited."""
    if result["bad"]:
        raise RuntimeError("; ".join(f"{error['count']} x {error['message']}" for error in result["errors"]))
    if any(series["missing"] for series in result["series"]):
        raise RuntimeError("keys were missing")
    if any(use["incomplete"] for use in result["cpu"]):
        raise RuntimeError("a server exited")
    if not result["requests_per_s"]:
        raise RuntimeError("no request was answered")
    return result


def options_for(system: Any, options: Sequence[object]) -> list[str]:
    """Returns the options as strings. etcd has no bounded reads, so it gets serializable ones."""
    return ["serializable" if word == "bounded" and isinstance(system, env.EtcdPeer) else str(word) for word in options]


def run_go(scenario: str, system: Any, *options: object, seconds: float, warmup: float) -> Json:
    """Runs a scenario of loadgen/go against all of the system's client addresses. With --operations, `seconds` is
    only a time limit."""
    tiers = ",".join(f"{name}={pid}" for name, pids in system.tiers().items() for pid in pids)
    command = [go_driver(), scenario, "--target", system.target(), "--cpu-of", tiers, "--duration", f"{seconds}s",
               "--warmup", f"{warmup}s", *options_for(system, options)]
    done = subprocess.run(command, capture_output=True, text=True, check=False,
                          timeout=seconds + warmup + SETUP_LIMIT_S)
    if done.returncode != 0:
        raise RuntimeError(done.stderr.strip()[-400:])
    return checked(json.loads(done.stdout))


def cpu_us(system: Any) -> dict[str, float]:
    """Returns the CPU time that each tier has used so far."""
    return {name: sum(time.clock_gettime_ns((~pid << 3) | 2) for pid in pids) / 1000
            for name, pids in system.tiers().items()}


def h2load_replies(output: str, value_size: int) -> int:
    """Returns the number of replies in h2load's report. h2load does not see a gRPC status, so this checks the bytes
    instead: an error has no body, and a reply without the value is too short."""
    counts = re.search(r"(\d+) succeeded, (\d+) failed, (\d+) errored", output)
    data = re.search(r"\((\d+)\) data", output)
    if not counts or not data:
        raise RuntimeError(f"h2load printed no result: {output.strip()[-300:]}")
    replies = int(counts[1])
    if int(counts[2]) or int(counts[3]) or not replies or int(data[1]) < replies * value_size:
        raise RuntimeError(f"h2load: {counts[0]}, with {data[1]} bytes of data")
    return replies


def run_h2load(system: Any, key: str, value_size: int, connections: int, streams: int, seconds: float) -> Json:
    """Runs linearizable reads of one key. h2load takes one address, so each target gets its own process."""
    if shutil.which("h2load") is None:
        raise RuntimeError("there is no h2load: install Debian's package nghttp2-client")
    targets = system.target().split(",")[:connections]
    request = b"\x0a" + bytes([len(key)]) + key.encode()
    with tempfile.NamedTemporaryFile() as body:
        body.write(struct.pack(">BI", 0, len(request)) + request)
        body.flush()
        before = cpu_us(system)
        loads = [subprocess.Popen(
            ["h2load", f"--clients={len(range(i, connections, len(targets)))}", f"--max-concurrent-streams={streams}",
             f"--duration={round(seconds * 1000)}ms", f"--data={body.name}", "--header=te: trailers",
             "--header=content-type: application/grpc", f"http://{target}/etcdserverpb.KV/Range"],
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) for i, target in enumerate(targets)]
        try:
            outputs = [load.communicate(timeout=seconds + 60)[0] for load in loads]
        finally:
            for load in loads:
                load.kill()
                load.wait()
        after = cpu_us(system)
    replies = sum(h2load_replies(output, value_size) for output in outputs)
    return {"seconds": seconds, "requests_per_s": replies / seconds, "series": [],
            "cpu": [{"name": name, "us_per_request": (after[name] - before[name]) / replies} for name in after]}
