"""Finds test-only programs that Debian lacks: on PATH, or installed from conda-forge with micromamba.

Each package gets its own prefix under build/conda, or under COPPICE_CONDA_DIR if that is set.
"""

import fcntl
import os
import shutil
import subprocess
from pathlib import Path

INSTALL_LIMIT_S = 900


def program(package, name):
    """Returns the Path of the program `name` from `package`, or prints why it is unavailable and returns None."""
    if found := shutil.which(name):
        return Path(found)
    return installed(package, name)


def installed(package: str, name: str) -> Path | None:
    """Like program, but ignores PATH, which may have a version that is too old."""
    folder = Path(os.environ.get("COPPICE_CONDA_DIR") or Path(__file__).resolve().parents[2] / "build" / "conda")
    prefix = folder.resolve() / package
    problem = _install(package, prefix)
    if not problem and not os.access(prefix / "bin" / name, os.X_OK):
        problem = f"conda-forge's {package} has no such program"
    if problem:
        print(f"no suitable {name} is on PATH, and {problem}", flush=True)
        return None
    return prefix / "bin" / name


def _install(package, prefix):
    """Installs the package unless it is there. Returns the reason for a failure, or None."""
    complete = prefix / ".complete"
    if complete.exists():
        return None
    micromamba = shutil.which("micromamba")
    if not micromamba:
        return f"micromamba, which would install conda-forge's {package}, is missing"
    prefix.parent.mkdir(parents=True, exist_ok=True)
    # One lock covers all packages, because they share micromamba's download cache.
    with open(prefix.parent / ".lock", "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if complete.exists():
            return None
        shutil.rmtree(prefix, ignore_errors=True)  # left by an interrupted installation
        try:
            done = subprocess.run(
                [micromamba, "create", "--yes", "--quiet", "--root-prefix", prefix.parent / ".mamba",
                 "--prefix", prefix, "--override-channels", "--channel", "conda-forge", package],
                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                timeout=INSTALL_LIMIT_S, check=False)
        except subprocess.TimeoutExpired:
            return f"micromamba did not install {package} within {INSTALL_LIMIT_S} s"
        if done.returncode != 0:
            return f"micromamba could not install {package}: {' '.join(done.stdout.split())[-400:]}"
        complete.touch()
    return None
