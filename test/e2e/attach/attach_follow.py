"""The cases of attach.py in which Coppice follows etcd, or finds that it no longer can."""

import base64
import contextlib
import os
import shutil
import subprocess

import harness
from harness import eventually
from support import attach_rig as rig
from support.attach_rig import ALL_KEYS, FAILED_PRECONDITION, attach_status, check_equal, keys, revision
from support.auth_client import OK, expect, prefix

COMPACTED = (11, "etcdserver: mvcc: required revision has been compacted")
DIVERGED = "coppice: this cluster has diverged from etcd"
FIRST_COMPACTION = 6
GAP_REVISIONS_MAX = 20000  # that a watch fills


def put(key, value=b"x"):
    return {"request_put": {"key": key, "value": value}}


def write_history(client, stem):
    """Makes revisions of every shape: several keys out of order, deletions and leases."""
    for number in range(6):
        client.put(stem + b"%d" % (number % 4), b"v" * 300 * number)
    client.call("Txn", success=[put(stem + b"z"), {"request_delete_range": {"key": stem + b"1"}}, put(stem + b"a")])
    client.call("DeleteRange", key=stem + b"2", range_end=stem + b"4")
    client.put(stem + b"2", b"\0\xff")
    client.call("LeaseRevoke", ID=client.lease(stem + b"revoked1", stem + b"revoked2"))
    client.lease(stem + b"leased")


def the_load_has_etcds_history_revisions_and_hash(etcd, cluster):
    check_equal(etcd, cluster)
    direct, last = etcd.client("v1"), revision(etcd.client("v1"))
    for node in cluster.nodes():
        client = cluster.client(node.name)
        for at in range(FIRST_COMPACTION, last):
            expect(keys(client, revision=at), keys(direct, revision=at), f"{node.name} at revision {at}")
        expect(client.status("Range", key=b"k", revision=FIRST_COMPACTION - 1), COMPACTED, node.name)
        expect(rig.history(client, FIRST_COMPACTION + 1, last), rig.history(direct, FIRST_COMPACTION + 1, last))
    status, theirs = attach_status(cluster.client("p1")), direct.call("Status")
    expect([status[field] for field in ("mode", "problem", "revision", "etcd_version", "etcd_cluster_id")],
           ["FOLLOWING", "", str(last), theirs["version"], theirs["header"]["cluster_id"]])


def linearizable_reads_and_watches_see_direct_writes(etcd, cluster):
    direct, first = etcd.client("v1"), revision(etcd.client("v1")) + 1
    with contextlib.closing(cluster.client("p1").watch(**ALL_KEYS)) as watch:
        for number, node in enumerate(cluster.nodes() * 30):
            direct.put(b"counter", b"%d" % number)
            expect(cluster.client(node.name).get(b"counter"), b"%d" % number, node.name)
        write_history(direct, b"live/")
        last = revision(direct)
        expect(rig.events_through(watch, last), rig.history(direct, first, last))
    check_equal(etcd, cluster)


def writes_pass_through_with_coppices_ids(etcd, cluster):
    def ids(response):
        header = response["header"]
        return header["cluster_id"], header["raft_term"], header["member_id"] in members

    direct = etcd.client("v1")
    members = {cluster.client(node.name).call("Status")["header"]["member_id"] for node in cluster.nodes()}
    for node in cluster.nodes():
        client, key = cluster.client(node.name), node.name.encode()
        ours = (*ids(client.call("Range", key=key))[:2], True)
        assert ours[0] == ids(client.call("MemberList"))[0] != ids(direct.call("Status"))[0]
        written = client.call("Put", key=key, value=b"1")
        expect((direct.get(key), revision(direct)), (b"1", int(written["header"]["revision"])))
        swap = {"compare": [{"key": key, "target": "VALUE", "value": b"1"}], "success": [put(key, b"2")]}
        won, lost = client.call("Txn", **swap), client.call("Txn", **swap)
        assert won.get("succeeded") and not lost.get("succeeded"), (won, lost)
        deleted, granted = client.call("DeleteRange", key=key, prev_kv=True), client.call("LeaseGrant", TTL=600)
        expect(base64.b64decode(deleted["prev_kvs"][0]["value"]), b"2")
        for response in (written, won, lost, deleted, granted, client.call("LeaseTimeToLive", ID=granted["ID"]),
                         client.call("LeaseLeases"), client.call("LeaseRevoke", ID=granted["ID"])):
            expect(ids(response), ours, f"{node.name}: {response}")
        expect(client.status("Put", key=key, lease=granted["ID"]), (5, "etcdserver: requested lease not found"))
    listed = cluster.client("p1").call("MemberList")["members"]
    assert not any(etcd.node("v1").client in url for member in listed for url in member.get("clientURLs", []))
    check_equal(etcd, cluster)


def leases_live_in_etcd(etcd, cluster):
    direct, client = etcd.client("v1"), cluster.client("p1")
    client.lease(b"expires", ttl_s=2)
    lease = client.lease(b"held")
    for each in (direct, client):
        found = each.call("LeaseTimeToLive", ID=lease, keys=True)
        expect((found["grantedTTL"], found["keys"]), ("600", [base64.b64encode(b"held").decode()]))
    expect(*({found["ID"] for found in each.call("LeaseLeases")["leases"]} for each in (client, direct)))
    with contextlib.closing(client.stream("LeaseKeepAlive", ID=lease)) as renewals:
        renewed = renewals.next()
        expect(renewed["TTL"], "600")
        expect(renewed["header"]["cluster_id"], client.call("Status")["header"]["cluster_id"])
        direct.call("LeaseRevoke", ID=lease)
        renewals.send(ID=lease)
        assert "TTL" not in renewals.next(), "a revoked lease was renewed"
    assert "kvs" not in client.call("Range", key=b"held")
    eventually(lambda: "kvs" not in client.call("Range", key=b"expires"))


def a_lock_excludes_the_clients_of_both(etcd, cluster):
    for holder, waiter in ((etcd.client("v1"), cluster.client("p1")), (cluster.client("p1"), etcd.client("v1"))):
        held, lease = holder.call("Lock", name=b"lock", lease=holder.lease()), waiter.lease()
        waiting = waiter.start("Lock", name=b"lock", lease=lease)
        eventually(lambda: holder.call("Range", **prefix(b"lock/"))["count"] == "2")
        revision(waiter)
        assert not waiting.done(), "two clients hold the lock"
        holder.call("Unlock", key=held["key"])
        waiting.result()
        waiter.call("LeaseRevoke", ID=lease)


def calls_that_need_coppices_log_are_refused(etcd, cluster):
    client, before = cluster.client("p1"), revision(etcd.client("v1"))
    backup = client.stream("Snapshot")
    assert backup.next() is None
    for code, message in (backup.status(), client.status("ReadLeaseAdd", prefix=b"leased/"),
                          client.status("ReadLeaseSetDuration", duration_ms=1000),
                          client.status("UserAdd", name="ann", password="secret"), client.status("RoleAdd", name="r")):
        assert code == FAILED_PRECONDITION and "attached" in message, (code, message)
    assert "users" not in etcd.client("v1").call("UserList")
    code, message = client.status("AttachCutover")
    assert code == FAILED_PRECONDITION and "voters" in message, (code, message)
    expect((revision(client), rig.alarms(etcd.client("v1"))), (before, []))


def compactions_follow_and_their_hashes_are_verified(etcd, cluster):
    direct, client, hashes = etcd.client("v1"), cluster.client("p1"), {}
    for compactor in (direct, client, direct):
        write_history(direct, b"compacted/")
        at = revision(direct) - 2
        hashes[str(at)] = direct.call("HashKV", revision=at)["hash"]
        compactor.call("Compact", revision=at, physical=True)
        for each in (direct, client):
            expect(each.status("Range", key=b"k", revision=at - 1), COMPACTED)
            expect(each.status("Range", key=b"k", revision=at), OK)
        check_equal(etcd, cluster)
    second = list(hashes)[1]
    eventually(lambda: attach_status(client).get("verified_revision") == second)
    expect(attach_status(client)["verified_hash"], hashes[second])


def a_gap_is_filled_and_watches_go_on(etcd, cluster):
    direct, first = etcd.client("v1"), revision(cluster.client("p1")) + 1
    with contextlib.closing(cluster.client("p1").watch(**ALL_KEYS)) as watch:
        cluster.kill("v1")
        write_history(direct, b"gap/")
        cluster.start_all()
        expect(rig.events_through(watch, revision(direct)), rig.history(direct, first, revision(direct)))
    check_equal(etcd, cluster)
    expect(cluster.metric("v1", "coppice_attach_loads_total"), 0, "snapshots loaded")


def a_compacted_gap_is_loaded_without_its_deleted_keys(etcd, cluster):
    direct, client = etcd.client("v1"), cluster.client("p1")
    for key in (b"doomed/1", b"doomed/2", b"reborn"):
        client.put(key)
    revision(client)
    with contextlib.closing(client.watch(**ALL_KEYS)) as watch:
        cluster.kill("v1")
        direct.call("DeleteRange", **prefix(b"doomed/"))
        direct.call("DeleteRange", key=b"reborn")
        direct.put(b"reborn")
        at = direct.put(b"last compacted")
        write_history(direct, b"after/")
        direct.call("Compact", revision=at, physical=True)
        cluster.start_all()
        ended = watch.next()
        assert ended.get("canceled") and ended["compact_revision"] == str(at) and "events" not in ended, ended
    check_equal(etcd, cluster)
    assert "kvs" not in client.call("Range", **prefix(b"doomed/"))
    expect(rig.history(client, at + 1, revision(direct)), rig.history(direct, at + 1, revision(direct)))
    expect(cluster.metric("v1", "coppice_attach_loads_total"), 1, "snapshots loaded")


def a_long_gap_is_loaded_and_watches_go_on(etcd, cluster):
    client = cluster.client("p1")
    with contextlib.closing(client.watch(key=b"rare")) as watch:
        cluster.kill("v1")
        etcd.client("v1").put(b"rare", b"in the gap")
        subprocess.run([harness.LOADGEN, "run", "put", "--etcd", f"--target={etcd.endpoints('voter')}", "--keys=1000",
                        f"--operations={GAP_REVISIONS_MAX}", "--quiet"], stdout=subprocess.DEVNULL, check=True)
        cluster.start_all()
        expect(watch.next_values(), [b"in the gap"])
    check_equal(etcd, cluster)
    expect(cluster.metric("v1", "coppice_attach_loads_total"), 1, "snapshots loaded")


def without_etcd_only_serializable_reads_go_on(etcd, cluster):
    client = cluster.client("p1")
    client.put(b"k", b"before")
    revision(client)
    etcd.kill("v1")
    eventually(lambda: attach_status(cluster.client("v1"))["problem"])
    reading = client.start("Range", key=b"k")
    expect(client.get(b"k", serializable=True), b"before")
    assert not reading.done() or reading.exception(), "a linearizable read succeeded without etcd"
    etcd.start_all()
    etcd.client("v1").put(b"k", b"after")
    eventually(lambda: client.status("Range", key=b"k") == OK)
    check_equal(etcd, cluster)


def follow(results, program):
    with rig.source(program) as etcd:
        write_history(etcd.client("v1"), b"old/")
        etcd.client("v1").call("Compact", revision=FIRST_COMPACTION, physical=True)
        write_history(etcd.client("v1"), b"old/")
        with rig.attached_to(etcd) as cluster:
            failed, slow = results.failed, [a_long_gap_is_loaded_and_watches_go_on] if program else []
            results.each((the_load_has_etcds_history_revisions_and_hash,
                          linearizable_reads_and_watches_see_direct_writes, writes_pass_through_with_coppices_ids,
                          leases_live_in_etcd, a_lock_excludes_the_clients_of_both,
                          calls_that_need_coppices_log_are_refused, compactions_follow_and_their_hashes_are_verified,
                          a_gap_is_filled_and_watches_go_on, a_compacted_gap_is_loaded_without_its_deleted_keys,
                          without_etcd_only_serializable_reads_go_on, *slow), etcd, cluster)
            if results.failed > failed:
                rig.print_logs(cluster)


@contextlib.contextmanager
def ahead_of_a_backup(program):
    """Yields both clusters and a backup of etcd that lacks their last revisions."""
    with rig.source(program) as etcd:
        direct, backup = etcd.client("v1"), os.path.join(etcd.folder, "backup.db")
        for _ in range(3):
            write_history(direct, b"saved/")
        harness.coppicectl(etcd.node("v1").client, "snapshot", "save", backup)
        with rig.attached_to(etcd) as cluster:
            write_history(cluster.client("p1"), b"lost/")
            check_equal(etcd, cluster)
            yield etcd, cluster, backup


def check_diverged(etcd, cluster, cause):
    before = revision(etcd.client("v1"))
    eventually(lambda: attach_status(cluster.client("v1"))["mode"] == "DIVERGED")
    problem = attach_status(cluster.client("v1"))["problem"]
    assert cause in problem, problem
    for node in cluster.nodes():
        client = cluster.client(node.name)
        eventually(lambda: DIVERGED in client.status("Range", key=b"lost/a", serializable=True)[1])
        for code, message in (client.status("Range", key=b"lost/a"), client.status("Put", key=b"k"),
                              client.status("LeaseGrant", TTL=60)):
            assert code == FAILED_PRECONDITION and message.startswith(DIVERGED), (node.name, code, message)
        for path in ("/health", "/readyz"):
            eventually(lambda: harness.http_get(node.metrics, path)[0] == 503)
    expect(revision(etcd.client("v1")), before, "etcd's revision")


def a_restored_etcd_ends_requests_and_watches(program):
    with ahead_of_a_backup(program) as (etcd, cluster, backup):
        watches = [cluster.client(node.name).watch(**ALL_KEYS) for node in cluster.nodes()]
        rig.restore(etcd, backup)
        # Only etcd keeps its ID at a restore.
        check_diverged(etcd, cluster, "revision went back" if etcd.is_etcd else "cluster ID")
        for watch in watches:
            response = watch.next()
            assert response is None, response
            assert watch.status()[0] == FAILED_PRECONDITION and DIVERGED in watch.status()[1], watch.status()


def a_restored_etcd_that_has_overtaken_coppice_is_noticed(program):
    with ahead_of_a_backup(program) as (etcd, cluster, backup):
        cluster.kill("v1")
        rig.restore(etcd, backup)
        for stem in (b"other/", b"more/"):
            write_history(etcd.client("v1"), stem)
        cluster.start("v1")
        check_diverged(etcd, cluster, "applied index went back")


def a_restored_etcd_that_repeats_the_last_revision_is_never_served(program):
    def refused():
        status = cluster.client("v1").status("Range", key=b"lost")
        answers.append(status)
        return DIVERGED in status[1]

    with rig.source(program) as etcd:
        folder, answers = f"{etcd.folder}/v1", []
        etcd.stop(["v1"])
        shutil.copytree(folder, f"{folder}.backup")
        etcd.start_all()
        with rig.attached_to(etcd, (1, 0, 0)) as cluster:
            etcd.client("v1").put(b"lost")
            etcd.client("v1").put(b"heartbeat")
            expect(cluster.client("v1").get(b"lost"), b"x")
            cluster.kill("v1")
            index = int(etcd.client("v1").call("Status")["raftIndex"])
            etcd.kill("v1")
            shutil.rmtree(folder)
            os.rename(f"{folder}.backup", folder)
            etcd.start_all()
            etcd.client("v1").put(b"real")
            etcd.client("v1").put(b"heartbeat")
            for _ in range(index):  # each is a log entry, so the applied index shows nothing either
                etcd.client("v1").lease()
            cluster.start("v1")
            eventually(lambda: refused() or OK in answers)
            assert OK not in answers, "the old copy was served"
            check_diverged(etcd, cluster, "revision 2 has changed")


def only_a_break_of_all_connections_needs_a_comparison(program):
    def comparisons():
        write_history(cluster.client("v1"), b"k/")
        check_equal(etcd, cluster)
        return sum(cluster.last_lines(node.name, 10000).count("the copy equals etcd") for node in cluster.nodes())

    def serves():
        return all(cluster.client(node.name).status("Range", key=b"k") == OK for node in cluster.nodes())

    with rig.source(program) as etcd, rig.attached_to(etcd, (3, 0, 0)) as cluster:
        expect(comparisons(), 0)
        leader = harness.leader(cluster)
        cluster.stop([leader])
        cluster.start(leader)
        eventually(serves)
        expect(comparisons(), 0)
        etcd.kill("v1")
        etcd.start_all()
        eventually(serves)
        assert comparisons() > 0


def compactions_of_an_empty_store_are_no_divergence(program):
    with rig.source(program) as etcd, rig.attached_to(etcd, (1, 0, 0)) as cluster:
        direct, client = etcd.client("v1"), cluster.client("v1")
        for rpc, key in (("Put", b"a"), ("DeleteRange", b"a"), ("Put", b"b"), ("Put", b"c")):
            at = int(direct.call(rpc, key=key)["header"]["revision"])
            direct.call("Compact", revision=at, physical=True)
            expect(revision(client), at)
            eventually(lambda: at == 2 or attach_status(client).get("verified_revision") == str(at - 1))
        expect(attach_status(client)["mode"], "FOLLOWING")


def diverge(results, program):
    of_etcd = (a_restored_etcd_that_has_overtaken_coppice_is_noticed, compactions_of_an_empty_store_are_no_divergence)
    results.each((a_restored_etcd_ends_requests_and_watches,
                  a_restored_etcd_that_repeats_the_last_revision_is_never_served,
                  only_a_break_of_all_connections_needs_a_comparison, *(of_etcd if program else ())), program)
