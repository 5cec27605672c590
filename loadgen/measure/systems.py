"""What the measuring scripts share: clusters, the load generator, CPU caps, the machine."""

import contextlib
import glob
import json
import os
import platform
import random
import shutil
import socket
import re
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.append(os.path.join(ROOT, "deploy"))

from cluster.certificates import Authority  # pylint: disable=wrong-import-position
from cluster import Cluster, PORT_SPAN, http_get  # pylint: disable=wrong-import-position
from cluster.layout import BIN_DIR, INSTALLED  # pylint: disable=wrong-import-position

BIN = os.environ.get("COPPICE_BIN_DIR", BIN_DIR)
CAP_PERIOD_US = 12500
QUOTA_MIN_US = 1000  # the kernel's


def base_port():
    """A base port whose span seems free, below those that the kernel gives to outgoing connections."""
    bases = list(range(10000, 32000, PORT_SPAN))
    random.shuffle(bases)
    for base in bases:
        if all(is_free(base + offset) for offset in (*range(0, 15), *range(100, 115), *range(400, 406))):
            return base
    raise RuntimeError("no free ports")


def is_free(port):
    with socket.socket() as one:
        one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            one.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


class Coppice:
    """A cluster of ours for one measurement; `with` stops it and removes its data."""

    def __init__(self, voters, learners, proxies, extra=None, tls=False, bin_dir=BIN, make_cluster=Cluster):
        self.folder = tempfile.mkdtemp(prefix="coppice-bench-")
        self.cluster = make_cluster(self.folder, bin_dir)
        self.cluster.create(voters, learners, proxies, base_port(), extra, tls)
        self.stopped = set()  # names
        names = self.cluster.config["names"]
        try:
            for name in names:
                self.cluster.start(name)
            self.cluster.wait_ready(names)
        except BaseException:
            self.__exit__()
            raise

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for name in self.cluster.config["names"]:
            if self.cluster.pid(name) is not None:
                self.cluster.kill(name)
            elif name not in self.stopped:
                print(f"{name} had ended:\n{self.cluster.last_lines(name)}", file=sys.stderr)
        shutil.rmtree(self.folder, ignore_errors=True)

    def add_learner(self, timeout_s=300):
        name = self.cluster.add("l")
        self.cluster.start(name)
        self.cluster.wait_ready([name], timeout_s)
        return name

    def kill_and_start(self):
        """All at once; does not wait until they are ready."""
        names = self.cluster.config["names"]
        for name in names:
            self.cluster.kill(name)
        for name in names:
            self.cluster.start(name)

    def use_learners(self, count):
        """The first `count` learners run from now on and the others do not. Returns once each proxy
        reaches the voters and those learners, and nobody else."""
        names = [n.name for n in self.cluster.nodes("learner")]
        self.stopped = set(names[count:])
        self.cluster.stop(names[count:])
        for name in names[:count]:
            self.cluster.start(name)
        self.cluster.wait_ready(names[:count])
        wanted = len(self.cluster.nodes("voter")) + count
        deadline = time.monotonic() + 20
        for proxy in self.cluster.nodes("proxy"):
            while (found := gauge(proxy, "coppice_proxy_backends")) != wanted:
                if time.monotonic() > deadline:
                    raise RuntimeError(f"{proxy.name} reaches {found} nodes, not {wanted}")
                time.sleep(0.05)

    def running(self, role):
        return [n for n in self.cluster.nodes(role) if n.name not in self.stopped]

    def pids(self, role):
        return [self.cluster.require_pid(n.name) for n in self.running(role)]

    def tiers(self):
        return {role: pids for role in ("voter", "learner", "proxy") if (pids := self.pids(role))}

    def target(self):
        return self.cluster.endpoints("proxy") or self.cluster.endpoints("voter")

    def client_flags(self):
        return self.cluster.client_flags()


def flush(nodes):
    """Has these voters or learners save what they hold. Call it before caps are set: what was written without a cap
    takes most of one for 15 s."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for node in nodes:
        direct.open(f"http://{node.client}/v3/maintenance/defragment", b"{}", timeout=60).close()


def gauge(node, name):
    """The value of a metric without labels; None while there is none."""
    found = re.search(rf"^{name} (\S+)$", http_get(node.metrics, "/metrics")[1], re.M)
    return float(found.group(1)) if found else None


class EtcdPeer:
    """The peer in the same shape."""

    def __init__(self, voters, tls=False, relay=None):
        from cluster import etcd  # pylint: disable=import-outside-toplevel
        self.folder = tempfile.mkdtemp(prefix="coppice-peer-")
        self.authority = Authority(os.path.join(self.folder, "tls")) if tls else None
        try:
            self.etcd = etcd.Etcd(self.folder, voters, authority=self.authority, relay=relay)
        except BaseException:
            shutil.rmtree(self.folder, ignore_errors=True)
            raise
        self.version = self.etcd.version

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.etcd.stop()
        shutil.rmtree(self.folder, ignore_errors=True)

    def kill_and_start(self):
        self.etcd.stop()
        self.etcd.start_again()

    def tiers(self):
        return {"etcd": self.etcd.pids}

    def target(self):
        return self.etcd.endpoints

    def client_flags(self):
        return self.authority.client_flags() if self.authority else []


def run_load(scenario, system, *options, seconds=2.0, warmup=0.5, target=None, preload_s=120):
    """The result of `coppice-loadgen run` against a system, with `machine_idle` (share) added. Its
    `cpu` has a row for each process, by the name of its tier. `target`: other clients' addresses.
    `preload_s`: how long it may prepare."""
    tiers = ",".join(f"{name}={pid}" for name, pids in system.tiers().items() for pid in pids)
    timed = [] if "--operations" in options else ["--duration", f"{seconds}s", "--warmup", f"{warmup}s"]
    with tempfile.NamedTemporaryFile(suffix=".json") as out:
        command = [os.path.join(BIN, "coppice-loadgen"), "run", scenario,
                   "--target", target or system.target(), "--quiet", "--json", out.name,
                   *timed, "--cpu-of", tiers, *system.client_flags(), *map(str, options)]
        if isinstance(system, EtcdPeer):
            command.append("--etcd")
        busy, total = cpu_times()
        done = subprocess.run(command, capture_output=True, text=True, check=False,
                              timeout=seconds + warmup + preload_s)
        busy_after, total_after = cpu_times()
        if done.returncode != 0:
            raise RuntimeError(f"{' '.join(command)}: {done.stderr.strip() or done.stdout[-400:]}")
        result = json.load(out)
    result["machine_idle"] = 1 - (busy_after - busy) / max(total_after - total, 1)
    return result


def cpu_times():
    with open("/proc/stat", encoding="utf-8") as f:
        fields = [int(n) for n in f.readline().split()[1:9]]
    return sum(fields) - fields[3] - fields[4], sum(fields)


def cores_of(result, name):
    return sum(c["cores"] for c in result["cpu"] if c["name"] == name)


def busiest(result, name):
    """Cores of the busiest process of that tier."""
    return max((c["cores"] for c in result["cpu"] if c["name"] == name), default=0)


def server_us(result):
    """CPU per request of all tiers, the client excluded."""
    return sum(c["us_per_request"] for c in result["cpu"] if c["name"] != "loadgen")


def spread(values):
    return {"median": statistics.median(values), "min": min(values), "max": max(values),
            "n": len(values)}


class Caps:
    """CPU caps of single processes by control groups, v1 or v2. `with` removes them."""

    def __init__(self, share):
        self.period = max(CAP_PERIOD_US, int(QUOTA_MIN_US / share))
        self.quota = max(QUOTA_MIN_US, round(self.period * share))
        self.v1 = os.path.isdir("/sys/fs/cgroup/cpu")
        base = "/sys/fs/cgroup/cpu" if self.v1 else "/sys/fs/cgroup"
        self.root = os.path.join(base, f"coppice-{os.getpid()}")
        os.mkdir(self.root)
        if not self.v1:
            for folder in (base, self.root):
                self._write(os.path.join(folder, "cgroup.subtree_control"), "+cpu")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for folder in glob.glob(os.path.join(self.root, "*/")):
            self._remove(folder)
        self._remove(self.root)

    def _remove(self, folder):
        for _ in range(100):  # killed processes leave after a moment
            try:
                os.rmdir(folder)
                return
            except OSError:
                time.sleep(0.02)

    def _write(self, path, text):
        with open(path, "w", encoding="utf-8") as f:
            f.write(text)

    def put(self, pids):
        """Each of the processes into a group of its own, without a cap yet."""
        for folder in glob.glob(os.path.join(self.root, "*/")):
            with contextlib.suppress(OSError):  # one that has processes stays
                os.rmdir(folder)
        for pid in pids:
            folder = os.path.join(self.root, str(pid))
            if not os.path.isdir(folder):
                os.mkdir(folder)
                self._write(os.path.join(folder, "cgroup.procs"), str(pid))

    @contextlib.contextmanager
    def together(self):
        """Meanwhile this process and all that it starts are one group. Priorities count only within one, and Linux
        makes a group of each session otherwise (sched(7), autogroup)."""
        self.put([os.getpid()])
        try:
            yield
        finally:
            self._write(os.path.join(os.path.dirname(self.root), "cgroup.procs"), str(os.getpid()))

    def set(self, on):
        for folder in glob.glob(os.path.join(self.root, "*/")):
            if self.v1:
                self._write(os.path.join(folder, "cpu.cfs_quota_us"), "-1")
                self._write(os.path.join(folder, "cpu.cfs_period_us"), str(self.period))
                if on:
                    self._write(os.path.join(folder, "cpu.cfs_quota_us"), str(self.quota))
            else:
                self._write(os.path.join(folder, "cpu.max"),
                            f"{self.quota if on else 'max'} {self.period}")


def first_line(path, prefix):
    try:
        with open(path, encoding="utf-8") as f:
            for line in f:
                if line.startswith(prefix):
                    return line.split(":", 1)[1].strip()
    except OSError:
        pass
    return "unknown"


def fdatasync_us(folder="/tmp", count=200):
    """The median time to append 2 KiB and sync it."""
    times = []
    with tempfile.NamedTemporaryFile(dir=folder) as f:
        for _ in range(count):
            begin = time.perf_counter()
            os.write(f.fileno(), b"x" * 2048)
            os.fdatasync(f.fileno())
            times.append((time.perf_counter() - begin) * 1e6)
    return statistics.median(times)


def machine():
    return {"cpu": first_line("/proc/cpuinfo", "model name"), "cores": os.cpu_count(),
            "memory": first_line("/proc/meminfo", "MemTotal"), "kernel": platform.release(),
            "fdatasync_2k_us": round(fdatasync_us(), 1)}


def commit():
    if INSTALLED:
        version = subprocess.check_output([os.path.join(BIN, "coppice-voter"), "--version"], text=True)
        return version.strip().partition("+")[2] or "unknown"

    def git(*args):
        return subprocess.run(["git", "-C", ROOT, *args], capture_output=True, text=True,
                              check=False).stdout.strip()
    return git("rev-parse", "HEAD") + (" with changes" if git("status", "--porcelain", "-uno")
                                       else "")


def draw(script, folder):
    """Runs a plotting script of loadgen/ with whichever Python has matplotlib."""
    for python in (sys.executable, "/usr/bin/python3"):
        has = subprocess.run([python, "-c", "import matplotlib"], capture_output=True, check=False)
        if has.returncode == 0:
            subprocess.run([python, os.path.join(ROOT, "loadgen", script), folder], check=True)
            return
    print(f"no plots: install python3-matplotlib, then: python3 {os.path.join(ROOT, 'loadgen', script)} {folder}",
          file=sys.stderr)


def write_results(folder, found, page):
    """A figure's two files: run.json with all that was found, and the page that says what it means."""
    os.makedirs(folder, exist_ok=True)
    with open(os.path.join(folder, "run.json"), "w", encoding="utf-8") as f:
        json.dump(found, f, indent=1)
    with open(os.path.join(folder, "README.md"), "w", encoding="utf-8") as f:
        f.write(page)
