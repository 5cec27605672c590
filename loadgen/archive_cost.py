#!/usr/bin/env python3
"""Measures the continuous archive: its CPU time, what a disaster loses, and the time of an export."""

import argparse
import concurrent.futures
import json
import os
import statistics
import subprocess
import tempfile
import time
import uuid
from collections.abc import Sequence
from datetime import datetime

from measure import clients, systems

from cluster.wait import eventually

RATE = 5000
VALUES = "--value-size=1KiB"
SETTLE_LIMIT_S = 300


class Archived(systems.Coppice):
    """Archived is a cluster whose first learner archives to a new folder or prefix below `url`, if that is given."""

    def __init__(self, voters: int, learners: int, url: str, s3_flags: Sequence[str]) -> None:
        super().__init__(voters, learners, 0, {"voter": [f"--quota-backend-bytes={8 << 30}"]})
        self.url, self.s3_flags = f"{url}/{uuid.uuid4().hex}" if url else "", s3_flags

    def begin_archive(self) -> None:
        if not self.url:
            return
        if "://" not in self.url:
            os.mkdir(self.url)
        self.cluster.stop(["l1"])
        self.cluster.config["extra"]["learner"] = [f"--archive={self.url}", *self.s3_flags]
        self.cluster.start("l1")
        eventually(lambda: self.metric("coppice_archive_bases_total"), SETTLE_LIMIT_S)

    def metric(self, name: str) -> float:
        return float(self.cluster.scrape("l1", required=False).count(name))

    def tiers(self) -> dict[str, Sequence[int]]:
        return {**super().tiers(), **{node.name: [self.cluster.require_pid(node.name)] for node in self.running()}}

    def pids(self) -> list[int]:
        return list(self.nodes())

    def put(self, *options: str) -> None:
        clients.checked(clients.run_load("put", self, VALUES, *options))

    def ctl(self, *words: str) -> str:
        return subprocess.run([f"{systems.BIN}/coppicectl", *words], capture_output=True, text=True, check=True).stdout

    def timed_ctl(self, *words: str) -> float:
        began = time.monotonic()
        self.ctl(*words)
        return time.monotonic() - began


def steady_load(url: str, s3_flags: Sequence[str], seconds: int) -> dict[str, float]:
    """Returns CPU time in microseconds per put, and the seconds that are lost when all nodes are killed."""
    with Archived(3, 2, url, s3_flags) as system, concurrent.futures.ThreadPoolExecutor(1) as pool:
        system.begin_archive()
        names = {"leader": eventually(system.cluster.leader), "first learner": "l1", "plain learner": "l2"}
        pool.submit(system.put, f"--rate={RATE}", "--warmup=0s", f"--duration={seconds + 6}s")  # the kill fails it
        time.sleep(3)
        before = {role: system.cpu_s(name) for role, name in names.items()}
        time.sleep(seconds)
        found = {role: (system.cpu_s(name) - before[role]) * 1e6 / RATE / seconds for role, name in names.items()}
        time.sleep(int.from_bytes(os.urandom(1), "little") / 256)  # at any phase of the uploads
        killed_at = time.time()
        system.stopped = set(system.cluster.config["names"])
        for name in reversed(system.cluster.config["names"]):
            system.cluster.kill(name)
        if url:
            status = json.loads(system.ctl("archive", "status", system.url, "-w", "json", *s3_flags))
            assert len(status["restorable"]) == 1, status
            found["lost, s"] = killed_at - datetime.fromisoformat(status["restorable"][0]["to"]).timestamp()
        return found


def export_time(url: str, s3_flags: Sequence[str], keys: int) -> dict[str, float]:
    """The base has `keys` keys, and as many puts follow it. The backup of the same state is the yardstick."""
    with Archived(1, 1, url, s3_flags) as system:
        system.put(f"--keys={keys}", "--preload", "--operations=1")
        system.await_idle(SETTLE_LIMIT_S)
        system.begin_archive()
        system.put(f"--keys={keys}", f"--operations={keys}", f"--rate={4 * RATE}")
        system.await_idle(SETTLE_LIMIT_S)
        eventually(lambda: system.metric("coppice_archive_spool_bytes") == 0, SETTLE_LIMIT_S)
        time.sleep(2)
        assert system.metric("coppice_archive_bases_total") == 1, "a later base would shorten the replay"
        backup = f"{system.folder}/backup.db"
        found = {"save, s": system.timed_ctl("snapshot", "save", backup, "--endpoints", system.target("learner"))}
        found["restore, s"] = system.timed_ctl("snapshot", "restore", backup, f"--data-dir={system.folder}/restored")
        saved = system.ctl("snapshot", "status", backup)
        found["export, s"] = system.timed_ctl("archive", "export", system.url, backup, *s3_flags)
        assert system.ctl("snapshot", "status", backup) == saved
        return found


def report(title: str, samples: Sequence[dict[str, float]]) -> None:
    print(title)
    for name in samples[0]:
        values = [sample[name] for sample in samples]
        print(f"  {name}: {statistics.median(values):.3g} ({min(values):.3g} to {max(values):.3g})", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, epilog="Other flags go to the learner and coppicectl.")
    parser.add_argument("--url", help="an s3:// prefix or a directory, which is not emptied; default: a temporary one")
    parser.add_argument("--rounds", type=int, default=5, help="of the steady load; may be 0")
    parser.add_argument("--seconds", type=int, default=15, help="of each round")
    parser.add_argument("--keys", type=int, nargs="*", default=[250_000, 1_000_000], help="of each export")
    options, s3_flags = parser.parse_known_args()
    with tempfile.TemporaryDirectory() as folder:
        url = options.url or folder
        pairs = [[steady_load(each, s3_flags, options.seconds) for each in ("", url)] for _ in range(options.rounds)]
        for title, samples in zip(("Without an archive", "With an archive"), zip(*pairs)):
            report(f"{title}, at {RATE} puts/s; CPU time in microseconds per put", samples)
        for keys in options.keys:
            report(f"{keys} keys, and as many later puts", [export_time(url, s3_flags, keys)])


if __name__ == "__main__":
    main()
