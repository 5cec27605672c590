"""Runs one row on one store, in namespaces of its own, and prints the scores as JSON. degraded.py starts it."""

import contextlib
import dataclasses
import json
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

import harness
from cluster.wait import becomes_true
from degraded_clusters import Attached, Coppice, Etcd
from degraded_rows import ATTACHED_ROWS
from degraded_score import HEAL_LIMIT_S, INTERVAL_S, TIMEOUT_S, Event, score, score_attached, serving_at
from support import namespaces
from sync_delay import SyncDelay

BASE_PORT = 2379
COMMAND_LIMIT_S = 300
WARM_UP_S = 11  # Coppice's failure detector observes a new leader for 10 s before it acts
AFTERMATH_S = 3  # the load goes on after healing, because a node's return can disturb the others


class Workload:
    """Workload runs the Go client on a host of its own and collects its events."""

    def __init__(self, program, cluster, row):
        self.cluster, self.events = cluster, []
        config = {"IntervalS": INTERVAL_S, "TimeoutS": TIMEOUT_S, "LargePutsPerS": row.large_puts_per_s,
                  "Nodes": [{"Name": node.name, "Endpoint": node.client, "ReadyURL": store.ready_url(node)}
                            for store in cluster.stores() for node in store.nodes()]}
        self.names = [node["Name"] for node in config["Nodes"]]
        cluster.network.add("c1")
        self.process = subprocess.Popen([*cluster.network.before("c1"), program, json.dumps(config)], text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=cluster.environment)
        threading.Thread(target=self._collect, daemon=True).start()

    def _collect(self):
        with open(Path(self.cluster.folder, "events.jsonl"), "w", buffering=1, encoding="utf-8") as record:
            for line in self.process.stdout:
                record.write(line)
                self.events.append(Event(**json.loads(line)))

    def close(self):
        self.process.kill()
        self.process.wait()

    def run(self, seconds, until=lambda: False):
        """Keeps the nodes running for that long, or until the condition holds. Returns whether it does."""
        def step():
            assert self.process.poll() is None, "the workload exited"
            for store in self.cluster.stores():
                store.supervise()
            return until()
        return becomes_true(step, seconds, every_s=0.25)

    def command(self, *lines):
        print(*lines, sep="\n", file=self.process.stdin, flush=True)
        assert self.run(COMMAND_LIMIT_S, lambda: any(e.kind == lines[-1] for e in self.events)), f"{lines} timed out"

    def all_serve(self, seconds):
        since = time.time()
        return self.run(seconds, lambda: all(serving_at(self.events, name, since) for name in self.names))


def measure(row, cluster, workload, seconds):
    assert workload.all_serve(HEAL_LIMIT_S), "the healthy cluster does not serve"
    workload.run(WARM_UP_S)
    names = row.affected(cluster)
    leader, began = cluster.leader(), time.time()
    with row.fault(row.target(cluster), names):
        if row.large_puts_per_s:
            workload.command("start-large")
        if row.churn:
            workload.command("churn " + next(name for name in cluster.names() if name not in names))
        workload.run(began + seconds - time.time())
        workload.command("stop-large")
    ended = time.time()
    Path(cluster.folder, "condition.json").write_text(
        json.dumps({"leader": leader, "affected": names, "began": began, "ended": ended}))
    healed = workload.all_serve(HEAL_LIMIT_S)
    if healed:
        workload.run(AFTERMATH_S)
        healed = workload.all_serve(HEAL_LIMIT_S)
    if healed:
        workload.command(*(f"verify {name}" for name in workload.names))
    events, nodes = list(workload.events), cluster.names()
    times = began, began + seconds - TIMEOUT_S, ended, healed
    if isinstance(cluster, Attached):
        return score_attached(events, nodes, row.covered(nodes, names), cluster.etcd.names(), *times)
    return [score(events, nodes, *times)]


def trial(name, folder, client, seconds, etcd=None, threads=None, attach=None):
    if not namespaces.enter("--mount"):
        raise harness.Skip("network and mount namespaces are not permitted")
    subprocess.run(["mount", "-t", "tmpfs", "chaos", "/run"], check=True)  # for `ip netns`
    row = ATTACHED_ROWS[name]
    cluster = Etcd(folder, etcd) if etcd else Attached(folder, attach) if attach else Coppice(folder)
    flags = [f"--threads={threads}"] if threads and not etcd else []
    quota = [f"--quota-backend-bytes={64 << 20}"] if row.churn else []
    cluster.create(*row.layout, BASE_PORT, {"voter": flags + quota, "learner": flags, "proxy": flags})
    with contextlib.ExitStack() as running:
        for store in cluster.stores():
            store.network.start(store)
            for node in store.names():
                store.mount(node)
                if row.delays_syncs and store is row.target(cluster):
                    store.syncs[node] = SyncDelay()
            running.callback(store.close)
            store.supervise()
            store.wait_ready(store.names("voter"))
        with contextlib.closing(Workload(client, cluster, row)) as workload:
            return measure(row, cluster, workload, seconds)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped by SIGTERM"))  # unwinding stops the cluster
    try:
        print(json.dumps(list(map(dataclasses.asdict, trial(**json.loads(sys.argv[1]))))))
    except harness.Skip as reason:
        print(json.dumps({"skip": str(reason)}))
