"""Checks the chart's backup script on a full volume, without Kubernetes. helm.py runs it."""

import base64
import hashlib
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import harness
from harness import Skip
from helm_values import CHART
from support.network import namespaces

OWN_MOUNTS = namespaces.unshare("--mount", "--map-root-user")


def run(folder, cluster, *command, keep=2, text="", fails=False):
    env = dict(os.environ, KEEP=str(keep), COPPICECTL_ENDPOINTS=cluster.endpoints("voter"),
               PATH=f"{os.path.abspath(harness.BIN_DIR)}:{os.environ['PATH']}")
    done = subprocess.run(command, cwd=folder, env=env, input=text, capture_output=True, text=True, check=False)
    assert (done.returncode != 0) == fails, done.stdout + done.stderr
    return done.stderr


def back_up(folder, cluster, **options):
    """Returns whether the job warned of lost data, and the backups."""
    time.sleep(1)  # File names have a resolution of one second.
    log = run(folder, cluster, "bash", CHART / "files" / "backup.sh", **options)
    return "may have lost its data" in log, sorted(folder.glob("backup-*.db"))


def a_full_volume_rotates_but_keeps_the_last_good_backup():
    if not namespaces.permitted(OWN_MOUNTS):
        raise Skip("namespaces are not permitted here")
    with tempfile.TemporaryDirectory() as name:
        subprocess.run([*OWN_MOUNTS, sys.executable, __file__, name], check=True)


def fill_a_volume(folder):
    """Mounts a small file system on `folder`, so it needs its own mount namespace."""
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m", "backups", folder], check=True)
    latest = folder / "latest.db"

    def grow(cluster, megabytes):
        for _ in range(megabytes):
            run(folder, cluster, "coppicectl", "put", "a", text=base64.b64encode(os.urandom(750_000)).decode())

    def use_up_the_space():
        subprocess.run(["sh", "-c", "cat /dev/zero >> other"], cwd=folder, capture_output=True, check=False)

    with harness.coppice(1) as cluster:
        grow(cluster, 2)
        for _ in range(4):
            _, before = back_up(folder, cluster, keep=12)
        use_up_the_space()
        _, files = back_up(folder, cluster, keep=12)
        assert before[0] not in files and files[-3:-1] == before[-2:] and latest.samefile(files[-1]), files

    # Neither an unreachable cluster nor an empty one makes room.
    use_up_the_space()
    assert back_up(folder, cluster, keep=12, fails=True)[1] == files
    with harness.coppice(1) as cluster:
        assert back_up(folder, cluster, keep=12, fails=True) == (True, files)

        # A backup that is much larger than the last one gets its room too, but not that of the old cluster's last.
        (folder / "other").unlink()
        grow(cluster, 11)
        _, after = back_up(folder, cluster, keep=12)
        assert after[-2] == files[-1] and len(after) <= len(files) and latest.samefile(after[-1]), after

        # Nor does a later one.
        use_up_the_space()
        assert back_up(folder, cluster, keep=12, fails=True)[1] == after[-2:]
        (folder / "other").unlink()

        # The newest backup is corrupt, and the next cannot fit.
        with after[-1].open("r+b") as file:
            file.seek(5_000_000)
            file.write(b"corrupt")
        grow(cluster, 6)
        assert back_up(folder, cluster, keep=12, fails=True)[1] == [after[-2]]
        assert latest.samefile(after[-2]) and not list(folder.glob("*.part"))


def forget_history(backup):
    """Makes it like a backup of release 0.16, which lacks that row."""
    content = backup.read_bytes()[:-hashlib.sha256().digest_size]
    assert b"lineage" in content
    content = content.replace(b"lineage", b"lineagf")
    backup.write_bytes(content + hashlib.sha256(content).digest())


def upgrade_on_a_volume_for_two(folder):
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=3m", "backups", folder], check=True)
    with harness.coppice(1) as cluster:
        run(folder, cluster, "coppicectl", "put", "a", text="x" * 1_100_000)
        _, (old,) = back_up(folder, cluster, keep=12)
        forget_history(old)
        _, files = back_up(folder, cluster, keep=12)
        assert files[0] == old and len(files) == 2, files
        _, after = back_up(folder, cluster, keep=12)
        assert after[0] == files[1] and len(after) == 2, after


CASES = [a_full_volume_rotates_but_keeps_the_last_good_backup]

if __name__ == "__main__":
    fill_a_volume(Path(sys.argv[1]))
    upgrade_on_a_volume_for_two(Path(sys.argv[1]))
