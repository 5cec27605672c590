#!/usr/bin/python3
"""Patroni keeps two PostgreSQL servers' leader in Coppice, through a proxy: it elects, replicates, switches
over, and survives the death of Coppice's leader and of the primary. Both are Debian's.

  test/e2e/clients/patroni.py [plain] [auth] [attach]     default: all

With `auth`, Patroni is a user with rights to its own prefix and a token that is shorter-lived than its lease.
auth_cluster.py explains how to run that against etcd. With `attach`, Coppice is attached to etcd and cuts over.
"""

import contextlib
import glob
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time

import harness
from cluster import gateway
from support import attached, auth_cluster
from support.auth_client import password_of

MODES = {"plain", "auth", "attach"}
LEASE_S = 15
TOKEN_TTL_S = 5
CONFIG = {
    "scope": "e2e",
    "bootstrap": {
        "dcs": {"ttl": LEASE_S, "loop_wait": 2, "retry_timeout": 5},
        "initdb": [{"encoding": "UTF8"}, {"auth-local": "trust"}, {"auth-host": "trust"}],
    },
}


def http(port, path, body=None, timeout_s=10.0):
    """The status, or 0."""
    try:
        return gateway.request(f"{harness.HOST}:{port}", path, body, method="POST" if body else "GET",
                               timeout_s=timeout_s).status
    except OSError:
        return 0


class Server:
    """One PostgreSQL under Patroni, as the user postgres, as neither runs as root."""

    def __init__(self, folder, programs, name, etcd3):
        self.folder, self.programs, self.name = folder, programs, name
        self.rest, self.sql = harness.free_port(), harness.free_port()
        self.data = os.path.join(folder, name)
        config = dict(CONFIG, name=name, etcd3=etcd3)
        config["restapi"] = {key: f"{harness.HOST}:{self.rest}" for key in ("listen", "connect_address")}
        trust = ["local all all trust", "host all all 127.0.0.1/32 trust",
                 "host replication all 127.0.0.1/32 trust"]
        config["postgresql"] = {
            "listen": f"{harness.HOST}:{self.sql}", "connect_address": f"{harness.HOST}:{self.sql}",
            "data_dir": self.data, "bin_dir": programs, "pgpass": self.data + ".pass", "pg_hba": trust,
            "authentication": {"superuser": {"username": "postgres"},
                               "replication": {"username": "replicator"}},
            "parameters": {"unix_socket_directories": folder, "shared_buffers": "16MB", "fsync": "off"}}
        self.config = self.data + ".yml"
        with open(self.config, "w", encoding="utf-8") as f:
            json.dump(config, f)  # which is YAML too
        self.log = open(self.data + ".log", "wb")
        self.process = None

    def start(self):
        command = ["patroni", self.config]
        if os.getuid() == 0:
            subprocess.run(["chown", "-R", "postgres", self.folder], check=True)
            command = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", *command]
        self.process = subprocess.Popen(command, stdout=self.log, stderr=self.log, cwd=self.folder,
                                        start_new_session=True)

    def is_a(self, role):
        return http(self.rest, f"/{role}") == 200

    def query(self, sql):
        done = subprocess.run([os.path.join(self.programs, "psql"), f"--host={harness.HOST}",
                               f"--port={self.sql}", "--username=postgres", "-Atqc", sql],
                              capture_output=True, text=True, timeout=20, check=False)
        return done.stdout.strip() if done.returncode == 0 else None

    def kill(self):
        """Patroni first, or it starts PostgreSQL again."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
        try:
            with open(os.path.join(self.data, "postmaster.pid"), encoding="utf-8") as f:
                os.kill(int(f.readline()), signal.SIGKILL)
        except (OSError, ValueError):
            pass

    def log_lines(self):
        with open(self.data + ".log", encoding="utf-8", errors="replace") as f:
            return f.read().splitlines()

    def tail(self):
        return f"--- {self.name}\n" + "\n".join(self.log_lines()[-10:])


def elects(one, other):
    one.start()
    harness.eventually(lambda: one.is_a("primary"), 40)
    assert one.query("create table t(i int); insert into t values (1)") is not None
    other.start()
    harness.eventually(lambda: other.is_a("replica"), 60)
    harness.eventually(lambda: other.query("select count(*) from t") == "1")


def switches_over(one, other):
    http(one.rest, "/switchover", {"leader": one.name, "candidate": other.name}, 60)
    harness.eventually(lambda: other.is_a("primary"), 40)
    harness.eventually(lambda: one.is_a("replica"), 40)
    assert other.query("insert into t values (2)") is not None
    harness.eventually(lambda: one.query("select count(*) from t") == "2")


def outlasts_its_lease(primary):
    for i in range(LEASE_S):
        assert primary.is_a("primary"), f"not the primary any more after {i} s"
        time.sleep(1)


def survives_coppices_leader(cluster, primary):
    """The primary's lease goes on under the next leader."""
    cluster.kill(harness.leader(cluster))
    harness.eventually(cluster.leader)
    outlasts_its_lease(primary)
    assert primary.query("insert into t values (3)") is not None


def fails_over(primary, replica):
    harness.eventually(lambda: replica.query("select count(*) from t") == "3")  # replication is asynchronous
    primary.kill()
    harness.eventually(lambda: replica.is_a("primary"), 3 * LEASE_S)
    assert replica.query("select count(*) from t") == "3"


def survives_the_cutover(cluster, etcd, primary, replica):
    """The leader key keeps its revision and lease. Patroni logs an error if a request or its watch fails."""
    def leader_key(endpoint):
        return harness.etcdctl.json(endpoint, "get", "/service/e2e/leader")["kvs"]

    before, logged = leader_key(etcd.endpoints), {server: len(server.log_lines()) for server in (primary, replica)}
    attached.cut_over(cluster)
    etcd.stop()
    outlasts_its_lease(primary)
    assert leader_key(cluster.node("p1").client) == before
    assert replica.is_a("replica")
    errors = [line for server, start in logged.items() for line in server.log_lines()[start:] if "ERROR" in line]
    assert not errors, errors


def run_attached(results, programs):
    with contextlib.ExitStack() as stack:
        try:
            etcd = stack.enter_context(attached.real_etcd())
        except harness.Skip as reason:
            return results.skip("Patroni during a cutover", reason)
        cluster = stack.enter_context(harness.coppice(3, 1, 1, {"voter": attached.flags(etcd.endpoints)}))
        run(results, programs, cluster, {"host": cluster.node("p1").client}, ", attached to etcd", etcd)


def run(results, programs, cluster, etcd3, suffix="", etcd=None):
    """`etcd3` is that section of Patroni's configuration. `suffix` ends the name of each case. `etcd` is the one that
    the cluster is attached to."""
    folder = tempfile.mkdtemp(prefix="coppice-patroni-")
    servers = []
    try:
        servers = [Server(folder, programs, name, etcd3) for name in "ab"]
        one, other = servers
        cutover = [("its primary survives the cutover", survives_the_cutover, cluster, etcd, other, one)]
        cases = (("Patroni elects a primary, and the other follows", elects, one, other),
                 ("it switches over", switches_over, one, other),
                 *(cutover if etcd else []),
                 ("its primary survives Coppice's leader", survives_coppices_leader, cluster, other),
                 ("it replaces a dead primary", fails_over, other, one))
        if not all(results.case(name + suffix, *case) for name, *case in cases):
            print(*(server.tail() for server in servers), sep="\n")
    finally:
        for server in servers:
            server.kill()
            server.log.close()
        shutil.rmtree(folder, ignore_errors=True)


def main():
    results, systems = harness.Results(), auth_cluster.systems()
    modes = MODES & set(sys.argv[1:]) or MODES
    programs = sorted(glob.glob("/usr/lib/postgresql/*/bin"))
    if not programs or not shutil.which("patroni"):
        sys.exit("patroni and postgresql are missing: deploy/setup.sh --all installs them")
    if "plain" in modes and auth_cluster.Coppice in systems:
        with harness.coppice(3, 1, 1) as cluster:
            run(results, programs[-1], cluster, {"host": cluster.node("p1").client})
    if "attach" in modes and auth_cluster.Coppice in systems:
        run_attached(results, programs[-1])
    for system in systems if "auth" in modes else []:
        with auth_cluster.running(system, f"--auth-token-ttl={TOKEN_TTL_S}") as cluster:
            cluster.enable().add_user("patroni", "READWRITE", b"/service/e2e/")
            # Without use_proxies, Patroni 3.0 lists the members before it logs in, which etcd 3.7 refuses too.
            leader = harness.leader(cluster)  # is killed later
            front = [node for node in cluster.nodes() if node.name != leader][-1]
            etcd3 = {"host": front.client, "use_proxies": True, "username": "patroni",
                     "password": password_of("patroni")}
            run(results, programs[-1], cluster, etcd3, f", as a user of {system.__name__}")
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
