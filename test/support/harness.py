"""What the end-to-end tests share: free ports, an etcd to compare with, a Coppice cluster, cases.

A suite is an executable under test/e2e that reports its cases to `Results`; a case is a function
that raises (an assertion will do) when it fails.
"""

import atexit
import contextlib
import os
import shutil
import signal
import sys
import tempfile
import time
import traceback

from cluster import HOST, READY_TIMEOUT_S, Cluster, threads_of  # noqa: F401
from cluster import http_get as _http_get
from cluster.ctl import Tool
from cluster.etcd import Etcd
from cluster.layout import ROOT
from cluster.ports import free_base_port, free_port, give_back  # noqa: F401  (for the suites)
from cluster.wait import WAIT_S, eventually  # noqa: F401

BIN_DIR = os.path.abspath(os.environ.get("COPPICE_BIN_DIR", os.path.join(ROOT, "build", "bin")))  # suites chdir
COPPICECTL, LOADGEN = (os.path.join(BIN_DIR, name) for name in ("coppicectl", "coppice-loadgen"))
etcdctl, coppicectl = Tool("etcdctl", wait_s=20), Tool(COPPICECTL, wait_s=20)
SEED = int(os.environ.get("COPPICE_E2E_SEED", "1"))
ELECTION_ATTEMPTS = 3

# A shell's background job ignores SIGINT, and the programs that tests interrupt would inherit that.
if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)


def server_environment():
    """The environment without the tests' own variables, about which a server would log a warning."""
    return {name: value for name, value in os.environ.items() if not name.startswith("COPPICE_")}


@contextlib.contextmanager
def coppice(voters=1, learners=0, proxies=0, extra=None, timeout_s=READY_TIMEOUT_S, *, started=None, ready=True,
            tls=False, auth=False, backup=None, bin_dir=BIN_DIR):
    """A Cluster, ready; stopped and removed afterwards. On failure its logs' ends are printed.
    `started`: the names of those that are started; all. `backup`: a file that its voters are restored from.
    `ready` also waits for await_discovery()."""
    folder = tempfile.mkdtemp(prefix="coppice-e2e-")
    cluster = Cluster(folder, bin_dir)
    base_port = free_base_port()
    try:
        cluster.create(voters, learners, proxies, base_port, extra, tls, auth)
        for name in cluster.config["names"][:voters] if backup else []:
            cluster.restore(name, backup)
        for name in started or cluster.config["names"]:
            cluster.start(name)
        if ready:
            cluster.wait_ready(started or cluster.config["names"], timeout_s)
            await_discovery(cluster)
        yield cluster
    except BaseException:
        for name in (cluster.config or {"names": []})["names"]:
            print(cluster.last_lines(name, 10))
        raise
    finally:
        if cluster.config:
            cluster.stop(cluster.config["names"])
        give_back(base_port)
        shutil.rmtree(folder, ignore_errors=True)


def await_discovery(cluster: Cluster) -> None:
    """Waits until each I/O thread of each running proxy uses every running voter and learner.

    A proxy is ready with one backend, and hears of a later learner from a node that it knows. If a case stops the
    voters before that, the proxy never finds the learner. With more than 8 learners this wait times out, because
    a proxy then connects to only some of them.
    """
    running = [node for node in cluster.nodes() if cluster.pid(node.name) is not None]
    proxies = [node.name for node in running if node.role == "proxy"]
    for name in proxies:
        # The first I/O thread is the main thread. The others are named io1, io2 and so on.
        threads = 1 + len({each for each in threads_of(cluster.require_pid(name)) if each.startswith("io")})
        links = threads * (len(running) - len(proxies))
        eventually(lambda: cluster.scrape(name).sum("coppice_proxy_backends") == links)


@contextlib.contextmanager
def etcd(name="default", backup=None):
    """A one-node etcd of Debian's on free ports: {"client": "host:port", "peer": ...}. `backup`: a file that it is
    restored from."""
    with tempfile.TemporaryDirectory(prefix="etcd-e2e-") as folder:
        server = Etcd(folder, 1, "etcd", names=[name], backup=backup, flags=())
        try:
            yield {"client": server.endpoints, "peer": server.members[0].peer.removeprefix("http://")}
        finally:
            server.stop()


def http_get(address, path, timeout_s=10):
    """(HTTP code, body), or (0, the error)."""
    return _http_get(address, path, timeout_s)


def leader(cluster):
    """The leader's name, after any election in progress."""
    return eventually(cluster.leader)


def follower(cluster):
    leads = leader(cluster)
    return next(node.name for node in cluster.nodes("voter") if node.name != leads)


def raft_term(cluster):
    """The highest term among the voters that answer."""
    return max(cluster.scrape(node.name, required=False).count("coppice_raft_term") for node in cluster.nodes("voter"))


def note_retry(reason):
    """Reports that a case needs another attempt. The runner lists this line in its summary."""
    print(f"retry {' '.join(reason.split())[:300]}", flush=True)


def with_stable_leader(make_cluster, case, *args):
    """Runs case(cluster, *args), which assumes that no election happens, on a cluster from make_cluster().

    A busy machine can cause an election, and writes in flight then rightly fail. So the case is repeated on a new
    cluster if it failed, the term rose and all voters still run. A case that causes the election fails every attempt.
    """
    for attempt in range(1, ELECTION_ATTEMPTS + 1):
        with make_cluster() as cluster:
            leader(cluster)
            term = raft_term(cluster)
            try:
                return case(cluster, *args)
            except Exception as error:
                crashed = any(cluster.pid(node.name) is None for node in cluster.nodes("voter"))
                if attempt == ELECTION_ATTEMPTS or crashed or raft_term(cluster) <= term:
                    raise
                note_retry(f"an unplanned election: {error}")


class Skip(Exception):
    """A case raises this, with the reason, if it cannot run on this machine."""


class Results:
    """Counts cases and prints a line for each."""

    def __init__(self):
        self.passed = self.failed = self.skipped = 0
        # Servers have their own sessions, so they outlive a suite that is stopped without unwinding.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped by SIGTERM"))

    def case(self, name, function, *args):
        begun = time.monotonic()
        try:
            function(*args)
        except Skip as reason:
            self.skip(name, reason)
            return False
        except Exception as error:  # a case may fail in any way; the others still run
            self.failed += 1
            print(f"FAIL {name}: {error}", flush=True)
            if not isinstance(error, AssertionError) or not str(error):
                traceback.print_exc(file=sys.stdout)
            return False
        self.passed += 1
        print(f"ok   {name} ({time.monotonic() - begun:.1f} s)", flush=True)
        return True

    def each(self, cases, *args, through=None):
        """Runs case(*args), or through(case, *args), for each function, whose name becomes the case's name."""
        for case in cases:
            self.case(case.__name__.replace("_", " "), *([through] if through else []), case, *args)

    def skip(self, name, reason):
        """Reports cases that cannot run on this machine. The runner lists this line in its summary."""
        self.skipped += 1
        print(f"skip {name}: {' '.join(str(reason).split())}", flush=True)

    def close(self):
        """The closing line; returns the exit code."""
        print(f"{self.passed} passed, {self.failed} failed", flush=True)
        return 1 if self.failed or not (self.passed or self.skipped) else 0


def skip_suite(reason):
    """Reports that no case can run, and returns the exit code."""
    results = Results()
    results.skip("all cases", reason)
    return results.close()


def finish(code):
    """Exits a suite that uses grpcio, whose daemon threads can crash the interpreter while it is being torn down."""
    atexit._run_exitfuncs()  # among others, these remove temporary directories
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)
