"""The cases of attach.py in which Coppice takes over from etcd, with and without users."""

import base64
import concurrent.futures
import contextlib
import functools
import itertools
import os
import threading

import harness
from harness import eventually
from support import attach_rig as rig, attached
from support.attach_rig import FAILED_PRECONDITION, alarms, attach_status, keys, revision
from support.auth_client import BAD_TOKEN, DENIED, LOGIN_FAILED, NO_USER, OK, expect, password_of, prefix

FENCED = (15, "etcdserver: corrupt cluster")
SHORT_TTL_S = 4


@contextlib.contextmanager
def tapped(program, shape=(3, 1, 1)):
    """Yields a cluster whose `etcd` is behind its `tap`."""
    with rig.source(program) as etcd, contextlib.closing(rig.FenceTap(etcd.node("v1").client)) as tap, \
            rig.coppice(attached.flags(tap.address), shape) as cluster:
        cluster.etcd, cluster.tap = etcd, tap
        yield cluster


def stall_in_fencing(cluster):
    direct, client = cluster.etcd.client("v1"), cluster.client("p1")
    cluster.tap.hold()
    client.call("AttachCutover", force=True)
    eventually(lambda: alarms(direct) == ["CORRUPT"])
    expect(attach_status(client)["mode"], "FENCING")
    expect(direct.status("Put", key=b"direct"), FENCED)


def check_abort(cluster):
    direct, client = cluster.etcd.client("v1"), cluster.client("p1")
    stall_in_fencing(cluster)
    held = client.start("Put", key=b"held", value=b"1")
    client.call("AttachCutover", abort=True)
    cluster.tap.release()
    held.result()
    expect((direct.get(b"held"), alarms(direct)), (b"1", []))
    direct.put(b"direct")
    eventually(lambda: "cutover_running" not in attach_status(client))
    status = attach_status(client)
    assert status["mode"] == "FOLLOWING" and status["cutover_error"] and "be fenced" not in status["problem"], status
    rig.check_equal(cluster.etcd, cluster)


@contextlib.contextmanager
def busy_clients(cluster, lease):
    """Writes under w/ at every node and renews the lease, with no retries. Yields the acknowledged revisions by key."""
    acknowledged, stopping = {}, threading.Event()

    def write(name):
        for key in (f"w/{name}/{number}".encode() for number in itertools.count()):
            acknowledged[key] = cluster.client(name).put(key)
            if stopping.wait(0.01):
                return

    def renew():
        with contextlib.closing(cluster.client("p1").stream("LeaseKeepAlive", ID=lease)) as renewals:
            while True:
                response = renewals.next()
                assert response and response.get("TTL") == str(SHORT_TTL_S), response or renewals.status()
                if stopping.wait(0.01):
                    return
                renewals.send(ID=lease)

    with concurrent.futures.ThreadPoolExecutor(len(cluster.nodes()) + 1) as pool:
        running = [pool.submit(renew), *(pool.submit(write, node.name) for node in cluster.nodes())]
        try:
            yield acknowledged
        finally:
            stopping.set()
        for future in running:
            future.result()


def check_cutover(cluster):
    etcd, client = cluster.etcd, cluster.client("p1")
    direct_lease, short_lease = etcd.client("v1").lease(b"leased"), client.lease(b"short", ttl_s=SHORT_TTL_S)
    lock = client.call("Lock", name=b"lock", lease=client.lease())
    waiting = cluster.client("l1").start("Lock", name=b"lock", lease=client.lease())
    watch = client.watch(**prefix(b"w/"))
    with busy_clients(cluster, short_lease) as acknowledged:
        attached.cut_over(cluster)
        expect(etcd.client("v1").status("Put", key=b"direct"), FENCED)
        last_in_etcd, in_etcd = revision(etcd.client("v1")), keys(etcd.client("v1"))
        etcd.kill("v1")
        eventually(lambda: revision(client) > last_in_etcd + 20)
    expect(keys(client, revision=last_in_etcd), in_etcd)
    assert min(acknowledged.values()) < last_in_etcd < max(acknowledged.values())
    events = [(base64.b64decode(event["kv"]["key"]), int(event["kv"]["mod_revision"]))
              for event in rig.events_through(watch, max(acknowledged.values()))]
    expect(events, sorted(acknowledged.items(), key=lambda item: item[1]), "the watch")
    assert not waiting.done(), "the lock changed hands"
    client.call("Unlock", key=lock["key"])
    waiting.result()
    expect(client.call("LeaseTimeToLive", ID=direct_lease)["grantedTTL"], "600")
    client.call("LeaseRevoke", ID=direct_lease)
    assert "kvs" not in client.call("Range", key=b"leased")
    harness.coppicectl(cluster.node("p1").client, "snapshot", "save", os.path.join(cluster.folder, "backup.db"))
    eventually(lambda: "kvs" not in client.call("Range", key=b"short"))


def an_abort_lifts_the_fence_and_a_cutover_disturbs_no_client(program):
    def both(cluster):
        check_abort(cluster)
        check_cutover(cluster)
    harness.with_stable_leader(functools.partial(tapped, program), both)


def the_next_leader_completes_a_cutover(program):
    with tapped(program) as cluster:
        client = cluster.client("p1")
        lease, expected, leader = client.lease(b"leased"), keys(client), harness.leader(cluster)
        stall_in_fencing(cluster)
        cluster.kill(leader)
        cluster.tap.release()
        eventually(lambda: client.status("AttachStatus") == OK and attach_status(client)["mode"] == "OWN")
        expect(alarms(cluster.etcd.client("v1")), ["CORRUPT"])
        cluster.etcd.kill("v1")
        cluster.start_all()  # with --attach-etcd, which no longer has an effect
        expect(keys(cluster.client(leader)), expected)
        cluster.client(leader).put(b"also leased", lease=lease)


def a_second_cluster_stops_at_the_fence_and_resumes_after_an_abort(program):
    with tapped(program, (1, 0, 1)) as cluster, rig.attached_to(cluster.etcd, (1, 0, 0)) as second:
        client, other = cluster.client("p1"), second.client("v1")
        lease, reads = other.lease(b"k"), []

        def stopped():
            reads.append(other.start("Range", key=b"k"))
            return "move the clients" in attach_status(other)["problem"]

        stall_in_fencing(cluster)
        eventually(stopped)
        client.status("AttachCutover", abort=True)
        cluster.tap.release()
        eventually(lambda: other.status("Put", key=b"k") == OK and other.status("Range", key=b"k") == OK)
        eventually(lambda: not {"problem", "cutover_running"} & set(client.call("AttachStatus")))
        eventually(lambda: client.status("AttachCutover", force=True) == OK)
        eventually(lambda: attach_status(client)["mode"] == "OWN")
        client.put(b"k", b"own")
        read, renewals = other.start("Range", key=b"k"), other.stream("LeaseKeepAlive", ID=lease)
        eventually(stopped)
        expect(other.status("Range", key=b"k", serializable=True), OK)
        other.status("AttachCutover", force=True)
        eventually(lambda: "cutover_running" not in attach_status(other))
        expect(attach_status(other)["mode"], "FOLLOWING")
        second.kill("v1")
        assert read.exception() and renewals.next() is None, "the second cluster answered behind the fence"


def only_one_of_two_concurrent_cutovers_can_complete(program):
    with rig.source(program) as etcd, rig.attached_to(etcd, (1, 0, 0)) as a, rig.attached_to(etcd, (1, 0, 0)) as b:
        clients = [a.client("v1"), b.client("v1")]
        for client in clients:
            client.put(b"k", b"v" * 500_000)  # so that the comparisons overlap
        for call in [client.start("AttachCutover", force=True) for client in clients]:
            call.exception()
        eventually(lambda: all("cutover_running" not in attach_status(client) for client in clients))
        winners = [attach_status(client)["mode"] for client in clients].count("OWN")
        assert winners <= 1, "both clusters took over"
        eventually(lambda: alarms(etcd.client("v1")) == ["CORRUPT"] * winners)


def a_fence_that_cannot_be_lifted_is_reported(program):
    with tapped(program, (1, 0, 1)) as cluster:
        stall_in_fencing(cluster)
        member = cluster.etcd.client("v1").call("Alarm", action="GET")["alarms"][0]["memberID"]
        remedy = f"member ID {member}, run `etcdctl alarm disarm`"
        said = cluster.coppicectl(harness.WAIT_S)(cluster.node("v1").client, "attach", "abort")
        assert remedy in said, said
        eventually(lambda: remedy in cluster.last_lines("v1", 50))
        cluster.kill("v1")
        cluster.start("v1")
        client = cluster.client("v1")
        eventually(lambda: client.status("AttachStatus") == OK and remedy in attach_status(client)["problem"])
        cluster.tap.release()
        eventually(lambda: not attach_status(client)["problem"])
        expect(alarms(cluster.etcd.client("v1")), [])


def direct_use_of_etcd_stops_a_cutover(program):
    def use():
        one, = attach_status(cluster.client("v1"), survey=True)["direct_use"]
        return one.get("error"), one.get("watchers"), one.get("requests")

    def is_refused(figures):
        error = cluster.coppicectl().fails(cluster.endpoints("voter"), "attach", "cutover", "--yes")
        assert figures in error and "add --force" in error and not alarms(direct), error

    def sees_rare_renewals(lease):
        """Each renewal has a stream of its own, and Coppice's calls for reads are in flight during both scrapes."""
        def read(survey):
            while not survey.done():
                cluster.client("v1").get(b"k")

        with concurrent.futures.ThreadPoolExecutor(5) as pool:
            survey = pool.submit(use)
            for _ in range(4):
                pool.submit(read, survey)
            while concurrent.futures.wait([survey], timeout=1.2).not_done:
                with contextlib.closing(direct.stream("LeaseKeepAlive", ID=lease)) as renewal:
                    assert renewal.next()
            return survey.result()[2]

    with rig.source(program) as etcd, rig.attached_to(etcd) as cluster:
        direct = etcd.client("v1")
        if program:  # A stall of this test can leave one survey without a renewal.
            seen = [sees_rare_renewals(direct.lease()) for _ in range(4)]
            assert seen.count(None) <= 1, f"Coppice's reads hide a lock's holder: {seen}"
        with busy_clients(cluster, cluster.client("p1").lease(ttl_s=SHORT_TTL_S)):
            expect(use()[1:], (None, None), "Coppice's own use")
        with contextlib.closing(direct.stream("LeaseKeepAlive", ID=direct.lease())) as renewals:
            assert renewals.next()  # It is silent during the survey.
            is_refused("0 watchers, 1 request")
            with busy_clients(cluster, cluster.client("p1").lease(ttl_s=SHORT_TTL_S)):
                eventually(lambda: any(use()))  # Coppice's renewals must not make etcd look unused.
        with contextlib.closing(direct.watch(key=b"k")):
            if not program:  # Coppice updates this gauge periodically.
                eventually(lambda: etcd.metric("v1", "etcd_debugging_mvcc_watcher_total") == 2)
            is_refused("1 watcher")
            assert "the mode is own" in attached.cut_over(cluster, "--force")


def cutover(results, program):
    results.each((an_abort_lifts_the_fence_and_a_cutover_disturbs_no_client, the_next_leader_completes_a_cutover,
                  direct_use_of_etcd_stops_a_cutover,
                  a_second_cluster_stops_at_the_fence_and_resumes_after_an_abort,
                  only_one_of_two_concurrent_cutovers_can_complete, a_fence_that_cannot_be_lifted_is_reported), program)


def login_status(cluster, user, password):
    return cluster.client("p1").status("Authenticate", name=user, password=password)


def etcds_users_have_their_rights_on_every_tier(_etcd, cluster):
    expect(login_status(cluster, "reader", "wrong"), LOGIN_FAILED)
    for node in cluster.nodes():
        reader, editor = (cluster.login(node.name, user) for user in ("reader", "editor"))
        editor.put(b"t/k", node.name.encode())
        expect(reader.get(b"t/k"), node.name.encode())
        expect(cluster.client(node.name).status("Range", key=b"t/k"), NO_USER)
        expect(cluster.client(node.name).status("Put", key=b"t/k"), NO_USER)
        # Coppice is root in etcd, so only its own checks refuse these.
        foreign = cluster.login(node.name, "root").lease(b"u/leased")
        for status in (reader.status("Put", key=b"t/k"), reader.status("Range", key=b"u/k"),
                       editor.status("Txn", success=[{"request_delete_range": {"key": b"u/k"}}]),
                       editor.status("LeaseRevoke", ID=foreign), editor.status("Put", key=b"t/k", lease=foreign),
                       editor.status("Compact", revision=2), editor.status("AttachStatus")):
            expect(status, DENIED, node.name)
    code, message = cluster.login("p1", "root").status("UserDelete", name="reader")
    assert code == FAILED_PRECONDITION and "etcd" in message, (code, message)


def etcd_gets_the_key_that_coppice_checked(etcd, cluster):
    """Protobuf parsers disagree on a tag with over 32 bits: some see the key field again, others an unknown field."""
    root, editor = etcd.login("v1", "root"), cluster.login("p1", "editor")
    root.put(b"secret", b"kept")
    put = editor.channel.unary_unary("/etcdserverpb.KV/Put")
    for first, second in itertools.permutations((b"\x06secret", b"\x03t/k")):
        request = b"\x0a" + first + b"\x8a\x80\x80\x80\x10" + second
        put.future(request, harness.WAIT_S, [("token", editor.token)]).exception()  # it may be refused
        expect(root.get(b"secret"), b"kept")


def a_new_user_can_log_in_at_once(etcd, cluster):
    etcd.login("v1", "root").add_user("newcomer", "READWRITE", b"n/")
    cluster.login("p1", "newcomer").put(b"n/k")


def a_revoked_right_ends_reads_and_watches(etcd, cluster):
    reader = cluster.login("p1", "reader")
    watch = reader.watch(key=b"gone/k")
    etcd.login("v1", "root").call("RoleRevokePermission", role="reader", **prefix(b"gone/"))
    eventually(lambda: reader.status("Range", key=b"gone/k") == DENIED)
    etcd.login("v1", "root").put(b"gone/k")
    response = watch.next()
    assert response is None or (response.get("canceled") and "events" not in response), response
    expect(reader.status("Range", key=b"t/k"), OK, "the remaining right")


def a_new_password_ends_the_old_logins(etcd, cluster):
    editor = cluster.login("p1", "editor")
    etcd.login("v1", "root").call("UserChangePassword", name="editor", password=password_of("changed"))
    expect(login_status(cluster, "editor", password_of("editor")), LOGIN_FAILED)
    eventually(lambda: editor.status("Range", key=b"t/k") == BAD_TOKEN)
    cluster.login("p1", "editor", password_of("changed")).put(b"t/k")


def logins_passwords_and_rights_survive_the_cutover(etcd, cluster):
    editor, reader = cluster.login("p1", "editor", password_of("changed")), cluster.login("p1", "reader")
    watch = reader.watch(key=b"t/k")
    attached.cut_over(cluster, "--force", "--user=root:" + password_of("root"))
    etcd.kill("v1")
    editor.put(b"t/k", b"own")
    expect(watch.next_values(), [b"own"])
    expect(login_status(cluster, "editor", password_of("editor")), LOGIN_FAILED)
    cluster.login("p1", "editor", password_of("changed")).put(b"t/k")
    cluster.login("l1", "newcomer").put(b"n/k")
    for client in (reader, cluster.login("v1", "reader")):
        expect([client.status("Range", key=b"t/k"), client.status("Range", key=b"gone/k"),
                client.status("Put", key=b"t/k")], [OK, DENIED, DENIED])
    cluster.login("p1", "root").call("UserDelete", name="reader")
    expect(login_status(cluster, "reader", password_of("reader")), LOGIN_FAILED)


def authentication_follows_when_etcd_enables_and_disables_it(program):
    """etcd also restarts in between, which ends the token that Coppice has there."""
    with rig.source(program) as etcd:
        direct = etcd.client("v1")
        direct.add_user("root")
        direct.call("UserGrantRole", user="root", role="root")
        with rig.coppice(as_root(etcd)) as cluster:
            anonymous = cluster.client("p1")
            watch = anonymous.watch(key=b"k")
            direct.call("AuthEnable")
            eventually(lambda: anonymous.status("Range", key=b"k") == NO_USER)
            root = cluster.login("p1", "root")
            root.put(b"k")
            assert watch.next() is None, "an anonymous watch went on"
            etcd.kill("v1")
            etcd.start_all()
            eventually(lambda: root.status("Put", key=b"k") == OK)
            etcd.login("v1", "root").call("AuthDisable")
            eventually(lambda: anonymous.status("Put", key=b"k") == OK)
            rig.check_equal(etcd, cluster)


def as_root(etcd):
    return attached.flags(etcd.endpoints("voter")) + attached.login_flags(etcd.folder, "root", password_of("root"))


def users(results, program):
    if program:
        results.each((authentication_follows_when_etcd_enables_and_disables_it,), program)
    with rig.source(program) as etcd:
        root = etcd.enable()
        root.add_user("reader", "READ", b"t/", b"gone/")
        root.add_user("editor", "READWRITE", b"t/")
        with rig.coppice(as_root(etcd)) as cluster:
            failed = results.failed
            results.each((etcds_users_have_their_rights_on_every_tier, etcd_gets_the_key_that_coppice_checked,
                          a_new_user_can_log_in_at_once, a_revoked_right_ends_reads_and_watches,
                          a_new_password_ends_the_old_logins, logins_passwords_and_rights_survive_the_cutover),
                         etcd, cluster)
            if results.failed > failed:
                rig.print_logs(cluster)
