"""Reads the CPU time of a server's threads and the sizes of its SST files, and compares two such readings."""

import contextlib
import os
from pathlib import Path

from measure.rounds import Json

FLUSH_THREADS = "rocksdb:high"


def read(pid: int, data: Path) -> Json:
    """It asks only the kernel, because a server samples its store's metrics too rarely for a short trial."""
    found: Json = {"names": {}, "cpu_s": {}, "sst_bytes": {}}
    for task in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):  # the thread has exited
            name = (task / "comm").read_text(encoding="utf-8").strip().rstrip("0123456789")
            found["names"][task.name] = "main" if task.name == str(pid) else name
            found["cpu_s"][task.name] = int((task / "schedstat").read_bytes().split()[0]) / 1e9
    for path in (Path(folder, name) for folder, _, names in os.walk(data) for name in names if name.endswith(".sst")):
        with contextlib.suppress(FileNotFoundError):
            found["sst_bytes"][str(path)] = path.stat().st_size
    return found


def busy(before: Json, after: Json, seconds: float) -> dict[str, list[float]]:
    """Returns the share of a core that each thread used, by the threads' name. It leaves out idle threads."""
    found: dict[str, list[float]] = {}
    for thread, cpu_s in after["cpu_s"].items():
        if (share := round((cpu_s - before["cpu_s"].get(thread, 0)) / seconds, 5)) > 0:
            found.setdefault(after["names"].get(thread, "exited"), []).append(share)
    return found


def busiest(threads: dict[str, list[float]]) -> float:
    return max((max(shares) for shares in threads.values()), default=0)


def total(threads: dict[str, list[float]]) -> float:
    return sum(sum(shares) for shares in threads.values())


def flushed_mib(before: Json, after: Json) -> float:
    """Returns the new data in SST files, or 0 if no flush ran. It includes files that were merged afterwards."""
    grown: int = sum(max(0, size - before["sst_bytes"].get(path, 0)) for path, size in after["sst_bytes"].items())
    return round(grown / (1 << 20), 1) if FLUSH_THREADS in busy(before, after, 1) else 0
