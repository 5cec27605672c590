"""Measures what each learner of a large store costs: joining, restarting, and the disk writes of updates."""

import contextlib
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass

from cluster import HOST, gateway, ports
from cluster.ctl import Tool
from cluster.metrics import Scrape
from cluster.wait import becomes_true, eventually
from measure.clients import checked, run_go
from measure.results import proc_field
from measure.rounds import Sample
from measure.systems import BIN, MAINTENANCE_LIMIT_S, Endpoint, Store, System, etcd

from .samples import IDLE_FLUSH_S, START_LIMIT_S, TXN_KEYS, Keys, answers
from .setups import Pair, Plan, shaped

DATA = Keys("fleet/", 250_000, 1024)
FIRST_KEY = DATA.prefix + "00000000"
CYCLES = 14  # Coppice rewrites a file after about seven
CYCLE_PUTS = DATA.count // 20


@contextlib.contextmanager
def restored(plan: Plan) -> Iterator[Pair]:
    """Both sides are one voter, restored from the same backup, so that no learner can catch up from the log."""
    with shaped(1, 0, 0)(plan) as pair:
        DATA.write(pair[0], plan)
        with tempfile.TemporaryDirectory() as folder:
            backup = os.path.join(folder, "backup.db")
            ctl = Tool(os.path.join(BIN, "coppicectl"), wait_s=None)
            ctl(pair[0].target(), "snapshot", "save", backup, timeout_s=MAINTENANCE_LIMIT_S)
            for store in pair:
                store.restore(backup)
        yield pair


@dataclass(frozen=True)
class Learner:
    """Learner is a node that its cluster is ready to accept."""

    command: list[str]
    address: str
    data_dir: str


@contextlib.contextmanager
def coppice_learner(store: Store) -> Iterator[Learner]:
    node = store.cluster.make_node("l1")
    yield Learner(store.cluster.command(node), node.client, os.path.join(store.folder, node.name))


@contextlib.contextmanager
def etcd_learner(store: Store) -> Iterator[Learner]:
    with contextlib.ExitStack() as stack:
        taken = [ports.free_port() for _ in range(3)]
        stack.callback(ports.give_back, *taken)
        client, peer, metrics = (f"{HOST}:{port}" for port in taken)
        member = etcd.Member(store.program, "l1", os.path.join(store.folder, "l1"), f"http://{client}",
                             f"http://{peer}", metrics, {**store.cluster.members[0].cluster, "l1": f"http://{peer}"})
        added = store.call("cluster/member/add", {"peerURLs": [member.peer], "isLearner": True})
        stack.callback(store.call, "cluster/member/remove", {"ID": added["member"]["ID"]})
        yield Learner([*member.command(), *etcd.BENCHMARK_FLAGS, "--initial-cluster-state=existing"], client,
                      member.data_dir)


def has_data(node: System, serializable: bool) -> bool:
    """One key is proof of all, because they arrive in one snapshot."""
    read = {"key": gateway.b64(FIRST_KEY), "serializable": serializable}
    return answers(node, "kv/range", read) and "kvs" in gateway.call(node.target(), "kv/range", read)


def run_until_served(store: Store, learner: Learner) -> Sample:
    """Starts and stops the learner. The time ends at its first read, and the CPU when both nodes are idle."""
    store.await_idle()
    began, before = time.monotonic(), store.cpu_s()
    with tempfile.TemporaryFile("w+") as log, subprocess.Popen(learner.command, stdout=log, stderr=log) as process:
        try:
            node = Endpoint(learner.address, {"joiner": [process.pid], "source": store.pids()})
            ended = becomes_true(lambda: process.poll() is not None or has_data(node, store.is_etcd),
                                 START_LIMIT_S, 0.02)
            seconds = time.monotonic() - began
            if not ended or process.poll() is not None:
                log.seek(0)
                raise RuntimeError(f"the learner does not serve: {log.read()[-350:]}")
            node.await_idle()
            sample = {"seconds": seconds, "source_s": store.cpu_s() - before, "joiner_s": node.cpu_s("joiner")}
            process.terminate()
            process.wait(START_LIMIT_S)
            return sample
        finally:
            process.kill()


def join(store: Store, _plan: Plan) -> Sample:
    """Adds an empty learner, restarts it with its data, and removes it."""
    sent = "etcd_network_snapshot_send_success" if store.is_etcd else "coppice_snapshots_sent_total"
    before = Scrape(store.target()).count(sent)
    with (etcd_learner if store.is_etcd else coppice_learner)(store) as learner:
        try:
            joined = run_until_served(store, learner)
            restarted = run_until_served(store, learner)
        finally:
            shutil.rmtree(learner.data_dir, ignore_errors=True)
    if not becomes_true(lambda: Scrape(store.target()).count(sent) > before, 5):
        raise RuntimeError("the learner joined without a snapshot")
    return joined | {"restart_s": restarted["seconds"], "restart_cpu_s": restarted["joiner_s"]}


def written_bytes(store: Store) -> int:
    """Returns the bytes passed to write calls. `write_bytes` would count a whole folio for each small write."""
    return sum(int(proc_field(f"/proc/{pid}/io", "wchar")) for pid in store.pids())


def await_flush(store: Store, plan: Plan) -> None:
    """Without a flush in each cycle, Coppice would merge their work. etcd commits every 100 ms."""
    if not store.is_etcd and plan.scale == 1:
        time.sleep(IDLE_FLUSH_S)
        eventually(lambda: Scrape(store.target()).sum("coppice_rocksdb_memtable_bytes") < 4 << 20, 60, 0.5)
    store.await_idle()


def disk_writes(store: Store, plan: Plan) -> Sample:
    """Updates random keys in cycles, each of which ends with a compaction."""
    requests = plan.scaled(CYCLE_PUTS // TXN_KEYS)
    store.await_idle()
    before, sizes = written_bytes(store), []
    for _ in range(CYCLES):
        checked(run_go("update", store, *DATA.options(plan), "--clients=4", "--operations", requests))
        revision = store.call("kv/range", {"key": "AA=="})["header"]["revision"]
        store.call("kv/compaction", {"revision": revision, "physical": True})
        await_flush(store, plan)
        sizes.append(int(store.call("maintenance/status", {})["dbSize"]))
    put_bytes = CYCLES * requests * TXN_KEYS * (len(FIRST_KEY) + DATA.value_bytes)
    return {"written": (written_bytes(store) - before) / put_bytes, "store_mib": max(sizes) / (1 << 20)}
