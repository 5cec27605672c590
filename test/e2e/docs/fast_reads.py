#!/usr/bin/env python3
"""Runs the programs that the manual shows or names for fast reads.

  fast_reads.py            those in Go and C++, and the one for Debian's etcd3
  fast_reads.py install    the one for aetcd, which it installs from PyPI
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import harness
from support.docs_pages import ROOT, Page

PAGE = Page("docs/using/fast-reads.md")
PACKAGES = Page("docs/reference/client-packages.md")
ANSWER = re.compile(r"green (cache|bounded) [\d.]+(ms|µs|us|s)\n")
# With these settings, Go shares its build cache with the other suites.
ENVIRONMENT = {**os.environ, "CGO_ENABLED": "0", "GOFLAGS": "-buildvcs=false", "GOTOOLCHAIN": "local",
               "PATH": f"{harness.BIN_DIR}:{os.environ['PATH']}", "COPPICE": str(ROOT)}


def run(folder, *command, **variables):
    done = subprocess.run(command, cwd=folder, env=ENVIRONMENT | variables, text=True, capture_output=True,
                          timeout=600, check=False)
    assert done.returncode == 0, f"{command}\n{(done.stdout + done.stderr)[-3000:]}"
    return done.stdout


def snippet(page, language, text):
    found, = (code for code in page.code(language) if text in code)
    return found


def check_program(folder, *command, **variables):
    """If a busy machine stalls the program for longer than its bound, the read rightly goes to the server."""
    outputs = []
    while len(outputs) < 5 and not any(" cache " in output for output in outputs):
        outputs.append(run(folder, *command, **variables))
        assert ANSWER.fullmatch(outputs[-1]), outputs
    assert outputs[-1].split()[:2] == snippet(PAGE, "text", "green").split()[:2], outputs


def the_go_program_reads_from_its_cache(address, folder):
    if not shutil.which("go"):
        raise harness.Skip("there is no go")
    for name in ("go.mod", "go.sum"):
        shutil.copy(ROOT / "client/go" / name, folder)
    (folder / "main.go").write_text(snippet(PAGE, "go", "package main"))
    run(folder, "go", "mod", "edit", "-module=example", "-require=coppice.example/coppice@v0.0.0",
        f"-replace=coppice.example/coppice={ROOT}/client/go")
    run(folder, "go", "build", "-o", "example")
    check_program(folder, "./example", address)


def the_etcd3_program_reads_from_its_cache(address, folder):
    (folder / "main.py").write_text(snippet(PACKAGES, "python", "import etcd3"))
    check_program(folder, "/usr/bin/python3", "main.py", address, PYTHONPATH=str(ROOT / "client/python"))


def the_aetcd_program_reads_from_its_cache(address, folder):
    install = snippet(Page("docs/using/clients.md"), "sh", "$COPPICE/client/python")
    run(folder, "bash", "-ec", f"/usr/bin/python3 -m venv venv; . venv/bin/activate; {install}")
    (folder / "main.py").write_text(snippet(PACKAGES, "python", "import aetcd"))
    check_program(folder, "venv/bin/python3", "main.py", address)


def the_cpp_program_reads_from_its_cache(address, folder):
    check_program(folder, os.path.join(harness.BIN_DIR, "example-cache"), address)


def on_a_new_voter(case):
    with harness.coppice() as cluster, tempfile.TemporaryDirectory() as folder:
        address = cluster.node("v1").client
        run(folder, "bash", "-ec", "".join(PAGE.code("sh")), COPPICECTL_ENDPOINTS=address)
        case(address, Path(folder))


def main():
    results = harness.Results()
    results.each((the_aetcd_program_reads_from_its_cache,) if "install" in sys.argv[1:] else
                 (the_go_program_reads_from_its_cache, the_etcd3_program_reads_from_its_cache,
                  the_cpp_program_reads_from_its_cache), through=on_a_new_voter)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
