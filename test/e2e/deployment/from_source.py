#!/usr/bin/env python3
"""Builds Coppice from a git URL as docs/operating/install.md describes, without optimization.

Arguments select cases: fetch (the default: the client, with FetchContent), clone (everything, installed) and
image (the Dockerfile's build from source, which is optimized).
"""

import os
import re
import shutil
import sys
from pathlib import Path

from harness import BIN_DIR, ROOT, Results, Skip, coppice
from support import image, minimal_root
from support.install_support import LOCAL_CLUSTER, PROGRAMS, build_consumer, example, publish, run
from support.minimal_root import TIERED_CLUSTER, USER, MinimalRoot

# The path is fixed so that ccache speeds up the next run.
FOLDER = Path(ROOT, "build", "from-source")
SERVER_PACKAGES = ["Boost", "CLI11", "GTest", "benchmark", "nlohmann_json", "yaml-cpp"]
BUILD_LIMIT_S = 1800


def fetch(url):
    app = build_consumer(FOLDER / "consumer", "FetchContent", f"-DCOPPICE_GIT_URL={url}",
                         *(f"-DCMAKE_DISABLE_FIND_PACKAGE_{name}=ON" for name in SERVER_PACKAGES),
                         *(["-DCMAKE_CXX_COMPILER_LAUNCHER=ccache"] if shutil.which("ccache") else []))
    built = app.parent / "_deps" / "coppice-build"
    assert {path.relative_to(built).parts[0] for path in built.rglob("*.o")} == {"client", "common", "proto"}
    assert [path.name for path in (built / "common").iterdir()] == ["base"]
    assert not list(built.glob("bin/*")), "a program was built"
    with coppice() as cluster:
        endpoint = cluster.endpoints("voter")
        run(os.path.join(BIN_DIR, "coppicectl"), f"--endpoints={endpoint}", "put", "colour", "green")
        assert run(app, endpoint) == "green\n"


def clone(url):
    run("git", "clone", url, FOLDER / "clone")
    # The build type None adds no optimization flags.
    environment = dict(os.environ, HOME=str(FOLDER), CMAKE_BUILD_TYPE="None",
                       CMAKE_BUILD_PARALLEL_LEVEL=str(os.cpu_count()))
    if shutil.which("ccache"):
        environment["CCACHE_DIR"] = run("ccache", "--get-config", "cache_dir").strip()
    run("bash", "-ec", "\n".join(example("cmake --install")), cwd=FOLDER / "clone", env=environment,
        timeout_s=BUILD_LIMIT_S)
    shutil.rmtree(FOLDER / "clone")
    runs_in_a_minimal_root(FOLDER / "coppice")


def runs_in_a_minimal_root(prefix):
    if reason := minimal_root.unavailable():
        raise Skip(reason)
    root = MinimalRoot(FOLDER / "root")
    shutil.copytree(prefix, root.path / "opt" / "coppice")
    names = set(re.findall(r"=> \S+/(\S+)", run("ldd", *(prefix / "bin" / name for name in PROGRAMS))))
    owners = run("dpkg-query", "--search", *(f"*-linux-gnu/{name}" for name in names))
    root.apt_install("python3", *set(re.findall(r"^(\S+): ", owners, re.M)))
    path = "PATH=/opt/coppice/bin:$PATH"
    root.run(path, "CONFIG=/opt/coppice/share/coppice/config", TIERED_CLUSTER, user=USER)
    assert "\ngreen\n" in root.run(path, *LOCAL_CLUSTER, user=USER)


def container_image(url):
    if reason := image.obstacle() or minimal_root.unavailable():
        raise Skip(reason)
    checkout = FOLDER / "image" / "clone"
    run("git", "clone", url, checkout)
    tree = image.build_from_source(checkout, minimal_root.archive())
    assert not (tree / "src").exists() and not (tree / "usr/bin/g++").exists(), "the image has the build stage"
    assert "BEGIN CERTIFICATE" in (tree / "etc/ssl/certs/ca-certificates.crt").read_text()
    with coppice(1, 1, 1, bin_dir=tree / "usr/local/bin") as cluster:
        cluster.coppicectl()(cluster.endpoints("proxy"), "put", "colour", "green")
        assert "green" in cluster.coppicectl()(cluster.endpoints("learner"), "get", "colour")


def main():
    cases = {"fetch": ("FetchContent builds only the client, which reads a key", fetch),
             "clone": ("a clone, installed and then deleted, runs a cluster", clone),
             "image": ("the Dockerfile builds a clone, and its programs run a cluster", container_image)}
    results = Results()
    shutil.rmtree(FOLDER, ignore_errors=True)
    try:
        url = publish(FOLDER / "repository")
        for name in sys.argv[1:] or ["fetch"]:
            results.case(*cases[name], url)
    finally:
        shutil.rmtree(FOLDER, ignore_errors=True)
    return results.close()


if __name__ == "__main__":
    os.umask(0o022)
    sys.exit(main())
