"""Runs commands in the image's file tree as a container engine would, with Linux namespaces alone.

The suite has its own network, mount and process namespaces, so nothing reaches the machine or outlives the suite.
"""

import contextlib
import dataclasses
import itertools
import os
import shlex
import signal
import socket
import struct
import subprocess
import tempfile
import threading
from pathlib import Path

from support.harness import eventually
from support.image import run
from support.network import namespaces

GATEWAY = "10.244.0.1"


def isolate():
    """Restarts the suite in its own namespaces, with a bridge for Hosts and GATEWAY as the name server."""
    assert namespaces.enter("--pid", "--kill-child", "--mount-proc"), "namespaces are not permitted here"
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        del os.environ[name]
    run("ip", "-batch", "-", input=f"""link set lo up
        link add name bridge0 address 02:00:00:00:00:01 type bridge
        address add {GATEWAY}/16 dev bridge0
        link set bridge0 up""")
    with tempfile.NamedTemporaryFile("w") as config:
        print(f"nameserver {GATEWAY}\nsearch cluster.local\noptions ndots:5", file=config, flush=True)
        run("mount", "-n", "--bind", config.name, "/etc/resolv.conf")


def serve_dns(resolve):
    """Answers from now on with the IPv4 addresses in resolve(name), or with NXDOMAIN if there are none."""
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((GATEWAY, 53))

    def serve():
        while True:
            query, client = server.recvfrom(512)
            labels, end = [], 12
            while size := query[end]:
                labels.append(query[end + 1:end + 1 + size].decode().lower())
                end += 1 + size
            addresses = resolve(".".join(labels))
            answers = [b"\xc0\x0c" + struct.pack("!HHIH", 1, 1, 0, 4) + socket.inet_aton(address)
                       for address in addresses if query[end + 1:end + 3] == b"\0\1"]
            head = struct.pack("!2sHHHI", query[:2], 0x8180 if addresses else 0x8183, 1, len(answers), 0)
            server.sendto(head + query[12:end + 5] + b"".join(answers), client)

    threading.Thread(target=serve, daemon=True).start()


class Host:
    """Host is a network namespace with a host name and an address that no earlier Host had."""

    numbers = itertools.count(2)

    def __init__(self, name, search=""):
        number = next(Host.numbers)
        self.name, self.address, self.search = name, f"10.244.{number // 250}.{number % 250 + 1}", search
        self.holder = subprocess.Popen(
            ["unshare", "--net", "--uts", "sh", "-c", 'hostname "$0" && echo && exec sleep infinity', name],
            stdout=subprocess.PIPE)
        with self.holder.stdout as output:
            assert output.readline(), f"no namespace for {name}"
        self.enter = ["nsenter", f"--target={self.holder.pid}", "--net", "--uts"]
        run("ip", "-batch", "-", input=f"""link add name veth{number} type veth peer name eth0 netns {self.holder.pid}
            link set veth{number} master bridge0 up""")
        run(*self.enter, "ip", "-batch", "-", input=f"""link set lo up
            address add {self.address}/16 dev eth0
            link set eth0 up
            route add default via {GATEWAY}""")

    def close(self):
        self.holder.kill()
        self.holder.wait()


@dataclasses.dataclass
class Spec:
    """Spec describes a container. Empty fields take the image's settings."""

    command: list = None
    env: dict = dataclasses.field(default_factory=dict)
    mounts: list = ()  # of (directory, mount point, read-only)
    user: str = ""  # UID:GID
    groups: str = ""
    directory: str = ""
    read_only: bool = True


class Container:
    """Container runs a Spec on a Host, as process 1 and without capabilities. Its output is appended to `log`."""

    def __init__(self, image, host, spec, log):
        self.log = Path(log)
        folder = Path(tempfile.mkdtemp(dir=self.log.parent))
        root = folder / "root"
        for name in ("root", "upper", "work"):
            (folder / name).mkdir()
        (folder / "upper" / "etc").mkdir()
        (folder / "upper" / "etc" / "hosts").write_text(f"127.0.0.1 localhost\n{host.address} {host.name}\n")
        (folder / "upper" / "etc" / "resolv.conf").write_text(
            f"nameserver {GATEWAY}\n" + (f"search {host.search}\noptions ndots:5\n" if host.search else ""))
        mounts = [["mount", "-n", "-t", "overlay", "image", root,
                   "-o", f"lowerdir={image.root},upperdir={folder}/upper,workdir={folder}/work"],
                  ["mount", "-n", "-t", "proc", "proc", root / "proc"]]
        for source, target, read_only in spec.mounts:
            mounts.append(["mount", "-n", "--mkdir", "--bind", "-o", "ro" if read_only else "rw", source,
                           f"{root}{target}"])
        if spec.read_only:
            mounts.append(["mount", "-n", "-o", "remount,bind,ro", root])
        uid, gid = (spec.user or image.config["User"]).split(":")
        env = {**image.env, "HOSTNAME": host.name, **spec.env}
        self.as_user = ["/usr/bin/setpriv", f"--reuid={uid}", f"--regid={gid}", f"--groups={spec.groups or gid}",
                        "--bounding-set=-all", "--no-new-privs", "env", "-i", *(f"{k}={v}" for k, v in env.items())]
        start = ["exec", "unshare", f"--root={root}", f"--wd={spec.directory or image.config['WorkingDir']}",
                 *self.as_user, *(spec.command or image.config["Cmd"])]
        script = "\n".join(shlex.join(map(str, words)) for words in [*mounts, start])
        with self.log.open("ab") as output:
            self.process = subprocess.Popen(
                [*host.enter, "unshare", "--mount", "--pid", "--kill-child", "sh", "-ec", script],
                stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        eventually(lambda: self.status() is not None or self._chrooted())

    def _pid(self):
        """The ID of the container's process 1, or None."""
        with contextlib.suppress(OSError, ValueError):
            return int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())
        return None

    def _chrooted(self):
        with contextlib.suppress(OSError):
            return os.readlink(f"/proc/{self._pid()}/root") != "/"
        return False

    def status(self):
        """The exit status, or None while it runs."""
        return self.process.poll()

    def entry(self):
        """The words that run a further command in the container."""
        return ["nsenter", f"--target={self._pid()}", "--net", "--uts", "--pid", "--mount", "--root", "--wd",
                *self.as_user]

    def stop(self, grace_s):
        """Sends SIGTERM, and SIGKILL after the grace period. Returns the exit status."""
        if pid := self._pid():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)
        with contextlib.suppress(subprocess.TimeoutExpired):
            return self.process.wait(grace_s)
        self.process.kill()
        return self.process.wait()


def print_logs(folder, lines=8):
    for log in sorted(Path(folder).glob("*.log")):
        for line in log.read_text(errors="replace").splitlines()[-lines:]:
            print(f"    {log.stem}: {line[:300]}")
