#!/usr/bin/env python3
"""The peer to measure against: an etcd cluster on loopback, its data on disk.

  loadgen/peers/etcd.py build             etcd and etcdutl 3.7 from their Go modules (3 minutes cold); prints etcd's path
  loadgen/peers/etcd.py up [--voters N] [--dir D]   starts it; prints endpoints and pids
  loadgen/peers/etcd.py down [--dir D]    stops it and removes D

The binary is kept in ${XDG_CACHE_HOME:-~/.cache}/coppice. Without a Go new enough, Debian's etcd is
taken, and its version says so.
"""

import argparse
import contextlib
import json
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
import urllib.request

VERSION = "v3.7.1"
HOST = "127.0.0.1"
READY_TIMEOUT_S = 60

MAIN_GO = """package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() { etcdmain.Main(os.Args) }
"""
GO_MOD = f"""module etcdpeer

go 1.26

require go.etcd.io/etcd/server/v3 {VERSION}
require go.etcd.io/etcd/etcdutl/v3 {VERSION}
require go.etcd.io/etcd/etcdctl/v3 {VERSION}

tool go.etcd.io/etcd/etcdutl/v3
tool go.etcd.io/etcd/etcdctl/v3
"""
PACKAGES = {"etcd": ".", "etcdutl": "go.etcd.io/etcd/etcdutl/v3", "etcdctl": "go.etcd.io/etcd/etcdctl/v3"}


class PeerError(Exception):
    """One line: what is wrong and what to do."""


def cache_dir():
    base = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    return os.path.join(base, "coppice")


def path_of(program):
    return os.path.join(cache_dir(), f"etcd-{VERSION}", program)


def build(program="etcd"):
    """The path of that program of VERSION, built if it is not there yet; None if it cannot be built."""
    binary = path_of(program)
    folder = os.path.dirname(binary)
    if os.access(binary, os.X_OK):
        return binary
    go = shutil.which("go")
    if go is None:
        return None
    os.makedirs(folder, exist_ok=True)
    for name, text in (("main.go", MAIN_GO), ("go.mod", GO_MOD)):
        with open(os.path.join(folder, name), "w", encoding="utf-8") as f:
            f.write(text)
    print(f"building {program} {VERSION}, some minutes the first time", file=sys.stderr)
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
        raise PeerError("no etcd: install Go 1.26, or Debian's package etcd-server")
    return binary


def find_etcdutl():
    """The etcdutl beside the etcd in use, else that of VERSION; None if it cannot be built."""
    beside = os.path.join(os.path.dirname(find()), "etcdutl")
    return beside if os.access(beside, os.X_OK) else build("etcdutl")


def version_of(binary):
    text = subprocess.run([binary, "--version"], capture_output=True, text=True, check=True).stdout
    return re.search(r"etcd Version: (\S+)", text).group(1)


def free_ports(count):
    """Ports that are free now, below the range from which the kernel gives one to any connection
    that is made before etcd listens."""
    ports = []
    for port in random.sample(range(32000, 32768), 768):
        with contextlib.suppress(OSError), socket.socket() as one:
            one.bind((HOST, port))
            ports.append(port)
        if len(ports) == count:
            return ports
    raise PeerError(f"no {count} free ports between 32000 and 32767")


class Etcd:
    """A running cluster. Ends with stop(); what it wrote to `folder` is the caller's."""

    def __init__(self, folder, voters, binary=None, authority=None, relay=None):
        """`authority` (deploy/certificates.py): clients and peers have certificates of it. `relay` maps a member's
        peer port to the port that it advertises instead."""
        self.binary = find(binary)
        self.version = version_of(self.binary)
        self.folder = os.path.abspath(folder)
        self.authority = authority
        ports = free_ports(3 * voters)
        self.clients, self._peers, self._metrics = (ports[i * voters:(i + 1) * voters] for i in range(3))
        self._advertised = list(map(relay, self._peers)) if relay else self._peers
        os.makedirs(self.folder, exist_ok=True)
        self._processes = [self._start(i) for i in range(voters)]
        self.pids = [p.pid for p in self._processes]
        try:
            self._wait_ready()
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
        return [f"--{peer}{flag}" for peer in ("", "peer-")
                for flag in (f"cert-file={certificate}", f"key-file={key}", "client-cert-auth",
                             f"trusted-ca-file={self.authority.path('ca.pem')}")]

    def _start(self, i):
        scheme = "https" if self.authority else "http"
        client = f"{scheme}://{HOST}:{self.clients[i]}"
        peer = f"{scheme}://{HOST}:{self._peers[i]}"
        members = ",".join(f"e{j}={scheme}://{HOST}:{port}" for j, port in enumerate(self._advertised))
        with open(os.path.join(self.folder, f"e{i}.log"), "wb") as log:
            return subprocess.Popen(
                [self.binary, "--name", f"e{i}", "--data-dir", os.path.join(self.folder, f"e{i}"),
                 "--listen-client-urls", client, "--advertise-client-urls", client,
                 "--listen-peer-urls", peer,
                 "--initial-advertise-peer-urls", f"{scheme}://{HOST}:{self._advertised[i]}",
                 "--initial-cluster", members, "--log-level", "warn",
                 "--listen-metrics-urls", f"http://{HOST}:{self._metrics[i]}",
                 "--quota-backend-bytes", str(8 << 30)] + self._tls_flags(f"e{i}"),
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def _healthy(self, port):
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
                    f"http://{HOST}:{port}/health", timeout=1) as reply:
                return json.load(reply).get("health") == "true"
        except (OSError, ValueError):
            return False

    def _wait_ready(self):
        deadline = time.monotonic() + READY_TIMEOUT_S
        while not all(self._healthy(port) for port in self._metrics):
            if time.monotonic() > deadline:
                raise PeerError(f"etcd is not ready after {READY_TIMEOUT_S} s; see {self.folder}")
            time.sleep(0.1)

    def leader_pid(self) -> int:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        for pid, port in zip(self.pids, self._metrics):
            with direct.open(f"http://{HOST}:{port}/metrics", timeout=10) as reply:
                if b"\netcd_server_is_leader 1\n" in reply.read():
                    return pid
        raise PeerError("etcd has no leader")

    def restore(self, backup):
        """After stop(), of one voter without TLS: its data becomes that of the file."""
        tool, data = find_etcdutl(), os.path.join(self.folder, "e0")
        if tool is None:
            raise PeerError("no etcdutl: install Go 1.26")
        shutil.rmtree(data)
        peer = f"http://{HOST}:{self._advertised[0]}"
        subprocess.run([tool, "snapshot", "restore", backup, "--name=e0", f"--data-dir={data}",
                        f"--initial-cluster=e0={peer}", f"--initial-advertise-peer-urls={peer}"],
                       capture_output=True, check=True)

    def start_again(self):
        """After stop(). Does not wait until they are ready."""
        self._processes = [self._start(i) for i in range(len(self._processes))]
        self.pids = [p.pid for p in self._processes]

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
    parser.add_argument("--voters", type=int, default=5)
    parser.add_argument("--dir", default="/tmp/coppice-etcd")
    args = parser.parse_args()
    try:
        if args.verb == "build":
            build("etcdutl")
            print(find())
        else:
            {"up": up, "down": down}[args.verb](args)
    except PeerError as error:
        sys.exit(f"etcd.py: {error}")


if __name__ == "__main__":
    main()
