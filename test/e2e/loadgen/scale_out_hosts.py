#!/usr/bin/env python3
"""Runs `read-scale-out --hosts` from an installation, over ssh. Nothing asserts a speed.

The suite runs itself in new network, mount and PID namespaces. Each host is a further network namespace with its own
sshd, which accepts only a key made here. It needs root, and sshd or apt, and skips without them.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import harness

UNSHARE = ["unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc"]
# Installing the package would enable a server on this machine, so it is only unpacked.
UNPACK = 'apt-get download openssh-server libwrap0 && for deb in *.deb; do dpkg -x "$deb" sshd; done'
ROLES = {1: "voter,generator", 2: "voter,learner", 3: "voter,proxy", 4: "generator"}
SETUP = r"""set -e
mount -n -t tmpfs hosts /run
mkdir -m 755 /run/sshd
printf 'root:*:0:0::%s:/bin/sh\nsshd:*:999:999::/run/sshd:/bin/false\n' "$PWD" >passwd
mount -n --bind passwd /etc/passwd
ssh-keygen -q -t ed25519 -N '' -f host_key
ssh-keygen -q -t ed25519 -N '' -f user_key
echo "10.79.0.* $(cat host_key.pub)" >known_hosts
printf '%s\n' "IdentityFile $PWD/user_key" "IdentityAgent none" "UserKnownHostsFile $PWD/known_hosts" \
  "KexAlgorithms curve25519-sha256" >ssh_config
printf '%s\n' "HostKey $PWD/host_key" "AuthorizedKeysFile $PWD/user_key.pub" "StrictModes no" \
  "AuthenticationMethods publickey" "SetEnv PATH=$PWD/usr/bin:/usr/bin:/bin" >sshd_config
export LD_LIBRARY_PATH="$(echo "$PWD"/sshd/usr/lib/*-linux-*)"
ip link set lo up
ip link add lan type bridge
ip address add 10.79.0.100/24 dev lan
ip link set lan up
for n in 1 2 3 4; do
  ip netns add h$n
  ip link add to$n type veth peer name eth0 netns h$n
  ip link set to$n master lan up
  ip -n h$n address add 10.79.0.$n/24 dev eth0
  ip -n h$n link set eth0 up
  ip -n h$n link set lo up
  ip netns exec h$n "$0" -f "$PWD/sshd_config" -E "$PWD/sshd.log" -o "PidFile $PWD/sshd$n.pid"
done
"""
COMMAND = ["usr/bin/coppice-loadgen", "run", "read-scale-out", "--hosts=hosts", "--ssh-config=ssh_config", "--keys=500",
           "--rounds=1", "--seconds=0.3", "--mix-seconds=0.3", "--warmup=0.1", "--settle=0", "--connections=6",
           "--p99-ms=500"]


def install():
    subprocess.run(["cmake", f"-DCMAKE_INSTALL_PREFIX={Path.cwd()}/usr", "-P",
                    Path(harness.ROOT, "cmake/InstallSupport.cmake")], check=True, stdout=subprocess.DEVNULL)
    for name in ("voter", "learner", "proxy", "loadgen"):
        shutil.copy(Path(harness.BIN_DIR, f"coppice-{name}"), "usr/bin")
    os.environ.pop("COPPICE_BIN_DIR", None)
    os.mkdir("data")


def write_hosts(extra="", second=""):
    Path("hosts").write_text("".join(f"{roles} root@10.79.0.{n} data={Path.cwd()}/data {second * (n == 2)}\n"
                                     for n, roles in ROLES.items()) + extra)


def run(*arguments, status=0):
    done = subprocess.run([*COMMAND, *arguments], capture_output=True, text=True, timeout=900, check=False)
    assert done.returncode == status and "Traceback" not in done.stderr, f"{done.returncode}: {done.stderr[-3000:]}"
    assert not os.listdir("data")
    harness.eventually(is_clean)
    return done


def pids_on(host):
    return subprocess.check_output(["ip", "netns", "pids", f"h{host}"], text=True).split()


def command_of(pid):
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return b""


def is_clean():
    """Whether each host runs only its sshd."""
    return not os.listdir("data") and all(len(pids_on(host)) == 1 for host in ROLES)


def samples(name):
    path = Path("results", name, "run.json")
    return json.loads(path.read_text())["samples"] if path.exists() else []


def mistakes_are_named_before_anything_starts():
    for change, status, causes in (
            ({"extra": "lerner 10.79.0.9"}, 2, ["hosts:5: 'lerner' is not a role"]),
            ({"extra": "learner 10.79.0.9\nproxy 10.79.0.100"}, 1, ["10.79.0.9: ssh: ", "10.79.0.100: ssh: "]),
            ({"second": "bin=/absent"}, 1, ["root@10.79.0.2: ", "install this release"]),
            ({"second": "address=10.79.0.3"}, 1, ["root@10.79.0.2: cannot listen; check address="]),
            ({"extra": "learner 10.79.0.4 data=/absent"}, 1, ["data=/absent is not a writable folder"]),
            ({"second": "address=127.0.0.2"}, 1, ["cannot reach root@10.79.0.2"])):
        write_hosts(**change)
        error = run("--name=bad", status=status).stderr
        assert all(cause in error for cause in causes) and not os.path.exists("results/bad"), error
    write_hosts()
    assert run("--check").stdout.count("| root@10.79.0.") == len(ROLES)


def two_generators_measure_every_layout():
    write_hosts()
    others = [name for name in ("haproxy", "etcd") if shutil.which(name, path="/usr/bin:/usr/sbin")]
    os.makedirs("results/all")
    Path("results/all/run.json").write_text("an earlier run")
    run("--name=all", f"--only={','.join(['reads', 'linearizable', *others])}")
    assert [path.read_text() for path in Path("results/all").glob("run-*.json")] == ["an earlier run"]
    assert {sample["part"] for sample in samples("all")} == {"reads", *others}
    for sample in samples("all"):
        assert sample["result"]["run"]["generators"] == 2 and sample["latency"]["delivered"] > 0
        assert sample["result"]["requests_per_s"] > 0.9 * sample["rate"] > 0, sample
    assert Path("results/all/reads.png").read_bytes().startswith(b"\x89PNG")
    assert "| root@10.79.0.2 | voter, learner |" in Path("results/all/README.md").read_text()


def the_rows_for_many_cores_run_beside_a_baseline():
    write_hosts()
    assert "there is no /absent/coppice-voter" in run("--only=cores", "--against=/absent", status=1).stderr
    os.mkdir("old")
    for role in ("voter", "learner", "proxy"):
        wrapper = Path(f"old/coppice-{role}").absolute()
        wrapper.write_text(f'#!/bin/sh\necho >>{wrapper}.starts\nexec {Path.cwd()}/usr/bin/{wrapper.name} "$@"\n')
        wrapper.chmod(0o700)
    run("--name=cores", "--only=txn-rate,proxy-events", "--quick", "--row-seconds=2", "--in-flight=8",
        "--event-rate=50000", f"--against={Path.cwd()}/old")
    assert len(samples("cores")) == 6 and Path("old/coppice-learner.starts").read_text() == "\n" * 3
    for sample in samples("cores"):
        assert sample["rate"] and sample["result"]["threads"]["leader"]["main"], sample


def a_killed_run_leaves_nothing_and_resumes():
    write_hosts()
    arguments = ["--name=killed", "--only=watches"]
    with subprocess.Popen([*COMMAND, *arguments], stderr=subprocess.DEVNULL) as process:
        try:
            harness.eventually(lambda: samples("killed") or process.poll() is not None, 300)
            harness.eventually(lambda: any(b"--await-start" in command_of(pid) for pid in pids_on(4)), 90)
            time.sleep(0.3)  # so that the generators may lose their servers in the middle of a trial
        finally:
            process.kill()
    before = samples("killed")
    harness.eventually(is_clean, 120, 0.5)
    run(*arguments, "--resume")
    assert [sample["learners"] for sample in samples("killed")] == [1, 0]
    assert samples("killed")[0] == before[0] or before[0]["problems"]


def a_server_that_exits_fails_the_run():
    write_hosts()
    with subprocess.Popen([*COMMAND, "--name=lost", "--only=lists"], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE,
                          text=True) as process:
        harness.eventually(lambda: list(Path("data").glob("*/proxy1.log")), 90)
        for pid in pids_on(2):
            if b"coppice-learner" in command_of(pid):
                os.kill(int(pid), signal.SIGKILL)
        error = process.communicate(timeout=300)[1]
    assert process.returncode == 1 and "root@10.79.0.2: learner1 exited" in error, error
    harness.eventually(is_clean)


def run_cases(sshd, outer_mounts, *words):
    assert os.getpid() == 1 and outer_mounts != os.readlink("/proc/self/ns/mnt")
    results = harness.Results()
    install()
    subprocess.run(["sh", "-c", SETUP, sshd], check=True)
    harness.eventually(lambda: len(list(Path().glob("sshd*.pid"))) == len(ROLES))
    for case in (mistakes_are_named_before_anything_starts, two_generators_measure_every_layout,
                 the_rows_for_many_cores_run_beside_a_baseline,
                 a_killed_run_leaves_nothing_and_resumes, a_server_that_exits_fails_the_run):
        if all(word in case.__name__ for word in words):
            results.case(case.__name__.replace("_", " "), case)
    return results.close()


def main():
    if sys.argv[1:2] == ["--inside"]:
        return run_cases(*sys.argv[2:])
    with tempfile.TemporaryDirectory() as folder:
        def succeeds(*command):
            return subprocess.run(command, cwd=folder, capture_output=True, check=False).returncode == 0

        sshd = shutil.which("/usr/sbin/sshd")
        if (shutil.which("ssh") and succeeds(*UNSHARE, "ip", "link", "add", "lan", "type", "bridge")
                and (sshd or succeeds("sh", "-c", UNPACK))):
            return subprocess.call([*UNSHARE, sys.executable, os.path.abspath(__file__), "--inside",
                                    sshd or f"{folder}/sshd/usr/sbin/sshd", os.readlink("/proc/self/ns/mnt"),
                                    *sys.argv[1:]], cwd=folder,
                                   env={**os.environ, "COPPICE_BIN_DIR": os.path.abspath(harness.BIN_DIR)})
    results = harness.Results()
    results.skip("the benchmark over ssh", "needs ssh, sshd, and root for namespaces")
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
