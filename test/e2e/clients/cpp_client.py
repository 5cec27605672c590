#!/usr/bin/python3
"""The C++ client's leases, sessions, mutexes and elections, and its example programs.

The cases run through a Coppice proxy, and against etcd as the control. That is Debian's etcd, or the one that
COPPICE_ETCD names, which also gets the cases that stop nodes.
Arguments select the cases whose names contain them.
"""

import concurrent.futures
import contextlib
import signal
import sys
import time

import harness
from cpp_client_tools import Scene, server_side_lock
from support.auth_client import password_of
from support.auth_cluster import CONTROL, Coppice, Etcd, running

NO_LEASE = "NOT_FOUND: etcdserver: requested lease not found"
NOT_RENEWED = "ABORTED: session lost: the lease was not renewed in time"
REVOKED = "ABORTED: session lost: the lease expired or was revoked"
NOT_LEADER = "FAILED_PRECONDITION: election: not leader"


def lease_calls(scene):
    shell = scene.shell()
    lease, ttl = shell.ok("lease grant 500")
    assert ttl == "500" and shell.ok(f"lease renew {lease}") == [lease, ttl]
    shell.ok(f"lease put {lease} leased/a")
    remaining, *rest = shell.ok(f"lease keys {lease}")
    assert 400 < int(remaining) <= 500 and rest == ["500", "leased/a"], (remaining, rest)
    assert shell.ok(f"lease ttl {lease}")[1:] == ["500"]
    assert lease in shell.ok("lease list")
    shell.ok(f"lease revoke {lease}")
    assert not scene.keys("leased/") and lease not in shell.ok("lease list")
    for command in (f"revoke {lease}", f"renew {lease}", f"ttl {lease}", f"put {lease} leased/b"):
        shell.fails(f"lease {command}", NO_LEASE)
    shell.fails(f"session resume {lease}", NO_LEASE)
    shell.fails("lease grant 0", "INVALID_ARGUMENT: the lease TTL must be")
    shell.fails("session open 9000000001", "OUT_OF_RANGE: etcdserver: too large lease TTL")


def a_session_closes_or_hands_over_its_lease(scene):
    first, second = scene.shell(), scene.shell()
    held = first.ok("election campaign handed one")
    locked = first.ok("mutex lock handed-lock")
    first.ok("session wait 10")
    first.ok("session wait -1 10")
    assert not first.says("session ended")
    first.ok("session orphan")
    first.fails("session wait", "ABORTED: session closed")
    assert first.says("session ended") and first.ok("session left") == ["0"]
    assert second.ok(f"session resume {first.lease}") == [str(first.lease), "600"]
    assert second.ok("election campaign handed two") == held, "the leadership continues"
    assert second.ok("leader get handed")[0] == "two"
    assert second.ok("mutex lock handed-lock") == locked
    first.fails("mutex unlock handed-lock", "ABORTED: session orphaned")
    first.process.stdin.close()
    assert first.wait() == 0
    assert second.says("election owns handed") and second.says("mutex owns handed-lock"), "the exit deleted a key"
    second.ok("session close")
    assert not scene.keys("handed/")
    second.ok("session close")
    second.fails("mutex lock handed", "ABORTED: session closed")


def a_successor_keeps_a_held_key_when_its_lock_fails(scene):
    relay = scene.relay()
    first, second = scene.shell(), scene.shell(relay.address)
    held = first.ok("mutex lock inherited")
    first.ok("session orphan")
    second.ok(f"session resume {first.lease}")
    relay.blocked = {"Txn"}
    second.fails("mutex lock inherited 1000", "")
    second.ok("mutex destroy inherited")
    relay.blocked = set()
    second.ok("threads refuse")
    for command in ("mutex lock inherited", "mutex try inherited"):
        second.fails(command, "RESOURCE_EXHAUSTED: cannot start a thread")
    second.ok("threads allow")
    assert second.ok("mutex lock inherited") == held
    second.ok("mutex unlock inherited")
    assert not scene.keys("inherited/")


def a_successor_adopts_a_key_with_a_suffix(scene):
    relay = scene.relay()
    first, second = scene.shell(relay.address), scene.shell()
    first.ok("mutex lock suffix")
    relay.faults = {"DeleteRange": ["lose reply"]}
    first.ok("mutex unlock suffix")
    held = first.ok("mutex lock suffix")
    assert held[0] == f"suffix/{first.lease:x}-1"
    first.send("election campaign suffix waiting")
    scene.await_keys("suffix/", 2)
    first.close()
    second.ok(f"session resume {first.lease}")
    assert second.ok(f"mutex lock suffix {harness.WAIT_S * 500:.0f}") == held
    scene.await_keys("suffix/", 1)
    assert second.says("mutex owns suffix")
    second.ok("mutex unlock suffix")
    assert not scene.keys("suffix/")


def a_revocation_ends_the_session_and_its_waits(scene):
    holder, waiter, idle = scene.shell(), scene.shell(ttl=6), scene.shell()
    holder.ok("mutex lock revoked")
    waiter.send("mutex lock revoked")
    scene.await_keys("revoked/", 2)
    scene.etcdctl("lease", "revoke", f"{waiter.lease:x}")
    assert waiter.line().startswith("ABORTED")
    waiter.fails("session wait", REVOKED)
    assert waiter.says("session ended")
    scene.etcdctl("lease", "revoke", f"{idle.lease:x}")
    idle.fails("mutex lock revoked", REVOKED)


def mutexes_queue_with_etcdctl_and_the_lock_service(scene):
    first, last = scene.shell(), scene.shell()
    key, fence = first.ok("mutex lock shared")
    assert key == f"shared/{first.lease:x}" and first.says("mutex held shared") and first.says("mutex owns shared")
    first.fails("mutex lock shared", "FAILED_PRECONDITION")
    etcdctl = scene.start_etcdctl("lock", "shared")
    scene.await_keys("shared/", 2)
    last.send("mutex lock shared")
    scene.await_keys("shared/", 3)
    assert etcdctl.lines.empty()
    first.ok("mutex unlock shared")
    assert etcdctl.line() == scene.keys("shared/")[0]
    assert not first.says("mutex try shared") and not first.says("mutex owns shared") and last.lines.empty()
    first.fails("mutex unlock shared", "FAILED_PRECONDITION: mutex: not locked")
    etcdctl.interrupt()
    assert int(last.answer()[1]) > int(fence)
    last.ok("mutex destroy shared")
    key = server_side_lock(scene.front, "shared", last.lease)
    assert not first.says("mutex try shared") and scene.keys("shared/") == [key]
    last.ok("session close")
    assert first.says("mutex try shared")


def threads_of_one_session_exclude_each_other(scene):
    shell = scene.shell()
    assert shell.ok("mutex contend threads 10") == ["40"]
    assert not scene.keys("threads/")


def a_deleted_key_is_no_longer_the_owner(scene):
    holder, waiter = scene.shell(), scene.shell()
    key, _ = holder.ok("mutex lock deleted")
    waiter.send("mutex lock deleted")
    scene.await_keys("deleted/", 2)
    scene.etcdctl("del", scene.keys("deleted/")[1])
    scene.etcdctl("del", key)
    harness.eventually(lambda: not holder.says("mutex held deleted"))
    assert waiter.line().startswith("ABORTED: the key deleted/")
    assert not holder.says("mutex owns deleted")
    for acquire, check in (("mutex lock deleted", "mutex held deleted"),
                           ("election campaign deposed value", "election leading deposed")):
        for _ in range(2):
            key = holder.ok(acquire)[0]
            assert holder.says(check)
            scene.etcdctl("del", key)
            harness.eventually(lambda check=check: not holder.says(check))


def failed_acquisitions_leave_no_key(scene):
    holder, waiter = scene.shell(), scene.shell()
    key, _ = holder.ok("mutex lock busy")
    for command in ("mutex lock busy", "election campaign busy value"):
        for timeout_ms in (0, 1, 2, 5, 100):
            waiter.fails(f"{command} {timeout_ms}", "DEADLINE_EXCEEDED")
        waiter.fails(f"{command} -1 100", "CANCELLED")
    assert not waiter.says("mutex try busy")
    harness.eventually(lambda: scene.keys("busy/") == [key])
    holder.ok("mutex unlock busy")
    waiter.ok("mutex lock busy")


def a_refused_thread_is_an_error_and_leaves_no_key(scene):
    shell = scene.shell()
    shell.ok("threads refuse")
    for command in ("mutex lock threads", "mutex try threads", "election campaign threads value"):
        shell.fails(command, "RESOURCE_EXHAUSTED: cannot start a thread")
    harness.eventually(lambda: not scene.keys("threads/"))
    shell.fails("session open 600", "RESOURCE_EXHAUSTED: cannot start a thread")
    shell.ok("other create")
    for command in ("other list", "other watch"):
        shell.fails(command, "RESOURCE_EXHAUSTED: cannot start a thread")
    shell.ok("other create")
    shell.ok("threads allow")
    shell.ok("other list")
    shell.ok("mutex lock threads")


def a_lost_reply_creates_no_second_key(scene):
    relay = scene.relay()
    shell = scene.shell(relay.address)
    relay.faults = {"Txn": ["lose reply"], "DeleteRange": ["lose reply"], "LeaseRevoke": ["lose reply"]}
    key, _ = shell.ok("mutex lock retried")
    assert scene.keys("retried/") == [key] and shell.says("mutex owns retried")
    shell.ok("mutex unlock retried")
    assert not scene.keys("retried/")
    shell.ok(f"lease revoke {shell.lease}")
    assert not any(relay.faults.values())


def a_key_that_arrives_late_is_removed(scene):
    relay = scene.relay()
    shell = scene.shell(relay.address)
    relay.faults = {"Txn": ["delay"]}
    shell.ok("mutex lock late")
    shell.ok("mutex unlock late")
    relay.faults = {"Txn": ["hang"] * 100}
    while len(relay.kept) < 2:
        shell.fails("mutex lock late 300", "DEADLINE_EXCEEDED")
    relay.blocked = {"DeleteRange"}
    while relay.kept:
        relay.deliver()
    assert len(scene.keys("late/")) >= 2, "the requests took effect after their calls had returned"
    relay.blocked = set()
    scene.await_keys("late/", 0)
    shell.ok("session status")


def a_failed_unlock_is_completed_and_spares_the_next_acquisition(scene):
    relay = scene.relay()
    shell = scene.shell(relay.address)
    shell.ok("mutex lock stuck")
    relay.faults, relay.blocked = {"DeleteRange": ["delay"]}, {"DeleteRange"}
    shell.fails("mutex unlock stuck 300", "DEADLINE_EXCEEDED")
    assert not shell.says("mutex held stuck")
    shell.send("mutex lock stuck")
    scene.await_keys("stuck/", 2)
    relay.blocked = set()
    shell.answer()
    relay.deliver()
    assert shell.says("mutex owns stuck")


def the_owner_learns_of_a_loss_before_the_lock_moves(scene):
    relay = scene.relay()
    holder, waiter = scene.shell(relay.address, ttl=4), scene.shell()
    holder.ok("mutex lock cut")
    relay.blocked = {"LeaseKeepAlive"}
    waiter.ok("mutex lock cut")
    assert not holder.says("mutex held cut") and not holder.says("mutex owns cut")
    holder.fails("session wait", NOT_RENEWED + "; last error: ")
    harness.eventually(lambda: holder.says("session ended"))


def a_paused_owner_knows_of_the_loss_when_it_resumes(scene):
    holder, waiter = scene.shell(ttl=3), scene.shell()
    holder.ok("mutex lock paused")
    holder.process.send_signal(signal.SIGSTOP)
    holder.send("mutex held paused")
    waiter.ok("mutex lock paused")
    holder.process.send_signal(signal.SIGCONT)
    assert holder.answer() == ["false"]


def a_waiter_survives_a_silent_watch(scene):
    relay = scene.relay()
    holder, waiter = scene.shell(), scene.shell(relay.address, ttl=4)
    holder.ok("mutex lock silent")
    relay.faults = {"Watch": ["hang"] * 100}
    waiter.send("mutex lock silent")
    harness.eventually(lambda: relay.kept)
    holder.ok("mutex unlock silent")
    waiter.answer()


def elections_are_shared_with_etcdctl(scene):
    candidate, observer = scene.shell(), scene.shell()
    observer.fails("leader get vote", "NOT_FOUND: election: no leader")
    observer.fails("leader observe vote never 50", "DEADLINE_EXCEEDED")
    observer.fails("leader observe vote never -1 50", "CANCELLED")
    candidate.fails("election proclaim vote early", NOT_LEADER)
    observer.send("leader observe vote last")
    listener = scene.start_etcdctl("elect", "--listen", "vote")

    def both_see(value):
        assert observer.answer() == [value]
        assert listener.line().startswith("vote/") and listener.line() == value

    key, revision = candidate.ok("election campaign vote first")
    both_see("first")
    assert candidate.ok("leader get vote") == ["first", key, revision, str(candidate.lease)]
    rival = scene.start_etcdctl("elect", "vote", "rival")
    scene.await_keys("vote/", 2)
    candidate.ok("election proclaim vote second")
    both_see("second")
    assert candidate.ok("election campaign vote third") == [key, revision]
    both_see("third")
    assert candidate.says("election leading vote") and candidate.says("election owns vote") and rival.lines.empty()
    candidate.ok("election resign vote")
    both_see("rival")
    assert rival.line().startswith("vote/") and not candidate.says("election leading vote")
    candidate.send("election campaign vote last")
    scene.await_keys("vote/", 2)
    assert candidate.lines.empty()
    rival.interrupt()
    key, _ = candidate.answer()
    both_see("last")
    assert observer.answer() == []
    scene.etcdctl("del", key)
    candidate.fails("election proclaim vote deposed", NOT_LEADER)
    assert not candidate.says("election leading vote") and not scene.keys("vote/")


def a_late_observer_gets_every_leader_and_value(scene):
    relay = scene.relay()
    candidate, observer = scene.shell(), scene.shell(relay.address)
    candidate.ok("election campaign every one")
    relay.blocked = {"Watch"}
    observer.send("leader observe every five")
    assert observer.answer() == ["one"]
    for command in ("proclaim every two", "resign every", "campaign every three", "proclaim every four",
                    "resign every", "campaign every five"):
        candidate.ok(f"election {command}")
    relay.blocked = set()
    for value in ("two", "three", "four", "five"):
        assert observer.answer() == [value], value


def an_observer_survives_a_compaction(scene):
    relay = scene.relay()
    candidate, observer = scene.shell(), scene.shell(relay.address)
    candidate.ok("election campaign compacted one")
    relay.blocked = {"Watch"}
    observer.send("leader observe compacted two")
    assert observer.answer() == ["one"]
    candidate.ok("election proclaim compacted two")
    candidate.ok("mutex lock compacted-a")
    scene.etcdctl("compact", candidate.ok("mutex lock compacted-b")[1])
    relay.blocked = set()
    assert observer.answer() == ["two"] and observer.answer() == []


def the_lease_example_registers_a_key(scene):
    brief, lasting = scene.example("lease", "web/a", "1"), scene.example("lease", "web/b", "2", "600")
    assert brief.line().startswith("registered web/a") and brief.line() == "revoked" and brief.wait() == 0
    lease = lasting.line().split()[-1]
    assert scene.keys("web/") == ["web/b"]
    scene.etcdctl("lease", "revoke", lease)
    assert lasting.line() == REVOKED and lasting.wait() == 1


def the_lock_example_counts_under_the_lock(scene):
    etcdctl = scene.start_etcdctl("lock", "jobs")
    etcdctl.line()
    workers = [scene.example("lock", "jobs") for _ in range(4)]
    scene.await_keys("jobs/", 5)
    assert not scene.keys("jobs-counter")
    etcdctl.interrupt()
    assert [worker.wait() for worker in workers] == [0] * 4
    assert scene.etcdctl("get", "jobs-counter", "--print-value-only") == "4\n" and not scene.keys("jobs/")


def the_election_example_follows_etcdctl(scene):
    etcdctl = scene.start_etcdctl("elect", "scheduler", "node-a")
    etcdctl.line()
    example = scene.example("election", "scheduler", "node-b")
    assert example.line() == "leader node-a"
    etcdctl.interrupt()
    lines = [line.split()[0] for line in iter(example.line, "(exited)") if line != "leader node-b"]
    assert lines == ["elected", "resigned"] and example.wait() == 0 and not scene.keys("scheduler/"), lines


def a_session_survives_hung_and_dead_nodes(scene):
    cluster, ttl_s = scene.cluster, 10
    leader = harness.leader(cluster)
    hung = harness.follower(cluster)
    others = [node.client for node in reversed(cluster.nodes()) if node.name not in (hung, leader)]
    endpoints = [cluster.node(hung).client, cluster.node(leader).client, *others]
    holder, waiter = scene.shell(*endpoints, ttl=ttl_s), scene.shell(*endpoints, ttl=ttl_s)
    opened = time.monotonic()
    holder.ok("mutex lock faults")
    waiter.send("mutex lock faults")
    scene.await_keys("faults/", 2)
    observer = scene.shell(*endpoints)
    holder.ok("election campaign faults-vote before")
    observer.send("leader observe faults-vote after")
    assert observer.answer() == ["before"]

    def await_renewal():
        """Returns once the session is valid for longer than any renewal before this call could make it."""
        since = time.monotonic()
        harness.eventually(lambda: holder.ok("session status") == [] and
                           time.monotonic() + int(holder.ok("session left")[0]) / 1000 > since + 0.9 * ttl_s + 0.01)

    cluster.signal(hung, signal.SIGSTOP)
    try:
        await_renewal()
    finally:
        cluster.signal(hung, signal.SIGCONT)
    cluster.wait_ready([hung])
    cluster.kill(leader)
    await_renewal()
    while time.monotonic() < opened + ttl_s:
        await_renewal()
    assert holder.says("mutex held faults") and holder.says("mutex owns faults") and waiter.lines.empty()
    holder.ok("mutex unlock faults")
    waiter.answer()
    holder.ok("election resign faults-vote")
    waiter.ok("election campaign faults-vote after")
    assert observer.answer() == ["after"]
    cluster.start(leader)
    cluster.wait_ready([leader])


def a_client_reconnects_without_the_backup_poller(scene):
    """gRPC's backup poller runs only every 5 s, so a client that depends on it can lose its leases."""
    cluster, front = scene.cluster, scene.cluster.front()
    shell = scene.shell(GRPC_CLIENT_CHANNEL_BACKUP_POLL_INTERVAL_MS="0")
    cluster.kill(front)
    try:
        shell.fails("mutex lock unreachable 500", "DEADLINE_EXCEEDED")
    finally:
        cluster.start(front)
        cluster.wait_ready([front])
    shell.ok("mutex lock reconnected 30000")


def a_user_needs_only_its_prefix(scene):
    for command in (f"user add app:{password_of('app')}", "role add app", "user grant-role app app",
                    "role grant-permission app --prefix readwrite app/"):
        scene.etcdctl(*command.split())
    scene.cluster.enable()
    first, second = (scene.shell(login=("app", password_of("app"))) for _ in range(2))
    first.ok("election campaign app one")
    first.ok(f"lease renew {first.lease}")
    second.fails("mutex lock app 200", "DEADLINE_EXCEEDED")
    second.fails("mutex lock other", "PERMISSION_DENIED")
    first.ok("session close")
    second.ok("mutex lock app")


# These share a cluster, and several run at once.
CASES = [lease_calls, a_session_closes_or_hands_over_its_lease, a_revocation_ends_the_session_and_its_waits,
         mutexes_queue_with_etcdctl_and_the_lock_service, threads_of_one_session_exclude_each_other,
         a_deleted_key_is_no_longer_the_owner, failed_acquisitions_leave_no_key, a_lost_reply_creates_no_second_key,
         a_key_that_arrives_late_is_removed, a_failed_unlock_is_completed_and_spares_the_next_acquisition,
         the_owner_learns_of_a_loss_before_the_lock_moves, a_paused_owner_knows_of_the_loss_when_it_resumes,
         a_waiter_survives_a_silent_watch, the_lease_example_registers_a_key, the_lock_example_counts_under_the_lock,
         the_election_example_follows_etcdctl, elections_are_shared_with_etcdctl,
         a_successor_adopts_a_key_with_a_suffix, a_successor_keeps_a_held_key_when_its_lock_fails,
         a_late_observer_gets_every_leader_and_value, a_refused_thread_is_an_error_and_leaves_no_key]


def run(case, cluster):
    with contextlib.closing(Scene(cluster)) as scene:
        case(scene)


def run_all(results, system):
    def check(case):
        name = f"{system.__name__}: {case.__name__.replace('_', ' ')}"
        if all(word in name for word in sys.argv[1:]):
            results.case(name, run, case, cluster)

    with_faults = system is Coppice or CONTROL
    with running(system, voters=3 if with_faults else 1) as cluster:
        with concurrent.futures.ThreadPoolExecutor(3) as pool:
            list(pool.map(check, CASES))
        check(an_observer_survives_a_compaction)
        if with_faults:
            check(a_session_survives_hung_and_dead_nodes)
            check(a_client_reconnects_without_the_backup_poller)
        check(a_user_needs_only_its_prefix)  # last, because it enables authentication


def main():
    results = harness.Results()
    for system in (Coppice, Etcd):
        run_all(results, system)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
