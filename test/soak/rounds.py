"""One round of the soak test: every fault and every rare path, each with the evidence that it happened."""

import collections
import contextlib
import itertools
import json
import os
import random
import signal
import socket
import ssl
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import harness  # noqa: F401  (extends sys.path)
from cluster import HOST, disk_mib, memory_mib
from rig import LEARNER, NODES, PATIENCE_S, RELAY, STORES, VOTERS, Client, SoakCluster
from samples import Recorder, cpu_ticks
from storms import SIZES, Storm

RECOVERY_S = 30
SURVIVORS = ["v1", "p1"]  # are paused but never restarted
LOG_ENTRIES_KEPT, LARGE_BYTES = 100_000, 64 << 10
PEER_TIMEOUT_S = 5
TRIM_LIMIT_S = 60
TRIMMED_MIB_MIN = 48  # the trim shrinks two caches of 64 MiB
ARCHIVE_MIB_MAX, ARCHIVE_QUOTAS_MAX = 2048, 4  # their sum holds two rounds' floods and ballast, and the bases
PATHS = ["leader change", "snapshot into a running voter", "snapshot into a running learner", "log truncation",
         "compaction", "NOSPACE and recovery", "certificate reload", "idle trim", "token expiry", "read lease",
         "relaying"]
CHECKS = ["writes", "conflicts", "linearizable reads", "leased reads", "bounded reads", "serializable reads", "lists",
          "watch responses", "watch moves", "lock holders", "repeated locks", "lease expiries",
          "namespace writes", "namespace lists"]


class Recovery(NamedTuple):
    wall_s: float
    own_s: float
    fault: str


class Rounds:
    """Rounds injects the faults. Its methods raise AssertionError when a promise is broken."""

    def __init__(self, cluster: SoakCluster, client: Client, recorder: Recorder, rng: random.Random) -> None:
        self.cluster, self.client, self.recorder, self.rng = cluster, client, recorder, rng
        self.done = 0
        self.proven: collections.Counter[str] = collections.Counter()
        self.recoveries: list[Recovery] = []
        self.archive_mib = 0.0  # the most at the end of a round

    def run(self, until: float) -> None:
        """Runs one round, and lengthens it with more crashes until about the monotonic time `until`."""
        before = dict(self.client.checked)
        if self.done > 0:  # for the growth check, which ignores the first round
            self.storms(SIZES["small"])
        self.pause_leader()
        self.restart_leader()
        self.restart(RELAY)
        self.restart("p2")
        if self.done == 0:
            self.restart(LEARNER)
        self.return_to_relay()
        self.pause(self.rng.choice([LEARNER, "p1"]))
        self.rotate_certificates()
        self.exhaust_quota()
        self.compare_hashes()  # before snapshots replace two of the stores
        self.outrun_log()
        self.rest()
        while time.monotonic() < until - 15:
            time.sleep(self.rng.uniform(5, 10))
            name = self.rng.choice(NODES)
            (self.pause if name in (*SURVIVORS, LEARNER) or self.rng.random() < 0.5 else self.restart)(name)
        self.require_progress(before)
        self.require_bounded_archive()
        self.done += 1

    def run_storm_round(self, storms: list[Storm]) -> None:
        self.client.do("start")
        self.storms(storms)
        self.pause_leader()
        self.restart(RELAY)
        self.compare_all()

    def storms(self, storms: list[Storm]) -> None:
        for storm in storms:
            with self.fault("storm", str(storm)):
                self.client.do(storm.command, nodes=storm.nodes, count=storm.clients, bytes=storm.size_bytes)
            self.prove(str(storm), f"peak MiB {self.cluster.peak_mib}")

    def wait(self, what: str, condition: Callable[[], Any]) -> Any:
        deadline = time.monotonic() + PATIENCE_S
        while not (value := condition()):
            self.cluster.require_running()
            assert time.monotonic() < deadline, f"waited {PATIENCE_S} s for {what}"
            time.sleep(0.25)
        return value

    def prove(self, path: str, evidence: str) -> None:
        self.proven[path] += 1
        self.recorder.say(f"  {path}: {evidence}")

    @contextlib.contextmanager
    def fault(self, kind: str, what: str) -> Iterator[None]:
        """After the block, every node must serve a linearizable read in time, and every watch must go on."""
        with self.recorder.marking(kind, what):
            yield
        self.recoveries.append(Recovery(*self.probe(), f"{kind} {what}"))
        self.client.do("settle")

    def probe(self) -> tuple[float, float]:
        """Requires a linearizable read from every node. Returns the time that took, and that time without the share
        of the machine that other programs used. The limit applies to the latter, so that a busy machine cannot fail it.
        """
        pids = [os.getpid(), self.client.process.pid, *map(self.cluster.require_pid, NODES)]
        began, before = time.monotonic(), cpu_ticks(pids)
        self.client.do("probe", seconds=PATIENCE_S)
        wall_s = time.monotonic() - began
        total, foreign = (now - then for now, then in zip(cpu_ticks(pids), before))
        own_s = wall_s * (1 - min(max(foreign / max(total, 1), 0), 1))
        assert own_s <= RECOVERY_S, f"a node served no read for {wall_s:.0f} s ({own_s:.0f} s without other programs)"
        return wall_s, own_s

    @contextlib.contextmanager
    def paused(self, *names: str) -> Iterator[None]:
        for name in names:
            self.cluster.signal(name, signal.SIGSTOP)
        yield
        for name in names:
            self.cluster.signal(name, signal.SIGCONT)

    def leader(self, among: list[str] = VOTERS) -> str:
        return self.wait("a leader", lambda: next(
            (name for name in among if self.cluster.metric(name, "etcd_server_is_leader")), None))

    def pause(self, name: str) -> None:
        with self.fault("pause", name), self.paused(name):
            time.sleep(self.rng.uniform(0.5, 4))  # less or more than a read lease and an election timeout

    def restart(self, name: str, crash_odds: float = 0.7) -> None:
        crash = self.rng.random() < crash_odds
        with self.fault("kill" if crash else "restart", name):
            (self.cluster.kill if crash else self.cluster.terminate)(name)
            time.sleep(self.rng.uniform(0, 2))
            self.cluster.restart(name)

    def pause_leader(self) -> None:
        old = self.leader()
        with self.fault("pause", f"{old}, the leader"), self.paused(old):
            new = self.leader([name for name in VOTERS if name != old])
            time.sleep(self.rng.uniform(0, 3))
        self.prove("leader change", f"from {old} to {new}")

    def depose_survivor(self) -> str:
        """Returns the leader, once that is a voter which may be restarted."""
        while (name := self.leader()) in SURVIVORS:
            self.pause_leader()
        return name

    def restart_leader(self) -> None:
        self.restart(self.depose_survivor(), crash_odds=1)

    def disconnect(self, name: str) -> None:
        with self.fault("pause", f"{name}, until it is disconnected"), self.paused(name):
            time.sleep(PEER_TIMEOUT_S + 2)

    def return_to_relay(self) -> None:
        """After many faults, a learner waits minutes before it tries its relay again. A reconnection is quicker."""
        remedies = itertools.cycle([self.disconnect, self.restart])

        def follows_relay() -> bool:
            rows = [line.split() for line in self.cluster.ctl([LEARNER], "cluster").splitlines()]
            if any(row[0] == LEARNER and row[-1] == RELAY for row in rows):
                return True
            next(remedies)(LEARNER)
            time.sleep(2)  # for its next heartbeat
            return False

        self.wait("the learner to follow the relay", follows_relay)
        self.prove("relaying", f"{LEARNER} follows {RELAY}")

    def served_certificate(self, name: str) -> bytes:
        ca = self.cluster.authority
        context = ssl.create_default_context(cafile=ca.path("ca.pem"))
        context.load_cert_chain(*ca.certify("client"))
        with socket.create_connection((HOST, self.cluster.node(name).client_port), PATIENCE_S) as plain:
            with context.wrap_socket(plain, server_hostname=HOST) as secure:
                return secure.getpeercert(binary_form=True)

    def rotate_certificates(self) -> None:
        """Replaces client and peer certificates. Later reconnections use the new peer certificates."""
        with self.fault("certificates", "of all nodes"):
            for name in NODES:
                for ca in (self.cluster.peer_authority, self.cluster.authority):
                    for new, old in zip(ca.certify(f"{name}-{self.done}"), ca.certify(name)):
                        os.replace(new, old)
                with open(self.cluster.authority.certify(name)[0], encoding="ascii") as file:
                    wanted = ssl.PEM_cert_to_DER_cert(file.read())
                self.wait(f"{name} to serve its new certificate", lambda: self.served_certificate(name) == wanted)
        self.prove("certificate reload", "every node presents its new certificate")

    def alarms(self) -> list[float]:
        return [self.cluster.metric(name, "coppice_alarm", type="NOSPACE") for name in STORES]

    def exhaust_quota(self) -> None:
        """Fills the store, and recovers as the manual says."""
        erased = "etcd_debugging_mvcc_db_compaction_keys_total"
        before = {name: self.cluster.metric(name, erased) for name in STORES}
        assert not any(self.alarms()), "NOSPACE was raised before the store was filled"
        with self.fault("NOSPACE", f"at {self.cluster.quota_bytes >> 20} MiB"):
            self.client.do("fill", bytes=self.cluster.quota_bytes)
            self.wait("the alarm on every node", lambda: all(self.alarms()))
            self.probe()
            self.client.do("clear")
            self.client.do("compact")
            self.cluster.ctl(VOTERS, "defrag")
            self.wait("the alarm to stay cleared", self.disarm)
        self.prove("NOSPACE and recovery", "writes were refused, reads and deletes went on, and writes work again")
        for name in STORES:
            self.wait(f"{name} to erase compacted rows", lambda: self.cluster.metric(name, erased) > before[name])
        self.prove("compaction", "every voter and learner erased rows")

    def disarm(self) -> bool:
        self.cluster.ctl(VOTERS, "alarm", "disarm")
        time.sleep(1.5)  # voters check their space once a second
        return not any(self.alarms())

    def oldest_entry(self, voter: str) -> float:
        """Errs on the low side, because the log grows between the two scrapes."""
        return self.cluster.metric(voter, "coppice_applied_index") - self.cluster.metric(voter, "coppice_log_entries")

    def flood(self, nodes: list[str], mib: int) -> None:
        self.client.do("flood", nodes=nodes, count=(mib << 20) // LARGE_BYTES, bytes=LARGE_BYTES)

    def follower_for_snapshot(self) -> str:
        """A process's first snapshots fragment its heap, so the surviving voter gets three while it warms up.
        After that it gets one in every fourth round, so that the later thirds of an hour are alike.
        """
        if self.done < 2 or self.done % 4 == 2:
            self.depose_survivor()
            return next(name for name in VOTERS if name in SURVIVORS)
        leader = self.leader()
        return self.rng.choice([name for name in VOTERS if name not in (leader, *SURVIVORS)])

    def outrun_log(self) -> None:
        """Pauses a follower and a learner until the log no longer has the entries that they need."""
        installed = "coppice_snapshots_installed_total"
        behind = [self.follower_for_snapshot(), self.rng.choice([RELAY, LEARNER])]
        voters = [name for name in VOTERS if name not in behind]
        before = {name: self.cluster.metric(name, installed) for name in behind}
        with self.fault("snapshot", " and ".join(behind)), self.paused(*behind):
            self.flood(voters, 32)  # more than the socket buffers of the paused nodes take
            needed = max(self.cluster.metric(name, "coppice_applied_index") for name in voters)
            self.flood(voters, 72)  # the log is truncated in segments of 64 MiB
            self.client.do("flood", nodes=[self.leader(voters)], count=LOG_ENTRIES_KEPT, bytes=64)
            self.flood(voters, 160)
            self.wait("the log's truncation",
                      lambda: min(map(self.oldest_entry, voters)) > needed or self.flood(voters, 16))
            self.prove("log truncation", f"{' and '.join(voters)} dropped entry {needed:.0f}")
            self.client.do("compact")  # so the sources erase rows while they send them
            self.flood(voters, 8)
        for name, role in zip(behind, ("voter", "learner")):
            self.wait(f"{name} to install a snapshot", lambda: self.cluster.metric(name, installed) > before[name])
            self.prove(f"snapshot into a running {role}", name)

    def memory(self) -> dict[str, float]:
        return {name: memory_mib(self.cluster.require_pid(name)) for name in STORES}

    def settled_memory(self, each_second: Callable[[], None]) -> dict[str, float]:
        """Waits until resident memory stops falling. The allocator returns freed pages over several seconds."""
        recent = collections.deque([self.memory()], maxlen=5)

        def settled() -> bool:
            each_second()
            time.sleep(0.75)
            recent.append(self.memory())
            return len(recent) == 5 and all(recent[-1][name] > recent[0][name] - 4 for name in STORES)

        self.wait("memory to settle", settled)
        return recent[-1]

    def rest(self) -> None:
        # If a stall of the machine interrupts the writes, the trim comes before the first measurement.
        assert any(self.trims() for _ in range(3)), f"idle nodes did not free memory: {self.memory()}"

    def trims(self) -> bool:
        """Fills the caches of recent entries and events, then stops writing until every node has shrunk them.

        The trim has no metric. Its evidence is that memory, which was steady under writes, falls without them.
        """
        def trimmed() -> bool:
            return all(mib < busy[name] - TRIMMED_MIB_MIN for name, mib in self.memory().items())

        self.flood(NODES, 64)
        self.probe()
        busy = self.settled_memory(lambda: self.flood(NODES, 1))
        with self.fault("idle", "without writes"):
            self.client.do("quiet", on=True)
            deadline = time.monotonic() + TRIM_LIMIT_S
            self.wait("the idle trim", lambda: trimmed() or time.monotonic() > deadline)
            if happened := trimmed():
                idle = self.settled_memory(self.cluster.require_running)
                self.recorder.rest()
                self.prove("idle trim", ", ".join(f"{name} {busy[name]:.0f} to {idle[name]:.0f} MiB" for name in idle))
            self.client.do("quiet", on=False)
        return happened

    def require_progress(self, before: dict[str, int]) -> None:
        """Every kind of client must have been checked in this round."""
        def progress(kind: str) -> int:
            if self.client.checked.get(kind, 0) == before.get(kind, 0):
                self.client.do("settle")
            return self.client.checked.get(kind, 0) - before.get(kind, 0)

        for kind in CHECKS:
            self.wait(kind, lambda: progress(kind))
        self.prove("token expiry", f"{self.wait('a token to expire', lambda: progress('token expiries'))} new logins")
        served = self.leased_reads()
        self.wait("a read served by a lease", lambda: self.leased_reads() > served)
        self.prove("read lease", f"{served:.0f} reads so far")

    def require_bounded_archive(self) -> None:
        self.archive_mib = max(self.archive_mib, disk_mib(self.cluster.archive))
        limit_mib = ARCHIVE_MIB_MAX + ARCHIVE_QUOTAS_MAX * (self.cluster.quota_bytes >> 20)
        assert self.archive_mib <= limit_mib, f"the archive takes {self.archive_mib:.0f} MiB, above {limit_mib}"

    def leased_reads(self) -> float:
        return sum(self.cluster.metric(name, "coppice_read_lease_reads_total", served="leased") for name in STORES)

    def compare_hashes(self) -> None:
        def comparable() -> set[int] | None:
            revision = self.client.revision
            self.probe()  # now every node has applied it
            output = self.cluster.ctl(STORES, "endpoint", "hashkv", f"--rev={revision}", "-w", "json")
            answers = [each["HashKV"] for each in json.loads(output)]
            assert len(answers) == len(STORES), output
            same_compaction = len({answer["compact_revision"] for answer in answers}) == 1
            return {answer["hash"] for answer in answers} if same_compaction else None

        self.client.do("quiet", on=True)  # or the revision could be compacted meanwhile
        self.client.do("settle")
        hashes = self.wait("one compaction revision", comparable)
        assert len(hashes) == 1, f"the stores' hashes differ: {hashes}"
        self.client.do("quiet", on=False)

    def compare_all(self) -> None:
        """Compares all data with the history, and the nodes with each other."""
        self.client.do("quiet", on=True)
        self.client.do("list")
        self.compare_hashes()

    def finish(self) -> None:
        self.compare_all()
        missing = [path for path in PATHS if not self.proven[path]]
        assert not missing, f"never happened: {', '.join(missing)}"
