"""Finds the end-to-end suites and runs several at a time."""

import concurrent.futures
import contextlib
import itertools
import os
import tempfile
from collections.abc import Sequence
from pathlib import Path

from idle import COMPILERS
from step import ROOT, Step

FOLDER = ROOT / "test" / "e2e"
SUITE_LIMIT_S = 1500
PARALLEL_MAX = 4
# CI leaves these to the step `e2e-long`: they keep both cores busy with a load, large values or process starts.
# Suites about keeping data and members do not belong here.
HEAVY = [["chaos.py"], ["ctl.py"], ["ctl_auth.py"], ["watch_scale.py", "stalled"], ["large.py"], ["nginx.py"],
         ["leases.py", "long"], ["offline_backup.py", "long"], ["snapshot_joins.py", "long"],
         ["bursts.py"], ["auth_jwt.py"], ["huge_revision.py"], ["proxy_links.py", "long"], ["list_storms.py", "long"],
         ["undo.py", "long"], ["undo_space.py", "long"], ["put_storms.py", "long"], ["histories.py", "long"],
         ["cluster_choice.py", "long"], ["kept_stores.py", "long"], ["peer_urls.py", "long"],
         ["snapshot_transfer.py", "long"], ["slow_voters.py", "long"], ["slow_nodes.py", "long"],
         ["archive_health.py", "long"], ["extract_replace.py", "long"], ["watch_memory.py", "long"],
         ["caches.py", "long"]]
# CI leaves these to the step `consumers`: they need PostgreSQL, or download and compile client libraries.
CONSUMERS = [["clients.py", "python", "etcdctl", "go", "old_go", "java", "rust"],
             ["client_packages.py", "install"], ["fleet_clients.py"], ["lock_turns.py"], ["patroni.py"],
             ["watch_ends.py", "go", "long"], ["fast_reads.py", "install"]]
# CI leaves these to the step `deployment`: they are slow, or need packaging tools, Kubernetes, Prometheus or a browser.
DEPLOYMENT: list[list[str]] = [
    ["helm.py"],
    ["kube_store.py"], ["kube_manual.py"], ["nginx.py", "long"], ["archive.py", "long"],
    ["haproxy.py"], ["memory_limit.py"], ["mass_delete.py"], ["space_long.py"], ["file_systems.py"],
    ["memory_resize.py"], ["tracing_otlp.py"],
    ["monitoring.py"],
    ["status_browser.py"], ["capacity.py"],
    ["ctl_etcdctl.py"],
    ["benchmark_scripts.py"], ["scale_out_dilation.py", "long"], ["scale_out_hosts.py"],
]
# CI skips their cases for etcd 3.7 unless it is already built, so `deployment` repeats them.
WITH_NEWEST_ETCD = [["backup.py"]]
CONTAINERS = [["containers.py"], ["packages.py"]]  # the step `containers`
AUTOSCALING = [["autoscaling.py"]]  # it measures CPU, so that step runs it alone
CONDA_FORGE = "conda_forge.py"  # it builds everything again, so it is a step of its own
FROM_SOURCE = "from_source.py"  # likewise
ARM64 = "arm64.py"  # it needs the cross build of the step `arm64`
# CI attaches to etcd 3.5. The step `attach` builds these releases of etcd, and attaches to them.
ATTACH = [["attach.py", release] for release in ("3.5", "3.6", "3.7")]
# CI runs a part of these, and another step the whole.
CI_ARGUMENTS = {"clients.py": ["python"], "chaos.py": ["kill-points", "partition", "io-errors", "hostile-http2"],
                "attach.py": ["3.5"]}
# These start first, so that the step does not end with one long suite running alone.
LONGEST = {"attach.py", "auth_table.py", "chaos.py", "conformance.py", "docs.py", "old_data.py"}
# Chaos expects elections and should see real syncs. Consumers run programs from their folders, as do CONTAINERS.
# Files on a tmpfs would count against memory_resize.py's limits.
ON_DISK = {"chaos.py", "client_packages.py", "clients.py", "containers.py", "fast_reads.py", "fleet_clients.py",
           "lock_turns.py", "memory_resize.py", "packages.py", "patroni.py", "scale_out_hosts.py", "watch_ends.py"}
# These mostly wait, so CI gives them a lane of their own.
WAITING = [["../soak/soak.py", "--minutes", "3", "--keys", "20000", "--seed", "1"], ["../soak/self_test.py"],
           ["rejoin.py"], ["degraded.py"]]
# These of CI's suites judge delays, so idle-time compilation pauses for them. It never runs beside those of --extra.
TIMED = {"chaos.py", "degraded.py", "lock_command.py", "own_writes.py", "read_leases_faults.py", "slow_requests.py",
         "slow_voters.py"}
SOAK_LONG = [["../soak/soak.py", "--minutes", "9", "--keys", "200000", "--no-huge-pages"]]
SATURATION = [["saturation.py", "long"]]  # it needs idle CPUs, so the step `deployment` runs it alone
TMPFS = "/dev/shm"
TMPFS_FREE_BYTES_MIN = 8 << 30


def programs(folder: Path = FOLDER) -> list[Path]:
    """Returns the suites in all subfolders. Every executable is a suite, and its file name is the suite's name."""
    return [path for path in folder.rglob("*") if path.is_file() and os.access(path, os.X_OK)]


def find(name: str, folder: Path = FOLDER) -> Path:
    """Returns the suite with that name. Any other name is a path that is relative to `folder`."""
    return next((path for path in programs(folder) if path.name == name), folder / name)


def for_ci(folder: Path = FOLDER) -> list[list[str]]:
    """Returns the name and arguments of each suite that CI runs beside WAITING."""
    elsewhere = HEAVY + CONSUMERS + DEPLOYMENT + CONTAINERS + AUTOSCALING + WAITING
    elsewhere += [[CONDA_FORGE], [FROM_SOURCE], [ARM64]]
    names = [path.name for path in programs(folder) if path.name in CI_ARGUMENTS or [path.name] not in elsewhere]
    return [[name, *CI_ARGUMENTS.get(name, [])] for name in sorted(names, key=lambda n: (n not in LONGEST, n))]


def scratch_parent(suite: str) -> str | None:
    """Returns where a suite keeps its data, or None for the usual temporary folder.

    On a disk, a leader's fsync can wait behind a linker or another suite for long enough to cause an election.
    """
    if suite in ON_DISK or "TMPDIR" in os.environ or not os.access(TMPFS, os.W_OK):
        return None
    space = os.statvfs(TMPFS)
    return TMPFS if space.f_bavail * space.f_frsize >= TMPFS_FREE_BYTES_MIN else None


def run(step: Step, suites: Sequence[Sequence[str]], folder: Path = FOLDER,
        beside: Sequence[Sequence[str]] = ()) -> None:
    """Runs `suites` several at a time, and meanwhile those in `beside` one after another."""
    def run_one(suite: Sequence[str]) -> None:
        name, *arguments = suite
        with tempfile.TemporaryDirectory(prefix="e2e-", dir=scratch_parent(name), ignore_cleanup_errors=True) as data:
            os.chmod(data, 0o755)  # some servers run as another user
            with COMPILERS.paused() if name in TIMED else contextlib.nullcontext():
                step.suite(find(name, folder), *arguments, env={"TMPDIR": data}, limit_s=SUITE_LIMIT_S)

    with concurrent.futures.ThreadPoolExecutor(min(step.options.jobs, PARALLEL_MAX)) as pool, \
            concurrent.futures.ThreadPoolExecutor(1) as lane:
        try:
            list(itertools.chain(lane.map(run_one, beside), pool.map(run_one, suites)))
        except BaseException:
            step.cancel()
            raise
