"""The steps of deploy/test.sh. Each compiles what it needs, so it can run alone.

Most of a cold run is compilation, so CI compiles each unit test once. The libraries' quick tests run under ASan and
UBSan, and the others as released, so that the servers and the simulator are compiled only once too. The steps
unit-release and asan-long run each test in the other build.
"""

import dataclasses
import enum
import os
import platform
import random
import re
import shutil
import sys
from collections.abc import Callable

import suites
from builds import ARM64, ASAN, MUTANTS, RELEASE, TSAN
from step import ROOT, Failure, Step

SERVERS = {"coppice-voter", "coppice-learner", "coppice-proxy"}
TOOLS = {"coppicectl", "coppice-loadgen"}
CLIENT_PROGRAMS = {"cache-shell", "client-shell", "example-cache", "example-election", "example-lease", "example-lock"}
REPORTS = "build/test-logs/chaos"  # relative, because each report quotes its command
CORPUS_TEST = {"fuzz_corpus_test"}  # the fuzzers replay the same inputs
# CI leaves these LONG tests to unit-release. Its simulator seeds and its soak test run the same code.
SLOW_TESTS = {"mvcc_life_test", "replica_sim_test", "sim_test", "sim_tree_test"}
# The run without options has only these, because compiling all quick tests takes as long as compiling the servers.
CORE_TESTS = {"mvcc_test", "raft_scenario_test", "raft_test", "wal_test", "watch_test"}


def programs(step: Step) -> set[str]:
    return SERVERS | {"coppice-sim"} | (set() if step.options.short else TOOLS | CLIENT_PROGRAMS)


def sanitizable_tests(step: Step) -> set[str]:
    """Leaves out grpc++, which is not instrumented and causes false reports."""
    return ASAN.tests(step, "unit") - ASAN.tests(step, "grpc") - CORPUS_TEST


def sanitized_tests(step: Step) -> set[str]:
    return sanitizable_tests(step).difference(*(ASAN.tests(step, label) for label in ("long", "server", "checker")))


def release_tests(step: Step) -> set[str]:
    if step.options.short:
        return CORE_TESTS
    return RELEASE.tests(step, "unit") - sanitized_tests(step) - CORPUS_TEST - SLOW_TESTS


def thread_tests(step: Step) -> set[str]:
    return TSAN.tests(step, "threads") - TSAN.tests(step, "grpc")


def asan_command(step: Step) -> list[str]:
    return ASAN.command(step, sanitized_tests(step) | {"fuzzers"})


def asan_long_command(step: Step) -> list[str]:
    return ASAN.command(step, sanitizable_tests(step) | {"coppice-sim"})


def tsan_command(step: Step) -> list[str]:
    return TSAN.command(step, thread_tests(step) | SERVERS)


def clang_tidy_command(step: Step) -> list[str]:
    """Generates the headers that the command needs. The command remembers clean files, so a second run is quick."""
    RELEASE.compile(step, ["coppice_proto_headers"])
    return [sys.executable, "test/lint/clang_tidy.py", "--jobs", str(step.options.jobs)]


def compile_programs(step: Step) -> None:
    if "COPPICE_BIN_DIR" not in os.environ:
        RELEASE.compile(step, programs(step))


def build_etcd(step: Step, release: str, *tools: str) -> None:
    """Builds etcd, etcdutl and `tools` now, so that no suite compiles beside another. The suites report a failure."""
    for program in ("etcd", "etcdutl", *tools):
        step.run(sys.executable, "-c", f"from cluster import etcd; etcd.build({program!r}, etcd.RELEASES[{release!r}])",
                 env={"PYTHONPATH": "deploy"})


def compare_traces(step: Step, seeds: str) -> None:
    """Runs seeds under ASan and UBSan (clang++) and as released (g++), and requires the same traces."""
    if ASAN.simulate(step, "--seeds", seeds, few=True) != RELEASE.simulate(step, "--seeds", seeds, few=True):
        raise Failure(f"seeds {seeds} have other traces than in the release build; "
                      "compare the output of `coppice-sim --seed N --trace FILE` in both")


def format_check(step: Step) -> None:
    """clang-format"""
    if step.options.short and not shutil.which("clang-format-14"):  # Debian 13
        step.skip("clang-format-14 is not installed")
        return
    files = step.must("git", "ls-files", "*.h", "*.cc", quiet=True).splitlines()
    step.check("clang-format-14", "--dry-run", "-Werror", *files)


def tidy(step: Step) -> None:
    """include graph, purity, file sizes and test registration"""
    step.check(sys.executable, "deploy/tidy.py")


def lint(step: Step) -> None:
    """flake8, mypy and shellcheck; with --ci also gofmt, go vet and ESLint"""
    step.suite("test/lint/lint.py", *([] if step.options.short else ["--ci"]))


def docs(step: Step) -> None:
    """the manual as a site, in build/site"""
    step.check("/usr/bin/python3", "-m", "mkdocs", "build", "--strict", "--site-dir", RELEASE.folder / "site")


def build(step: Step) -> None:
    """the release build"""
    RELEASE.compile(step, programs(step) | release_tests(step))


def unit(step: Step) -> None:
    """unit tests as released (in CI, those that asan-ubsan does not run)"""
    RELEASE.run_tests(step, release_tests(step))


def unit_release(step: Step) -> None:
    """the remaining unit tests as released"""
    RELEASE.run_tests(step, RELEASE.tests(step, "unit") - release_tests(step))


def bench(step: Step) -> None:
    """compiles the benchmarks"""
    RELEASE.compile(step, ["programs"])


def sim(step: Step) -> None:
    """fixed simulator seeds"""
    if step.options.short:
        RELEASE.simulate(step, "--seeds", "1..20", few=True)
        return
    RELEASE.simulate(step, "--seeds", "1..100")
    RELEASE.simulate(step, "--seeds", "1..40", "--attach", "1", few=True)
    RELEASE.simulate(step, "--seeds", "1..60", "--replace", "1", few=True)


def sim_long(step: Step) -> None:
    """1,500 seeds, 500 attach seeds and 1,000 replacement seeds that must reach every coverage line, then new seeds"""
    RELEASE.simulate(step, "--seeds", "1..1500", "--budget", "1500")
    RELEASE.simulate(step, "--seed", str(random.randrange(10**6, 10**12)), "--minutes", "2", "--budget", str(10**9))
    RELEASE.simulate(step, "--seeds", "1..500", "--attach", "1", "--budget", "500")
    RELEASE.simulate(step, "--seeds", "1..1000", "--replace", "1", "--budget", "1000")
    RELEASE.simulate(step, "--seed", str(random.randrange(10**6, 10**12)), "--attach", "1", "--minutes", "1",
                     "--budget", str(10**9))


def model(step: Step) -> None:
    """the Spin model of read leases"""
    step.suite("test/model/check.py")


def scripts(step: Step) -> None:
    """unit tests of the runner, the linters, the chaos verdict, the benchmarks and deploy/local.py"""
    folders = ("loadgen", "test/chaos", "test/lint", "test/runner")
    for path in sorted(path for folder in folders for path in ROOT.glob(f"{folder}/*_test.py")):
        code, output = step.run(sys.executable, path, "-v")
        step.count(len(re.findall(r"\.\.\. ok$", output, re.M)),
                   len(re.findall(r"\.\.\. (?:FAIL|ERROR)$", output, re.M)), code)
        for case, why in re.findall(r"^(\w+) .* \.\.\. skipped '(.*)'$", output, re.M):
            step.skip(f"{path.name}: {case}: {why}")


def end_to_end(step: Step) -> None:
    """end-to-end suites, and beside them three minutes of the soak test"""
    compile_programs(step)
    if step.options.short:
        suites.run(step, [["first.py"]])
    else:
        build_etcd(step, suites.CI_ARGUMENTS["attach.py"][0])
        suites.run(step, suites.for_ci(), beside=suites.WAITING)


def end_to_end_long(step: Step) -> None:
    """the end-to-end suites that take the most CPU time"""
    compile_programs(step)
    suites.run(step, suites.HEAVY)


def consumers(step: Step) -> None:
    """Patroni, the Go, Java and Rust clients, and installing our client packages"""
    compile_programs(step)
    for suite in suites.CONSUMERS:  # one at a time, because the clients' suite runs compilers
        suites.run(step, [suite])


def attach(step: Step) -> None:
    """attaches to etcd 3.5, 3.6 and 3.7, which are built with Go"""
    compile_programs(step)
    for _, release in suites.ATTACH:
        build_etcd(step, release)
    suites.run(step, suites.ATTACH)


def deployment(step: Step) -> None:
    """Kubernetes, HAProxy, memory limits, Prometheus and the status page"""
    compile_programs(step)
    build_etcd(step, "3.7", "etcdctl")
    suites.run(step, suites.DEPLOYMENT + suites.WITH_NEWEST_ETCD)
    suites.run(step, suites.AUTOSCALING)
    suites.run(step, suites.SATURATION)


def containers(step: Step) -> None:
    """the image and Compose under Podman, and the packages under systemd"""
    compile_programs(step)
    suites.run(step, suites.CONTAINERS)


def clone(step: Step) -> None:
    """FetchContent; a clone that is built without a preset, installed and deleted; the image, built from source"""
    compile_programs(step)
    step.suite(suites.find(suites.FROM_SOURCE))
    step.suite(suites.find(suites.FROM_SOURCE), "clone", "image")


def optimized(step: Step) -> None:
    """the packages' profile-guided build, and a cluster of its programs"""
    if "[-Wodr]" in step.must("deploy/optimized_build.py"):  # only link-time optimization detects this
        raise Failure("the linker found a violation of the One Definition Rule")
    step.suite(suites.find("first.py"), env={"COPPICE_BIN_DIR": str(ROOT / "build-optimized" / "bin")})


def conda_forge(step: Step) -> None:
    """the README's commands without root or Debian's packages, their tarball, and data from both builds"""
    compile_programs(step)
    step.suite(suites.find(suites.CONDA_FORGE))


def arm64(step: Step) -> None:
    """the servers cross-compiled for arm64, under QEMU in one cluster with those for x86-64"""
    if platform.machine() != "x86_64":
        step.skip("this machine is not x86-64")
        return
    step.must("deploy/setup.sh", "--arm64")
    compile_programs(step)
    ARM64.compile(step, SERVERS)
    suites.run(step, [[suites.ARM64]])


def hostile(step: Step) -> None:
    """clients that overload a cluster"""
    compile_programs(step)
    step.suite("deploy/chaos.sh", "--hostile")


def chaos(step: Step) -> None:
    """every fault scenario, with a new seed"""
    compile_programs(step)
    step.suite("deploy/chaos.sh", "--faults", "--minutes", "5", "--report", f"{REPORTS}/faults.md")


def degraded(step: Step) -> None:
    """slow and full disks, bad links and little CPU, compared with etcd"""
    compile_programs(step)
    step.suite("test/chaos/degraded.py", "--report", f"{REPORTS}/degraded.md")
    step.suite("test/chaos/degraded.py", "--attached", "--report", f"{REPORTS}/attached.md")


def robustness(step: Step) -> None:
    """etcd's robustness traffic and validators, in ten runs under faults"""
    compile_programs(step)
    RELEASE.compile(step, ["log-requests"])
    step.suite("test/robustness/run.py", "--report", f"{REPORTS}/robustness.md")


def soak(step: Step) -> None:
    """nine minutes of the soak test, with a new seed"""
    compile_programs(step)
    suites.run(step, suites.SOAK_LONG)


def upgrade(step: Step) -> None:
    """a rolling upgrade from the previous release, which is built from git, and a rollback"""
    compile_programs(step)
    step.suite("test/upgrade/rolling.py")


def clang_tidy(step: Step) -> None:
    """clang-tidy"""
    step.check(*clang_tidy_command(step))


def mutants(step: Step) -> None:
    """planted bugs that the simulator must find"""
    MUTANTS.compile(step, ["coppice-sim-mutants"])
    code, output = step.run(MUTANTS.folder / "bin/coppice-sim-mutants", "--jobs", str(step.options.jobs))
    rows = re.findall(r"^\| (?!mutant )(.*) \|$", output, re.M)
    survivors = sum("SURVIVED" in row for row in rows)
    step.count(len(rows) - survivors, survivors, code)


def asan(step: Step) -> None:
    """the libraries' quick unit tests under ASan and UBSan"""
    step.must(*asan_command(step))
    ASAN.run_tests(step, sanitized_tests(step))


def asan_long(step: Step) -> None:
    """the remaining unit tests and simulator seeds under ASan and UBSan"""
    ASAN.run_tests(step, sanitizable_tests(step) - sanitized_tests(step))
    compare_traces(step, "1..25")


def fuzz(step: Step) -> None:
    """the fuzz corpus and a short seeded run"""
    step.suite("deploy/fuzz.py", "--jobs", str(step.options.jobs), "--runs", "2000")


def fuzz_long(step: Step) -> None:
    """a minute of each fuzz target, with a new seed"""
    step.suite("deploy/fuzz.py", "--jobs", str(step.options.jobs))


def tsan(step: Step) -> None:
    """multi-threaded unit tests under TSan"""
    TSAN.run_tests(step, thread_tests(step))


def tsan_cluster(step: Step) -> None:
    """a cluster under TSan"""
    RELEASE.compile(step, TOOLS)
    TSAN.compile(step, SERVERS)
    step.suite("deploy/tsan_cluster.py")


class Level(enum.Enum):
    """The smallest run that includes a step."""

    DEFAULT = enum.auto()
    CI = enum.auto()
    EXTRA = enum.auto()


@dataclasses.dataclass(frozen=True)
class Definition:
    name: str
    run: Callable[[Step], None]  # its docstring describes the step
    level: Level
    # A limit only ends a hang. It leaves room for a cold build on a slow machine, as the step may run alone.
    limit_minutes: int = 45
    waits: bool = False  # it leaves CPU time unused, if only while its last job runs, and tolerates compilers
    precompile: Callable[[Step], list[str]] | None = None  # gives a command to run while earlier steps wait


STEPS = [
    Definition("format", format_check, Level.DEFAULT, 10, waits=True),
    Definition("tidy", tidy, Level.DEFAULT, 10, waits=True),
    Definition("lint", lint, Level.DEFAULT, 10, waits=True),
    Definition("docs", docs, Level.CI, 10, waits=True),
    Definition("build", build, Level.DEFAULT, waits=True),
    Definition("unit", unit, Level.DEFAULT, waits=True),
    Definition("unit-release", unit_release, Level.EXTRA),
    Definition("bench", bench, Level.EXTRA),
    Definition("sim", sim, Level.DEFAULT, waits=True),
    Definition("sim-long", sim_long, Level.EXTRA, 90),
    Definition("model", model, Level.EXTRA, 10),
    Definition("scripts", scripts, Level.CI, 10, waits=True),
    Definition("e2e", end_to_end, Level.DEFAULT, 60, waits=True),
    Definition("e2e-long", end_to_end_long, Level.EXTRA),
    Definition("consumers", consumers, Level.EXTRA),
    Definition("attach", attach, Level.EXTRA),
    Definition("deployment", deployment, Level.EXTRA, 60),
    Definition("containers", containers, Level.EXTRA, 60),
    Definition("clone", clone, Level.EXTRA, 90),
    Definition("optimized", optimized, Level.EXTRA, 90),
    Definition("conda-forge", conda_forge, Level.EXTRA, 60),
    Definition("arm64", arm64, Level.EXTRA, 60),
    Definition("hostile", hostile, Level.EXTRA),
    Definition("chaos", chaos, Level.EXTRA, 60),
    Definition("degraded", degraded, Level.EXTRA),
    Definition("robustness", robustness, Level.EXTRA),
    Definition("soak", soak, Level.EXTRA),
    Definition("upgrade", upgrade, Level.EXTRA, 60),
    Definition("clang-tidy", clang_tidy, Level.CI, precompile=clang_tidy_command),
    Definition("mutants", mutants, Level.EXTRA),
    Definition("asan-ubsan", asan, Level.CI, 60, precompile=asan_command),
    Definition("asan-long", asan_long, Level.EXTRA, 60, precompile=asan_long_command),
    Definition("fuzz", fuzz, Level.CI),
    Definition("fuzz-long", fuzz_long, Level.EXTRA),
    Definition("tsan", tsan, Level.EXTRA, precompile=tsan_command),
    Definition("tsan-cluster", tsan_cluster, Level.EXTRA),
]
