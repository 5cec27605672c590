"""Clusters for the authentication suites: Coppice, or a real etcd as the control.

A suite tests Coppice. If COPPICE_ETCD names an etcd 3.7 program, the same cases also run against that etcd, which
shows that their expectations are etcd's. The argument `coppice` or `etcd` selects one of the two.
"""

import contextlib
import functools
import os
import shutil
import sys
import tempfile

import grpc

from cluster import Cluster
from cluster.certificates import Authority
from cluster.etcd import Member
from support import harness
from support.auth_client import PASSWORD_SUFFIX, Client, password_of

CONTROL = os.environ.get("COPPICE_ETCD")
CHANNEL_OPTIONS = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0),
                   ("grpc.initial_reconnect_backoff_ms", 100), ("grpc.max_reconnect_backoff_ms", 200)]


def read(path):
    with open(path, "rb") as file:
        return file.read()


class NodeChannel:
    """NodeChannel acts as a gRPC channel to whichever process currently runs as a node. It retries nothing.

    An idle channel does not read its socket, so it can miss the end of its server. Its next call then goes out on the
    dead connection and fails, even with wait_for_ready. So each process gets its own channel.
    """

    def __init__(self, connect, current_pid):
        self._connect, self._current_pid = connect, current_pid
        self._by_pid = {}  # old channels stay open, so that their streams report how the server ended them

    def __getattr__(self, name):
        pid = self._current_pid()
        if pid not in self._by_pid:
            self._by_pid[pid] = self._connect()
        return getattr(self._by_pid[pid], name)

    def close(self):
        for channel in self._by_pid.values():
            channel.close()


class Coppice(Cluster):
    """Coppice is a cluster that hands out clients and remembers the tokens that it issued."""

    is_etcd = False

    def __init__(self, folder, flags, certificates):
        """With `certificates`, each node also has a TLS port that requires a client certificate."""
        super().__init__(folder, harness.BIN_DIR)
        self.flags = ["--bcrypt-cost=4", *flags]
        self.client_ca = Authority(os.path.join(folder, "client-ca")) if certificates else None
        self.tokens = set()
        self._channels = {}

    def launch(self, _node):
        return [], harness.server_environment()

    def tls_address(self, name):
        """A port of the cluster's block that only a 21st node of that role would use."""
        return f"{harness.HOST}:{self.node(name).client_port + 60}"

    def auth_flags(self, node):
        if not self.client_ca:
            return self.flags
        # The servers' certificate has the CN root, so a server that takes it for a client's fails the tests.
        certificate, key = self.client_ca.certify("root")
        return [*self.flags, f"--listen-client-urls=http://{node.client},https://{self.tls_address(node.name)}",
                f"--cert-file={certificate}", f"--key-file={key}", "--client-cert-auth",
                f"--trusted-ca-file={self.client_ca.path('ca.pem')}"]

    def command(self, node):
        command = super().command(node) + self.auth_flags(node)
        if self.client_ca:  # nodes forward a certificate's CN only over an authenticated peer connection
            secret = os.path.join(self.folder, "peer-secret")
            if not os.path.exists(secret):
                with open(os.open(secret, os.O_WRONLY | os.O_CREAT, 0o600), "w", encoding="utf-8") as file:
                    file.write(os.urandom(32).hex())
            command.append(f"--peer-secret-file={secret}")
        return command

    def start_all(self, backup=None):
        for node in self.nodes("voter") if backup else []:
            self.restore(node.name, backup)
        for name in self.config["names"]:
            self.start(name)
        self.wait_ready(self.config["names"])
        harness.await_discovery(self)

    def close(self):
        for channel in self._channels.values():
            channel.close()
        for name in self.config["names"]:
            if self.pid(name) is not None:
                self.kill(name)

    def tiers(self):
        """One node's name for each tier that this cluster has."""
        found = {"leader": harness.leader(self)}
        for node in self.nodes():
            if node.name != found["leader"]:
                found.setdefault("follower" if node.role == "voter" else node.role, node.name)
        return found

    def front(self):
        """The node that applications use: the proxy, if there is one."""
        return self.config["names"][-1]

    def _connect(self, name, common_name):
        if not common_name:
            return grpc.insecure_channel(self.node(name).client, CHANNEL_OPTIONS)
        certificate, key = self.client_ca.certify(common_name)
        files = map(read, (self.client_ca.path("ca.pem"), key, certificate))
        return grpc.secure_channel(self.tls_address(name), grpc.ssl_channel_credentials(*files), CHANNEL_OPTIONS)

    def channel(self, name, common_name=None):
        """The node's shared channel. It and the clients that use it keep working after the node restarts."""
        if (name, common_name) not in self._channels:
            self._channels[name, common_name] = NodeChannel(lambda: self._connect(name, common_name),
                                                            lambda: self.pid(name))
        return self._channels[name, common_name]

    def client(self, name, token=None):
        return Client(self.channel(name), token)

    def login(self, name, user, password=None):
        token = self.client(name).call("Authenticate", name=user, password=password or password_of(user))["token"]
        self.tokens.add(token)
        return self.client(name, token)

    def enable(self):
        """Enables authentication and returns root's client at the leader."""
        leader = harness.leader(self)
        self.client(leader).enable()
        return self.login(leader, "root")

    def metric(self, name, metric):
        return self.scrape(name).sum(metric)

    def log_lines(self):
        return self.log_text(*self.config["names"]).splitlines()

    def check_logs(self):
        text = "\n".join(self.log_lines())
        for secret in (PASSWORD_SUFFIX, "$2a$", "JDJhJ", *self.tokens):  # JDJhJ is $2a$ in base64
            assert secret not in text, "a secret is logged: " + next(s for s in text.splitlines() if secret in s)


class Etcd(Coppice):
    """Etcd runs etcd members as the voters, and has no other nodes. Without COPPICE_ETCD they are Debian's."""

    is_etcd = True
    program = CONTROL or shutil.which("etcd")

    def create(self, voters, _learners, _proxies, base_port):
        super().create(voters, 0, 0, base_port)

    def _member(self, name):
        node = self.node(name)
        return Member(self.program, name, os.path.join(self.folder, name), f"http://{node.client}",
                      f"http://{node.peer}", node.metrics, {each.name: f"http://{each.peer}" for each in self.nodes()})

    def command(self, node):
        # Without the last flag, etcd refuses MemberAdd during its first 5 s.
        return [*self._member(node.name).command(), *self.auth_flags(node), "--strict-reconfig-check=false"]

    def not_ready(self, name):
        if self.pid(name) is None:
            return "it ended"
        return None if self._member(name).healthy() else "/health fails"

    def restore(self, name, backup):
        self._member(name).restore(backup)

    def check_logs(self):
        """etcd's logs are not under test."""


@contextlib.contextmanager
def running(system, *flags, voters=3, certificates=False, backup=None):
    """Yields a ready cluster of `system`, with a learner and a proxy if it is Coppice. Authentication is off unless the
    backup has it on. Afterwards no log may contain a password, a hash or a token."""
    with tempfile.TemporaryDirectory(prefix="coppice-auth-") as folder:
        cluster, base_port = system(folder, flags, certificates), harness.free_base_port()
        cluster.create(voters, 1, 1, base_port)
        try:
            cluster.start_all(backup)
            yield cluster
            cluster.check_logs()
        except BaseException:
            for name in cluster.config["names"] if not system.is_etcd else []:
                print(cluster.last_lines(name))
            raise
        finally:
            cluster.close()
            harness.give_back(base_port)


def systems():
    """The kinds of cluster that the command line and the environment select."""
    named = [system for system in (Coppice, Etcd) if system.__name__.lower() in sys.argv[1:]]
    if Etcd in named and not CONTROL:
        sys.exit("set COPPICE_ETCD to an etcd 3.7 program; `cd deploy; python3 -m cluster.etcd build` makes one")
    return named or ([Coppice, Etcd] if CONTROL else [Coppice])


def case(name, function, *flags, ours=False, **options):
    """Describes a case: function(cluster) runs on a new cluster with these flags and the options of running().
    `ours` marks a rule of Coppice that etcd does not have."""
    return name, function, flags, ours, options


def main(cases):
    """Runs the cases. Arguments other than the systems' names select the cases whose names contain them."""
    results = harness.Results()
    words = set(sys.argv[1:]) - {"coppice", "etcd"}
    for system in systems():
        for name, function, flags, ours, options in cases:
            if (ours and system.is_etcd) or (words and not any(word in name for word in words)):
                continue
            results.case(("etcd: " if system.is_etcd else "") + name, harness.with_stable_leader,
                         functools.partial(running, system, *flags, **options), function)
    return results.close()
