"""The soak test's cluster and its Go client."""

import contextlib
import json
import os
import random
import select
import signal
import subprocess
from typing import Any, NamedTuple

import harness
from cluster import Cluster, ClusterError, Node
from cluster.metrics import Scrape
from support.memory_groups import MemoryGroups

VOTERS, RELAY, LEARNER, PROXIES = ["v1", "v2", "v3"], "l1", "l2", ["p1", "p2"]
STORES = [*VOTERS, RELAY, LEARNER]
NODES = STORES + PROXIES
NAMESPACE = "/registry/pods/ns-0000/"  # hotPrefix in client/workload.go
NAMESPACED = ["v1", RELAY, *PROXIES]  # have a second listener, with that namespace
ARCHIVER = RELAY  # which every round kills or restarts
# Retention keeps two bases and the log after them, which is at most about four minutes of it.
ARCHIVE_FLAGS = ["--archive-base-interval=2m", "--archive-retention=1s", "--archive-min-bases=2"]
TOKEN_TTL_S = 5
PATIENCE_S = 300  # for a condition that must come true; only a failing run waits this long
COMMAND_LIMIT_S = 1800
USER, PASSWORD = "kube", "soak"


class Setup(NamedTuple):
    keys: int
    quota_bytes: int
    limit_mib: int  # of each node's memory
    threads: tuple[int, int]
    archives: bool = False


def namespace_url(node: Node) -> str:
    """Uses a port of the cluster's block that only a 21st node of that role would use."""
    return f"https://{node.host}:{node.client_port + 60}"


class SoakCluster(Cluster):
    """SoakCluster runs three voters, a relay, a learner below it and two proxies, with TLS and authentication.

    Each role starts with both of the setup's thread counts, and a node changes its count at each restart.
    """

    def __init__(self, folder: str, setup: Setup, rng: random.Random) -> None:
        super().__init__(folder, harness.BIN_DIR)
        self.setup, self.quota_bytes = setup, setup.quota_bytes
        self.archive = os.path.join(self.folder, "archive")
        self.groups: MemoryGroups | None = None
        self.peak_mib = dict.fromkeys(NODES, 0)
        self.threads = {"v3": rng.choice(setup.threads)}
        for pair in (VOTERS[:2], [RELAY, LEARNER], PROXIES):
            self.threads.update(zip(pair, rng.sample(setup.threads, 2)))
        self.create(3, 2, 2, harness.free_base_port(), {"voter": [f"--quota-backend-bytes={self.quota_bytes}"]},
                    tls=True, auth=True)

    def command(self, node: Node) -> list[str]:
        words = super().command(node)
        if node.name == LEARNER:
            words[words.index("--upstream") + 1] = f"https://{self.node(RELAY).peer}"
        if node.name == ARCHIVER and self.setup.archives:
            words += [f"--archive={self.archive}", *ARCHIVE_FLAGS]
        if node.name in NAMESPACED:
            words[words.index("--listen-client-urls") + 1] += f",{namespace_url(node)}?namespace={NAMESPACE}"
        if node.role == "proxy":
            words.append("--connections-per-thread=1")
        elif self.threads[node.name] > min(self.setup.threads):
            words.append("--write-pipeline=always")
        return [*words, f"--threads={self.threads[node.name]}", f"--auth-token-ttl={TOKEN_TTL_S}",
                f"--memory-limit={self.setup.limit_mib}MiB"]

    def launch(self, node: Node) -> tuple[list[str], dict[str, str]]:
        return self.groups.launcher(node.name) if self.groups else [], harness.server_environment()

    def set_up(self) -> None:
        os.mkdir(self.archive)
        for name in NODES:
            self.start(name)
        self.wait_ready(NODES, PATIENCE_S)
        self.enable_auth(PATIENCE_S)
        for words in (["role", "add", USER], ["role", "grant-permission", USER, "readwrite", "/", "--prefix"],
                      ["user", "add", f"{USER}:{PASSWORD}"], ["user", "grant-role", USER, USER],
                      ["read-lease", "add", "/config/"]):
            self.ctl(VOTERS, *words)

    def ctl(self, names: list[str], *words: str) -> str:
        """Runs coppicectl as root until it succeeds, as an election may interrupt it. Returns its output."""
        endpoints = ",".join(f"https://{self.node(name).client}" for name in names)
        for _ in range(5):
            done = self.coppicectl(wait_s=30).run(endpoints, "--command-timeout=120s", *words, timeout_s=3600)
            if done.returncode == 0 or "already exists" in done.stderr:
                return done.stdout
        raise ClusterError(f"coppicectl {' '.join(words)}: {done.stderr.strip()}")

    def metric(self, name: str, metric: str, **labels: str) -> float:
        for _ in range(3):  # a scrape can time out on a busy machine
            with contextlib.suppress(AssertionError):
                return Scrape(self.node(name).metrics).sum(metric, **labels)
        self.require_running()
        return Scrape(self.node(name).metrics).sum(metric, **labels)

    def terminate(self, name: str) -> None:
        """Stops a node with SIGTERM, and requires a clean exit."""
        self.signal(name, signal.SIGTERM)
        code = self._children.pop(name).wait(PATIENCE_S)
        assert code == 0, f"{name} exited with {code} after SIGTERM\n{self.last_lines(name)}"

    def restart(self, name: str) -> None:
        self.threads[name] = sum(self.setup.threads) - self.threads[name]
        self.start(name)

    def require_running(self) -> None:
        """Fails if a process has exited without being told to, or has exceeded its memory limit."""
        for name, process in self._children.items():
            limit = f"its limit of {self.setup.limit_mib} MiB"
            assert not (self.groups and self.groups.kills(name)), f"the kernel killed {name} at {limit}"
            assert process.poll() is None, f"{name} exited with {process.returncode}\n{self.last_lines(name, 15)}"
            with open(f"/proc/{process.pid}/status", encoding="utf-8") as status:
                peak_kib = sum(int(line.split()[1]) for line in status if line.startswith("VmHWM"))
            self.peak_mib[name] = max(self.peak_mib[name], peak_kib >> 10)
            assert peak_kib >> 10 <= self.setup.limit_mib, f"{name} took {peak_kib >> 10} MiB, above {limit}"


class Client:
    """Client runs the Go program, whose commands are in client/commands.go."""

    def __init__(self, program: str, cluster: SoakCluster, keys: int, seed: int) -> None:
        self.cluster = cluster
        self.checked: dict[str, int] = {}  # how many observations of each kind the history checker has seen
        self.revision = 0
        self.process = subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                                        start_new_session=True)
        cert, key = cluster.authority.certify("client")
        self._send(nodes=[{"name": node.name, "endpoint": f"https://{node.client}"} for node in cluster.nodes()],
                   tenants=[{"name": name, "endpoint": namespace_url(cluster.node(name))} for name in NAMESPACED],
                   ca=cluster.authority.path("ca.pem"), cert=cert, key=key, user=USER, password=PASSWORD,
                   rootPassword=cluster.root_password(), keys=keys, seed=seed, tokenTTLSeconds=TOKEN_TTL_S)

    def _send(self, **fields: Any) -> None:
        print(json.dumps(fields), file=self.process.stdin, flush=True)

    def do(self, command: str, **arguments: Any) -> None:
        """Fails if the command does, if the history has a violation so far, or if a server has crashed."""
        self._send(do=command, **arguments)
        for _ in range(COMMAND_LIMIT_S):
            answered = select.select([self.process.stdout], [], [], 1)[0]
            self.cluster.require_running()
            if answered:
                break
        assert answered, f"the client did not finish `{command}` within {COMMAND_LIMIT_S} s"
        line = self.process.stdout.readline()
        assert line, f"the client exited with {self.process.wait()}"
        reply = json.loads(line)
        self.checked, self.revision = reply["checked"], reply["revision"]
        assert not reply["violations"], "the history is wrong:\n    " + "\n    ".join(reply["violations"])
        assert not reply["error"], f"{command}: {reply['error']}"

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
