"""A Coppice cluster of processes on loopback: deploy/local.py and the end-to-end tests use it.

State lives in one folder: `cluster.json`, and for each process NAME `NAME/` (its data), `NAME.pid`
and `NAME.log`. Nothing else is remembered, so any later command finds what an earlier one started.
A cluster with authentication also has `peer-secret` and `root-password` there.

Ports, from a base port B; each process has three in a row: client, peer, metrics.
    voters    v1.. at B,     B+3, ...   (33 at most)
    learners  l1.. at B+100, B+103, ... (99 at most)
    proxies   p1.. at B+400, B+403, ... (33 at most)
"""

import contextlib
import dataclasses
import json
import os
import re
import secrets
import shutil
import signal
import subprocess
import time
from pathlib import Path

from .certificates import Authority
from .ctl import Tool
from .gateway import http_get
from .layout import INSTALLED, LOCAL_COMMAND
from .metrics import Scrape
from .ports import HOST, PORT_SPAN
from .wait import becomes_true

ROLES = {"v": "voter", "l": "learner", "p": "proxy"}
FIRST_PORT = {"v": 0, "l": 100, "p": 400}
COUNT_MAX = {"v": 33, "l": 99, "p": 33}
STOP_TIMEOUT_S = 10
READY_TIMEOUT_S = 60
CREDENTIAL_VARIABLES = [f"{tool}_{name}" for tool in ("ETCDCTL", "COPPICECTL")
                        for name in ("USER", "PASSWORD", "AUTH_JWT_TOKEN")]


class ClusterError(Exception):
    """Says what is wrong and what to do; one line."""


def memory_mib(pid):
    """Resident."""
    with open(f"/proc/{pid}/status", encoding="utf-8") as f:
        return next(int(line.split()[1]) for line in f if line.startswith("VmRSS")) / 1024


def disk_mib(folder):
    """Of the files that are there while we look."""
    total = 0
    for path, _, files in os.walk(folder):
        for name in files:
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(os.path.join(path, name)).st_blocks * 512
    return total / (1 << 20)


@dataclasses.dataclass(frozen=True)
class Node:
    """The name and ports of one process."""

    name: str
    base_port: int
    host: str = HOST

    def __post_init__(self):
        match = re.fullmatch(r"([vlp])([1-9]\d*)", self.name)
        if not match:
            raise ClusterError(f"'{self.name}' is no process: names are v1.., l1.., p1..")
        if int(match.group(2)) > COUNT_MAX[self.name[0]]:
            raise ClusterError(f"{self.name}: at most {COUNT_MAX[self.name[0]]} of its role")

    @property
    def role(self):
        return ROLES[self.name[0]]

    @property
    def client_port(self):
        return self.base_port + FIRST_PORT[self.name[0]] + 3 * (int(self.name[1:]) - 1)

    @property
    def client(self):
        return f"{self.host}:{self.client_port}"

    @property
    def peer(self):
        return f"{self.host}:{self.client_port + 1}"

    @property
    def metrics(self):
        return f"{self.host}:{self.client_port + 2}"


def start_time(pid):
    """When the process started, in clock ticks since boot; None if there is none. With the pid it
    names one process for good: a pid that was given to another has another start time."""
    try:
        with open(f"/proc/{pid}/stat", encoding="utf-8", errors="replace") as f:
            fields = f.read().rpartition(")")[2].split()
    except OSError:
        return None
    return None if fields[0] in "ZX" else fields[19]


def is_paused(pid):
    with open(f"/proc/{pid}/stat", encoding="utf-8", errors="replace") as f:
        return f.read().rpartition(")")[2].split()[0] in "Tt"


def threads_of(pid: int) -> list[str]:
    """The name of each thread of a process."""
    names = []
    for task in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):  # the thread has exited
            names.append((task / "comm").read_text().strip())
    return names


class Cluster:
    """Thread: one. Commands of several processes on one folder are for the caller to serialize."""

    def __init__(self, folder, bin_dir):
        self.folder = os.path.abspath(folder)
        self.bin_dir = os.path.abspath(bin_dir)
        self.config = None
        self._children = {}  # what this object started: to be reaped when it ends
        if os.path.exists(self._config_path()):
            with open(self._config_path(), encoding="utf-8") as f:
                self.config = json.load(f)

    def _config_path(self):
        return os.path.join(self.folder, "cluster.json")

    def _save(self):
        with open(self._config_path() + ".new", "w", encoding="utf-8") as f:
            json.dump(self.config, f, indent=1)
        os.replace(self._config_path() + ".new", self._config_path())

    def create(self, voters, learners, proxies, base_port, extra=None, tls=False, auth=False):
        """Writes down a new cluster. `extra`: more flags by role, {"voter": ["--threads=1"]}. `tls`:
        clients and peers use certificates, each of a CA that is made for them. `auth`: generates
        a peer secret and root's password; call enable_auth once the cluster is ready."""
        names = [f"{kind}{i}" for kind, count in (("v", voters), ("l", learners), ("p", proxies))
                 for i in range(1, count + 1)]
        if voters < 1:
            raise ClusterError("a cluster needs one voter at least")
        if not 1024 <= base_port <= 65536 - PORT_SPAN:
            raise ClusterError(f"--base-port is 1024 to {65536 - PORT_SPAN}, not {base_port}")
        for name in names:
            Node(name, base_port)
        os.makedirs(self.folder, exist_ok=True)
        for path in (self.peer_secret_path, self.root_password_path) if auth else ():
            with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w", encoding="utf-8") as f:
                f.write(secrets.token_hex(24) + "\n")
        self.config = {"base_port": base_port, "names": names, "extra": extra or {},
                       "tls": tls, "peer_ca": tls, "auth": auth}
        self._save()

    # --- Who there is.

    def require(self):
        if self.config is None:
            raise ClusterError(f"no cluster in {self.folder}; start one with: {LOCAL_COMMAND} up")

    def nodes(self, role=None):
        self.require()
        nodes = [self.make_node(n) for n in self.config["names"]]
        return [n for n in nodes if role in (None, n.role)]

    def make_node(self, name):
        return Node(name, self.config["base_port"])

    def node(self, name):
        for node in self.nodes():
            if node.name == name:
                return node
        raise ClusterError(f"no process '{name}' in this cluster; there are: "
                           + " ".join(self.config["names"]))

    def endpoints(self, role):
        scheme = "https://" if self.authority else ""
        return ",".join(scheme + n.client for n in self.nodes(role))

    @property
    def authority(self):
        """The CA of the client ports; None: there is no TLS."""
        return Authority(os.path.join(self.folder, "tls")) if self.config.get("tls") else None

    @property
    def peer_authority(self):
        """The CA of the peer ports. A cluster that an earlier release created has only one CA."""
        return Authority(os.path.join(self.folder, "tls", "peer")) if self.config.get("peer_ca") else self.authority

    def client_flags(self):
        return self.authority.client_flags() if self.authority else []

    # --- Authentication.

    @property
    def peer_secret_path(self) -> str:
        return os.path.join(self.folder, "peer-secret")

    @property
    def root_password_path(self) -> str:
        return os.path.join(self.folder, "root-password")

    def root_password(self) -> str:
        try:
            with open(self.root_password_path, encoding="utf-8") as f:
                return f.read().strip()
        except OSError as error:
            raise ClusterError(f"cannot read root's password: {error}") from error

    def client_environment(self) -> dict[str, str]:
        """Returns the environment in which coppicectl and etcdctl act as root. Flags would show the password in ps."""
        if not self.config.get("auth"):
            return dict(os.environ)
        environment = {name: value for name, value in os.environ.items() if name not in CREDENTIAL_VARIABLES}
        return dict(environment, ETCDCTL_USER=f"root:{self.root_password()}")

    def coppicectl(self, wait_s: int | None = None) -> Tool:
        """Returns this cluster's coppicectl, with its client certificate and as root."""
        return Tool(os.path.join(self.bin_dir, "coppicectl"), self.client_flags(), wait_s, self.client_environment())

    def enable_auth(self, timeout_s: float = READY_TIMEOUT_S) -> None:
        """Adds the user root and enables authentication, unless an earlier call has done so."""
        if self.config.get("auth_enabled"):
            return
        deadline = time.monotonic() + timeout_s
        for words, text in ((["user", "add", "root", "--interactive=false"], self.root_password()),
                            (["auth", "enable"], "")):
            # These can fail during an election.
            while (error := self._run_as_root(words, text)) and "user name already exists" not in error:
                if time.monotonic() > deadline:
                    raise ClusterError(f"coppicectl {' '.join(words)}: {error}")
                time.sleep(0.2)
        self.config["auth_enabled"] = True
        self._save()

    def _run_as_root(self, words: list[str], text: str) -> str:
        """Runs coppicectl with `text` as its input. Returns its error, or an empty string."""
        tool = self.coppicectl()
        try:
            done = tool.run(self.endpoints("voter"), *words, stdin=text, timeout_s=30)
        except (OSError, subprocess.TimeoutExpired) as error:
            raise ClusterError(f"cannot run {tool.program}: {error}") from error
        return (done.stderr.strip() or f"exit status {done.returncode}") if done.returncode else ""

    # --- Processes.

    def log_path(self, name):
        return os.path.join(self.folder, name + ".log")

    def log_text(self, *names: str) -> str:
        return "".join(Path(self.log_path(name)).read_text(encoding="utf-8", errors="replace") for name in names)

    def _pid_path(self, name):
        return os.path.join(self.folder, name + ".pid")

    def pid(self, name):
        """The pid if the process that we started still runs, else None."""
        try:
            with open(self._pid_path(name), encoding="utf-8") as f:
                pid, started = f.read().split()
        except (OSError, ValueError):
            return None
        return int(pid) if start_time(pid) == started else None

    def require_pid(self, name):
        self.node(name)
        pid = self.pid(name)
        if pid is None:
            raise ClusterError(f"{name} is not running; start it with: {LOCAL_COMMAND} start {name}")
        return pid

    def first_voters(self):
        """Those that the cluster began with, gone or not: from them its ids follow."""
        return [self.make_node(name) for name in self.config.get("first_voters", [])] or self.nodes("voter")

    def command(self, node):
        voters = self.nodes("voter")
        joins = node.role == "voter" and node.name not in [v.name for v in self.first_voters()]
        log = ["--listen-metrics-urls", f"http://{node.metrics}"]
        scheme = "https" if self.authority else "http"
        client = ["--name", node.name, "--listen-client-urls", f"{scheme}://{node.client}",
                  "--advertise-client-urls", f"{scheme}://{node.client}"] + self.tls_flags(node)
        data = ["--data-dir", os.path.join(self.folder, node.name)]
        upstream = ["--upstream", ",".join(f"{scheme}://{v.peer}" for v in voters)]
        peer = f"{scheme}://{node.peer}"
        special = {
            "voter": data + ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                             "--initial-cluster-state", "existing" if joins else "new",
                             "--initial-cluster-token", f"local-{self.config['base_port']}",
                             "--initial-cluster",
                             ",".join(f"{v.name}={scheme}://{v.peer}"
                                      for v in (voters if joins else self.first_voters()))],
            "learner": data + ["--listen-peer-urls", peer, "--advertise-peer-urls", peer] + upstream,
            "proxy": upstream,
        }[node.role]
        binary = os.path.join(self.bin_dir, f"coppice-{node.role}")
        secret = ["--peer-secret-file", self.peer_secret_path] if self.config.get("auth") else []
        return [binary] + client + special + log + secret + self.config["extra"].get(node.role, [])

    def tls_flags(self, node):
        if not self.authority:
            return []
        return [f"--{prefix}{flag}={path}" for prefix, ca in (("", self.authority), ("peer-", self.peer_authority))
                for flag, path in zip(("cert-file", "key-file", "trusted-ca-file"),
                                      (*ca.certify(node.name), ca.path("ca.pem")))
                if ca.mutual or flag != "trusted-ca-file"]

    def launch(self, _node):
        """(words before the command, environment or None for ours); the fault tests have their own."""
        return [], None

    def restore(self, name: str, backup: str) -> None:
        """Creates the data directory of a voter from a backup, with its revisions and history."""
        self.coppicectl()(None, "snapshot", "restore", backup, "--bump-revision=0",
                          "--data-dir", os.path.join(self.folder, name))

    def start(self, name):
        """Starts the process unless it runs; it outlives us. Ready is another matter: wait_ready."""
        node = self.node(name)
        if self.pid(name) is not None:
            return
        command = self.command(node)
        if not os.access(command[0], os.X_OK):
            advice = "" if INSTALLED else "; build it first: cmake --preset release && cmake --build build"
            raise ClusterError(f"no {command[0]}{advice}")
        os.makedirs(os.path.join(self.folder, name), mode=0o700, exist_ok=True)
        before, environment = self.launch(node)
        with open(self.log_path(name), "ab") as log:
            process = subprocess.Popen(before + command, stdin=subprocess.DEVNULL, stdout=log,
                                       stderr=log, start_new_session=True, cwd=self.folder,
                                       env=environment)
        self._children[name] = process
        with open(self._pid_path(name), "w", encoding="utf-8") as f:
            f.write(f"{process.pid} {start_time(process.pid)}\n")

    def signal(self, name, number):
        """After SIGSTOP, waits until the process has stopped. Its other threads can still answer until then."""
        pid = self.require_pid(name)
        os.kill(pid, number)
        if number == signal.SIGSTOP:
            with contextlib.suppress(OSError):  # it has exited
                becomes_true(lambda: is_paused(pid), STOP_TIMEOUT_S, every_s=0.001)

    def _gone(self, name, deadline):
        while self.pid(name) is not None:
            if time.monotonic() > deadline:
                return False
            time.sleep(0.01)
        if name in self._children:
            self._children.pop(name).wait()
        return True

    def stop(self, names):
        """SIGTERM to all; those that are still there 10 s later get SIGKILL and are returned."""
        running = [n for n in names if self.pid(n) is not None]
        for name in running:
            with contextlib.suppress(ClusterError, ProcessLookupError):  # it may be exiting by itself
                self.signal(name, signal.SIGCONT)
                self.signal(name, signal.SIGTERM)
        deadline = time.monotonic() + STOP_TIMEOUT_S
        stubborn = [n for n in running if not self._gone(n, deadline)]
        for name in stubborn:
            self.kill(name)
        return stubborn

    def kill(self, name):
        self.signal(name, signal.SIGKILL)
        self._gone(name, time.monotonic() + STOP_TIMEOUT_S)

    # --- Readiness.

    def not_ready(self, name):
        """Why the process is not ready, or None if it is."""
        if self.pid(name) is None:
            return "it ended"
        code, body = http_get(self.node(name).metrics, "/readyz")
        if code == 200:
            return None
        lines = body.strip().splitlines() or [""]
        why = next((line for line in lines if line.startswith("[-]")), lines[0])
        return f"/readyz says {code}: {why}" if code else f"no answer from /readyz: {why}"

    def wait_ready(self, names, timeout_s=READY_TIMEOUT_S):
        """Returns when all are ready, else raises with who is not, why, and its last log lines."""
        deadline = time.monotonic() + timeout_s
        waiting = list(names)
        while waiting:
            reasons = {n: self.not_ready(n) for n in waiting}
            waiting = [n for n in waiting if reasons[n]]
            ended = any(reasons[n] == "it ended" for n in waiting)
            if waiting and (ended or time.monotonic() > deadline):
                raise ClusterError("\n".join(
                    f"{n} is not ready: {reasons[n]}\n{self.last_lines(n)}" for n in waiting))
            if waiting:
                time.sleep(0.05)

    def last_lines(self, name, count=5):
        try:
            lines = self.log_text(name).splitlines()[-count:]
        except OSError:
            lines = []
        return "\n".join(f"    {name}.log: {line}" for line in lines) or f"    {name}.log is empty"

    def exit_reason(self, name: str) -> str:
        """The last error that a process logged itself. Other threads, and RocksDB's, log until it is gone."""
        other = ('{"level":"info"', '{"level":"warn"', '"msg":"rocksdb: [')
        lines = reversed(self.log_text(name).splitlines())
        return next((line for line in lines if not any(mark in line for mark in other)), "")

    # --- Changes.

    def add(self, kind):
        """The name of a new process of that kind ("v", "l" or "p"), written down but not started."""
        self.require()
        if kind == "v" and "first_voters" not in self.config:
            self.config["first_voters"] = [v.name for v in self.nodes("voter")]
        taken = {int(n[1:]) for n in self.config["names"] + self.config.get("first_voters", [])
                 if n[0] == kind}
        name = kind + str(max(taken, default=0) + 1)
        Node(name, self.config["base_port"])
        self.config["names"].append(name)
        self._save()
        return name

    def forget(self, name):
        """It ended for good: its data goes, and its name is free."""
        self._gone(name, time.monotonic() + STOP_TIMEOUT_S)
        self.config["names"].remove(name)
        self._save()
        shutil.rmtree(os.path.join(self.folder, name), ignore_errors=True)

    def scrape(self, name: str, required: bool = True) -> Scrape:
        return Scrape(self.node(name).metrics, required)

    def leader(self):
        """The name of the voter that leads, as a reachable voter with the highest term says."""
        best = (-1, None)
        voters = self.nodes("voter")
        for node in voters:
            scrape = Scrape(node.metrics, required=False, timeout_s=2)
            if scrape.count("etcd_server_is_leader"):
                best = max(best, (scrape.count("coppice_raft_term"), node.name))
        return best[1] or self._leader_by_status(voters)

    def _leader_by_status(self, voters):
        tool = self.coppicectl(wait_s=1)
        tool = tool if os.access(tool.program, os.X_OK) else dataclasses.replace(tool, program="etcdctl")
        best = (-1, None)
        for node in voters:
            if self.pid(node.name) is None:
                continue
            try:
                done = tool.run(node.client, "endpoint", "status", "-w", "json", timeout_s=4)
                status = json.loads(done.stdout)[0]["Status"]
            except (OSError, ValueError, LookupError, TypeError, subprocess.TimeoutExpired):
                continue
            if status.get("leader") == status["header"]["member_id"]:
                best = max(best, (status.get("raftTerm", 0), node.name))
        return best[1]
