"""The cases of attach.py about bad input: each gets an error that names its cause, and changes nothing."""

import contextlib
import os
import re
import shutil
import subprocess

import harness
from cluster.certificates import Authority
from cluster.wait import becomes_true
from harness import eventually
from support import attach_rig as rig, attached
from support.attach_rig import alarms, attach_status, keys, revision
from support.auth_client import OK, Client, expect, password_of

EX_CONFIG = 78


def state_of(client):
    return revision(client), keys(client), alarms(client), client.call("LeaseLeases").get("leases")


def check_refused(cluster, flags, cause, direct, write=False):
    """Restarts the voter with these flags. `direct` is a client of etcd, with all rights."""
    before, client = state_of(direct), cluster.client("v1")
    if cluster.pid("v1"):
        cluster.kill("v1")
    cluster.config["extra"]["voter"] = flags
    cluster.start("v1")
    assert becomes_true(lambda: client.status("AttachStatus") == OK
                        and re.search(cause, attach_status(client)["problem"])), attach_status(client)
    if write:
        refusal = client.status("Put", key=b"refused")
        assert re.search(cause, refusal[1]), refusal
    assert cluster.not_ready("v1")
    eventually(lambda: re.search(cause, cluster.log_text("v1")))
    assert "etcd_cluster_id" not in attach_status(client), "the cluster has recorded this etcd"
    expect(state_of(direct), before, "etcd")


def lone_voter():
    return rig.coppice([], (1, 0, 0), start=False)


def etcd_3_4_is_too_old(_program):
    with rig.source(shutil.which("etcd")) as etcd, lone_voter() as cluster:
        direct = etcd.client("v1")
        if not (version := direct.call("Status")["version"]).startswith("3.4."):
            raise harness.Skip(f"the etcd on PATH is {version}")
        check_refused(cluster, attached.flags(etcd.endpoints("voter")), rf"{version}.*3\.5\.18", direct, write=True)
        cluster.stop(["v1"])
        cluster.config["extra"].clear()
        cluster.start_all()
        expect(cluster.client("v1").put(b"own"), 2, "the first revision without the flag")


def only_roots_certificate_or_password_attaches(program):
    """The same voter is refused for each cause in turn, and then attaches over TLS."""
    with rig.source(program, certificates=True) as etcd, lone_voter() as cluster:
        root = etcd.enable()
        root.add_user("editor", "READWRITE", b"t/")
        root.put(b"t/k", b"direct")
        plain = attached.flags(etcd.endpoints("voter"))
        url, trust, *certificate = attached.flags(etcd.tls_address("v1"), etcd.client_ca, "root")
        _, other_trust, *other_certificate = attached.flags("", Authority(os.path.join(etcd.folder, "other")), "root")
        for flags, cause in (
                ([url, other_trust, *certificate], "certificate"),
                ([url, trust, *other_certificate], "certificate|unknown ca"),
                ([url, trust], "certificate"),
                (attached.flags(etcd.tls_address("v1"), etcd.client_ca, "editor"), "root role"),
                (plain, "--attach-user"),
                (plain + attached.login_flags(etcd.folder, "root", password_of("wrong")), "password"),
                (plain + attached.login_flags(etcd.folder, "editor", password_of("editor")), "root role")):
            check_refused(cluster, flags, cause, root)
        cluster.stop(["v1"])
        cluster.config["extra"]["voter"] = [url, trust, *certificate]
        cluster.start_all()
        editor = cluster.login("v1", "editor")
        expect(editor.get(b"t/k"), b"direct")
        editor.put(b"t/k", b"forwarded")
        expect(root.get(b"t/k"), b"forwarded")
        with contextlib.closing(Client(etcd.channel("v1", "root")).watch(key=b"t/k")):
            if not program:  # Coppice updates this gauge periodically.
                eventually(lambda: etcd.metric("v1", "etcd_debugging_mvcc_watcher_total") == 2)
            use, = attach_status(cluster.login("v1", "root"), survey=True)["direct_use"]
        expect((use.get("error"), use.get("watchers")), (None, "1"), "the direct use")


def no_node_offers_serializable_reads_before_the_load(_program):
    with rig.coppice(attached.flags(f"{harness.HOST}:{harness.free_port()}"), start=False) as cluster:
        cluster.start("v1")
        eventually(lambda: "attach: cannot follow" in cluster.log_text("v1"))
        for name in ("l1", "p1"):
            cluster.start(name)
        for node in cluster.nodes():
            eventually(lambda: "the cluster's data" in harness.http_get(node.metrics, "/readyz/serving")[1])


def a_voter_that_has_data_exits(program):
    with rig.source(program) as etcd, rig.coppice([], (1, 0, 0)) as cluster:
        cluster.client("v1").put(b"own", b"1")
        etcd.client("v1").put(b"theirs")
        before = state_of(etcd.client("v1")), state_of(cluster.client("v1"))
        cluster.stop(["v1"])
        done = subprocess.run(cluster.command(cluster.node("v1")) + attached.flags(etcd.endpoints("voter")),
                              env=harness.server_environment(), capture_output=True, text=True, timeout=harness.WAIT_S)
        assert done.returncode == EX_CONFIG and re.search("--attach-etcd.* data", done.stderr), done
        cluster.start_all()
        expect((state_of(etcd.client("v1")), state_of(cluster.client("v1"))), before)


def a_grpc_proxy_is_refused(program):
    with rig.source(program) as etcd, lone_voter() as cluster:
        address = f"{harness.HOST}:{harness.free_port()}"
        command = [program, "grpc-proxy", "start", f"--endpoints={etcd.endpoints('voter')}", f"--listen-addr={address}",
                   f"--advertise-client-url={address}", f"--data-dir={etcd.folder}/proxy"]
        with subprocess.Popen(command, stderr=subprocess.DEVNULL) as proxy:
            try:
                harness.etcdctl(address, "put", "k", "v")
                check_refused(cluster, attached.flags(address), "proxy", etcd.client("v1"))
            finally:
                proxy.kill()


def a_raft_learner_is_refused(program):
    with rig.source(program) as etcd, lone_voter() as cluster:
        learner = etcd.node(etcd.add("v"))
        etcd.client("v1").call("MemberAdd", peerURLs=[f"http://{learner.peer}"], isLearner=True)
        etcd.flags.append("--initial-cluster-state=existing")
        etcd.start(learner.name)
        eventually(lambda: etcd.client(learner.name).call("Status").get("isLearner"))
        check_refused(cluster, attached.flags(learner.client), "learner", etcd.client("v1"))


def refusals(results, program):
    of_etcd = (a_grpc_proxy_is_refused, a_raft_learner_is_refused) if program else ()
    results.each((etcd_3_4_is_too_old, only_roots_certificate_or_password_attaches, a_voter_that_has_data_exits,
                  no_node_offers_serializable_reads_before_the_load, *of_etcd), program)
