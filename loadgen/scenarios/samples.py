"""Takes single samples. Each function that measures takes a store and the plan."""

import concurrent.futures
import http.client
import math
import os
import re
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass, replace

from cluster import gateway
from cluster.ctl import Tool
from cluster.metrics import Scrape
from cluster.wait import becomes_true, eventually
from measure.clients import checked, etcd_benchmark, floor_of, output_of, parse_benchmark, run_go, sample_of
from measure.results import proc_field
from measure.rounds import Sample
from measure.systems import BIN, Store, System

from .setups import Plan

TXN_KEYS = 100  # in each request of the Go driver's `fill` and `batch`
DETECTOR_S = 13  # Coppice's failure detector needs 10 s to learn the leader's rhythm
PAUSE_S = 6
START_LIMIT_S = 120
IDLE_FLUSH_S = 12  # Coppice flushes after 10 s without writes
GLIBC = re.compile(r"/lib(c|m|dl|rt|resolv|pthread)\.so")


@dataclass(frozen=True)
class Keys:
    """Keys is a data set."""

    prefix: str
    count: int
    value_bytes: int = 256
    writes: int = 0  # how many puts fill it, if more than one for each key

    def options(self, plan: Plan) -> list[object]:
        return ["--prefix", self.prefix, "--keys", plan.scaled(self.count), "--value-size", self.value_bytes]

    def fill(self, store: Store, plan: Plan) -> None:
        requests = math.ceil(plan.scaled(self.writes or self.count) / TXN_KEYS)
        options = [*self.options(plan), "--clients", 4, "--operations", requests]
        if run_go("fill", store, *options)["bad"]:  # an election on the busy machine need not cost the row
            checked(run_go("fill", store, *options))

    def write(self, store: Store, plan: Plan) -> None:
        self.fill(store, plan)
        if not store.is_etcd:
            store.defragment()
        store.await_idle()

    def prepare(self, store: Store, plan: Plan) -> None:
        if self not in store.loaded:
            self.write(store, plan)
            store.loaded.add(self)


VERSIONS = Keys("versions/", 5000, 400, writes=300_000)
MILLION = Keys("restart/", 1_000_000)
LEASED = Keys("config/", 100)
# The first 250,000 puts of a process mostly measure page faults.
WRITTEN = Keys("put/", 100_000, writes=250_000)


@dataclass(frozen=True)
class Load:
    """Load is a scenario of the Go driver."""

    scenario: str
    keys: Keys
    clients: int = 1
    connections: int = 1
    flags: tuple[str, ...] = ()
    tier: str | None = None  # where Coppice's clients connect, if not at the proxies
    operations: int = 0  # a number of requests, instead of a time
    rate: str | None = None  # the field of Plan with the rate of an open loop
    watchers: int = 0

    def options(self, plan: Plan) -> list[object]:
        counts = {"clients": self.clients, "connections": self.connections, "operations": self.operations,
                  "watchers": self.watchers}
        return [*self.keys.options(plan), *self.flags, *(["--rate", getattr(plan, self.rate)] if self.rate else []),
                *(f"--{name}={plan.scaled(count)}" for name, count in counts.items())]

    def measure(self, system: System, plan: Plan, *more: str) -> Sample:
        if self.operations:  # there is no warm-up, in which the last sample's watches would close
            system.await_idle()
        result = run_go(self.scenario, system, *self.options(plan), *more, "--target", system.target(self.tier),
                        seconds=plan.seconds, warmup=plan.warmup)
        return sample_of(result, TXN_KEYS if self.scenario == "batch" else plan.scaled(self.watchers) or 1)

    def floor(self, store: Store, plan: Plan) -> Sample:
        with floor_of(store, self.scenario, *self.options(plan)) as server:
            return self.measure(server, replace(plan, seconds=plan.seconds * 2 / 3), "--canned")


def with_cpu(store: Store, requests: int, load: Callable[[], Sample]) -> Sample:
    """Adds the servers' CPU per request, in all and by tier, from the load's start to its end."""
    store.await_idle()
    before = {tier: store.cpu_s(tier) for tier in store.tiers()}
    sample = load()
    used = {f"{tier}_us": 1e6 * (store.cpu_s(tier) - began) / requests for tier, began in before.items()}
    return sample | used | {"cpu_us": sum(used.values())}


def tool_reads(tier: str, store: Store, plan: Plan) -> Sample:
    """etcd's `benchmark` reads one key. Each of its --conns has a socket to every endpoint."""
    store.call("kv/put", {"key": gateway.b64("tool"), "value": gateway.b64("v" * 256)})
    requests = plan.scaled(60_000)
    command = [etcd_benchmark(), "range", "tool", "--consistency=l", f"--endpoints={store.target(tier)}",
               f"--clients={plan.scaled(1000)}", f"--conns={plan.scaled(100)}", f"--total={requests}"]
    return with_cpu(store, requests, lambda: parse_benchmark(output_of(command)))


def sustained_puts(store: Store, plan: Plan) -> Sample:
    """Puts in cycles, each of which compacts the one before. The sample lasts until the background work has ended."""
    cycles, puts = 3, plan.scaled(WRITTEN.count)
    options = Load("put", WRITTEN, 1000, 100, operations=WRITTEN.count).options(plan)
    work = ["etcd_debugging_mvcc_db_compaction_keys_total"]
    if not store.is_etcd and plan.scale == 1:
        work.append("coppice_rocksdb_flushed_bytes_total")

    def counters() -> list[float]:
        return [scrape.sum(name) for scrape in map(Scrape, store.nodes().values()) for name in work]

    def load() -> Sample:
        before, seconds = counters(), 0.0
        for _ in range(cycles):
            revision = store.call("kv/range", {"key": "AA=="})["header"]["revision"]
            seconds += checked(run_go("put", store, *options))["seconds"]
            store.call("kv/compaction", {"revision": revision})
        time.sleep(IDLE_FLUSH_S * plan.scale)
        store.await_idle()
        if not becomes_true(lambda: all(new > old for old, new in zip(before, counters())), 30):
            raise RuntimeError("a node did not compact or flush during the sample")
        return {"per_s": cycles * puts / seconds}

    return with_cpu(store, cycles * puts, load)


def handshakes(store: Store, _plan: Plan) -> Sample:
    """Two OpenSSL clients open connections with a client certificate, one after another."""
    certificate, key = store.authority.certify("client")
    command = ["openssl", "s_time", "-connect", store.target().removeprefix("https://"), "-new", "-time", "1",
               "-cert", certificate, "-key", key]

    def connect(_: int) -> int:
        # Without the machine's configuration OpenSSL uses X25519, which etcd's clients offer too.
        output = output_of(["env", f"OPENSSL_CONF={os.devnull}", *command])
        return sum(map(int, re.findall(r"(\d+) connections in \d+ real", output)))

    began, before = time.monotonic(), store.cpu_s()
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        count = sum(pool.map(connect, range(2)))
    if not count:
        raise RuntimeError("openssl s_time completed no handshake")
    return {"cpu_us": 1e6 * (store.cpu_s() - before) / count, "per_s": count / (time.monotonic() - began)}


def outage(store: Store, plan: Plan) -> Sample:
    """Returns the longest time without an acknowledged put while the leader is stopped with SIGSTOP."""
    quiet_s = 3 if store.is_etcd else max(3, DETECTOR_S * plan.scale)
    time.sleep(max(0, store.disturbed + quiet_s - time.monotonic()))
    leader = store.leader_pid()
    followers = ",".join(address for pid, address in store.nodes().items() if pid != leader)
    try:
        result = run_go("put", store, "--target", followers if store.is_etcd else store.target(), "--keys=1000",
                        "--connections=4", "--rate=200", "--timeout=1s", "--pause", leader, seconds=PAUSE_S, warmup=0.5)
    finally:
        os.kill(leader, signal.SIGCONT)
        store.disturbed = time.monotonic()
    if any(series["wrong"] for series in result["series"]):
        raise RuntimeError(f"wrong replies: {result['errors']}")
    if result["longest_gap_s"] > PAUSE_S - 0.1:
        raise RuntimeError(f"writes did not resume within {PAUSE_S} s")
    return {"seconds": result["longest_gap_s"]}


def answers(store: System, method: str, body: object) -> bool:
    try:
        return gateway.request(store.target(), f"/v3/{method}", body).status == 200
    except (OSError, http.client.HTTPException):
        return False


def await_answer(store: Store, method: str, every_s: float) -> None:
    eventually(lambda: answers(store, method, {"key": gateway.b64("started")}), START_LIMIT_S, every_s)


def time_to_answer(store: Store, method: str, empty: bool) -> Sample:
    store.kill()
    began = time.monotonic()
    store.start(empty)
    await_answer(store, method, 0.002 if empty else 0.02)
    return {"seconds": time.monotonic() - began}


def cold_start(store: Store, _plan: Plan) -> Sample:
    return time_to_answer(store, "kv/put", empty=True)


def restart(store: Store, _plan: Plan) -> Sample:
    before = store.call("kv/range", {"key": "AA=="})["header"]["revision"]
    sample = time_to_answer(store, "kv/range", empty=False)
    if store.call("kv/range", {"key": "AA=="})["header"]["revision"] != before:
        raise RuntimeError("the store restarted at another revision")
    store.await_idle()
    return sample


def idle_memory(store: Store, plan: Plan) -> Sample:
    cold_start(store, plan)  # so that each round has its own process
    time.sleep(plan.seconds)
    return {"mib": int(proc_field(f"/proc/{store.pids()[0]}/status", "VmRSS").split()[0]) / 1024}


def program_size(store: Store, _plan: Plan) -> Sample:
    """Returns the size of the stripped program and of its shared libraries, except glibc."""
    linked = subprocess.run(["ldd", store.program], capture_output=True, text=True, check=False).stdout
    libraries = [path for path in re.findall(r"=> (/\S+)", linked) if not GLIBC.search(path)]
    with tempfile.TemporaryDirectory() as folder:
        stripped = os.path.join(folder, "program")
        output_of(["strip", "-o", stripped, store.program])
        return {"mib": sum(map(os.path.getsize, [stripped, *libraries])) / (1 << 20)}


def compaction(store: Store, plan: Plan) -> Sample:
    """The defragmentation makes both systems finish now what they would do later."""
    VERSIONS.write(store, plan)
    revision = store.call("kv/range", {"key": "AA=="})["header"]["revision"]
    before = store.cpu_s()
    store.call("kv/compaction", {"revision": revision, "physical": True})
    store.defragment()
    store.await_idle()
    return {"cpu_ms": 1000 * (store.cpu_s() - before)}


def key_usage(store: Store, _plan: Plan) -> Sample:
    """etcd has no such call. A count is the least that walks its index."""
    ctl = Tool(os.path.join(BIN, "coppicectl"))
    before = store.cpu_s()
    if store.is_etcd:
        store.call("kv/range", {"key": "AA==", "range_end": "AA==", "count_only": True})
    else:
        ctl(store.target(), "du", "--depth=2")
    return {"cpu_ms": 1000 * (store.cpu_s() - before)}


def far_reader(store: Store, plan: Plan, consistency: str = "linearizable") -> Sample:
    """A client of the far node reads the keys that a client of the leader writes, both in an open loop."""
    nodes, leader = store.nodes(), store.leader_pid()
    if leader == store.far_pid:
        raise RuntimeError("the far node became the leader")

    def run(scenario: str, pid: int, *options: str) -> Sample:
        # The warm-up is half a period off the writes, so that the sample splits none.
        return sample_of(run_go(scenario, store, *LEASED.options(plan), "--target", nodes[pid], *options,
                                seconds=math.ceil(2 * plan.seconds), warmup=0.5))

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writing = pool.submit(run, "put", leader, "--rate=1")
        reads = run("range", store.far_pid, "--rate=200", f"--consistency={consistency}")
        return {"p50_ms": reads["p50_ms"], "p99_ms": reads["p99_ms"], "write_ms": writing.result()["p50_ms"]}


def leased_far_reader(store: Store, plan: Plan) -> Sample:
    ctl = Tool(os.path.join(BIN, "coppicectl"))
    # A new cluster refuses this until it has agreed on its version.
    eventually(lambda: ctl.run(store.target(), "read-lease", "add", LEASED.prefix).returncode == 0, every_s=0.2)
    try:
        return far_reader(store, plan, "leased")
    finally:
        ctl(store.target(), "read-lease", "remove", LEASED.prefix)
