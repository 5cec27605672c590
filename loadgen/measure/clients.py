"""Runs the clients: etcd's Go client (loadgen/go), aetcd (loadgen/python), coppice-loadgen and etcd's `benchmark`.
Also starts the floor.

The first three return a result in the format of `coppice-loadgen run --json`.
"""

import contextlib
import functools
import hashlib
import json
import os
import re
import resource
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from cluster import HOST

from .rounds import Json, Sample
from .systems import BIN, Endpoint, System, etcd

SOURCES = Path(__file__).resolve().parents[1]
SETUP_LIMIT_S = 180  # for connecting and preloading, or for all of a run with --operations


def raise_file_limit() -> None:
    """Lets this process and its children open 1,000 connections, which the usual soft limit does not."""
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def output_of(command: Sequence[object], timeout_s: float = SETUP_LIMIT_S, cwd: str | None = None) -> str:
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, errors="replace", timeout=timeout_s, cwd=cwd,
                          check=False)
    if done.returncode != 0:
        raise RuntimeError(f"{os.path.basename(words[0])}: {(done.stderr or done.stdout).strip()[-600:]}")
    return done.stdout


def built(name: str, sources: Sequence[Path], command: Sequence[str]) -> str:
    """Returns the program that the command writes to `out`, in a copy of the folder that has all the sources. It is
    cached until they change."""
    digest = hashlib.sha256(b"".join(path.read_bytes() for path in sources)).hexdigest()[:16]
    program = Path(etcd.cache_dir()) / f"{name}-{digest}"
    if not program.exists():
        if shutil.which(command[0]) is None:
            raise RuntimeError(f"cannot build {name}: install {command[0]}")
        print(f"building {name}", file=sys.stderr, flush=True)
        program.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=program.parent) as folder:
            top = os.path.commonpath([path.parent for path in sources])
            for path in sources:
                copy = Path(folder, path.relative_to(top))
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(path, copy)
            output_of(command, 1800, folder)
            os.replace(os.path.join(folder, "out"), program)
    return str(program)


@functools.cache
def go_driver() -> str:
    paths = (*(SOURCES / "go").iterdir(), *(SOURCES.parent / "client" / "go").rglob("*"))
    return built("go-driver", sorted(path for path in paths if path.suffix in (".go", ".mod", ".s")),
                 ["go", "build", "-C", "loadgen/go", "-mod=mod", "-buildvcs=false", "-trimpath", "-o", "../../out"])


@functools.cache
def aetcd_python() -> str:
    """Returns a Python that has aetcd. It is kept in a virtual environment beside the built programs."""
    folder = Path(etcd.cache_dir(), "aetcd")
    python, installed = str(folder / "bin" / "python3"), folder / ".installed"
    if not installed.exists():
        print("installing aetcd", file=sys.stderr, flush=True)
        output_of([sys.executable, "-m", "venv", "--clear", folder])
        output_of([python, "-m", "pip", "install", "aetcd>=1.0,<2"], 1800)
        installed.touch()
    return python


@functools.cache
def etcd_benchmark() -> str:
    return built("etcd-benchmark", [SOURCES / "go" / "benchmark" / "go.mod"],
                 ["go", "build", "-mod=mod", "-buildvcs=false", "-o", "out", "go.etcd.io/etcd/v3/tools/benchmark"])


def parse_benchmark(report: str) -> Sample:
    """Returns the rate and latency in a report of etcd's `benchmark`, which exits with 0 even if requests fail."""
    if errors := report.partition("Error distribution:")[2]:
        raise RuntimeError(f"etcd's benchmark had errors: {errors}")
    rate = re.search(r"Requests/sec:\s+([\d.]+)", report)
    if rate is None:
        raise RuntimeError(f"etcd's benchmark printed no rate: {report}")
    latencies = re.findall(r" (50|99)% in ([\d.]+) secs", report)
    return {"per_s": float(rate[1]), **{f"p{percent}_ms": 1000 * float(seconds) for percent, seconds in latencies}}


@functools.cache
def floor_program() -> str:
    """Returns the build's coppice-floor. Packages and the quickstart have none, so then it is compiled here."""
    return shutil.which("coppice-floor", path=BIN) or built(
        "floor", [SOURCES / "floor" / "floor.cc"], ["g++", "-std=c++20", "-O2", "floor.cc", "-o", "out"])


@contextlib.contextmanager
def floor_of(system: System, scenario: str, *options: object) -> Iterator[System]:
    """Runs a server that repeats this system's reply to the scenario's request. Load it with --canned."""
    with tempfile.NamedTemporaryFile() as reply:
        checked(run_go(scenario, system, *options, "--clients=1", "--connections=1", "--operations=1",
                       "--save-reply", reply.name))
        with subprocess.Popen([floor_program(), reply.name], stdout=subprocess.PIPE, text=True) as server:
            try:
                assert server.stdout
                yield Endpoint(f"{HOST}:{int(server.stdout.readline())}", {"floor": [server.pid]})
            finally:
                server.kill()


def run_client(command: Sequence[object], system: System, options: Sequence[object], seconds: float,
               warmup: float) -> Json:
    """Without `seconds`, the options must have --operations. A --target among them replaces the system's."""
    tiers = ",".join(f"{name}={pid}" for name, pids in system.tiers().items() for pid in pids)
    target = [] if "--target" in options else ["--target", system.target()]
    timed = ["--duration", f"{seconds}s", "--warmup", f"{warmup}s"] if seconds else []
    return dict(json.loads(output_of([*command, *target, "--cpu-of", tiers, *timed, *options],
                                     seconds + warmup + SETUP_LIMIT_S)))


def run_go(scenario: str, system: System, *options: object, seconds: float = 0, warmup: float = 0) -> Json:
    """etcd has no bounded reads, so it gets serializable ones."""
    words = ["serializable" if word == "bounded" and system.is_etcd else word for word in options]
    return run_client([go_driver(), scenario, *system.client_flags()], system, words, seconds, warmup)


def run_python(system: System, *options: object, seconds: float, warmup: float) -> Json:
    return run_client([aetcd_python(), SOURCES / "python" / "aetcd_driver.py"], system, options, seconds, warmup)


def run_go_during(action: Callable[[], object], scenario: str, system: System, *options: str, warmup: float) -> Json:
    """Calls the action after the warm-up, and measures until it returns and all requests have ended."""
    command = [go_driver(), scenario, "--target", system.target(), "--until-eof", f"--warmup={warmup}s", *options]
    with tempfile.TemporaryFile("w+") as errors, subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, text=True) as driver:
        try:
            assert driver.stdout
            if driver.stdout.readline():
                action()
            output = driver.communicate(timeout=SETUP_LIMIT_S)[0]
        finally:
            driver.kill()
        if driver.returncode != 0:
            errors.seek(0)
            raise RuntimeError(errors.read().strip()[-600:])
    return dict(json.loads(output))


def run_load(scenario: str, system: System, *options: object, seconds: float = 0, warmup: float = 0) -> Json:
    """Runs coppice-loadgen, and adds `machine_idle`, the share of the machine that was idle meanwhile."""
    command = [os.path.join(BIN, "coppice-loadgen"), "run", scenario, "--quiet", "--json", "-",
               *system.client_flags(), *(["--etcd"] if system.is_etcd else [])]
    idle, total = machine_ticks()
    result = run_client(command, system, options, seconds, warmup)
    idle_after, total_after = machine_ticks()
    return result | {"machine_idle": (idle_after - idle) / max(total_after - total, 1)}


def machine_ticks() -> tuple[int, int]:
    """Returns the idle and the total time of all CPUs."""
    with open("/proc/stat", encoding="utf-8") as file:
        fields = [int(field) for field in file.readline().split()[1:9]]
    return fields[3] + fields[4], sum(fields)


def checked(result: Json) -> Json:
    """Returns the result of a load, unless it had errors, wrong replies or a server that exited."""
    if result["bad"]:
        raise RuntimeError("; ".join(f"{error['count']} x {error['message']}" for error in result["errors"]))
    if any(use["incomplete"] for use in result["cpu"]):
        raise RuntimeError("a server exited")
    if not result["requests_per_s"]:
        raise RuntimeError("no request was answered")
    return result


def cores_of(result: Json, tier: str) -> float:
    return float(sum(use["cores"] for use in result["cpu"] if use["name"] == tier))


def busiest(result: Json, tier: str) -> float:
    """Returns the cores that the tier's busiest process used."""
    return float(max((use["cores"] for use in result["cpu"] if use["name"] == tier), default=0))


def sample_of(result: Json, units: int = 1) -> Sample:
    """Reduces a correct result to its rate, its latency, and its server CPU in all and by tier. Rate and CPU are per
    unit, of which a request has `units`."""
    sample = {"per_s": checked(result)["requests_per_s"] * units, "cpu_us": 0.0}
    for use in result["cpu"]:
        for name in ("client_us",) if use["name"] == "loadgen" else ("cpu_us", f"{use['name']}_us"):
            sample[name] = sample.get(name, 0) + use["us_per_request"] / units
    return sample | {f"{name}_ms": series["latency_us"][name] / 1000
                     for series in result["series"][:1] for name in ("p50", "p99")}
