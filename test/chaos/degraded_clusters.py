"""Runs Coppice or etcd behind one interface. Each node has its own network namespace and volume."""

import contextlib
import json
import os
import subprocess
import time

import harness
from cluster import Cluster, ClusterError, Node
from cluster.etcd import Member
from namespaces import Namespaces
from support import attached

RESTART_INTERVAL_S = 2


class Coppice(Cluster):
    """Coppice is a cluster whose nodes are restarted when they exit, as by a service manager."""

    environment = {"PATH": os.environ["PATH"]}  # both stores take flags and HTTP proxies from other variables

    def __init__(self, folder):
        self.network = Namespaces()
        self.syncs = {}  # a SyncDelay by name, for the nodes that are to start with one
        self.absent = set()  # these are not restarted
        self.after_stop = contextlib.ExitStack()  # what can be removed only once the processes are gone
        self._next_start = {}
        super().__init__(folder, harness.BIN_DIR)

    def names(self, role=None):
        return [node.name for node in self.nodes(role)]

    def stores(self):
        """The clusters whose nodes get a client."""
        return [self]

    def make_node(self, name):
        return Node(name, self.config["base_port"], self.network.host(name))

    def launch(self, node):
        return self.network.before(node.name), self.environment

    def volume(self, name):
        return os.path.join(self.folder, name)

    def mount(self, name, size_bytes=4 << 30):
        """Creates or resizes the node's volume."""
        os.makedirs(self.volume(name), exist_ok=True)
        option = "remount" if os.path.ismount(self.volume(name)) else "mode=700"
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"{option},size={size_bytes}", "chaos", self.volume(name)],
                       check=True)

    def supervise(self):
        """Starts the nodes that should be running."""
        for name in set(self.names()) - self.absent:
            if self.pid(name) or time.monotonic() < self._next_start.get(name, 0):
                continue
            self._next_start[name] = time.monotonic() + RESTART_INTERVAL_S
            if name in self.syncs:
                self.syncs[name].run(self.start, name)
            else:
                self.start(name)

    def close(self):
        with self.after_stop:
            for name in self.names():
                with contextlib.suppress(ClusterError, ProcessLookupError):  # it is not running
                    self.kill(name)

    def ready_url(self, node):
        return f"http://{node.metrics}/readyz"

    def upstream(self, name):
        nodes = json.loads(self.coppicectl()(self.endpoints("voter"), "cluster", "-w", "json"))["nodes"]
        upstream = next(node["parent"] for node in nodes if node["name"] == name)
        return next(node["name"] for node in nodes if node["id"] == upstream)


class Etcd(Coppice):
    """Etcd has gRPC proxies in place of both proxies and learners, because etcd's learners refuse the workload."""

    def __init__(self, folder, program):
        self.program = program
        super().__init__(folder)

    def command(self, node):
        if node.role != "voter":
            return [self.program, "grpc-proxy", "start", f"--endpoints={self.endpoints('voter')}",
                    f"--listen-addr={node.client}", f"--advertise-client-url={node.client}"]
        peers = {voter.name: f"http://{voter.peer}" for voter in self.nodes("voter")}
        return Member(self.program, node.name, self.volume(node.name), f"http://{node.client}", peers[node.name],
                      node.metrics, peers).command() + self.config["extra"]["voter"]

    def ready_url(self, node):
        return super().ready_url(node) if node.role == "voter" else f"http://{node.client}/health"

    def upstream(self, _name):
        """A gRPC proxy uses every member."""
        return harness.follower(self)


class Attached(Coppice):
    """Attached follows an etcd on the same network, whose members are v11, v12 and v13."""

    def __init__(self, folder, program):
        super().__init__(folder)
        self.etcd = Etcd(os.path.join(folder, "etcd"), program)
        self.etcd.network = self.network

    def create(self, voters, learners, proxies, base_port, extra):
        self.etcd.create(3, 0, 0, base_port, {"voter": []})
        self.etcd.config["names"] = ["v11", "v12", "v13"]
        flags = extra["voter"] + attached.flags(self.etcd.endpoints("voter"))
        super().create(voters, learners, proxies, base_port, extra | {"voter": flags})

    def stores(self):
        return [self.etcd, self]

    def member_in_use(self):
        url = harness.eventually(lambda: attached.status(self).get("endpoint"))
        return next(node.name for node in self.etcd.nodes() if url.endswith(node.client))
