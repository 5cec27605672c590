"""A minimal Debian 12 without build tools or a checkout, in which the installation tests run commands."""

import contextlib
import fcntl
import os
import re
import shlex
import shutil
import subprocess
import tempfile
from pathlib import Path

from support.harness import ROOT, eventually
from support.install_support import run
from support.network import namespaces

ARCHIVE = Path(ROOT, "build", "minimal-root.tar")
USER = "tester"
DOWNLOADS = "/srv"  # where commands start
# Starts the three tiers with the shipped settings, and needs no Python. $CONFIG is the folder of the settings.
TIERED_CLUSTER = """
[ "$(id -u)" != 0 ]
data=$(mktemp -d)
for role in voter learner proxy; do
  sed "s|/var/lib/coppice|$data|" "$CONFIG/$role.yml" > "$data/$role.yml"
  coppice-$role --config-file "$data/$role.yml" 2> "$data/$role.log" &
done
timeout 60 sh -c "until [ \\$(grep -l 'ready to serve' $data/*.log | wc -l) = 3 ]; do sleep 0.1; done" \\
  || { cat "$data"/*.log; exit 1; }
if grep -i unknown "$data"/*.log; then exit 1; fi
coppicectl --endpoints=127.0.0.1:2579 put colour green
[ "$(coppicectl --endpoints=127.0.0.1:2479 get colour --print-value-only)" = green ]
coppice-loadgen run range --target 127.0.0.1:2579 --preload --keys 10 --operations 100
"""


class NoBoot(Exception):
    """NoBoot says why this machine cannot run systemd in a container."""


def unavailable():
    """Returns why no root can be made here, or None."""
    if os.getuid() != 0:
        return "it needs root"
    if not shutil.which("mmdebstrap"):
        return "mmdebstrap is missing; deploy/setup.sh --all installs it"
    if not namespaces.permitted(namespaces.unshare("--mount", "--net", "--pid", "--fork")):
        return "namespaces are not permitted here"
    return None


def archive():
    """Returns the root's archive, which is downloaded once with this machine's apt settings."""
    ARCHIVE.parent.mkdir(exist_ok=True)
    with open(ARCHIVE.with_suffix(".lock"), "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not ARCHIVE.exists():
            settings = re.findall(r"^Acquire::(?:Check-|https?::Proxy).*", run("apt-config", "dump"), re.M)
            partial = ARCHIVE.with_suffix(".partial.tar")
            run("mmdebstrap", "--variant=apt", "--skip=cleanup/apt/lists", *(f"--aptopt={one}" for one in settings),
                "bookworm", partial, timeout_s=900, env=dict(os.environ, TMPDIR="/var/tmp"))
            partial.rename(ARCHIVE)
    return ARCHIVE


class MinimalRoot:
    """MinimalRoot runs each script in new namespaces, so that none of its processes or mounts outlive it."""

    def __init__(self, path):
        self.path = path
        self.home = path / "home" / USER
        self.init_pid = None  # of systemd, while the root is booted
        path.mkdir(mode=0o755)
        run("tar", "-xf", archive(), "-C", path)
        (path / "dev" / "shm").chmod(0o1777)  # as when a tmpfs is mounted there
        for name in ("etc/hosts", "etc/resolv.conf"):
            shutil.copyfile("/" + name, path / name)
        assert not self.run(f"useradd --create-home {USER}", "type -P cc c++ make cmake git python3 || true")

    def receive(self, file):
        shutil.copyfile(file, self.path / DOWNLOADS.lstrip("/") / file.name).chmod(0o644)

    def run(self, *commands, user="root", network=False, timeout_s=600):
        """Runs shell commands until one fails, and returns their output. Without `network` there is only loopback."""
        if self.init_pid:
            enter = ["nsenter", f"--target={self.init_pid}", "--all", "--root", "--wd"]
        else:
            setup = ("" if network else "ip link set lo up && ") + 'exec chroot "$@"'
            enter = ["unshare", "--mount", "--pid", "--kill-child", f"--mount-proc={self.path}/proc",
                     *([] if network else ["--net"]), "sh", "-c", setup, "sh", self.path]
        return run(*enter, "setpriv", f"--reuid={user}", f"--regid={user}", "--init-groups", "--reset-env",
                   "env", "DEBIAN_FRONTEND=noninteractive", "bash", "-e", "-o", "pipefail", "-c",
                   "\n".join([f"cd {DOWNLOADS}", *commands]), timeout_s=timeout_s)

    def apt_install(self, *packages):
        self.run("apt-get update", "apt-get install --yes --no-install-recommends " + " ".join(packages), network=True)

    @contextlib.contextmanager
    def booted(self):
        """Boots the root's systemd in a container without a network. Meanwhile, commands run in there."""
        if not shutil.which("systemd-nspawn"):
            raise NoBoot("systemd-nspawn is missing; deploy/setup.sh --all installs it")
        with _nspawn_command() as nspawn, tempfile.TemporaryFile("w+") as log, subprocess.Popen(
                [*nspawn, "--boot", f"--directory={self.path}", "--private-network", "--register=no",
                 "--link-journal=no", "--console=pipe", f"--machine=coppice-{os.getpid()}"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log) as container:
            try:
                eventually(lambda: container.poll() is not None or _systemd_below(container.pid), 60)
                if container.poll() is not None:
                    log.seek(0)
                    raise NoBoot(f"systemd-nspawn failed: {log.read().strip()[-300:]}")
                self.init_pid = _systemd_below(container.pid)
                self.run("systemctl is-system-running --wait || true")
                yield
            finally:
                self.init_pid = None
                container.terminate()  # an orderly shutdown


@contextlib.contextmanager
def _nspawn_command():
    """Gives the container a control group of its own. If this machine runs systemd, that does so."""
    if os.path.isdir("/run/systemd/system"):
        yield ["systemd-nspawn"]
        return
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    hybrid = {"name=systemd": "/sys/fs/cgroup/systemd", "": "/sys/fs/cgroup/unified"}
    mounts = hybrid if "name=systemd" in own else {"": "/sys/fs/cgroup"}
    groups = [Path(mount + own[name], f"coppice-nspawn-{os.getpid()}") for name, mount in mounts.items() if name in own]
    try:
        for group in groups:
            try:
                group.mkdir()
            except OSError as error:
                raise NoBoot(f"cannot create a control group: {error}") from error
        join = "".join(f"echo $$ > {shlex.quote(str(group))}/cgroup.procs && " for group in groups)
        yield ["sh", "-c", join + 'exec systemd-nspawn --keep-unit "$@"', "sh"]
    finally:
        for group in groups:
            for folder, _, _ in os.walk(group, topdown=False):
                os.rmdir(folder)


def _systemd_below(parent):
    """Returns the process ID of the container's systemd once it accepts commands, or None."""
    children = subprocess.run(["pgrep", "--parent", str(parent)], capture_output=True, text=True, check=False).stdout
    return next((pid for pid in children.split()
                 if os.path.exists(f"/proc/{pid}/root/run/systemd/private")
                 and not os.path.samefile(f"/proc/{pid}/root", "/")), None)
