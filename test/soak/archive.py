"""Judges the archive that the soak test's relay has written: its gaps, its integrity, and an export of its end."""

import base64
import concurrent.futures
import functools
import itertools
import json
import os
import re
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any

import harness
from cluster.ctl import Tool
from rig import ARCHIVER, COMMAND_LIMIT_S, PATIENCE_S, VOTERS
from rounds import Rounds

LASTING_TTL_S = 30 * 24 * 3600  # lastingTTL in client/leases.go
PAGE_KEYS = 25_000
# The causes of gaps in the manual that a pause or a flood explains, and those that need a crash.
LAG_CAUSES = ("the learner installed a snapshot", "the learner's disk was too slow")
CRASH_CAUSES = ("the learner restarted", "the learner's spool")
OFFLINE = Tool(harness.COPPICECTL, wait_s=None)

Ctl = Callable[..., str]  # runs coppicectl as root at one cluster, and returns its output


def ask(ctl: Ctl, *words: str) -> Any:
    return json.loads(ctl(*words, "-w", "json"))


def leases(ctl: Ctl) -> dict[str, int]:
    """Returns the granted TTL of each lease, by its ID in hex."""
    return {lease: ask(ctl, "lease", "timetolive", lease)["granted-ttl"]
            for lease in ctl("lease", "list").splitlines()[1:]}


def pairs(ctl: Ctl, revision: int) -> Iterator[dict[str, Any]]:
    """Yields every key with its value, revisions, version and lease. The keys are decoded."""
    last, more = "", True
    while more:
        page = ask(ctl, "get", last, "--from-key", f"--rev={revision}", f"--limit={PAGE_KEYS}")
        for pair in page.get("kvs", [])[1 if last else 0:]:
            last = base64.b64decode(pair["key"]).decode()
            yield pair | {"key": last}
        more = page.get("more", False)


def store_hash(ctl: Ctl, revision: int) -> int:
    return int(ask(ctl, "endpoint", "hashkv", f"--rev={revision}")[0]["HashKV"]["hash"])


class ArchiveCheck:
    """ArchiveCheck runs after the last round. It stops the client and the archiver, and raises AssertionError."""

    def __init__(self, rounds: Rounds) -> None:
        self.rounds, self.cluster = rounds, rounds.cluster
        self.live: Ctl = functools.partial(self.cluster.ctl, VOTERS)
        self.findings: list[str] = []  # sentences for the report

    def run(self) -> None:
        self.rounds.client.close()
        revision, lasting = self.rounds.wait("the short leases to end", self.freeze)
        self.rounds.wait(f"the archive to reach revision {revision}", lambda: self.reaches(revision))
        self.cluster.terminate(ARCHIVER)  # or its retention could delete what is being read
        self.explain_gaps()
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            verified = pool.submit(self.archive, "verify")
            self.compare_export(revision, lasting)
        self.findings.append(f"`archive verify` says: {verified.result().strip()}.")

    def archive(self, verb: str, *words: str) -> str:
        done = OFFLINE.run(None, "archive", verb, self.cluster.archive, *words, timeout_s=COMMAND_LIMIT_S)
        assert done.returncode == 0 and "Warning" not in done.stderr, f"archive {verb}: {done.stdout}{done.stderr}"
        return done.stdout

    def freeze(self) -> tuple[int, dict[str, int]] | None:
        """Returns a new revision and the leases at it. Leases have no history, so it first revokes those that would
        expire meanwhile, and returns None if a lease comes or goes all the same.
        """
        before = leases(self.live)
        lasting = {lease: ttl_s for lease, ttl_s in before.items() if ttl_s >= LASTING_TTL_S}
        for lease in before.keys() - lasting.keys():  # one that has just expired is refused
            self.cluster.coppicectl().run(self.cluster.endpoints("voter"), "lease", "revoke", lease)
        revision = ask(self.live, "put", "/end", "")["header"]["revision"]
        return (revision, lasting) if set(self.live("lease", "list").splitlines()[1:]) == set(lasting) else None

    def reaches(self, revision: int) -> bool:
        histories = OFFLINE.run(None, "archive", "status", self.cluster.archive, "-w", "json").stdout.splitlines()
        return any(each["to_revision"] >= revision for line in histories for each in json.loads(line)["restorable"])

    def explain_gaps(self) -> None:
        """Requires a fault for each gap. Reads the log, because retention has deleted the older gaps."""
        stops = [mark.kind for mark in self.rounds.recorder.marks
                 if mark.what == ARCHIVER and mark.kind in ("kill", "restart")]
        logs = self.cluster.log_text(ARCHIVER).split("archiving to ")[1:]  # one for each process
        gaps: Counter[str] = Counter()
        for after, log in zip(["start", *stops], logs, strict=True):
            for cause in re.findall(r'the archive has a gap until its next base: ([^"\n]*)', log):
                assert cause.startswith(LAG_CAUSES + (CRASH_CAUSES if after == "kill" else ())), \
                    f"no fault explains a gap in the archive after a {after} of {ARCHIVER}: {cause}"
                gaps[cause] += 1
        listed = "; ".join(f"{cause} ({count})" for cause, count in gaps.items()) or "none"
        self.findings.append(f"Kills of the archiver: {stops.count('kill')}; clean restarts: {stops.count('restart')}. "
                             f"Gaps: {listed}.")

    def compare_export(self, revision: int, lasting: dict[str, int]) -> None:
        backup = os.path.join(self.cluster.folder, "export.db")
        self.archive("export", f"--rev={revision}", backup)
        with harness.coppice(backup=backup, timeout_s=PATIENCE_S) as restored:
            tool = Tool(harness.COPPICECTL, wait_s=PATIENCE_S, env=self.cluster.client_environment())
            address = restored.node("v1").client
            # A restored cluster refuses logins until it has made its token key.
            self.rounds.wait("a login at the restored cluster", lambda: not tool.run(address, "get", "/").returncode)
            self.compare(functools.partial(tool, address), revision, lasting)

    def compare(self, export: Ctl, revision: int, lasting: dict[str, int]) -> None:
        def require_same(what: str, exported: object, live: object) -> None:
            assert exported == live, f"{what} at revision {revision}: the export has {exported!s:.600}, " \
                                     f"but the cluster has {live!s:.600}"

        require_same("leases", leases(export), lasting)
        require_same("the last revision", ask(export, "get", "/")["header"]["revision"], revision)
        keys = leased = 0
        for exported, live in itertools.zip_longest(pairs(export, revision), pairs(self.live, revision)):
            require_same(f"key {(live or exported)['key']}", exported, live)
            keys, leased = keys + 1, leased + ("lease" in live)
        require_same("the history's hash", store_hash(export, revision), store_hash(self.live, revision))
        assert leased, "no key had a lease to compare"
        self.findings.append(f"The export of revision {revision:,} equals the cluster: {keys:,} keys, {leased} of them "
                             f"leased, and {len(lasting)} leases.")
