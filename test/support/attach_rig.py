"""An etcd and a cluster that is attached to it, and the comparisons between them."""

import contextlib
import functools
import re
import shutil
import socket
import tempfile
import threading

from support import attached, auth_cluster, harness
from support.harness import eventually

ALL_KEYS = {"key": b"\0", "range_end": b"\0"}
FAILED_PRECONDITION = 9


@contextlib.contextmanager
def _created(system, shape, flags=(), certificates=False):
    with tempfile.TemporaryDirectory(prefix="coppice-attach-") as folder:
        cluster, base_port = system(folder, flags, certificates), harness.free_base_port()
        cluster.create(*shape, base_port)
        try:
            yield cluster
            cluster.check_logs()
        except BaseException:
            print_logs(cluster)
            raise
        finally:
            cluster.close()
            harness.give_back(base_port)


def print_logs(cluster):
    for node in cluster.nodes("voter"):
        print(cluster.last_lines(node.name, 3 if cluster.is_etcd else 10))


@contextlib.contextmanager
def source(program, members=1, start=True, **options):
    """Yields a ready cluster of the etcd at `program`. If that is None, it is a cluster of Coppice voters."""
    system = type("Etcd", (auth_cluster.Etcd,), {"program": program}) if program else auth_cluster.Coppice
    with _created(system, (members, 0, 0), **options) as cluster:
        if start:
            cluster.start_all()
        yield cluster


@contextlib.contextmanager
def coppice(flags, shape=(1, 1, 1), start=True):
    """Yields a cluster whose voters have these flags. `shape` counts its voters, learners and proxies."""
    with _created(auth_cluster.Coppice, shape) as cluster:
        cluster.config["extra"]["voter"] = flags
        if start:
            cluster.start_all()
        yield cluster


def attached_to(etcd, shape=(1, 1, 1)):
    return coppice(attached.flags(etcd.endpoints("voter")), shape)


def restore(etcd, backup):
    etcd.kill("v1")
    shutil.rmtree(f"{etcd.folder}/v1")
    etcd.start_all(backup)


def attach_status(client, **request):
    """The response, with the mode and the problem also if they have their default values."""
    return {"mode": "NONE", "problem": ""} | client.call("AttachStatus", **request)


def revision(client):
    return int(client.call("Range", key=b"none")["header"]["revision"])


def keys(client, **options):
    return client.call("Range", **ALL_KEYS, **options).get("kvs", [])


def alarms(client):
    return [alarm["alarm"] for alarm in client.call("Alarm", action="GET").get("alarms", [])]


def events_through(watch, last):
    """Reads the watch's events through revision `last`."""
    events = []
    while not events or int(events[-1]["kv"]["mod_revision"]) < last:
        response = watch.next()
        assert response and not response.get("canceled"), response or watch.status()
        events += response.get("events", [])
    return events


def history(client, first, last):
    with contextlib.closing(client.watch(**ALL_KEYS, start_revision=first)) as watch:
        return events_through(watch, last)


def check_equal(etcd, cluster):
    """Every node has etcd's revision and keys, and every member of both clusters has the same hash."""
    def hash_at(client, at):
        response = client.call("HashKV", revision=at)
        return response["hash"], response["compact_revision"]

    direct = etcd.client("v1")
    at, expected = revision(direct), keys(direct)
    for node in cluster.nodes():
        client = cluster.client(node.name)
        assert (revision(client), keys(client)) == (at, expected), f"{node.name} has other keys than etcd"
    members = [each.client(node.name) for each in (etcd, cluster) for node in each.nodes() if node.role != "proxy"]
    for member in members:
        revision(member)  # waits until it has that revision
    # Old revisions are erased in the background after a compaction.
    eventually(lambda: len(set(map(functools.partial(hash_at, at=at), members))) == 1)


class FenceTap:
    """FenceTap relays plain TCP from `address` to etcd, and can stall a cutover while etcd is fenced.

    After hold(), etcd gets the request that raises the CORRUPT alarm, but its responses wait for release().
    """

    RAISE_CORRUPT = re.compile(rb"\0\0\0\0.\x08\x01\x10[\x80-\xff]{0,9}[\0-\x7f]\x18\x02", re.S)  # a gRPC message

    def __init__(self, server):
        host, port = server.rsplit(":", 1)
        self._server, self._holding, self._flowing = (host, int(port)), False, threading.Event()
        self._flowing.set()
        self._listener = socket.create_server((harness.HOST, 0))
        self.address = f"{harness.HOST}:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def hold(self):
        self._holding = True

    def release(self):
        self._holding = False
        self._flowing.set()

    def close(self):
        self.release()
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._relay, args=(self._listener.accept()[0],), daemon=True).start()

    def _relay(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(self._server) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self._copy_requests, args=(client, server), daemon=True).start()
            while data := server.recv(1 << 16):
                self._flowing.wait()
                client.sendall(data)
            client.shutdown(socket.SHUT_RDWR)

    def _copy_requests(self, client, server):
        with contextlib.suppress(OSError):
            while data := client.recv(1 << 16):
                if self._holding and self.RAISE_CORRUPT.search(data):
                    self._flowing.clear()
                server.sendall(data)
        with contextlib.suppress(OSError):
            server.shutdown(socket.SHUT_RDWR)
