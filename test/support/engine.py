"""Runs Podman behind the command `docker`, in namespaces and cgroups of the suite's own.

The namespaces have no route out, and all containers, mounts and firewall rules end with them. With cgroup v2,
TEST_CGROUP may name the parent group, which must pass on the memory controller.
"""

import contextlib
import os
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

from support.harness import Skip, eventually
from support.image import run

INSIDE = "COPPICE_ENGINE_FOLDER"
CGROUPS = Path("/sys/fs/cgroup")
V1_CONTROLLERS = ("memory", "devices", "freezer", "pids")
SOCKET = "/run/podman.sock"
PROGRAMS = ("podman", "runc", "iptables", "/usr/lib/podman/netavark", "/usr/lib/podman/aardvark-dns")
SETTINGS = """[containers]
default_ulimits = ["nofile={files}:{files}", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
pull_policy = "never"
[network]
network_backend = "netavark"
network_config_dir = "/run/networks"
"""
DOCKER = """#!/bin/sh
[ "$1" = compose ] || exec podman "$@"
shift
exec "{compose}" "$@"
"""


def _parent_groups():
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in own:
        return [CGROUPS / name / own[name].lstrip("/") for name in V1_CONTROLLERS]
    parent = Path(os.environ.get("TEST_CGROUP") or CGROUPS / own[""].lstrip("/"))
    if "memory" not in (parent / "cgroup.subtree_control").read_text():
        raise Skip(f"{parent} does not pass on the memory controller; set TEST_CGROUP")
    return [parent]


def _removed(group):
    with contextlib.suppress(OSError):  # its processes are still exiting
        for folder, _, _ in os.walk(group, topdown=False):
            os.rmdir(folder)
    return not group.exists()


def run_isolated():
    """Runs this suite again in new namespaces, with INSIDE set, and returns its exit status. Raises Skip."""
    if missing := [name for name in PROGRAMS if not shutil.which(name)]:
        raise Skip(f"{', '.join(missing)} missing; run deploy/setup.sh --all")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped by SIGTERM"))
    with tempfile.TemporaryDirectory(prefix="engine-") as folder, contextlib.ExitStack() as undo:
        groups = [parent / f"coppice-engine-{os.getpid()}" for parent in _parent_groups()]
        for group in groups:
            try:
                group.mkdir()
            except OSError as error:
                raise Skip(f"cannot create a control group: {error}") from error
            undo.callback(eventually, lambda group=group: _removed(group))

        def join():
            for group in groups:
                (group / "cgroup.procs").write_text("0")
        # The first shell moves to a leaf, because a v2 group with processes cannot pass on controllers. The second
        # stays process 1, to reap the engine's orphans.
        leave = 'mkdir "$0" && echo 0 > "$0/cgroup.procs" && exec "$@"'
        return subprocess.call(["unshare", "--cgroup", "sh", "-c", leave, groups[0] / "suite",
                                "unshare", "--net", "--mount", "--pid", "--ipc", "--uts", "--kill-child",
                                "--mount-proc", "sh", "-c", '"$@"; exit', "sh", sys.executable, *sys.argv],
                               env={**os.environ, INSIDE: folder}, preexec_fn=join)


def _mount_cgroups():
    """Replaces the machine's hierarchies with those of the cgroup namespace."""
    v1 = (CGROUPS / "memory").is_dir()
    run("umount", "-n", "--recursive", CGROUPS)
    run("mount", "-n", "-t", "sysfs", "sysfs", "/sys")
    run("mount", "-n", "-t", "tmpfs" if v1 else "cgroup2", "cgroup", CGROUPS)
    if v1:
        for name in V1_CONTROLLERS:
            run("mount", "-n", "--mkdir", "-t", "cgroup", "-o", name, "cgroup", CGROUPS / name)


def _check_health(env, done):
    """Podman leaves the schedule of health checks to systemd, which does not run here."""
    while not done.wait(2):
        if len(list(Path("/run/runc").glob("*"))) > 1:  # only Compose's containers have checks
            subprocess.run("podman ps --quiet --filter health=starting | xargs -r -n 1 podman healthcheck run",
                           shell=True, env=env, capture_output=True, check=False)


@contextlib.contextmanager
def running(compose):
    """Starts the engine inside the namespaces. Yields the environment in which `docker` uses it and no other."""
    assert os.getppid() == 1, "not in the suite's namespaces"
    folder = Path(os.environ[INSIDE])
    run("ip", "link", "set", "lo", "up")
    # The overlay driver cannot keep its layers on another overlay, as in a container.
    run("mount", "-n", "-t", "tmpfs", "tmpfs", folder)
    (folder / "resolv.conf").write_text("nameserver 127.0.0.1\n")
    run("mount", "-n", "--bind", folder / "resolv.conf", "/etc/resolv.conf")
    for path in ("/run", "/dev/shm", "/var/lib/containers"):
        run("mount", "-n", "--mkdir", "-t", "tmpfs", "tmpfs", path)
    _mount_cgroups()
    (folder / "containers.conf").write_text(SETTINGS.format(files=resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    (folder / "storage.conf").write_text(
        f'[storage]\ndriver = "overlay"\nrunroot = "/run/storage"\ngraphroot = "{folder}/storage"\n')
    (folder / "docker").write_text(DOCKER.format(compose=compose))
    (folder / "docker").chmod(0o755)
    env = {"PATH": f"{folder}:{os.environ['PATH']}", "HOME": str(folder), "DOCKER_HOST": f"unix://{SOCKET}",
           "CONTAINERS_CONF": f"{folder}/containers.conf", "CONTAINERS_STORAGE_CONF": f"{folder}/storage.conf"}
    done = threading.Event()
    command = ["podman", "--log-level=fatal", "system", "service", "--time=0", env["DOCKER_HOST"]]
    with subprocess.Popen(command, env=env) as service:
        try:
            eventually(Path(SOCKET).exists)
            threading.Thread(target=_check_health, args=(env, done), daemon=True).start()
            yield env
        finally:
            done.set()
            service.kill()
