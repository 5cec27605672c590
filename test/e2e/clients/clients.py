#!/usr/bin/python3
"""Official and common clients, unmodified, through a proxy: test/clients has a program for each. One whose
toolchain is absent or too old, or whose packages cannot be fetched, is left out, and the run says so.

  test/e2e/clients/clients.py [python] [etcdctl] [go] [old_go] [java] [rust] [plain] [auth]     default: all

`plain` runs them with authentication off. `auth` runs them as a user with a short-lived token, which a lease and a
watch must outlive; auth_cluster.py explains how to run that against etcd.
"""

import os
import shutil
import subprocess
import sys
import tempfile

import harness
from support import auth_cluster
from support.auth_client import password_of
from support.relayed import relayed
from support.toolchains import CLIENTS, LeftOut, built, go, java, tool

NAMES = ("python", "etcdctl", "go", "old_go", "java", "rust")
OLD_GO_RELEASES = ("3.5.0", "3.5.1", "3.5.9")  # etcdctl has the client of 3.4
TOKEN_TTL_S = 3
WAIT_S = 8  # longer than the token and than the lease of 5 s that each program holds


def run(*command):
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, (done.stdout + done.stderr)[-3000:]


def python(_folder):
    return ["/usr/bin/python3", os.path.join(CLIENTS, "python_etcd3.py")]


def etcdctl(_folder):
    return [sys.executable, os.path.join(CLIENTS, "etcdctl.py")]


def old_go(source, release):
    path = tool("go", (1, 19), "version")
    built(source, [path, "get", f"go.etcd.io/etcd/client/v3@v{release}"], [path, "build", "-o", "clients", "."])
    return [os.path.join(source, "clients")]


def rust(source):
    path = tool("cargo", (1, 80), "--version")
    built(source, [path, "fetch", "-q"], [path, "build", "-q"])
    return [os.path.join(source, "target", "debug", "clients")]


def fail(error):
    raise error


def chosen(*names):
    return [name for name in names if name in sys.argv[1:]] or names


def commands(results, folder):
    """Builds the chosen clients, and returns the command of each by its description."""
    clients = {"Python: python3-etcd3": python, "etcdctl": etcdctl, "Go: clientv3, with concurrency": go,
               "Java: jetcd": java, "Rust: etcd-client": rust}
    found = {}
    for name, make in clients.items():
        if make.__name__ not in chosen(*NAMES):
            continue
        source = os.path.join(CLIENTS, make.__name__)
        if os.path.isdir(source):
            source = shutil.copytree(source, os.path.join(folder, make.__name__))
        try:
            found[name] = make(source)
        except LeftOut as why:
            results.skip(name, why)
        except AssertionError as error:
            results.case(f"{name} builds", fail, error)
    return found


def run_old_go(results, folder, endpoint):
    for release in OLD_GO_RELEASES:
        name = f"Go: clientv3 {release}"
        source = shutil.copytree(os.path.join(CLIENTS, "old_go"), os.path.join(folder, release))
        try:
            results.case(name, run, *old_go(source, release), endpoint)
        except LeftOut as why:
            results.skip(name, why)
        except AssertionError as error:
            results.case(f"{name} builds", fail, error)


def run_with_auth(results, system, programs):
    # etcd extends a token only at the member where it is used, and Go's client moves between members.
    with auth_cluster.running(system, f"--auth-token-ttl={TOKEN_TTL_S}", voters=1 if system.is_etcd else 3,
                              certificates=True) as cluster:
        cluster.enable().add_user("app", "READWRITE", b"py/", b"/locks/", b"ctl/", b"go/", b"java/", b"rust/")
        login, front, ca = ["app", password_of("app"), str(WAIT_S)], cluster.front(), cluster.client_ca
        for name, command in programs.items():
            arguments = [cluster.node(front).client, *login]
            if name.startswith("Python"):  # it needs TLS to log in; the certificate's CN is no user
                arguments = [cluster.tls_address(front), *login, ca.path("ca.pem"), *ca.certify("client")]
            results.case(f"{name}, as a user of {system.__name__}", run, *command, *arguments)


def run_with_lagging_learner(command):
    with relayed(1, 1) as (cluster, network):
        network.delay("v1", "l1", 0.05)
        run(*command, cluster.node("p1").client)


def run_with_connection_age(command):
    """As with the Helm chart's defaults, but with an age of a second."""
    with harness.coppice(1, 0, 1, {"proxy": ["--max-connection-age=1s"]}) as cluster:
        run("env", "AGING_SECONDS=5", *command, cluster.node("p1").client)


def main():
    results, modes, systems = harness.Results(), chosen("plain", "auth"), auth_cluster.systems()
    with tempfile.TemporaryDirectory() as folder:
        programs = commands(results, folder)
        if "plain" in modes and auth_cluster.Coppice in systems:
            with harness.coppice(3, 1, 1) as cluster:
                if "old_go" in chosen(*NAMES):
                    run_old_go(results, folder, cluster.node("p1").client)
                for name, command in programs.items():
                    results.case(name, run, *command, cluster.node("p1").client)
            for name, command in programs.items():
                if name != "etcdctl":
                    results.case(f"{name}, while connections are retired", run_with_connection_age, command)
                if name.startswith("Go"):
                    results.case(f"{name}, while a learner lags", run_with_lagging_learner, command)
        for system in systems if "auth" in modes else []:
            run_with_auth(results, system, programs)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
