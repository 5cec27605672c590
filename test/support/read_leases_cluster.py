"""The cluster and the client of the read lease suites. The client is Debian's python3-grpcio."""

import base64
import collections
import functools
import sys

import grpc
from google.protobuf import json_format

from support import auth_cluster, harness, stubs
from support.auth_client import METHODS, Client, Refused, status_of, to_json
from support.ctl_tool import Tool

PREFIX, KEY = b"/config/", b"/config/key"
ZONES = {"voter": ["--zone=home"], "learner": ["--zone=far"]}  # so one learner relays for the other

Answer = collections.namedtuple("Answer", "served response")  # the trailer, and the message as a dictionary


def values(response):
    return [base64.b64decode(kv.get("value", "")) for kv in response.get("kvs", [])]


def answer_of(future):
    """Waits for a call from Reader.start_leased."""
    try:
        response = stubs.as_json(future.result())
    except grpc.RpcError as error:
        raise Refused("a leased read", status_of(error)) from None
    return Answer(dict(future.trailing_metadata()).get("coppice-served-consistency"), response)


class Reader(Client):
    """Reader is a Client that can also ask for leased reads."""

    def start_leased(self, rpc="Range", metadata=(), **request):
        message = json_format.ParseDict(to_json(request), METHODS[rpc][2]())
        metadata = [*self._options["metadata"], ("coppice-consistency", "leased"), *metadata]
        return self._method(rpc).future(message, timeout=harness.WAIT_S, metadata=metadata, wait_for_ready=True)

    def start_put(self, key, value):
        """Unlike start(), this takes no time to convert a large value."""
        return self._method("Put").future(METHODS["Put"][2](key=key, value=value), harness.WAIT_S, **self._options)

    def leased(self, rpc="Range", metadata=(), **request):
        return answer_of(self.start_leased(rpc, metadata, **request))

    def by_lease(self, rpc="Range", metadata=(), **request):
        """Repeats the read until a lease serves it, and returns that response."""
        def attempt():
            try:
                answer = self.leased(rpc, metadata, **request)
            except Refused as error:
                if is_transient(error):
                    return None
                raise
            return answer.served == "leased" and answer.response
        return harness.eventually(attempt, every_s=0.02)


def is_transient(error):
    return error.status[0] in (grpc.StatusCode.UNAVAILABLE.value[0], grpc.StatusCode.DEADLINE_EXCEEDED.value[0])


class Leasing(auth_cluster.Coppice):
    """Leasing is a cluster with two learners in a remote zone, and a proxy whose second listener is leased."""

    def create(self, voters, _learners, proxies, base_port):
        super().create(voters, 2, proxies, base_port, ZONES)

    @property
    def leased_listener(self):
        return self.tls_address("p1")  # a spare port; this cluster has no TLS

    def command(self, node):
        listeners = f"--listen-client-urls=http://{node.client},http://{self.leased_listener}?consistency=leased"
        return super().command(node) + ([listeners] if node.role == "proxy" else [])

    def client(self, name, token=None):
        return Reader(self.channel(name), token)

    def own_client(self, name):
        """A client with a connection of its own, which closes with the cluster."""
        channel = self._channels[name, len(self._channels)] = self._connect(name, None)
        return Reader(channel)

    def tool(self, name="p1"):
        return Tool(self.node(name).client)

    def relay_and_child(self):
        """The two learners' names, once one of them follows the other."""
        def pair():
            nodes = {node["id"]: node for node in self.tool("v1").json("cluster")["nodes"] if node["role"] == "LEARNER"}
            return next(((nodes[node["parent"]]["name"], node["name"]) for node in nodes.values()
                         if node["parent"] in nodes), None)
        return harness.eventually(pair, timeout_s=120, every_s=0.1)  # a stall of the machine can suspend a relay

    def mark(self, *prefixes, duration_ms=None):
        """Waits until the new cluster has agreed on its version, and adds the prefixes."""
        admin = self.client("v1")
        for prefix in prefixes:
            harness.eventually(lambda: admin.status("ReadLeaseAdd", prefix=prefix)[0] == 0)
        if duration_ms:
            harness.eventually(lambda: admin.status("ReadLeaseSetDuration", duration_ms=duration_ms)[0] == 0)

    def listed(self, name="p1"):
        """The duration in milliseconds and the prefixes."""
        response = self.client(name).call("ReadLeaseList")
        return int(response["duration_ms"]), [base64.b64decode(one["prefix"]) for one in response.get("prefixes", [])]


def running(voters=1, flags=()):
    return auth_cluster.running(Leasing, *flags, voters=voters)


def on_cluster(function, voters=1):
    """Returns a case that runs function(cluster) on a new cluster, and again after an unplanned election."""
    return functools.partial(harness.with_stable_leader, functools.partial(running, voters), function)


def main(cases):
    """Runs the cases, a dictionary by name. Arguments select those whose names contain them."""
    results = harness.Results()
    for name, case in cases.items():
        if not sys.argv[1:] or any(word in name for word in sys.argv[1:]):
            results.case(name, case)
    return results.close()
