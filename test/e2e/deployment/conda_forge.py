#!/usr/bin/env python3
"""Runs the README's two commands as an ordinary user in a root without our Debian packages, and tests that build.

It needs root and micromamba. Downloads and the compiler's cache stay in build/conda-forge/cache for the next run.
"""

import hashlib
import json
import os
import re
import shlex
import shutil
import sys
from pathlib import Path

from harness import ROOT, Results, coppice, skip_suite
from support import data_exchange, minimal_root, snapshots
from support.docs_pages import Page
from support.install_support import PROGRAMS, example, publish, run
from support.minimal_root import DOWNLOADS, USER, MinimalRoot

FOLDER = Path(ROOT, "build", "conda-forge")
TARBALL = FOLDER / "run" / "tarball"
GLIBC = FOLDER / "run" / "glibc"
ON_OLD_GLIBC = FOLDER / "run" / "bin"  # scripts that start the tarball's programs with GLIBC
CHECKOUT = f"{DOWNLOADS}/coppice"
CA_FILE = "/etc/ssl/certs/ca-certificates.crt"
BUILD_LIMIT_S = 2400


def inside(root, path):
    return root.path / path.lstrip("/")


def as_user(root, *commands, network=False):
    # ccache hashes the locale, which Python would change for the builds that it starts.
    return root.run("export CCACHE_DIR=/cache/ccache CCACHE_COMPILERCHECK=content",
                    "export CONDA_PKGS_DIRS=/cache/pkgs PYTHONCOERCECLOCALE=0", f"cd {CHECKOUT}", *commands,
                    user=USER, network=network, timeout_s=BUILD_LIMIT_S)


def readme_command(name):
    return next(line for line in Page("README.md").shell_blocks()[0] if line.startswith(name))


def one_message_says_how_to_get_micromamba(root):
    for command in ("deploy/quickstart.sh", "deploy/test.sh"):
        output = as_user(root, f"! {command}")
        assert output.count("setup:") == 1 and "needs root or sudo" in output and "Install micromamba" in output, output
    # Ubuntu 22.04, and a system that is not derived from Debian.
    for change in ("echo bookworm/sid >", "rm"):
        output = root.run("cp /etc/debian_version .", f"{change} /etc/debian_version",
                          f"{CHECKOUT}/deploy/setup.sh || mv debian_version /etc")
        assert "not Debian 12 or 13" in output and "Install micromamba" in output, output


def the_toolchain_installs(root):
    """Only this first action of the quickstart gets the network, where the cluster's ports may be taken."""
    shutil.copy(shutil.which("micromamba"), inside(root, "/usr/local/bin"))
    inside(root, CA_FILE).parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(CA_FILE, inside(root, CA_FILE))
    as_user(root, "deploy/setup.sh --build", network=True)
    assert as_user(root, "deploy/setup.sh --check") == ""
    assert "needs Debian's packages" in as_user(root, "! deploy/test.sh --ci")


def the_quickstart_passes(root):
    output = as_user(root, readme_command("deploy/quickstart.sh"), "deploy/local.sh down")
    assert "$ coppice-loadgen check" in output and "Next steps" in output, output


def the_quick_tests_pass(root):
    output = as_user(root, readme_command("deploy/test.sh"))
    assert re.search(r"^[1-9]\d+ passed, 0 failed$", output, re.M), output


def the_tarball_builds(root):
    *setup, package = example("--conda")
    as_user(root, *setup, f"{package} --quick")
    build = inside(root, CHECKOUT) / "build"
    TARBALL.mkdir()
    run("tar", "-xzf", *build.glob("packages/*.tar.gz"), "--strip-components=1", "-C", TARBALL)
    loader, = {path.resolve() for path in build.glob("toolchain/*/sysroot/lib64/ld-2.28.so")}
    GLIBC.mkdir()
    for name in ("c", "dl", "m", "nss_dns", "nss_files", "pthread", "resolv", "rt"):
        shutil.copy(*loader.parent.glob(f"lib{name}.so.?"), GLIBC)
    start = [shutil.copy(loader, GLIBC), "--library-path", str(GLIBC)]
    ON_OLD_GLIBC.mkdir()
    for name in PROGRAMS:
        (ON_OLD_GLIBC / name).write_text(f'#!/bin/sh\nexec {shlex.join([*start, str(TARBALL / "bin" / name)])} "$@"\n')
        (ON_OLD_GLIBC / name).chmod(0o755)


def the_sbom_lists_every_library():
    components = json.loads((TARBALL / "share/doc/coppice/sbom.cdx.json").read_text())["components"]
    assert {"rocksdb", "libboost-headers", "libcurl", "openssl"} <= {one["name"] for one in components}
    assert all((TARBALL / f"share/doc/coppice/licenses/{one['name']}.txt").stat().st_size for one in components)
    listed = {file["name"]: file["hashes"][0]["content"] for one in components for file in one.get("components", [])}
    assert listed == {str(path.relative_to(TARBALL)): hashlib.sha256(path.read_bytes()).hexdigest()
                      for path in TARBALL.glob("lib/coppice/*")}


def no_library_reads_from_the_checkout():
    assert not [path.name for path in TARBALL.glob("lib/coppice/*") if CHECKOUT.encode() in path.read_bytes()]
    assert b"/etc/ssl/certs\0" in (TARBALL / "lib/coppice/libcrypto.so.3").read_bytes()
    assert f"{CA_FILE}\0".encode() in (TARBALL / "lib/coppice/libcurl.so.4").read_bytes()


def the_tarball_serves_tls_on_the_oldest_glibc():
    with coppice(3, 1, 1, tls=True, bin_dir=ON_OLD_GLIBC) as cluster:
        cluster.coppicectl()(cluster.endpoints("proxy"), "put", "colour", "green")
        assert "green" in cluster.coppicectl()(cluster.endpoints("learner"), "get", "colour")
        for name in cluster.config["names"]:
            loaded = re.findall(r" (/.*\.so\b.*)", Path(f"/proc/{cluster.pid(name)}/maps").read_text())
            assert {Path(path).parent for path in loaded} == {GLIBC.resolve(), (TARBALL / "lib/coppice").resolve()}


def build_in_a_minimal_root(results):
    """Returns whether the tarball was built. The root is gone afterwards."""
    root = MinimalRoot(FOLDER / "run" / "root")
    run("git", "clone", publish(FOLDER / "run" / "repository"), inside(root, CHECKOUT))
    (FOLDER / "cache").mkdir(exist_ok=True)
    cache = (FOLDER / "cache").rename(inside(root, "/cache"))
    try:
        root.run(f"chown -R {USER}: {CHECKOUT} /cache")
        results.each([one_message_says_how_to_get_micromamba], root)
        if not (results.case("the toolchain installs", the_toolchain_installs, root)
                and results.case("the quickstart passes", the_quickstart_passes, root)):
            return False
        results.each([the_quick_tests_pass], root)
        return results.case("the tarball builds", the_tarball_builds, root)
    finally:
        cache.rename(FOLDER / "cache")
        shutil.rmtree(root.path)


def main():
    if reason := minimal_root.unavailable() or (not shutil.which("micromamba") and "micromamba is missing"):
        return skip_suite(reason)
    results = Results()
    shutil.rmtree(FOLDER / "run", ignore_errors=True)
    (FOLDER / "run").mkdir(parents=True)
    try:
        if build_in_a_minimal_root(results):
            results.each([the_sbom_lists_every_library, no_library_reads_from_the_checkout,
                          the_tarball_serves_tls_on_the_oldest_glibc])
            results.case("data moves between the builds", data_exchange.check_with, ON_OLD_GLIBC)
            results.case("snapshots move between the builds", snapshots.check_transfers_with, ON_OLD_GLIBC, "files")
    finally:
        shutil.rmtree(FOLDER / "run")
    return results.close()


if __name__ == "__main__":
    os.umask(0o022)
    sys.exit(main())
