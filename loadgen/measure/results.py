"""Records where a result comes from, and writes result files."""

import json
import os
import platform
import statistics
import tempfile
import time
from pathlib import Path

from .clients import output_of
from .rounds import Json
from .systems import BIN


def proc_field(path: str, name: str) -> str:
    lines = Path(path).read_text(encoding="utf-8").splitlines()
    return next((line.split(":", 1)[1].strip() for line in lines if line.startswith(name)), "unknown")


def fdatasync_us(count: int = 200) -> float:
    """Returns the median time to append 2 KiB and sync it, in the folder where the clusters keep their data."""
    times = []
    with tempfile.TemporaryFile() as file:
        for _ in range(count):
            began = time.perf_counter()
            os.write(file.fileno(), b"x" * 2048)
            os.fdatasync(file.fileno())
            times.append((time.perf_counter() - began) * 1e6)
    return round(statistics.median(times), 1)


def commit(bin_dir: str = BIN) -> str:
    """Returns the commit that the programs were built from, which need not be the checkout's."""
    return output_of([os.path.join(bin_dir, "coppice-voter"), "--version"]).strip().partition("+")[2] or "unknown"


def release() -> str:
    return output_of([os.path.join(BIN, "coppice-voter"), "--version"]).split()[-1].partition("+")[0]


def optimized(bin_dir: str) -> bool:
    return os.path.realpath(bin_dir).endswith("/build-optimized/bin")


def provenance() -> Json:
    return {"when": time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime()), "commit": commit(), "release": release(),
            "optimized": optimized(BIN),
            "machine": {"cpu": proc_field("/proc/cpuinfo", "model name"), "cores": len(os.sched_getaffinity(0)),
                        "memory": proc_field("/proc/meminfo", "MemTotal"), "kernel": platform.release(),
                        "fdatasync_2k_us": fdatasync_us()}}


def alike(machine: Json, other: Json) -> bool:
    return all(machine[name] == other[name] for name in ("cpu", "cores"))


def describe_build(found: Json) -> str:
    return f"Commit `{found['commit']}`" + (", with profile-guided optimization" if found.get("optimized") else "")


def describe(found: Json) -> str:
    """Returns two sentences about the fields of `provenance`."""
    machine = found["machine"]
    return (f"{describe_build(found)}, measured on {found['when'][:10]}. {machine['cpu']}, "
            f"{machine['cores']} cores, {int(machine['memory'].split()[0]) / (1 << 20):.0f} GiB, "
            f"Linux {machine['kernel'].partition('-')[0]}, fdatasync in {machine['fdatasync_2k_us']:,.0f} µs.")


def to_json(value: object, indent: str = "\n") -> str:
    """Formats JSON with each round or sample on one line."""
    inner = indent + " "
    if isinstance(value, list) and value and isinstance(value[0], dict):
        return "[" + ",".join(inner + json.dumps(item) for item in value) + indent + "]"
    if isinstance(value, dict) and any(isinstance(item, (dict, list)) for item in value.values()):
        items = (f"{inner}{json.dumps(name)}: {to_json(item, inner)}" for name, item in value.items())
        return "{" + ",".join(items) + indent + "}"
    return json.dumps(value)


def write(path: Path, text: str) -> None:
    """Replaces the file in one step, so that an interrupted run keeps what it had saved."""
    path.parent.mkdir(parents=True, exist_ok=True)
    new = path.with_name(path.name + ".new")
    new.write_text(text.rstrip("\n") + "\n", encoding="utf-8")
    new.replace(path)
