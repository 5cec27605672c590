#!/usr/bin/env python3
"""Runs flake8, mypy and shellcheck on every script that test/lint/lint_exempt.txt does not list.
With --ci it also runs gofmt, go vet and ESLint. go vet checks whole packages, and downloads their modules.
If a module needs a newer Go than the one on PATH, it downloads that too.

Tests (*_test.py, and test/ except the runner and the linters) need no type annotations.
The last line is `N passed, N failed`.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "deploy"))

from cluster.etcd import recent_go  # noqa: E402

ROOT = Path(__file__).resolve().parents[2]
TOOLCHAIN = ROOT / "build" / "toolchain"
# Where deploy/setup.sh installed the linters. The python3 on PATH may lack them.
TOOLS = TOOLCHAIN / "bin" if (TOOLCHAIN / ".installed").exists() else Path("/usr/bin")
PYTHON = str(TOOLS / "python3")
IMPORT_FOLDERS = ["deploy", "loadgen", "test"]  # scripts add these to sys.path
TYPED_TEST_FOLDERS = ("test/lint/", "test/runner/")
ESLINT = ["/usr/bin/eslint", "--no-eslintrc", "--format=unix", f"--config={ROOT}/test/lint/eslint.json"]
# gofmt exits with 0 when it lists files.
GOFMT = ["sh", "-c", 'files=$(gofmt -l "$@") && [ -z "$files" ] || ! printf "%s: run gofmt -w\\n" $files', "gofmt"]
ENVIRONMENT = {
    "MYPYPATH": ":".join(IMPORT_FOLDERS),
    "NODE_PATH": "/usr/share/nodejs",  # only Debian's own Node.js looks there by default
    "CGO_ENABLED": "0",  # as the tests build, so that they share Go's cache
}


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


def go_version(text: str) -> tuple[int, ...]:
    """Returns the version in a go.mod or in the output of `go version`."""
    found = re.search(r"\bgo ?(\d+)\.(\d+)", text)
    return tuple(map(int, found.groups())) if found else ()


def go_for(module: Path) -> str:
    """Returns the Go on PATH if it suits the module. If no newer one can be had, go vet fails and names the version."""
    wanted = go_version((module / "go.mod").read_text(encoding="utf-8"))
    suits = go_version(subprocess.check_output(["go", "version"], text=True)) >= wanted
    return "go" if suits else recent_go() or "go"


def vet_commands(root: Path, sources: list[str], scratch: Path) -> dict[str, list[str]]:
    """Returns a run of go vet for each package of these sources."""
    runs: dict[str, list[str]] = {}
    for package in sorted({Path(name).parent for name in sources}):
        module = next((root / up for up in (package, *package.parents) if (root / up / "go.mod").exists()), None)
        command = ["env", f"--chdir={package}", go_for(module) if module else "go", "vet"]
        if module is None:
            command += sorted(path.name for path in (root / package).glob("*.go"))
        elif not (module / "go.sum").exists():
            # Go must complete the requirements, and does so in a copy.
            copy = shutil.copy(module / "go.mod", scratch / f"{len(runs)}.mod")
            command += ["-mod=mod", f"-modfile={copy}"]
        runs[f"go vet {package}"] = command
    return runs


def commands(root: Path, ci: bool, scratch: Path) -> dict[str, list[str]]:
    """Returns the linter runs that the checkout needs, by name."""
    listed = subprocess.run(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=root,
                            stdout=subprocess.PIPE, text=True, check=True).stdout.split("\0")
    runs: dict[str, list[str]] = {}
    go_sources = []
    for name in sorted(set(listed) - exempt_files(root)):
        kind = language(root / name) if (root / name).is_file() else ""
        if ci and kind == ".go":
            go_sources.append(name)
        if ci and kind in (".js", ".mjs"):
            runs.setdefault("eslint", list(ESLINT)).append(name)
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
    if go_sources:
        runs |= {"gofmt": GOFMT + go_sources, **vet_commands(root, go_sources, scratch)}
    return runs


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--root", type=Path, default=ROOT, help="the checkout to examine")
    parser.add_argument("--ci", action="store_true", help="also check Go and JavaScript")
    args = parser.parse_args()
    failed = 0
    try:
        with tempfile.TemporaryDirectory() as scratch:
            runs = commands(args.root, args.ci, Path(scratch))
            for name, command in runs.items():
                code = subprocess.call(command, cwd=args.root, env={**os.environ, **ENVIRONMENT})
                failed += code != 0
                print("FAIL" if code else "ok  ", name, flush=True)
    except FileNotFoundError as error:
        sys.exit(f"lint: {error.filename} is missing; deploy/setup.sh{' --ci' if args.ci else ''} installs it")
    print(f"{len(runs) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
