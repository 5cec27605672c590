"""Fills and reads a Coppice or an etcd for the suites of `coppicectl undo`."""

import contextlib
import shlex
import tempfile

from cluster.etcd import Etcd
from cluster.gateway import b64
from support import harness, stubs
from support.harness import coppicectl
from support.terminal import Terminal


def under(prefix):
    return {"key": b64(prefix), "range_end": b64(prefix[:-1] + "0")}


def numbered(prefix, count, padding=0):
    return {f"{prefix}{n:06}".encode(): b"value %d" % n + bytes(padding) for n in range(count)}


class Store:
    """Store talks to either server. Writes return their revision."""

    def __init__(self, endpoint, channel, is_etcd):
        self.endpoint, self.channel, self.is_etcd = endpoint, channel, is_etcd

    def ask(self, rpc, **request):
        return stubs.ask(self.channel, stubs.SERVICES[rpc], rpc, request, 60)

    def put(self, key, value="", **fields):
        return self.ask("Put", key=b64(key), value=b64(value), **fields).header.revision

    def fill(self, pairs, each=128):
        puts = [{"request_put": {"key": b64(key), "value": b64(value)}} for key, value in pairs.items()]
        return [self.ask("Txn", success=puts[at:at + each]) for at in range(0, len(puts), each)][-1].header.revision

    def delete(self, key):
        return self.ask("DeleteRange", **(under(key) if key.endswith("/") else {"key": b64(key)})).header.revision

    def read(self, prefix):
        return {pair.key: pair.value for pair in self.ask("Range", **under(prefix)).kvs}

    def revision(self):
        return self.ask("Range", key=b64("any")).header.revision

    def ctl(self, *words, **options):
        return coppicectl(self.endpoint, *map(str, words), **options)

    def refuses(self, cause, *words, **options):
        error = coppicectl.fails(self.endpoint, *map(str, words), **options)
        assert cause in error, error

    def answer(self, words, answer="y", meanwhile=lambda: None):
        """Runs a command on a terminal, and returns its output after the question."""
        with contextlib.closing(Terminal()) as terminal:
            terminal.type(shlex.join(coppicectl.command(self.endpoint, *map(str, words))) + "; echo status=$?\n")
            terminal.await_output(b"Proceed?")
            meanwhile()
            terminal.type(answer + "\n")
            terminal.await_output(b"status=0" if answer == "y" else b"status=1")
            return terminal.output.decode()


@contextlib.contextmanager
def serve(kind, *flags):
    with contextlib.ExitStack() as stack:
        if kind == "etcd":
            server = Etcd(stack.enter_context(tempfile.TemporaryDirectory()), 1, flags=flags)
            stack.callback(server.stop)
            endpoint = server.endpoints
        else:
            cluster = stack.enter_context(harness.coppice(1, 0 if flags else 1, 1, {"voter": list(flags)}))
            endpoint = cluster.node("p1").client
        yield Store(endpoint, stack.enter_context(stubs.channel(endpoint)), kind == "etcd")
