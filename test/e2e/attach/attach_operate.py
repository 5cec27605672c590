"""The cases of attach.py about daily work at etcd, and about a single attached voter."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import tarfile
import time
from pathlib import Path

import harness
from cluster.etcd import version_of
from cluster.ports import take_base_port
from harness import eventually
from support import attach_rig as rig, attached
from support.attach_rig import attach_status, check_equal, revision
from support.auth_client import BAD_TOKEN, DENIED, OK, expect, password_of, prefix

ALONE = (1, 0, 0)
ROLES = 300


def raft_index(client):
    return int(client.call("Status")["raftIndex"])


def await_rules(root, cluster):
    eventually(lambda: cluster.login("v1", "root").auth_revision() == root.auth_revision())


@contextlib.contextmanager
def bystander(root, cluster):
    """Checks that a user's login and watch outlast the block."""
    await_rules(root, cluster)
    app = cluster.login("p1", "app")
    with contextlib.closing(app.watch(key=b"app/k")) as watch:
        yield app
        await_rules(root, cluster)
        app.put(b"app/k", b"still")
        expect(watch.next_values(), [b"still"])


def new_roles_cost_etcd_few_entries(root, cluster):
    with bystander(root, cluster) as app:
        before = raft_index(root)
        for number in range(3):
            root.call("RoleAdd", name=f"new{number}")
            app.put(b"app/other")
            await_rules(root, cluster)
        assert raft_index(root) - before < ROLES, raft_index(root) - before


def deleting_a_user_and_its_role_ends_only_its_logins(root, cluster):
    root.add_user("leaver", "READ", b"app/")
    with bystander(root, cluster):
        leaver = cluster.login("p1", "leaver")
        root.call("UserDelete", name="leaver")
        root.call("RoleDelete", role="leaver")
        eventually(lambda: leaver.status("Range", key=b"app/k") == BAD_TOKEN)


def a_revocation_and_a_new_password_arrive_while_roles_are_added(root, cluster):
    def arrived():
        root.call("RoleAdd", name=f"at{root.auth_revision()}")
        return [each.status("Range", key=b"app/k") for each in clients] == [DENIED, BAD_TOKEN]

    with bystander(root, cluster):
        clients = [cluster.login("p1", name) for name in ("revoked", "changed")]
        root.call("UserRevokeRole", name="revoked", role="revoked")
        root.call("UserChangePassword", name="changed", password=password_of("other"))
        eventually(arrived)


def a_rotated_attach_password_is_read(root, cluster):
    with bystander(root, cluster):
        Path(cluster.config["extra"]["voter"][-1].split("=")[1]).write_text(password_of("rotated"), encoding="utf-8")
        root.call("UserChangePassword", name="coppice", password=password_of("rotated"))


def faults_of_the_password_file_are_named(etcd):
    password, path = password_of("root"), Path(etcd.folder, "faulty")
    flags = [*attached.flags(etcd.endpoints("voter")), "--attach-user=root", f"--attach-password-file={path}"]
    with rig.coppice(flags, ALONE, start=False) as cluster:
        for encoding in ("utf-16", "utf-16-le", "utf-16-be"):
            path.write_text(password, encoding=encoding)
            done = subprocess.run(cluster.command(cluster.node("v1")), capture_output=True, text=True,
                                  timeout=harness.WAIT_S, check=False)
            assert done.returncode and "is UTF-16" in done.stderr, done
        for text, cause in ((password + " \n", "trailing spaces"), ("# etcd\n" + password, "several lines")):
            path.write_text(text, encoding="utf-8")
            cluster.start("v1")
            eventually(lambda: cause in cluster.log_text("v1"))
        path.write_text(password + "\r\n", encoding="utf-8-sig")
        cluster.wait_ready(["v1"])


def rules(results, program):
    with rig.source(program) as etcd:
        root = etcd.enable()
        for name in ("app", "revoked", "changed", "coppice"):
            root.add_user(name, "READWRITE", b"app/")
        root.call("UserGrantRole", user="coppice", role="root")
        results.each((faults_of_the_password_file_are_named,), etcd)
        for number in range(ROLES):
            root.call("RoleAdd", name=f"r{number}")
        login = attached.login_flags(etcd.folder, "coppice", password_of("coppice"))
        with rig.coppice(attached.flags(etcd.endpoints("voter")) + login) as cluster:
            eventually(lambda: "cluster version is" in cluster.log_text("v1"))
            results.each((new_roles_cost_etcd_few_entries, deleting_a_user_and_its_role_ends_only_its_logins,
                          a_revocation_and_a_new_password_arrive_while_roles_are_added,
                          a_rotated_attach_password_is_read), root, cluster)


@contextlib.contextmanager
def paused(cluster, name):
    cluster.signal(name, signal.SIGSTOP)
    try:
        yield
    finally:
        cluster.signal(name, signal.SIGCONT)


def a_serializable_read_sees_the_connections_own_put(_etcd, cluster):
    client = cluster.client("v1")
    for number in range(100):
        client.put(b"own", b"%d" % number)
        expect(client.get(b"own", serializable=True), b"%d" % number)


def a_bulk_deletion_and_a_compaction_end_no_other_watch(etcd, cluster):
    """The learner is paused, so that it applies both at once. Long keys stand in for many."""
    direct = etcd.client("v1")
    for first in range(0, 6000, 100):
        direct.call("Txn", success=[{"request_put": {"key": b"bulk/%01000d" % (first + i)}} for i in range(100)])
    watches = [cluster.client(node.name).watch(key=b"other") for node in cluster.nodes()]
    eventually(lambda: cluster.metric("l1", "etcd_debugging_mvcc_watcher_total") == 2)  # one is the proxy's
    with paused(cluster, "l1"):
        paused_at = time.monotonic()
        direct.call("DeleteRange", **prefix(b"bulk/"))
        direct.call("Compact", revision=direct.put(b"last"))
        revision(cluster.client("v1"))
        time.sleep(max(paused_at + 2 - time.monotonic(), 0))  # the proxy tries to move its watch
    direct.put(b"other", b"seen")
    for watch in watches:
        with contextlib.closing(watch):
            expect(watch.next_values(), [b"seen"])


def a_proxys_watch_waits_for_its_learner_after_all_nodes_were_stale(etcd, cluster):
    """The voter recovers first, and has compacted by then. The rebalancing that follows the start must be over."""
    direct = etcd.client("v1")
    with contextlib.closing(cluster.client("p1").watch(key=b"idle")) as watch:
        with paused(cluster, "v1"):
            eventually(lambda: cluster.not_ready("l1") and cluster.not_ready("p1"))
            direct.put(b"last")
            direct.call("Compact", revision=direct.put(b"last"))
            cluster.signal("l1", signal.SIGSTOP)
        with paused(cluster, "l1"):
            cluster.wait_ready(["p1"])
            time.sleep(0.3)  # in which the proxy must not move the watch
        direct.put(b"idle", b"seen")
        expect(watch.next_values(), [b"seen"])


def etcds_alarm_and_quota_show_until_it_is_cleared(etcd, cluster):
    def health():
        return {json.loads(harness.http_get(node.metrics, "/health")[1])["reason"] for node in cluster.nodes()}

    direct, client = etcd.client("v1"), cluster.client("p1")
    direct.call("Alarm", action="ACTIVATE", memberID=7, alarm="NOSPACE")
    try:
        eventually(lambda: health() == {"ALARM NOSPACE"})
        expect(cluster.metric("l1", "coppice_alarm"), 1)
        eventually(lambda: cluster.metric("v1", "coppice_attach_etcd_alarms") == 2)
        assert 0 < cluster.metric("v1", "coppice_attach_etcd_size_bytes")
        expect(cluster.metric("v1", "coppice_attach_etcd_quota_bytes"),
               etcd.metric("v1", "etcd_server_quota_backend_bytes"))
        client.call("DeleteRange", key=b"own")
        client.call("Alarm", action="ACTIVATE", memberID=1 << 40, alarm="NOSPACE")
        disarm = subprocess.run([f"{cluster.bin_dir}/coppicectl", "--endpoints", cluster.node("p1").client,
                                 "alarm", "disarm"], capture_output=True, text=True, timeout=harness.WAIT_S)
        assert disarm.returncode and "at etcd's own endpoints" in disarm.stderr, disarm
        expect([alarm["memberID"] for alarm in client.call("Alarm", action="GET")["alarms"]], ["59341"])
        cluster.wait_ready(cluster.config["names"])
    finally:
        direct.call("Alarm", action="DEACTIVATE", memberID=7, alarm="NOSPACE")
    client.put(b"at once")
    eventually(lambda: health() == {""})


def upkeep(results, program):
    with rig.source(program) as etcd, rig.attached_to(etcd) as cluster:
        results.each((a_serializable_read_sees_the_connections_own_put,
                      etcds_alarm_and_quota_show_until_it_is_cleared,
                      a_proxys_watch_waits_for_its_learner_after_all_nodes_were_stale,
                      a_bulk_deletion_and_a_compaction_end_no_other_watch), etcd, cluster)


def one_voter_per_site_restarts_grows_and_cuts_over(program):
    with rig.source(program) as etcd, rig.attached_to(etcd, ALONE) as cluster:
        near = cluster.client("v1")
        lease = near.lease(b"held")
        with rig.attached_to(etcd, ALONE) as other:
            far = other.client("v1")
            for number, (writer, reader) in enumerate([(near, far), (far, near)] * 10):
                writer.put(b"k", b"%d" % number)
                expect(reader.get(b"k"), b"%d" % number)
            cluster.kill("v1")
            far.put(b"k", b"missed")
            cluster.start_all()
            expect((near.get(b"k"), cluster.metric("v1", "coppice_attach_loads_total")), (b"missed", 0))
        watch = near.watch(key=b"k")
        for _ in range(2):
            node = cluster.node(cluster.add("v"))
            eventually(lambda: near.status("MemberAdd", peerURLs=[f"http://{node.peer}"]) == OK)
            near.put(node.name.encode())
            cluster.start_all()
        check_equal(etcd, cluster)
        eventually(lambda: near.status("AttachCutover") == OK)  # once the last voter has its vote
        eventually(lambda: attach_status(near)["mode"] == "OWN")
        etcd.kill("v1")
        near.put(b"k", b"own")
        expect(watch.next_values(), [b"own"])
        cluster.kill("v1")
        eventually(lambda: cluster.client("v3").status("Put", key=b"k", lease=lease) == OK)


def check_recreation(program, voters):
    with rig.source(program) as etcd, rig.attached_to(etcd, (len(voters), 1, 1)) as cluster:
        direct = etcd.client("v1")
        cluster.client("l1").put(b"k", b"old")
        expect(cluster.client("l1").get(b"k"), b"old")
        cluster.stop(["l1"])
        cluster.stop(voters)
        direct.put(b"k", b"new")
        for name in voters:
            shutil.rmtree(f"{cluster.folder}/{name}")
            cluster.start(name)
        cluster.wait_ready(voters)
        for _ in range(50):  # the new log gets longer than the learner's
            cluster.client("v1").put(b"other")
        cluster.start("l1")
        for name in ("l1", "p1"):
            eventually(lambda: cluster.not_ready(name) is None and cluster.client(name).status("Range", key=b"k") == OK,
                       90)
            expect(cluster.client(name).get(b"k"), b"new")


def a_learner_starts_over_when_its_only_voter_has_lost_its_disk(program):
    check_recreation(program, ["v1"])


def a_learner_starts_over_when_three_voters_are_recreated(program):
    check_recreation(program, ["v1", "v2", "v3"])


def a_proxy_forgets_the_users_of_recreated_voters(program):
    voters = ["v1", "v2", "v3"]
    with rig.source(program) as etcd:
        root = etcd.enable()
        root.add_user("app", "READWRITE", b"app/")
        login = attached.login_flags(etcd.folder, "root", password_of("root"))
        with rig.coppice(attached.flags(etcd.endpoints("voter")) + login, (3, 1, 1)) as cluster:
            app = cluster.login("p1", "app")
            watch = app.watch(**prefix(b"app/"))
            cluster.stop(voters)
            root.call("UserDelete", name="app")
            for name in voters:
                shutil.rmtree(f"{cluster.folder}/{name}")
                cluster.start(name)
            cluster.wait_ready(voters)
            root.put(b"app/secret")
            expect(watch.next(), None)
            eventually(lambda: app.status("Range", key=b"app/secret") == BAD_TOKEN, 90)
            assert app.stream("Watch", create_request=prefix(b"app/")).next().get("canceled")


def data_attached_by_release_0_8_goes_on_following(program):
    """test/upgrade/make_following.py has written the fixture."""
    # Its nodes dial the ports that they have stored, where another suite's cluster would have the same ID.
    eventually(lambda: take_base_port(29500), 600)
    with rig.source(program, start=False) as etcd:
        login = attached.login_flags(etcd.folder, "root", password_of("root"))
        with rig.coppice(attached.flags(etcd.endpoints("voter")) + login, start=False) as cluster:
            with tarfile.open(os.path.join(harness.ROOT, "test/upgrade/following/ef3b59c2.tar.xz")) as archive:
                archive.extractall(cluster.folder)
            os.rename(f"{cluster.folder}/etcd", f"{etcd.folder}/v1")
            etcd.start_all()
            root = etcd.login("v1", "root")
            root.put(b"app/gap")
            root.add_user("late", "READWRITE", b"app/")
            cluster.start_all()
            for user in ("app", "late"):
                last = cluster.login("p1", user).put(b"app/" + user.encode())
            for node in cluster.nodes():
                client = cluster.login(node.name, "root")
                expect((rig.keys(client), rig.history(client, 4, last)), (rig.keys(root), rig.history(root, 4, last)))
            expect((attach_status(client)["mode"], cluster.metric("v1", "coppice_attach_loads_total")),
                   ("FOLLOWING", 0))


def single(results, program):
    results.each((one_voter_per_site_restarts_grows_and_cuts_over,
                  a_learner_starts_over_when_its_only_voter_has_lost_its_disk,
                  a_learner_starts_over_when_three_voters_are_recreated,
                  a_proxy_forgets_the_users_of_recreated_voters), program)
    if program and version_of(program).startswith("3.5."):  # the fixture has that etcd's data
        results.each((data_attached_by_release_0_8_goes_on_following,), program)
