"""An etcd cluster on loopback, to compare and measure against. From the folder `deploy`:

  python3 -m cluster.etcd build             etcd and etcdutl 3.7 from Go modules (3 minutes); prints etcd's path
  python3 -m cluster.etcd build --release 3.5         the same for 3.5 or 3.6
  python3 -m cluster.etcd up [--voters N] [--dir D]   starts it; prints endpoints and pids
  python3 -m cluster.etcd down [--dir D]    stops it and removes D

The binary is kept in ${XDG_CACHE_HOME:-~/.cache}/coppice. Without Go or its module proxy, Debian's etcd is
taken, and its version says so.
"""

import argparse
import dataclasses
import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import weakref
from pathlib import Path

from .ctl import Tool
from .gateway import http_get
from .metrics import Scrape
from .ports import HOST, free_port, give_back
from .wait import becomes_true

VERSION = "v3.7.1"
RELEASES = {"3.5": "v3.5.37", "3.6": "v3.6.18", "3.7": VERSION}  # those that Coppice can attach to
GO_VERSION = "go1.26.8"
READY_TIMEOUT_S = 60
BENCHMARK_FLAGS = ("--log-level=warn", f"--quota-backend-bytes={8 << 30}")

MAIN_GO = """package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() { etcdmain.Main(os.Args) }
"""
GO_MOD = """module etcdpeer

go 1.26

require go.etcd.io/etcd/server/v3 {version}
require go.etcd.io/etcd/etcdutl/v3 {version}
require go.etcd.io/etcd/etcdctl/v3 {version}

tool go.etcd.io/etcd/etcdutl/v3
tool go.etcd.io/etcd/etcdctl/v3
"""
PACKAGES = {"etcd": ".", "etcdutl": "go.etcd.io/etcd/etcdutl/v3", "etcdctl": "go.etcd.io/etcd/etcdctl/v3"}


class PeerError(Exception):
    """One line: what is wrong and what to do."""


def cache_dir():
    base = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    return os.path.join(base, "coppice")


def path_of(program, version=VERSION):
    return os.path.join(cache_dir(), f"etcd-{version}", program)


def recent_go() -> str | None:
    """Returns a Go that can build etcd. From 1.21 on, Go fetches a newer toolchain by itself; Debian 12 has 1.19."""
    go = shutil.which("go")
    if go is None:
        return None
    version, system, machine = subprocess.check_output([go, "env", "GOVERSION", "GOOS", "GOARCH"],
                                                       text=True).splitlines()
    if not re.match(r"go1\.(1\d|20)\b", version):
        return go
    root = Path(cache_dir(), GO_VERSION)
    if not root.exists():
        root.parent.mkdir(parents=True, exist_ok=True)
        module = f"golang.org/toolchain@v0.0.1-{GO_VERSION}.{system}-{machine}"
        done = subprocess.run([go, "mod", "download", "-json", module], cwd=root.parent, capture_output=True,
                              text=True, check=False)
        if done.returncode != 0:
            print(f"cannot download {module}: {done.stdout}{done.stderr}", file=sys.stderr)
            return None
        with tempfile.TemporaryDirectory(dir=root.parent) as scratch:
            shutil.unpack_archive(json.loads(done.stdout)["Zip"], scratch)
            unpacked = Path(scratch, module)
            # A module can contain neither executables nor other modules.
            for path in (*unpacked.glob("bin/*"), *unpacked.glob("pkg/tool/*/*")):
                path.chmod(0o755)
            for path in list(unpacked.rglob("_go.mod")):
                path.rename(path.with_name("go.mod"))
            unpacked.rename(root)
    return str(root / "bin" / "go")


def build(program="etcd", version=VERSION):
    """The path of that program, built if it is not there yet; None if it cannot be built."""
    binary = path_of(program, version)
    if os.access(binary, os.X_OK):
        return binary
    os.makedirs(os.path.dirname(binary), exist_ok=True)
    with open(os.path.join(cache_dir(), "etcd.lock"), "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # suites run side by side
        return binary if os.access(binary, os.X_OK) else _compile(program, version)


def _compile(program: str, version: str) -> str | None:
    binary, go = path_of(program, version), recent_go()
    folder = os.path.dirname(binary)
    if go is None:
        return None
    for name, text in (("main.go", MAIN_GO), ("go.mod", GO_MOD.format(version=version))):
        with open(os.path.join(folder, name), "w", encoding="utf-8") as f:
            f.write(text)
    print(f"building {program} {version}, some minutes the first time", file=sys.stderr)
    for command in ([go, "mod", "tidy"], [go, "build", "-trimpath", "-o", "new", PACKAGES[program]]):
        done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            print(f"{' '.join(command)}: {done.stderr.strip().splitlines()[-1:]}", file=sys.stderr)
            return None
    os.replace(os.path.join(folder, "new"), binary)
    return binary


def find(binary=None):
    """$COPPICE_ETCD, else etcd VERSION, else Debian's."""
    binary = binary or os.environ.get("COPPICE_ETCD") or build() or shutil.which("etcd")
    if binary is None:
        raise PeerError("no etcd: install Go, or Debian's package etcd-server")
    return binary


def find_etcdutl(binary=None, tool="etcdutl"):
    """The etcdutl, or other tool, beside the etcd in use, else that of VERSION; None if it cannot be built."""
    beside = os.path.join(os.path.dirname(find(binary)), tool)
    return beside if os.access(beside, os.X_OK) else build(tool)


def version_of(binary):
    text = subprocess.run([binary, "--version"], capture_output=True, text=True, check=True).stdout
    return re.search(r"etcd Version: (\S+)", text).group(1)


@dataclasses.dataclass(frozen=True)
class Member:
    """Member builds the commands of one etcd process. `client` and `peer` are URLs, and `metrics` is HOST:PORT."""

    program: str
    name: str
    data_dir: str
    client: str
    peer: str
    metrics: str
    cluster: dict[str, str]  # the advertised peer URL of every member, by name

    def _identity(self) -> list[str]:
        return [f"--name={self.name}", f"--data-dir={self.data_dir}",
                f"--initial-advertise-peer-urls={self.cluster[self.name]}",
                "--initial-cluster=" + ",".join(f"{name}={url}" for name, url in self.cluster.items())]

    def command(self) -> list[str]:
        return [self.program, *self._identity(), f"--listen-peer-urls={self.peer}",
                f"--listen-client-urls={self.client}", f"--advertise-client-urls={self.client}",
                f"--listen-metrics-urls=http://{self.metrics}"]

    def restore(self, backup: str) -> None:
        """Replaces the data directory, using the tool that goes with this etcd's version."""
        tool = "etcdctl" if version_of(self.program).startswith(("3.4.", "3.5.")) else find_etcdutl(self.program)
        if tool is None:
            raise PeerError("no etcdutl: install Go")
        shutil.rmtree(self.data_dir, ignore_errors=True)
        Tool(tool, wait_s=None)(None, "snapshot", "restore", backup, *self._identity(), timeout_s=3600)

    def healthy(self) -> bool:
        return http_get(self.metrics, "/health")[0] == 200


class Etcd:
    """A running cluster. Ends with stop(); what it wrote to `folder` is the caller's."""

    def __init__(self, folder, voters, binary=None, authority=None, relay=None, *, names=None, backup=None,
                 flags=BENCHMARK_FLAGS, threads=0):
        """`authority` (certificates.py): clients and peers have certificates of it. `relay` maps a member's
        peer port to the port that it advertises instead. `backup`: a file that the members are restored from.
        `threads`: each member's GOMAXPROCS, if not the machine's cores."""
        self.binary = find(binary)
        self._environment = {**os.environ, "GOMAXPROCS": str(threads)} if threads else None
        self.version = version_of(self.binary)
        self.folder = os.path.abspath(folder)
        self.authority, self._flags = authority, flags
        ports = [free_port() for _ in range(3 * voters)]
        weakref.finalize(self, give_back, *ports)
        self.clients, peers, metrics = (ports[i * voters:(i + 1) * voters] for i in range(3))
        url = f"{'https' if authority else 'http'}://{HOST}:"
        cluster = {name: f"{url}{relay(port) if relay else port}"
                   for name, port in zip(names or (f"e{i}" for i in range(voters)), peers)}
        self.members = [Member(self.binary, name, os.path.join(self.folder, name), f"{url}{self.clients[i]}",
                               f"{url}{peers[i]}", f"{HOST}:{metrics[i]}", cluster) for i, name in enumerate(cluster)]
        os.makedirs(self.folder, exist_ok=True)
        if backup:
            self.restore(backup)
        self.start_again()
        try:
            self.wait_ready()
        except BaseException:
            self.stop()
            raise

    @property
    def endpoints(self):
        scheme = "https://" if self.authority else ""
        return ",".join(f"{scheme}{HOST}:{port}" for port in self.clients)

    def _tls_flags(self, name):
        if not self.authority:
            return []
        certificate, key = self.authority.certify(name)
        own = [f"cert-file={certificate}", f"key-file={key}"]
        checks = ["client-cert-auth", f"trusted-ca-file={self.authority.path('ca.pem')}"]
        return [f"--{flag}" for flag in (own + checks if self.authority.mutual else own)] + [
            f"--peer-{flag}" for flag in own + checks]

    def _start(self, member):
        with open(member.data_dir + ".log", "wb") as log:
            return subprocess.Popen([*member.command(), *self._flags, *self._tls_flags(member.name)],
                                    stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True,
                                    env=self._environment)

    def wait_ready(self) -> None:
        for member, process in zip(self.members, self._processes):
            if not becomes_true(lambda: process.poll() is not None or member.healthy(),
                                READY_TIMEOUT_S) or process.poll() is not None:
                with open(member.data_dir + ".log", encoding="utf-8", errors="replace") as log:
                    raise PeerError(f"etcd member {member.name} is not ready:\n{log.read()[-2000:]}")

    def leader_pid(self) -> int:
        for pid, member in zip(self.pids, self.members):
            if Scrape(member.metrics).count("etcd_server_is_leader"):
                return pid
        raise PeerError("etcd has no leader")

    def restore(self, backup):
        """After stop(): its data becomes that of the file."""
        for member in self.members:
            member.restore(backup)

    def start_again(self):
        """After stop(). Does not wait until they are ready."""
        self._processes = [self._start(member) for member in self.members]
        self.pids = [p.pid for p in self._processes]

    def end_member(self, index: int, number: int) -> None:
        """Sends one member a signal, and waits until it has exited."""
        self._processes[index].send_signal(number)
        self._processes[index].wait(READY_TIMEOUT_S)

    def start_member(self, index: int) -> None:
        """After end_member(). Does not wait until it is ready."""
        self._processes[index] = self._start(self.members[index])
        self.pids[index] = self._processes[index].pid

    def stop(self):
        for process in self._processes:
            if process.poll() is None:
                process.kill()
        for process in self._processes:
            process.wait()


def up(args):
    cluster = Etcd(args.dir, args.voters)
    with open(os.path.join(args.dir, "pids.json"), "w", encoding="utf-8") as f:
        json.dump(cluster.pids, f)
    print(f"version {cluster.version}\nendpoints {cluster.endpoints}\n"
          f"pids {'+'.join(map(str, cluster.pids))}")


def down(args):
    try:
        with open(os.path.join(args.dir, "pids.json"), encoding="utf-8") as f:
            pids = json.load(f)
    except OSError:
        print(f"nothing to stop in {args.dir}")
        return
    for pid in pids:
        try:
            with open(f"/proc/{pid}/cmdline", encoding="utf-8", errors="replace") as f:
                ours = os.path.abspath(args.dir) in f.read()
        except OSError:
            continue
        if ours:
            os.kill(pid, signal.SIGKILL)
    shutil.rmtree(args.dir)


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("verb", choices=["build", "up", "down"])
    parser.add_argument("--release", choices=RELEASES, help="for build")
    parser.add_argument("--voters", type=int, default=5)
    parser.add_argument("--dir", default="/tmp/coppice-etcd")
    args = parser.parse_args()
    try:
        if args.verb == "build" and args.release:
            paths = [build(program, RELEASES[args.release]) for program in ("etcdutl", "etcd")]
            if None in paths:
                raise PeerError(f"cannot build etcd {args.release}: it needs Go and the Go module proxy")
            print(paths[-1])
        elif args.verb == "build":
            build("etcdutl")
            print(find())
        else:
            {"up": up, "down": down}[args.verb](args)
    except PeerError as error:
        sys.exit(f"etcd.py: {error}")


if __name__ == "__main__":
    main()
