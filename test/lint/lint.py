#!/usr/bin/env python3
"""Runs flake8, mypy and shellcheck on every script that test/lint/lint_exempt.txt does not list.

Tests (*_test.py, and test/ except the runner and the linters) need no type annotations.
The last line is `N passed, N failed`.
"""

import argparse
import os
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TOOLCHAIN = ROOT / "build" / "toolchain"
# Where deploy/setup.sh installed the linters. The python3 on PATH may lack them.
TOOLS = TOOLCHAIN / "bin" if (TOOLCHAIN / ".installed").exists() else Path("/usr/bin")
PYTHON = str(TOOLS / "python3")
IMPORT_FOLDERS = ["deploy", "loadgen", "test"]  # scripts add these to sys.path
TYPED_TEST_FOLDERS = ("test/lint/", "test/runner/")


def exempt_files(root: Path) -> set[str]:
    lines = (root / "test" / "lint" / "lint_exempt.txt").read_text(encoding="utf-8").splitlines()
    return {line for line in lines if line and not line.startswith("#")}


def language(path: Path) -> str:
    """Returns the file's extension, or for a file without one, the extension that its #! line implies."""
    if path.suffix:
        return path.suffix
    with path.open("rb") as file:
        found = re.match(rb"#!.*\b(python3?|bash|sh)\b", file.readline(200))
    if not found:
        return ""
    return ".py" if found[1].startswith(b"python") else ".sh"


def commands(root: Path) -> dict[str, list[str]]:
    """Returns the linter runs that the checkout needs, by name."""
    listed = subprocess.run(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=root,
                            stdout=subprocess.PIPE, text=True, check=True).stdout.split("\0")
    runs: dict[str, list[str]] = {}
    for name in sorted(set(listed) - exempt_files(root)):
        kind = language(root / name) if (root / name).is_file() else ""
        if kind == ".sh":
            runs.setdefault("shellcheck", [str(TOOLS / "shellcheck"), "--format=gcc"]).append(name)
        if kind == ".py":
            runs.setdefault("flake8", [PYTHON, "-m", "flake8", "--isolated", "--max-line-length=120"]).append(name)
        is_test = name.endswith("_test.py") or (name.startswith("test/") and not name.startswith(TYPED_TEST_FOLDERS))
        if kind == ".py" and not is_test:
            # One run for each folder, because mypy refuses two modules with the same name.
            runs.setdefault(f"mypy {Path(name).parent}", [
                PYTHON, "-m", "mypy", "--strict", "--follow-imports=silent", "--ignore-missing-imports",
                "--scripts-are-modules", "--cache-dir=build/mypy"]).append(name)
    return runs


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--root", type=Path, default=ROOT, help="the checkout to examine")
    root = parser.parse_args().root
    runs = commands(root)
    failed = 0
    for name, command in runs.items():
        try:
            code = subprocess.call(command, cwd=root, env={**os.environ, "MYPYPATH": ":".join(IMPORT_FOLDERS)})
        except FileNotFoundError:
            sys.exit(f"lint: {command[0]} is missing; deploy/setup.sh installs it")
        failed += code != 0
        print("FAIL" if code else "ok  ", name, flush=True)
    print(f"{len(runs) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
