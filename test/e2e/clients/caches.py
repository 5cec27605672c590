#!/usr/bin/python3
"""Runs one table of fault cases against the caches of Go, Python and C++, side by side on the same clusters (ADR 0072).

The argument `long` selects the cases that CI leaves out. `go`, `etcd3`, `aetcd` and `cpp` select programs, and any
other argument the cases whose names contain it. aetcd takes part if this Python or the PATH's python3 has it.
"""

import concurrent.futures
import contextlib
import functools
import shutil
import signal
import sys
import tempfile
import time

import harness
from cluster.nodes import is_paused
from harness import eventually
from support import auth_cluster, cache_shells
from support.auth_client import expect, password_of
from support.cache_rig import KEY, LOOSE_MS, MAX_AGE_MS, PREFIX, TIGHT_MS, Rig, hit, is_hit, miss
from support.relayed import relayed

LANES = 3  # the cases mostly wait
FOLLOW_S = 90  # for a learner or proxy to follow a new cluster
LOCK_KEY = PREFIX + "lock/694d7a5c3b2e1f01"


class UnplannedElection(AssertionError):
    """A busy machine has caused an election, after which a cache may rightly list again."""


def reads_hit_and_say_so(rig):
    for page in range(20):
        rig.put_together({f"{PREFIX}many/{page:02}{i:03}": str(i) for i in range(128)})
    rig.put("/c", "before")
    rig.put("/c0", "behind")
    rig.start()
    revision = rig.put(KEY, "second")
    rig.await_caches()

    @rig.each
    def hits(shell):
        before = shell("stats")
        for mode in (LOOSE_MS, "serializable"):
            answer = hit(shell, f"get {KEY} {mode}")
            expect((answer["kvs"], answer["count"], answer["revision"]), ({KEY: "second"}, 1, revision))
            assert 0 <= answer["staleness_ms"] <= LOOSE_MS, answer
            expect(hit(shell, f"get {PREFIX}absent {mode}")["kvs"], {})
            expect(len(hit(shell, f"list {PREFIX}many/07 {mode}")["kvs"]), 128)
            answer = hit(shell, f"count {PREFIX} {mode}")
            expect((answer["kvs"], answer["count"]), ({}, len(rig.contents)))
        after = shell("stats")
        expect((after["hits"] - before["hits"], after["misses"], after["cache_error"]), (8, before["misses"], ""))
        assert after["lists"] >= 1 and after["bytes"] > sum(map(len, rig.contents)) and after["age_ms"] >= 0, after
        expect(miss(shell, "get /c0 serializable")["kvs"], {"/c0": "behind"})
        expect(miss(shell, "count /c serializable")["count"], len(rig.contents) + 2)


def strong_reads_and_locks_never_hit(rig):
    rig.put(LOCK_KEY, "owner")
    rig.start()

    @rig.each
    def misses(shell):
        for line in (f"get {KEY} linearizable", f"get {KEY} leased", f"list {PREFIX} linearizable",
                     f"count {PREFIX} leased", f"get {LOCK_KEY} serializable", f"get {LOCK_KEY} {LOOSE_MS}"):
            hit(shell, f"get {KEY} serializable")
            assert miss(shell, line)["count"] > 0, line


def a_read_never_misses_what_its_session_did(rig):
    """The watch is hung during each step, so the cache lacks the change."""
    def step(act, value, before=lambda shell, key: None):
        def prepare(shell):
            before(shell, PREFIX + shell.name)
            shell.until(f"list {PREFIX} {LOOSE_MS}", is_hit)

        def sees_the_change(shell):
            key = PREFIX + shell.name
            minimum = act(shell, key)
            for mode in ("serializable", LOOSE_MS):
                line = f"get {key} {mode} {minimum}" if isinstance(minimum, int) else f"get {key} {mode}"
                expect(shell(line)["kvs"].get(key), value, line)
            expect(shell(f"list {PREFIX} serializable")["kvs"].get(key), value, "the list")
        rig.each(prepare)
        with rig.front.watches_hung():
            rig.each(sees_the_change)

    def lease(shell, key):
        shell.noted = shell("grant 600")["lease"]
        shell(f"put {key} leased {shell.noted}")

    rig.start()
    step(lambda shell, key: shell(f"put {key} own"), "own")
    step(lambda shell, key: shell(f"del {key}"), None)
    step(lambda shell, key: shell(f"other put {key} other"), "other")
    step(lambda shell, key: (rig.put(key, "read"), shell(f"get {key} linearizable")), "read")
    step(lambda shell, key: (rig.put(key, "listed"), shell(f"list {PREFIX} linearizable")), "listed")
    step(lambda shell, key: (rig.put(key, "seen"), shell(f"other get {key} linearizable")), "seen")
    step(lambda shell, key: rig.put(key, "minimum"), "minimum")
    step(lambda shell, key: (rig.delete(key), shell(f"get {key} linearizable")), None)
    step(lambda shell, key: shell(f"revoke {shell.noted}"), None, lease)
    rig.await_caches()


def other_keys_and_keep_alives_cause_no_misses(rig):
    rig.start()

    @rig.each
    def keeps_hitting(shell):
        lease, misses = shell("grant 600")["lease"], shell("stats")["misses"]
        for line in 5 * (f"put /d/{shell.name} x {lease}", f"keepalive {lease}", f"get /d/{shell.name} linearizable",
                         "other put /d/other x", "list /d/ linearizable", f"get {KEY} linearizable", "del /d/other"):
            shell(line)
            hit(shell, f"get {KEY} {LOOSE_MS}")
        expect(shell("stats")["misses"], misses)


def was_reloaded(shell):
    shell.until("changes", lambda got: any(each["reloaded"] for each in got["changes"]))


def changes_are_announced(rig):
    rig.start()
    rig.each(was_reloaded)
    rig.put("/d/elsewhere", "x")
    expected = [(rig.put(KEY, "second"), [KEY]),
                (rig.put_together({PREFIX + "a": "1", PREFIX + "b": "2"}), [PREFIX + "a", PREFIX + "b"]),
                (rig.delete(KEY), [KEY])]

    @rig.each
    def hears_each_revision_once(shell):
        heard = []
        shell.until("changes", lambda got: heard.extend(got["changes"]) or any(
            each["revision"] >= expected[-1][0] for each in heard))
        expect(heard, [{"revision": revision, "keys": keys, "reloaded": False} for revision, keys in expected])
        expect(hit(shell, f"list {PREFIX} serializable")["kvs"], rig.contents)


def a_cut_off_node_proves_nothing(rig, name, extra_s=0):
    rig.start(name)
    for other in rig.cluster.config["names"]:
        rig.network.block(name, other)
        rig.network.block(other, name)
    rig.put(KEY, "second")
    rig.check_bounds(extra_s)

    @rig.each
    def still_serves_weak_reads(shell):
        for mode in ("serializable", LOOSE_MS):
            answer = hit(shell, f"get {KEY} {mode}")
            assert answer["kvs"] == {KEY: "first"} and answer["staleness_ms"] > TIGHT_MS, answer
    rig.network.heal()
    rig.await_caches()


def a_hung_watch_proves_nothing(rig):
    rig.start()
    with rig.front.watches_hung():
        rig.put(KEY, "second")
        rig.check_bounds()
        rig.each(lambda shell: expect(shell(f"get {KEY} {TIGHT_MS}")["kvs"], {KEY: "second"}))
    rig.await_caches()


def a_paused_client_knows_its_age(rig):
    def pause(shell):
        shell.process.send_signal(signal.SIGSTOP)
        eventually(lambda: is_paused(shell.process.pid))

    def reads_on_waking(shell):
        began = time.monotonic()
        shell.send(f"get {KEY} {TIGHT_MS}")
        shell.process.send_signal(signal.SIGCONT)
        rig.check_age(shell.receive(), began, TIGHT_MS)

    rig.start()
    rig.each(pause)
    with rig.front.watches_hung():
        rig.put(KEY, "second")
        time.sleep((TIGHT_MS + MAX_AGE_MS) / 1000)  # the fault itself
        rig.each(reads_on_waking)
    rig.await_caches()


def a_compaction_is_followed_by_a_list(rig):
    rig.put(PREFIX + "gone", "x")
    rig.start("v1")
    rig.each(was_reloaded)
    with rig.front.closed():
        rig.delete(PREFIX + "gone")
        rig.put(KEY, "second")
        rig.root.call("Compact", revision=rig.put("/d/elsewhere", "x"), physical=True)
    rig.check_bounds()
    rig.await_caches()
    rig.each(was_reloaded)


def it_recovers_from_restarts(rig, at, restarted):
    rig.start(at)
    for name in restarted:
        rig.cluster.kill(name)
        rig.cluster.start(name)
        rig.cluster.wait_ready([name])
        rig.put(KEY, "after-" + name)
        rig.check_bounds()
        rig.await_caches()


def replacing_a_proxy_causes_no_list(rig):
    """Without an election, the first stream's headers name the history. After one, only its trailers do."""
    def replace(old, new, end):
        rig.each(lambda shell: setattr(shell, "noted", shell("stats")["lists"]))
        rig.front.server = cluster.node(new).client
        end(old)
        rig.put(f"{PREFIX}without-{old}", "x")
        rig.await_caches()
        if harness.raft_term(cluster) != term:
            raise UnplannedElection()
        rig.each(lambda shell: expect(shell("stats")["lists"], shell.noted, f"lists after replacing {old}"))

    cluster, term = rig.cluster, harness.raft_term(rig.cluster)
    rig.start("p1")
    replace("p1", "p2", cluster.kill)
    successor = harness.etcdctl.json(cluster.node(harness.follower(cluster)).client, "get", "k")["header"]["member_id"]
    harness.etcdctl(cluster.node(harness.leader(cluster)).client, "move-leader", f"{successor:x}")
    assert harness.raft_term(cluster) > term
    term = harness.raft_term(cluster)
    rig.put(KEY, "elected")
    rig.await_caches()
    replace("p2", "p3", lambda name: cluster.stop([name]))


def is_emptied(shell):
    """The read may fail, or come from the server, or from a cache that has listed again."""
    shell.until(f"get {KEY} serializable", lambda answer: answer.get("kvs") != {KEY: "first"}, FOLLOW_S)
    was_reloaded(shell)


def a_revoked_role_empties_it(rig):
    rig.root.add_user("web", "READ", PREFIX.encode())
    rig.root.enable()
    rig.root = rig.cluster.login("v1", "root")
    rig.start(login=("web", password_of("web")))
    rig.each(was_reloaded)
    rig.root.call("UserRevokeRole", name="web", role="web")
    rig.each(is_emptied)

    @rig.each
    def is_refused(shell):
        shell.until(f"get {KEY} serializable", lambda answer: "permission denied" in answer.get("error", "").lower())
        stats = shell("stats")
        assert stats["bytes"] == 0 and stats["cache_error"], stats
    rig.root.call("UserGrantRole", user="web", role="web")
    rig.await_caches()


def another_cluster_empties_it(rig):
    rig.start()
    rig.each(was_reloaded)
    with harness.coppice() as other:
        for _ in range(5):
            harness.etcdctl(other.node("v1").client, "put", KEY, "foreign")
        with rig.front.closed():
            rig.front.server = other.node("v1").client
        rig.each(is_emptied)


def a_new_history_replaces_it(rig, at="v1", passed=True, image=False):
    """The cluster keeps its ID. Its changes under the prefix have revisions that the cache has passed already."""
    cluster, copy = rig.cluster, f"{rig.cluster.folder}/image"
    if image:
        cluster.stop(["v1"])
        shutil.copytree(f"{cluster.folder}/v1", copy)
        cluster.start("v1")
    revision = max(rig.put(f"{PREFIX}old/{i}", "x") for i in range(5))
    rig.start(at)
    rig.each(was_reloaded)

    def pass_the_old_revision():
        while rig.put("/d/elsewhere", "x") < revision + 10:
            pass
    with rig.front.closed() if at == "v1" else contextlib.nullcontext():
        rig.replace_data(lambda folder: image and shutil.copytree(copy, folder))
        rig.put(KEY, "second")
        if passed:
            pass_the_old_revision()
    rig.check_bounds()
    rig.each(is_emptied)
    pass_the_old_revision()
    rig.await_caches(FOLLOW_S)


def beyond_its_limit_reads_go_to_the_server(rig, from_the_start=False):
    limit, large = 16 << 10, {f"{PREFIX}large/{i}": "x" * 4096 for i in range(8)}
    if from_the_start:
        rig.put_together(large)
    rig.start(limit_bytes=limit, loads=not from_the_start)
    rig.put_together(large)
    rig.put(KEY, "second")

    @rig.each
    def reports_the_limit(shell):
        stats = shell.until("stats", lambda stats: "limit" in stats["cache_error"])
        assert stats["bytes"] <= limit, stats
        shell.until(f"get {KEY} serializable", lambda answer: answer.get("kvs") == {KEY: "second"})
        expect(miss(shell, f"list {PREFIX} {LOOSE_MS}")["kvs"], rig.contents)
    for key in large:
        rig.delete(key)
    rig.await_caches(FOLLOW_S)
    rig.each(lambda shell: expect(shell("stats")["cache_error"], ""))


TIERS = functools.partial(auth_cluster.running, auth_cluster.Coppice, voters=1)
ETCD = functools.partial(auth_cluster.running, auth_cluster.Etcd, voters=1)
VOTER = functools.partial(harness.coppice, 1)
PROXIES = functools.partial(harness.coppice, 3, 0, 3)
RELAYED = functools.partial(relayed, 1, 1)
# Each row has a case, what distinguishes the row, the cluster, and the case's arguments.
CI = [
    (a_cut_off_node_proves_nothing, "learner", RELAYED, "l1"),
    (a_cut_off_node_proves_nothing, "proxy", RELAYED, "p1"),
    (it_recovers_from_restarts, "at a proxy", TIERS, "p1", ["p1", "l1", "v1"]),
    (replacing_a_proxy_causes_no_list, "", PROXIES),
    (a_revoked_role_empties_it, "", TIERS),
    (beyond_its_limit_reads_go_to_the_server, "", VOTER),
    (a_new_history_replaces_it, "recreated", VOTER),
    (a_new_history_replaces_it, "recreated, at a lower revision", VOTER, "v1", False),
    (a_new_history_replaces_it, "disk image", VOTER, "v1", True, True),
    (a_new_history_replaces_it, "etcd", ETCD),
    (another_cluster_empties_it, "", VOTER),
    (a_read_never_misses_what_its_session_did, "", TIERS),
    (a_read_never_misses_what_its_session_did, "etcd", ETCD),
    (reads_hit_and_say_so, "", TIERS),
    (strong_reads_and_locks_never_hit, "", VOTER),
    (other_keys_and_keep_alives_cause_no_misses, "", TIERS),
    (changes_are_announced, "", TIERS),
    (a_hung_watch_proves_nothing, "", VOTER),
    (a_paused_client_knows_its_age, "", VOTER),
    (a_compaction_is_followed_by_a_list, "", VOTER),
]
LONG = [
    (a_cut_off_node_proves_nothing, "learner, beyond all timeouts", RELAYED, "l1", 15),
    (a_cut_off_node_proves_nothing, "proxy, beyond all timeouts", RELAYED, "p1", 15),
    (a_new_history_replaces_it, "behind a learner", TIERS, "l1"),
    (a_new_history_replaces_it, "behind a proxy", TIERS, "p1"),
    (it_recovers_from_restarts, "at a learner", TIERS, "l1", ["l1", "v1"]),
    (it_recovers_from_restarts, "at a voter", VOTER, "v1", ["v1"]),
    (beyond_its_limit_reads_go_to_the_server, "from the start", VOTER, True),
    (it_recovers_from_restarts, "etcd", ETCD, "v1", ["v1"]),
    (a_new_history_replaces_it, "etcd, at a lower revision", ETCD, "v1", False),
    *((case, "etcd", ETCD) for case in (
        reads_hit_and_say_so, strong_reads_and_locks_never_hit, other_keys_and_keep_alives_cause_no_misses,
        changes_are_announced, a_hung_watch_proves_nothing, a_compaction_is_followed_by_a_list,
        a_revoked_role_empties_it, beyond_its_limit_reads_go_to_the_server)),
]


def run(commands, case, make_cluster, *arguments):
    for _ in range(harness.ELECTION_ATTEMPTS):
        try:
            with contextlib.ExitStack() as stack:
                made = stack.enter_context(make_cluster())
                cluster, network = made if make_cluster is RELAYED else (made, None)
                return case(Rig(cluster, network, commands, stack), *arguments)
        except UnplannedElection:
            harness.note_retry("an unplanned election")
    raise AssertionError("each attempt had an unplanned election")


def main():
    results, words = harness.Results(), set(sys.argv[1:]) - {"long", *cache_shells.PROGRAMS}
    with tempfile.TemporaryDirectory(prefix="coppice-caches-", dir="/tmp") as folder:  # TMPDIR may be noexec
        commands = {}
        for name in [name for name in cache_shells.PROGRAMS if name in sys.argv] or cache_shells.PROGRAMS:
            try:
                if command := cache_shells.PROGRAMS[name](folder):
                    commands[name] = command
            except harness.Skip as reason:
                results.skip(name, reason)
        print("programs:", *commands, flush=True)
        with concurrent.futures.ThreadPoolExecutor(LANES) as lanes:
            for case, variant, *rest in (LONG if "long" in sys.argv else CI) if commands else []:
                name = case.__name__.replace("_", " ") + (f" ({variant})" if variant else "")
                if not words or any(word in name for word in words):
                    lanes.submit(results.case, name, run, commands, case, *rest)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
