"""Cases of attach.py in which etcd is slow, hangs, restarts or cannot be reached."""

import collections
import contextlib
import queue
import signal
import socket
import threading
import time

import harness
from cluster.gateway import http_get
from harness import eventually
from support import attach_rig as rig, attached
from support.auth_client import DENIED, OK, Client, expect, password_of
from support.writers import no_write_fails

NO_LEADER = (14, "etcdserver: no leader")
DATA, SETTINGS, INITIAL_WINDOW_SIZE = 0, 4, b"\0\4"


class Link:
    """Link relays HTTP/2 frames between `address` and an etcd member. It can delay them, or hold them back."""

    def __init__(self, server):
        self.delay_s, self.window = 0, 0  # one way; the largest stream window that a client has announced
        self.stalls_snapshots = False  # drops the rest of a stream that has carried 64 KiB
        self.cuts_at_fence = False
        self.flowing = threading.Event()
        self.flowing.set()
        self._server, self._listener = tuple(server.rsplit(":", 1)), socket.create_server((harness.HOST, 0))
        self.address = f"{harness.HOST}:{self._listener.getsockname()[1]}"
        self._spawn(self._accept)

    def close(self):
        self.flowing.set()
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    @staticmethod
    def _spawn(function, *args):
        def run():
            with contextlib.suppress(OSError):
                function(*args)
        threading.Thread(target=run, daemon=True).start()

    def _accept(self):
        while True:
            self._spawn(self._relay, self._listener.accept()[0])

    def _relay(self, client):
        with client, socket.create_connection(self._server) as server:
            preface = client.recv(24, socket.MSG_WAITALL)
            if not preface.startswith(b"PRI"):  # a scrape of /metrics would hang until its timeout
                return
            server.sendall(preface)
            self._spawn(self._copy, client, server, True)
            self._copy(server, client, False)

    @staticmethod
    def _read(source, frames):
        try:
            while len(head := source.recv(9, socket.MSG_WAITALL)) == 9:
                size = int.from_bytes(head[:3], "big")
                frames.put((time.monotonic(), head, source.recv(size, socket.MSG_WAITALL) if size else b""))
        finally:
            frames.put(None)

    def _copy(self, source, target, requests):
        frames, carried = queue.Queue(), collections.Counter()
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._spawn(self._read, source, frames)
        for arrived, head, body in iter(frames.get, None):
            time.sleep(max(arrived + self.delay_s - time.monotonic(), 0))
            self.flowing.wait()
            carried[head[5:]] += len(body) * (head[3] == DATA)
            if self.stalls_snapshots and carried[head[5:]] > 1 << 16:
                continue
            for i in range(0, len(body), 6) if requests and head[3] == SETTINGS else ():
                if body[i:i + 2] == INITIAL_WINDOW_SIZE:
                    self.window = max(self.window, int.from_bytes(body[i + 2:i + 6], "big"))
            if self.cuts_at_fence and requests and rig.FenceTap.RAISE_CORRUPT.search(body):
                self.flowing.clear()
            target.sendall(head + body)
        target.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def linked(etcd, shape, flags=()):
    """Yields a cluster whose voters each reach etcd's first member over a Link of their own, and those by name."""
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(rig.coppice(list(flags), shape, start=False))
        links = {node.name: stack.enter_context(contextlib.closing(Link(etcd.node("v1").client)))
                 for node in cluster.nodes("voter")}
        command = cluster.command
        cluster.command = lambda n: command(n) + (attached.flags(links[n.name].address) if n.name in links else [])
        cluster.start_all()
        yield cluster, links


def requiring_leader(cluster, name):
    """etcd's client sends keep-alives like this."""
    return Client(cluster.channel(name), "true", header="hasleader")


def renew(client, lease):
    with contextlib.closing(client.stream("LeaseKeepAlive", ID=lease)) as stream:
        response = stream.next()
        return OK if response and "TTL" in response else stream.status()


@contextlib.contextmanager
def cut(*links):
    for each in links:
        each.flowing.clear()
    try:
        yield
    finally:
        for each in links:
            each.flowing.set()


@contextlib.contextmanager
def delayed(links, round_trip_s):
    for each in links.values():
        each.delay_s = round_trip_s / 2
    try:
        yield
    finally:
        for each in links.values():
            each.delay_s = 0


def the_window_lets_100_mb_a_second_pass_at_80_ms(_cluster, links):
    assert max(each.window for each in links.values()) / 2 >= 100e6 * 0.08  # it is refilled when half empty


def a_slow_etcd_still_renews_leases(cluster, links):
    lease = cluster.client("p1").lease()
    with delayed(links, 1.1):
        expect(renew(requiring_leader(cluster, "p1"), lease), OK)


def a_slow_etcd_fails_no_read_at_a_learner(cluster, links):
    client, reads = requiring_leader(cluster, "l1"), []
    with delayed(links, 2):
        for _ in range(30):
            reads.append(client.start("Range", key=b"k"))
            time.sleep(0.2)
        expect([read.exception().details() for read in reads if read.exception()], [])


def a_large_put_holds_up_no_keep_alive(cluster, links):
    """etcd's window has not grown yet, so the put takes several round trips."""
    client = cluster.client("v1")
    lease, passed = client.lease(), lambda: cluster.metric("v1", "coppice_attach_writes_total")
    with delayed(links, 1):
        before, put = passed(), client.start("Put", key=b"large", value=bytes(1 << 20))
        eventually(lambda: passed() > before)
        expect([renew(client, lease) for _ in range(3)], [OK] * 3)
        small = client.put(b"small")
    assert small < put.result().header.revision, "the small calls waited for the large put"


def restarting_the_leader_fails_no_write(cluster, links):
    leader = harness.leader(cluster)
    with delayed(links, 0.05), no_write_fails(*map(cluster.client, ("p1", "l1", harness.follower(cluster)))):
        cluster.stop([leader])
        cluster.start_all()


def the_only_voter_that_reaches_etcd_takes_over(cluster, links):
    spared = harness.follower(cluster)
    with cut(*(links[name] for name in links if name != spared)):
        eventually(lambda: cluster.leader() == spared)
        eventually(lambda: cluster.client("p1").status("Put", key=b"k") == OK)


def without_etcd_watches_end_and_health_fails_on_every_tier(cluster, links):
    cluster.start_all()
    watches = {node.name: requiring_leader(cluster, node.name).watch(key=b"idle") for node in cluster.nodes()}
    term = harness.raft_term(cluster)
    with cut(*links.values()):
        for name, watch in watches.items():
            expect((watch.next(), watch.status()), (None, NO_LEADER), name)
            eventually(lambda: requiring_leader(cluster, name).status("Put", key=b"k") == NO_LEADER)
            for path in ("/health", "/readyz"):
                eventually(lambda: http_get(cluster.node(name).metrics, path)[0] == 503)
        assert harness.raft_term(cluster) <= term + 1, "the voters passed the leadership around"
    for name in watches:
        eventually(lambda: requiring_leader(cluster, name).status("Put", key=b"k") == OK)


def followers_that_lose_etcd_a_second_time_do_not_take_over(program):
    with rig.source(program) as etcd, linked(etcd, (3, 0, 0)) as (cluster, links):
        leader = harness.leader(cluster)
        with cut(*(links[name] for name in links if name != leader)):
            time.sleep(8)
        time.sleep(0.2)  # a probe ends that took as long as the outage
        with cut(*links.values()):
            eventually(lambda: http_get(cluster.node(leader).metrics, "/health")[0] == 503)
            time.sleep(2)
            assert "handing over" not in cluster.log_text(leader), "the leader resigned"


def a_leader_that_loses_etcd_at_the_fence_is_replaced(program):
    """It has its own cluster, because leadership may still move after the other cases' outages."""
    with rig.source(program) as etcd, linked(etcd, (3, 1, 1)) as (cluster, links):
        leader = harness.leader(cluster)
        links[leader].cuts_at_fence = True
        eventually(lambda: cluster.client("p1").status("AttachCutover", force=True) == OK)
        eventually(lambda: not links[leader].flowing.is_set())
        eventually(lambda: cluster.client("p1").status("Put", key=b"k") == OK)


def leases_and_writes_pass_during_a_reload(program):
    """Rights on a lease still hold, although the copy lacks its key."""
    with rig.source(program) as etcd:
        root = etcd.enable()
        root.add_user("app", "READWRITE", b"a/")
        flags = attached.login_flags(etcd.folder, "root", password_of("root"))
        with linked(etcd, (1, 1, 1), flags) as (cluster, links):
            cluster.stop(["v1"])
            own, foreign = root.lease(b"a/k"), root.lease(b"b/k")
            root.call("Compact", revision=root.put(b"large", bytes(1 << 20)))
            links["v1"].stalls_snapshots = True
            cluster.start("v1")
            eventually(lambda: cluster.scrape("v1", required=False).count("coppice_attach_loads_total"))
            eventually(lambda: cluster.not_ready("l1") and cluster.not_ready("p1"))
            eventually(lambda: "etcd is not being followed" in cluster.last_lines("v1", 10), 40)
            for node in cluster.nodes():
                app = cluster.login(node.name, "app")
                app._options["metadata"].append(("hasleader", "true"))
                app.put(b"a/k", lease=own)
                expect(app.status("LeaseRevoke", ID=foreign), DENIED, node.name)
                expect([renew(app, own), renew(app, foreign)], [OK, DENIED], node.name)


def a_new_leader_serves_although_etcd_is_far(program):
    """It reaches one member of three, so it cannot poll for fences."""
    with rig.source(program, members=3) as etcd:
        root = etcd.enable()
        root.add_user("app", "READWRITE", b"a/")
        own, foreign = root.lease(b"a/k"), root.lease(b"b/k")
        flags = attached.login_flags(etcd.folder, "root", password_of("root"))
        with linked(etcd, (3, 0, 1), flags) as (cluster, links):
            app = cluster.login("p1", "app")
            expect(renew(app, own), OK)
            with delayed(links, 2):
                app.put(b"a/before")
                cluster.stop([harness.leader(cluster)])
                calls = [app.start(rpc, key=b"a/after") for rpc in ("Put", "Range")]
                expect([renew(app, own), renew(app, foreign)], [OK, DENIED])
                expect([call.exception().details() for call in calls if call.exception()], [])


def follower_in_use(etcd, cluster):
    """Returns the member that Coppice uses, having made another one etcd's leader."""
    url = eventually(lambda: rig.attach_status(cluster.client("v1")).get("endpoint"))
    used = next(node.name for node in etcd.nodes() if url.endswith(node.client))
    if harness.leader(etcd) == used:
        other = etcd.client(harness.follower(etcd)).call("Status")["header"]["member_id"]
        etcd.client(used).call("MoveLeader", targetID=other)
    return used


def restarting_a_member_fails_no_write(etcd, cluster):
    used = follower_in_use(etcd, cluster)
    with no_write_fails(cluster.client("v1")):
        etcd.stop([used])
        etcd.start_all()


def a_hung_member_costs_no_lease(etcd, cluster):
    used, client = follower_in_use(etcd, cluster), cluster.client("v1")
    lease = client.lease(ttl_s=4)
    etcd.signal(used, signal.SIGSTOP)
    expect(renew(client, lease), OK)


def link(results, program):
    with rig.source(program) as etcd, linked(etcd, (3, 1, 1)) as (cluster, links):
        results.each((the_window_lets_100_mb_a_second_pass_at_80_ms, a_slow_etcd_still_renews_leases,
                      restarting_the_leader_fails_no_write, the_only_voter_that_reaches_etcd_takes_over,
                      without_etcd_watches_end_and_health_fails_on_every_tier), cluster, links)
    with rig.source(program) as etcd, linked(etcd, (1, 1, 0)) as (cluster, links):
        of_etcd = (a_large_put_holds_up_no_keep_alive,) if program else ()
        results.each((*of_etcd, a_slow_etcd_fails_no_read_at_a_learner), cluster, links)
    results.each((a_leader_that_loses_etcd_at_the_fence_is_replaced, leases_and_writes_pass_during_a_reload,
                  a_new_leader_serves_although_etcd_is_far, followers_that_lose_etcd_a_second_time_do_not_take_over),
                 program)
    with rig.source(program, members=3) as etcd, rig.attached_to(etcd, (1, 0, 0)) as cluster:
        results.each((restarting_a_member_fails_no_write, a_hung_member_costs_no_lease), etcd, cluster)
