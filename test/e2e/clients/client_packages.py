#!/usr/bin/python3
"""Tests the Go and Python packages and coppicectl's minimum revision, on Coppice and on etcd, with TLS and a login.

  client_packages.py            with the etcd clients of Debian and of client/go/go.mod
  client_packages.py install    follows the manual in empty folders, with today's clients from the registries
"""

import contextlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path

import harness
from support import attach_rig, attached, lagging
from support.docs_pages import ROOT, Page

MANUAL = Page("docs/using/clients.md")
PYTHON_TESTS = ROOT / "test/clients/python_package.py"
FAST_READ_TESTS = ROOT / "test/clients/python_fast_reads.py"
ATTACHED_TESTS = ROOT / "test/clients/python_attached.py"
# The module has the soak client's versions, so with these settings the two share Go's build cache.
GO_SETTINGS = {"CGO_ENABLED": "0", "GOFLAGS": "-buildvcs=false", "GOTOOLCHAIN": "local"}
LATEST_GO_CLIENT_NEEDS = (1, 26)
GITHUB_PATH = "github.com/team/coppice"  # Git maps it to a folder.
MANUAL_PROXIES = "10.0.2.1:2379 10.0.2.2:2379"


class Rig:
    """Rig runs shell commands with the clusters' environment."""

    def __init__(self, coppice, etcd, etcd_link, variables):
        self.coppice, self.etcd, self.etcd_link = coppice, etcd, etcd_link
        self.environment = {**os.environ, **GO_SETTINGS, **variables, "COPPICE": str(ROOT)}
        self.proxies = [coppice.node(name).client for name in ("p1", "p2")]
        self.tls_proxies = [coppice.tls_address(name) for name in ("p1", "p2")]

    def run(self, folder, script, **variables):
        done = subprocess.run(["bash", "-ec", script], cwd=folder, env={**self.environment, **variables}, text=True,
                              capture_output=True, timeout=1200, check=False)
        assert done.returncode == 0, f"{script}\n{(done.stdout + done.stderr)[-4000:]}"
        return done.stdout

    def copy_certificates(self, folder):
        for name, variable in (("ca.crt", "APP_CA"), ("app.crt", "APP_CERT"), ("app.key", "APP_KEY")):
            shutil.copy(self.environment[variable], folder / name)


def snippet(language, text):
    return next(code for code in MANUAL.code(language) if text in code)


def replaced(text, old, new):
    assert old in text, f"the manual no longer has `{old}`"
    return text.replace(old, new, 1)


def require(program):
    if not shutil.which(program):
        raise harness.Skip(f"there is no {program}")


def require_latest_go(rig):
    require("go")
    if tuple(map(int, re.search(r"go(\d+)\.(\d+)", rig.run(ROOT, "go version")).groups())) < LATEST_GO_CLIENT_NEEDS:
        raise harness.Skip("go is too old for etcd's latest client")


def check_output(output):
    """Each read of the manual's program must see the write before it, at the consistency that the manual shows."""
    def columns(text):
        return [line.split()[:2] for line in text.splitlines()]
    assert columns(output) == columns(snippet("text", "serializable")), output


def run_go_tests(rig, module):
    rig.run(module, "go test -count=1 -vet=off -timeout=5m -parallel=8")


def go_package_passes_its_tests(rig):
    require("go")
    run_go_tests(rig, ROOT / "client/go")


def python_package_passes_its_tests(rig):
    # The cases mostly wait for a lagging node, so the two classes run at once.
    rig.run(ROOT, f"printf '%s\\n' OnCoppice OnEtcd | xargs -P2 -n1 /usr/bin/python3 {PYTHON_TESTS} etcd3",
            PYTHONPATH=str(ROOT / "client/python"))


def python_blocks_apply_to_the_right_reads(rig):
    rig.run(ROOT, "/usr/bin/python3 test/clients/python_blocks.py", PYTHONPATH=str(ROOT / "client/python"))


def python_batches_and_caches_decide_rightly(rig):
    rig.run(ROOT, model_tests("/usr/bin/python3", "etcd3"), PYTHONPATH=str(ROOT / "client/python"))


def python_caches_answer_as_the_servers_do(rig):
    rig.run(ROOT, f"/usr/bin/python3 {FAST_READ_TESTS} etcd3", PYTHONPATH=str(ROOT / "client/python"))


def model_tests(python, library):
    """Returns the script for the tests that need the library's messages, but no server."""
    return "\n".join(f"{python} {ROOT}/test/clients/python_{name}.py {library}" for name in ("batches", "proofs"))


@contextlib.contextmanager
def attached_clusters():
    """Yields an etcd, a cluster that is attached to it, and the variables that describe these and a second one."""
    with attach_rig.source(attached.etcd_program("3.5")) as etcd, attach_rig.attached_to(etcd) as first, \
            attach_rig.attached_to(etcd, (1, 0, 0)) as second:
        nodes = {"ETCD": etcd.node("v1"), "VOTER": first.node("v1"), "LEARNER": first.node("l1"),
                 "PROXY": first.node("p1"), "SECOND": second.node("v1")}
        yield etcd, first, {f"ATTACHED_{name}": node.client for name, node in nodes.items()}


def sessions_move_from_etcd_to_an_attached_cluster(rig):
    script = f"PYTHONPATH=client/python /usr/bin/python3 {ATTACHED_TESTS} etcd3"
    if shutil.which("go"):
        script += "\ncd client/go; go test -count=1 -vet=off -timeout=5m -run=^TestAttached"
    with attached_clusters() as (etcd, cluster, variables):
        rig.run(ROOT, script, **variables)
        tool, direct = cluster.coppicectl(), etcd.client("v1")
        header = direct.call("Put", key=b"watched", value=b"at etcd")["header"]
        token = f"--min-revision={int(header['cluster_id']):x}/{header['revision']}"
        # A client that does not move its session would ignore the revisions of its own writes here.
        assert "is the attached etcd" in tool.fails(variables["ATTACHED_PROXY"], "get", "watched", token)
        assert "start a new session" in tool.fails(variables["ATTACHED_PROXY"], "get", "watched", "--min-revision=1/1")

        with tempfile.NamedTemporaryFile("w+") as output, \
                tool.start(f"{variables['ATTACHED_ETCD']},{variables['ATTACHED_PROXY']}", "watch", "watched",
                           f"--rev={header['revision']}", stdout=output, stderr=output) as watch:
            try:
                harness.eventually(lambda: "at etcd" in Path(output.name).read_text())
                attached.cut_over(cluster, "--force")
                rig.run(ROOT, script, **variables, CUT_OVER="1")
                etcd.kill("v1")
                cluster.client("p1").put(b"watched", b"at Coppice")
                harness.eventually(lambda: "at Coppice" in Path(output.name).read_text())
            finally:
                watch.kill()


def coppicectl_enforces_the_minimum_revision_at_etcd(rig):
    tool, variables = rig.coppice.coppicectl(), rig.environment
    flags = rig.etcd.client_ca.client_flags("root")  # a login with a password would wait for the lagging member
    current, behind = variables["ETCD_CURRENT"], variables["ETCD_LAGGING"]
    get, comparison = ["get", "/app/ctl", "--consistency=s"], 'value("/app/ctl") = "first"\n\n\n\n'

    def put(value):
        return f"--min-revision={tool.json(current, *flags, 'put', '/app/ctl', value)['header']['revision']}"

    rig.etcd_link.delay_s = 0.25  # longer than coppicectl takes to start
    try:
        assert "first" in tool(behind, *flags, *get, put("first")), "the get missed the write"
        assert tool(behind, *flags, "txn", put("second"), stdin=comparison).split() == ["FAILURE"]
    finally:
        rig.etcd_link.delay_s = lagging.LAG_S
    for minimum, message in (("99999999", "but the read needs 99999999"), ("1/1", "cluster ID mismatch"),
                             ("latest", "is not")):
        assert message in tool.fails(behind, *flags, *get, f"--min-revision={minimum}"), minimum
    assert "needs 99999999" in tool.fails(behind, *flags, "txn", "--min-revision=99999999", stdin=comparison)


def commit_packages(folder):
    """Makes a git repository of the packages, and returns the variables that lead the manual's commands to it."""
    clone = folder / "clone.git"
    for package in ("client/go", "client/python"):
        shutil.copytree(ROOT / package, clone / package, ignore=shutil.ignore_patterns("__pycache__"))
    subprocess.run("git init -qb main && git add . && git -c user.name=test -c user.email=test commit -qm packages",
                   shell=True, cwd=clone, check=True)
    # Go takes only a path with a host name. Git maps that to the folder, and may use no other protocol.
    settings = {f"url.file://{folder}/.insteadOf": "https://coppice.example/", "protocol.allow": "never",
                f"url.file://{clone}.insteadOf": f"https://{GITHUB_PATH}", "protocol.file.allow": "always"}
    variables = {"COPPICE_GIT_URL": f"file://localhost{clone}", "COPPICE_GIT_PATH": "coppice.example/clone.git",
                 "GIT_CONFIG_COUNT": str(len(settings))}
    for i, (key, value) in enumerate(settings.items()):
        variables |= {f"GIT_CONFIG_KEY_{i}": key, f"GIT_CONFIG_VALUE_{i}": value}
    return variables


def run_go_manual(rig, folder, source):
    require_latest_go(rig)
    program, command = snippet("go", "package main"), snippet("sh", "go run")
    (folder / "main.go").write_text(program)
    rig.run(folder, snippet("sh", f"coppice.example/coppice={source}/"))
    check_output(rig.run(folder, replaced(command, MANUAL_PROXIES, " ".join(rig.proxies))))

    program = replaced(program, "\tclientv3 ", '\t"go.etcd.io/etcd/client/pkg/v3/transport"\n\tclientv3 ')
    (folder / "main.go").write_text(replaced(program, "\tclient, err :=", snippet("go", "TLSInfo") + "client, err :="))
    rig.copy_certificates(folder)
    check_output(rig.run(folder, "go run . " + " ".join(f"https://{proxy}" for proxy in rig.tls_proxies)))


def go_program_installs_from_a_checkout(rig, folder):
    run_go_manual(rig, folder, "$COPPICE")


def go_program_installs_from_git(rig, folder):
    run_go_manual(rig, folder, "$COPPICE_GIT_PATH")
    install = "rm -f go.mod go.sum\n" + snippet("sh", "GOPRIVATE")
    rig.run(folder, install + "\ngo build -o /dev/null", COPPICE_GIT_PATH=GITHUB_PATH)


def go_package_passes_its_tests_with_newer_clients(rig, folder):
    require_latest_go(rig)
    for version in ("v3.6", "latest"):
        module = shutil.copytree(ROOT / "client/go", folder / version)
        rig.run(module, f"go get -t . go.etcd.io/etcd/client/v3@{version} && go mod tidy")
        run_go_tests(rig, module)


def in_new_venv(rig, folder, install):
    """Returns a function that runs a script in a new virtual environment, in which `install` has run."""
    def run(script):
        return rig.run(folder, ". venv/bin/activate\n" + script)
    rig.run(folder, "/usr/bin/python3 -m venv venv")
    run(install)
    return run


def run_python_manual(rig, folder, source):
    run = in_new_venv(rig, folder, snippet("sh", source))
    program, command = snippet("python", "import aetcd"), snippet("sh", "main.py")
    (folder / "main.py").write_text(program)
    check_output(run(replaced(command, MANUAL_PROXIES, " ".join(rig.proxies))))

    plain = re.search(r" +return coppice.attach.*\n", program)[0]
    secure = replaced(program, plain, textwrap.indent(snippet("python", "tls="), "    "))
    (folder / "secure.py").write_text("import grpc, pathlib\n" + secure)
    rig.copy_certificates(folder)
    check_output(run("python3 secure.py " + " ".join(rig.tls_proxies)))
    return run


def python_program_installs_from_a_checkout(rig, folder):
    run = run_python_manual(rig, folder, "$COPPICE/client/python")
    unshared = replaced(snippet("python", "import aetcd"), "attach(client, session)", "attach(client)")
    (folder / "unshared.py").write_text(unshared)
    outputs = (run("python3 unshared.py " + " ".join(rig.proxies)) for _ in range(10))
    assert any("3 serializable" not in output for output in outputs), "the second proxy does not lag"
    run(f"python3 {PYTHON_TESTS} aetcd\npython3 {FAST_READ_TESTS} aetcd\n{model_tests('python3', 'aetcd')}")
    with attached_clusters() as (_, _, variables):
        rig.run(folder, f"venv/bin/python3 {ATTACHED_TESTS} aetcd", **variables)
    # The installed package's types must reach its users.
    (folder / "mistake.py").write_text("import coppice\ncoppice.bounded()  # type: ignore[call-arg]\n")
    run("/usr/bin/python3 -m mypy --strict --python-executable=venv/bin/python3 mistake.py")


def python_program_installs_from_git(rig, folder):
    run_python_manual(rig, folder, "git+$COPPICE_GIT_URL")


def python_package_passes_its_tests_with_etcd3_from_pip(rig, folder):
    run = in_new_venv(rig, folder, replaced(snippet("sh", "$COPPICE/client/python"), "[aetcd]", "[etcd3]"))
    run(f"python3 {PYTHON_TESTS} etcd3\npython3 {FAST_READ_TESTS} etcd3\n{model_tests('python3', 'etcd3')}")


def node_recipe_leaves_plain_reads_alone(rig, folder):
    require("npm")
    rig.run(folder, "echo {} > package.json\n" + snippet("sh", "npm install"))
    program = snippet("js", "Etcd3")
    command = replaced(snippet("sh", "main.mjs"), "localhost:2379", rig.coppice.node("v1").client)
    checked = replaced(program, "client.close();", (ROOT / "test/clients/node_checks.mjs").read_text())
    for text in (program, checked):
        (folder / "main.mjs").write_text(text)
        assert rig.run(folder, command) == "green\n"
    (folder / "main.mjs").write_text(replaced(checked, ".clone()", ""))
    assert "an earlier read's metadata" in rig.run(folder, f"! {command.strip()} 2>&1"), "the copy is not needed"


def in_an_empty_folder(case, rig):
    with tempfile.TemporaryDirectory() as folder:
        case(rig, Path(folder))


def main():
    results = harness.Results()
    with lagging.clusters() as started, tempfile.TemporaryDirectory() as folder:
        rig = Rig(*started)
        if "install" in sys.argv[1:]:
            rig.environment |= commit_packages(Path(folder))
            results.each((python_program_installs_from_a_checkout, python_program_installs_from_git,
                          python_package_passes_its_tests_with_etcd3_from_pip, node_recipe_leaves_plain_reads_alone,
                          go_program_installs_from_a_checkout, go_program_installs_from_git,
                          go_package_passes_its_tests_with_newer_clients), rig, through=in_an_empty_folder)
        else:
            results.each((go_package_passes_its_tests, python_package_passes_its_tests,
                          python_blocks_apply_to_the_right_reads, python_batches_and_caches_decide_rightly,
                          python_caches_answer_as_the_servers_do, sessions_move_from_etcd_to_an_attached_cluster,
                          coppicectl_enforces_the_minimum_revision_at_etcd), rig)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
