"""Tools for cpp_client.py: child processes that are read line by line, and a gRPC relay that injects faults."""

import base64
import concurrent.futures
import json
import os
import queue
import signal
import subprocess
import threading

import grpc

import harness
from cluster.ctl import Tool, environment
from cluster.gateway import b64
from support import stubs
from support.auth_cluster import CHANNEL_OPTIONS, CONTROL

ETCDCTL = os.path.join(os.path.dirname(CONTROL), "etcdctl") if CONTROL else "etcdctl"


class Process:
    def __init__(self, *command, **variables):
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=subprocess.STDOUT, text=True, env=environment(**variables))
        self.lines = queue.Queue()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        for line in self.process.stdout:
            if not line.startswith('{"level"'):  # etcdctl's warnings about retries
                self.lines.put(line.strip())
        self.lines.put("(exited)")

    def line(self):
        try:
            return self.lines.get(timeout=harness.WAIT_S)
        except queue.Empty:
            raise AssertionError(f"{self.process.args} printed nothing") from None

    def interrupt(self):
        self.process.send_signal(signal.SIGINT)

    def wait(self):
        return self.process.wait(harness.WAIT_S)

    def close(self):
        self.process.kill()
        self.process.wait()


class Shell(Process):
    """Shell drives test/client/shell.cc."""

    def send(self, command):
        print(command, file=self.process.stdin, flush=True)

    def answer(self):
        """Returns the words of a successful answer."""
        status, *words = self.line().split()
        assert status == "ok", " ".join([status, *words])
        return words

    def ok(self, command):
        self.send(command)
        return self.answer()

    def says(self, command):
        """Returns a boolean answer."""
        return {"true": True, "false": False}[self.ok(command)[0]]

    def fails(self, command, error):
        self.send(command)
        line = self.line()
        assert line.startswith(error), f"{command}: {line}"


class Scene:
    """Scene starts one case's processes and relays, and stops them on close."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.front = cluster.node(cluster.front()).client
        self.started = []

    def _own(self, thing):
        self.started.append(thing)
        return thing

    def close(self):
        for thing in reversed(self.started):
            thing.close()

    def shell(self, *endpoints, ttl=600, login=(), **variables):
        shell = self._own(Shell(os.path.join(harness.BIN_DIR, "client-shell"), ",".join(endpoints or [self.front]),
                                *login, **variables))
        shell.lease = int(shell.ok(f"session open {ttl}")[0])
        return shell

    def example(self, name, *arguments):
        return self._own(Process(os.path.join(harness.BIN_DIR, f"example-{name}"), self.front, *arguments))

    def start_etcdctl(self, *arguments):
        return self._own(Process(ETCDCTL, f"--endpoints={self.front}", *arguments))

    def relay(self):
        return self._own(Relay(self.front))

    def etcdctl(self, *arguments):
        return Tool(ETCDCTL)(self.front, *arguments)

    def keys(self, prefix):
        """Returns the keys with this prefix, oldest first."""
        kvs = json.loads(self.etcdctl("get", "--prefix", prefix, "-w", "json")).get("kvs", [])
        return [base64.b64decode(kv["key"]).decode() for kv in sorted(kvs, key=lambda kv: kv["create_revision"])]

    def await_keys(self, prefix, count):
        harness.eventually(lambda: len(self.keys(prefix)) == count)


class Relay(grpc.GenericRpcHandler):
    """Relay forwards calls to a server. `faults[method]` lists what happens to that method's next calls:

    "delay"       keeps the request for deliver(), and fails the call
    "hang"        keeps the request for deliver(), and answers nothing
    "lose reply"  forwards the request, and fails the call
    Methods in `blocked` fail without being forwarded.
    """

    def __init__(self, upstream):
        self.channel = grpc.insecure_channel(upstream, CHANNEL_OPTIONS)
        self.faults, self.blocked, self.kept = {}, set(), []
        self.address = f"{harness.HOST}:{harness.free_port()}"
        self.server = grpc.server(concurrent.futures.ThreadPoolExecutor(16), [self])
        self.server.add_insecure_port(self.address)
        self.server.start()

    def close(self):
        self.server.stop(0).wait()
        self.channel.close()

    def deliver(self):
        path, request = self.kept.pop(0)
        self.channel.unary_unary(path)(request, timeout=harness.WAIT_S)

    def service(self, handler_call_details):
        path = handler_call_details.method
        # On the wire, a unary call is a stream of one message in each direction.
        return grpc.stream_stream_rpc_method_handler(lambda requests, context: self._call(path, requests, context))

    def _call(self, path, requests, context):
        method = path.rsplit("/", 1)[1]
        fault = self.faults[method].pop(0) if self.faults.get(method) else None
        if fault in ("delay", "hang"):
            self.kept.append((path, next(requests)))
        elif fault == "lose reply":
            self.channel.unary_unary(path)(next(requests), timeout=harness.WAIT_S)
        if fault == "hang":
            harness.eventually(lambda: not context.is_active(), 600)
        if fault or method in self.blocked:
            context.abort(grpc.StatusCode.UNAVAILABLE, "the relay failed")
        call = self.channel.stream_stream(path)(requests)
        context.add_callback(call.cancel)
        try:
            yield from call
        except grpc.RpcError as error:
            context.abort(error.code(), error.details())


def server_side_lock(endpoint, name, lease):
    """Takes a lock through the server's Lock service, and returns its key."""
    with grpc.insecure_channel(endpoint, CHANNEL_OPTIONS) as channel:
        return stubs.ask(channel, "Lock", "Lock", {"name": b64(name), "lease": lease}).key.decode()
