#!/usr/bin/env python3
"""Builds the .deb and the tarball, and follows docs/operating/install.md with them in a minimal Debian root.

That needs root and downloads Debian packages. Arguments select parts: files, tarball, deb.
"""

import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from harness import BIN_DIR, HOST, ROOT, Results, eventually, free_port
from support import minimal_root
from support.docs_pages import Page
from support.install_support import LOCAL_CLUSTER, PROGRAMS, assert_support_files, example, run
from support.minimal_root import TIERED_CLUSTER, USER, MinimalRoot, NoBoot

UNITS = ["coppice-voter", "coppice-learner", "coppice-proxy"]
TEST_ONLY_LIBRARIES = {"libgtest-dev", "libgmock-dev", "libbenchmark-dev"}
READ_COLOUR = "coppicectl --endpoints=127.0.0.1:2479 get colour"


def only(folder, pattern):
    path, = folder.glob(pattern)
    return path


def builds(out):
    _setup, package, check = example("deploy/package.py")
    run(*package.split(), "--bin-dir", BIN_DIR, "--out", out, cwd=ROOT)
    assert run("sh", "-c", check, cwd=out.parents[1]).count(": OK") == 4
    (out / "tarball").mkdir()
    run("tar", "-xzf", only(out, "*.tar.gz"), "--strip-components=1", "-C", out / "tarball")
    run("dpkg-deb", "--extract", only(out, "*.deb"), out / "deb")


def contents_are_complete(out):
    for prefix, zsh_folder in ((out / "tarball", "site-functions"), (out / "deb" / "usr", "vendor-completions")):
        for program in PROGRAMS:
            assert not re.search(r"\.symtab|\.debug_", run("readelf", "-SW", prefix / "bin" / program)), "not stripped"
        assert_support_files(prefix / "share", zsh_folder)


def tarball_needs_only_glibc(out):
    listing = run("ldd", *(out / "tarball" / "bin" / program for program in PROGRAMS))
    outside = {name for name, path in re.findall(r"(\S+) => (\S+)", listing) if not path.startswith(str(out.resolve()))}
    assert outside <= {"libc.so.6", "libm.so.6", "libresolv.so.2"}, outside


def libcurl_is_carried_or_required(out):
    """It is loaded on demand, before this command finds that its endpoint is dead."""
    done = subprocess.run([out / "tarball" / "bin" / "coppicectl", "archive", "status", "s3://bucket",
                           f"--archive-endpoint=http://{HOST}:{free_port()}"],
                          env={"LD_DEBUG": "files", "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"},
                          capture_output=True, text=True, check=False)
    loaded = {Path(path).resolve() for path in re.findall(r"calling init: (/\S+)", done.stderr)}
    outside = {path.name for path in loaded if not path.is_relative_to(out.resolve())}
    assert "libcurl.so.4" in {path.name for path in loaded} - outside, done
    assert all(re.match(r"ld-linux|lib(c|m|resolv)\.", name) for name in outside), outside
    assert "libcurl4" in run("dpkg-deb", "--field", only(out, "*.deb"), "Depends")


def the_deb_names_its_static_libraries(out):
    sources = re.findall(r"(\S+) \(=", run("dpkg-deb", "--field", only(out, "*.deb"), "Built-Using"))
    for source in ("abseil", "grpc", "protobuf", "re2", "rocksdb"):
        assert source in sources and (out / "deb/usr/share/doc/coppice/licenses" / f"{source}.txt").is_file(), source


def sboms_list_every_library(out):
    build_packages = re.search(r"BUILD=\((.*?)^\)", Path(ROOT, "deploy", "setup.sh").read_text(), re.S | re.M)[1]
    libraries = set(re.findall(r"\S+-dev\b", build_packages)) - TEST_ONLY_LIBRARIES - {"libboost-dev"}
    wanted = set(run("dpkg-query", "--show", "--showformat=${source:Package} ${source:Version}\n", *libraries)
                 .splitlines())
    for pattern, prefix in (("coppice-*.cdx.json", out / "tarball"), ("coppice_*.cdx.json", out / "deb" / "usr")):
        text = only(out, pattern).read_text()
        assert text == (prefix / "share" / "doc" / "coppice" / "sbom.cdx.json").read_text()
        components = json.loads(text)["components"]
        assert all(one["version"] and one["licenses"][0]["expression"] for one in components)
        libpsl, = (one for one in components if "libpsl" in one["name"])
        assert "MPL-2.0" in libpsl["licenses"][0]["expression"]
        sources = {fact["value"] for one in components for fact in one["properties"]}
        assert wanted <= sources, f"the SBOM lacks {wanted - sources}"
        listed = {file["name"]: file["hashes"][0]["content"]
                  for one in components for file in one.get("components", [])}
        assert listed == {str(path.relative_to(prefix)): hashlib.sha256(path.read_bytes()).hexdigest()
                          for path in prefix.glob("lib/coppice/*")}
    assert (out / "tarball" / "share" / "doc" / "coppice" / "licenses" / "MPL-2.0").is_file()


def lintian_finds_no_errors(out):
    run("lintian", "--allow-root", "--fail-on", "error", only(out, "*.deb"), timeout_s=600)


def tarball_runs_without_python(root):
    root.run(*example("tar -xzf"), "CONFIG=~/coppice/share/coppice/config", TIERED_CLUSTER, user=USER)
    assert "python3 is not installed" in root.run("! ~/coppice/bin/coppice-local up", user=USER)


def tarball_runs_a_local_cluster(root):
    root.apt_install("python3")
    runs_a_local_cluster(root, *example("tar -xzf"))


def runs_a_local_cluster(root, *before):
    output = root.run(*before, *LOCAL_CLUSTER, user=USER)
    assert "5 voters, 5 learners, 2 proxies" in output and "\ngreen\n" in output, output


def runs_the_benchmark(root):
    refusal = root.run("cd", "! coppice-loadgen run read-scale-out --cap 0.04", user=USER)
    assert "Run it as root" in refusal and "Traceback" not in refusal, refusal
    root.run("cd", "coppice-loadgen run read-scale-out --name first --only linearizable --learners 1 --voters 1 "
             "--keys 1000 --settle 0 --no-latency", user=USER)
    folder = root.home / "results" / "first"
    samples = json.loads((folder / "run.json").read_text())["samples"]
    assert [sample["learners"] for sample in samples if sample["result"]["requests_per_s"] > 0] == [1, 0]
    assert "| Linearizable reads/s | 1 learner" in (folder / "README.md").read_text()


def deb_installs(root):
    root.run("apt-get update", *example("apt-get install"), network=True)
    assert "nologin" in root.run("getent passwd coppice")
    assert not list(root.path.glob("etc/systemd/system/*/coppice*")), "a service is enabled"
    root.run("CONFIG=/etc/coppice", TIERED_CLUSTER, user="coppice")


def units_are_valid_and_hardened(root):
    root.apt_install("systemd")
    files = " ".join(f"/lib/systemd/system/{unit}.service" for unit in [*UNITS, "coppice-backup"])
    assert root.run(f"systemd-analyze verify {files} /lib/systemd/system/coppice-backup.timer") == ""
    root.run(f"systemd-analyze security --offline=true --threshold=20 {files}")  # an exposure of 2.0 out of 10


def boot_does_not_wait_for_the_units(root):
    """Reads the order that systemd derives when the units are enabled."""
    dump = root.run("enabled=$(mktemp -d); mkdir $enabled/multi-user.target.wants",
                    *(f"ln -s ../{unit}.service $enabled/multi-user.target.wants/" for unit in UNITS),
                    "export SYSTEMD_UNIT_PATH=$enabled:${SYSTEMD_UNIT_PATH-} SYSTEMD_LOG_LEVEL=debug",
                    "systemd-analyze verify --man=no multi-user.target 2>/dev/null", "rm -r $enabled")
    assert sorted(re.findall(r"Wants: (coppice-\w+)", dump)) == sorted(UNITS), dump
    assert not re.findall(r"After: (coppice-\w+)", dump), "multi-user.target waits for a quorum"


def services_run(root):
    root.run(*example("systemctl enable"))
    assert "green" in root.run(READ_COLOUR)
    for unit in UNITS:
        status = root.run(f"cat /proc/$(systemctl show --value --property=MainPID {unit})/status")
        assert not re.search(r"^Uid:\t0\t", status, re.M) and "Seccomp:\t2" in status, status
    root.run("systemctl restart " + " ".join(UNITS), "systemctl kill --signal=HUP " + " ".join(UNITS))
    assert "green" in root.run(READ_COLOUR), "the data survives a restart"
    assert root.run("systemctl show --value --property=NRestarts " + " ".join(UNITS)).split() == ["0"] * 3


def timer_backs_up(root):
    root.run(*example("coppice-backup.timer", Page("docs/operating/back-up.md")),
             "systemctl is-active coppice-backup.timer")
    metrics = root.run("cd /var/lib/coppice/backup", "test ! -r latest.db", "cat coppice-backup.prom", user=USER)
    assert int(metrics.split()[-1]) > 0, metrics


def a_protected_directory_is_explained(root):
    root.run("install -d -m 700 -o coppice /var/lib/coppice/other", "cp /etc/coppice/voter.yml voter.yml",
             "sed -i s,coppice/voter,coppice/other, /etc/coppice/voter.yml", "systemctl restart coppice-voter || true",
             "cp voter.yml /etc/coppice/voter.yml", "systemctl restart coppice-voter")
    log = root.run("journalctl --sync", "journalctl --unit=coppice-voter | grep coppice/other")
    assert "ReadWritePaths" in log, log


def the_backup_is_restored(root):
    for token in ("restore-1", "restore-2"):  # the second replaces the first one's token
        root.run("coppicectl put colour red", *example("systemctl stop"),
                 *(line.replace("restore-1", token) for line in example("snapshot restore")))
        for port in (2379, 2479, 2579):
            eventually(lambda: "green" in root.run(f"coppicectl --endpoints=127.0.0.1:{port} get colour || true"),
                       120, 1)


def removal_keeps_the_data(root):
    remove, purge = example("apt-get remove")
    root.run("touch /var/lib/coppice/voter/marker", remove)
    assert (root.path / "etc" / "coppice" / "voter.yml").exists()
    if root.init_pid:
        assert "active" not in root.run("! systemctl is-active " + " ".join(UNITS)).split()
    root.run(purge, "getent passwd coppice")
    assert not root.run("find /etc /usr -iname '*coppice*'"), "the purge left files"
    assert (root.path / "var" / "lib" / "coppice" / "voter" / "marker").exists()


def tarball_takes_over(root):
    """The tarball's units serve the data that the purged package left."""
    root.run("userdel coppice", "tar -xzf coppice-*.tar.gz --strip-components=1 -C /usr/local", *example("useradd"),
             example("systemctl enable")[0])
    assert "green" in root.run(READ_COLOUR)


def with_the_tarball(results, root):
    results.case("the tarball runs three tiers with glibc alone", tarball_runs_without_python, root)
    results.case("the tarball runs coppice-local", tarball_runs_a_local_cluster, root)


def with_the_deb(results, root):
    if not results.case("the .deb installs and runs three tiers", deb_installs, root):
        return
    results.case("the .deb runs coppice-local", runs_a_local_cluster, root)
    results.case("the .deb runs the benchmark", runs_the_benchmark, root)
    results.case("systemd-analyze accepts the units", units_are_valid_and_hardened, root)
    results.case("boot does not wait for the units", boot_does_not_wait_for_the_units, root)
    try:
        with root.booted():
            results.case("systemd runs the three tiers", services_run, root)
            results.case("the timer's service saves a private backup", timer_backs_up, root)
            results.each((a_protected_directory_is_explained, the_backup_is_restored), root)
            results.case("remove and purge stop them and keep the data", removal_keeps_the_data, root)
            results.case("the tarball's units serve that data", tarball_takes_over, root)
    except NoBoot as reason:
        results.skip("running the units", reason)
        results.case("remove and purge keep the data", removal_keeps_the_data, root)


def main():
    parts = sys.argv[1:] or ["files", "tarball", "deb"]
    results = Results()
    with tempfile.TemporaryDirectory(prefix="coppice-packages-") as folder:
        out = Path(folder, "build", "packages")
        if not results.case("one command builds the packages and their checksums", builds, out):
            return results.close()
        if "files" in parts:
            results.each((contents_are_complete, tarball_needs_only_glibc, libcurl_is_carried_or_required,
                          the_deb_names_its_static_libraries, sboms_list_every_library, lintian_finds_no_errors), out)
        for part, cases in (("tarball", with_the_tarball), ("deb", with_the_deb)):
            if part in parts and (reason := minimal_root.unavailable()):
                results.skip(f"the {part} in a minimal root", reason)
            elif part in parts:
                root = MinimalRoot(Path(folder, part))
                root.receive(only(out, "*.deb"))
                root.receive(only(out, "*.tar.gz"))
                cases(results, root)
                shutil.rmtree(root.path)
    return results.close()


if __name__ == "__main__":
    os.umask(0o022)
    sys.exit(main())
