#!/usr/bin/env python3
"""Installs the current build to a prefix, moves it, and uses it. packages.py and from_source.py have the slow cases."""

import os
import re
import sys
import tempfile
from pathlib import Path

from harness import BIN_DIR, ROOT, Results, free_base_port
from support.docs_pages import assert_none
from support.install_support import (PAGE, PROGRAMS, assert_support_files, build_consumer, configure, example, run,
                                     without_checkout)

BUILD = Path(BIN_DIR).parent


def installs(prefix):
    run("cmake", "--install", BUILD, "--prefix", prefix.with_name("first"))
    prefix.with_name("first").rename(prefix)
    assert {path.name for path in (prefix / "bin").iterdir()} == {*PROGRAMS, "coppice-backup", "coppice-local"}
    for path in prefix.rglob("*.cmake"):
        assert ROOT + "/" not in path.read_text(), f"{path.name} refers to the checkout"


def serves_a_consumer(prefix):
    app = build_consumer(prefix.with_name("consumer"), "find_package", f"-DCMAKE_PREFIX_PATH={prefix}")
    environment = dict(without_checkout(), COPPICE_LOCAL_DIR=str(prefix.with_name("cluster")))
    link = prefix.with_name("link")
    link.symlink_to(prefix / "bin" / "coppice-local")

    def local(*words):
        return run(link, *words, env=environment, cwd="/").strip()

    try:
        assert "5 voters, 5 learners, 2 proxies" in local("up", "--base-port", str(free_base_port()))
        assert os.readlink(f"/proc/{local('pid', 'l5')}/exe") == str(prefix.resolve() / "bin" / "coppice-learner")
        assert local("add-proxy") == "p3"
        proxy = local("endpoints", "proxy").split(",")[2]
        run(prefix / "bin" / "coppicectl", f"--endpoints={proxy}", "put", "colour", "green", env=environment)
        assert run(app, proxy) == "green\n"
    finally:
        local("down")
    assert "deploy/local.sh" not in local("--help"), "the help names a script that is not installed"


def finds_the_benchmark(prefix):
    usage = run(prefix / "bin" / "coppice-loadgen", "run", "read-scale-out", "--help", env=without_checkout(), cwd="/")
    assert "--mix-learners" in usage, usage
    assert (prefix / "lib/coppice-loadgen/libdilation.so").exists()
    assert not list(prefix.rglob("__pycache__")), "running a script wrote to the installation"


def configures_without_tests(prefix):
    commands = configure(ROOT, prefix.with_name("plain"), "-DCMAKE_DISABLE_FIND_PACKAGE_GTest=ON",
                         "-DCMAKE_DISABLE_FIND_PACKAGE_benchmark=ON")
    assert not [file for file in commands if file.endswith("_test.cc")], "tests are built"
    voter = commands[os.path.join(ROOT, "voter", "main.cc")].split()
    assert "-Wall" in voter and "-O3" in voter and "-Werror" not in voter, voter


def every_example_is_run():
    suites = "".join(Path(__file__).with_name(name).read_text()
                     for name in ("packages.py", "from_source.py", "conda_forge.py"))
    taken = [example(text) for text in re.findall(r'example\("([^"]*)"\)', suites)]
    assert_none(f"no suite runs `{block[0]}`" for block in PAGE.shell_blocks() if block not in taken)


def main():
    results = Results()
    results.case("the slow suites cover the install page's examples", every_example_is_run)
    with tempfile.TemporaryDirectory(prefix="coppice-install-") as folder:
        prefix = Path(folder, "a prefix")
        results.case("without a preset: optimized, no tests, no -Werror", configures_without_tests, prefix)
        if not (BUILD / "cmake_install.cmake").exists():
            results.skip("the installation", f"{BUILD} is not a build folder")
        elif results.case("cmake --install", installs, prefix):
            results.case("completions and monitoring files", assert_support_files, prefix / "share")
            results.case("a find_package consumer reads from coppice-local's cluster", serves_a_consumer, prefix)
            results.case("the load generator finds its benchmark", finds_the_benchmark, prefix)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
