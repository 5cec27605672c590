"""Starts Coppice and etcd with TLS, authentication and a node that lags, for the tests of client sessions."""

import contextlib
import os
import shlex
import tempfile

from cluster.certificates import Authority
from cluster.ports import free_port
from support import auth_cluster, harness
from support.auth_client import password_of
from support.fault_proxy import FaultProxy

LAG_S = 0.05
USER = "web"  # it may read and write /app/ and /locks/
LEASED_PREFIX = "/app/leased/"


@contextlib.contextmanager
def _behind_network(cluster, sizes, listeners):
    """Starts the cluster behind a FaultProxy, which it yields. `listeners` has further client URLs by node name."""
    network, command, base_port = FaultProxy(), cluster.command, harness.free_base_port()

    def relayed_command(node):
        words = command(node)
        if node.name in listeners:
            words = [f"{w},{listeners[node.name]}" if w.startswith("--listen-client-urls=") else w for w in words]
        if node.role != "proxy":
            words.append(f"--listen-peer-urls=http://{node.host}:{node.client_port + 1 + network.offset}")
        return words

    cluster.command = relayed_command
    cluster.create(*sizes, base_port)
    network.start(cluster)
    try:
        cluster.start_all()
        cluster.enable().add_user(USER, "READWRITE", b"/app/", b"/locks/")
        yield network
    finally:
        cluster.close()
        network.stop()
        harness.give_back(base_port)


@contextlib.contextmanager
def clusters():
    """Yields a Coppice with two proxies, an etcd, the Faults that delay its follower, and environment variables that
    describe both clusters to a test program.

    The addresses there need the client certificate, which names no user. COPPICE_TIGHT is a listener of the lagging
    node whose default is a bound of 1 ms.
    """
    with tempfile.TemporaryDirectory(prefix="coppice-lagging-") as folder:
        coppice = auth_cluster.Coppice(os.path.join(folder, "coppice"), [], False)
        etcd = auth_cluster.Etcd(os.path.join(folder, "etcd"), [], False)
        ca = coppice.client_ca = etcd.client_ca = Authority(os.path.join(folder, "ca"))
        tight = f"{harness.HOST}:{free_port()}"
        listeners = {"l1": f"https://{tight}?consistency=bounded&max-staleness=1ms"}
        with _behind_network(coppice, (1, 1, 2), listeners) as ours, _behind_network(etcd, (2, 0, 0), {}) as theirs:
            as_root = (coppice.node("v1").client, f"--user=root:{password_of('root')}")
            coppice.coppicectl()(*as_root, "read-lease", "add", LEASED_PREFIX)
            leader, follower = harness.leader(etcd), harness.follower(etcd)
            ours.delay("v1", "l1", LAG_S)
            ours.delay("v1", "p2", 4 * LAG_S)  # or p2 would avoid the learner
            theirs.delay(leader, follower, LAG_S)
            certificate, key = ca.certify("client")
            yield coppice, etcd, theirs.link(leader, follower), {
                "COPPICE_CURRENT": coppice.tls_address("v1"), "COPPICE_LAGGING": coppice.tls_address("l1"),
                "COPPICE_TIGHT": tight, "ETCD_CURRENT": etcd.tls_address(leader),
                "ETCD_LAGGING": etcd.tls_address(follower), "APP_USER": USER, "APP_PASSWORD": password_of(USER),
                "ROOT_PASSWORD": password_of("root"),
                "COPPICECTL_AS_ROOT": shlex.join(coppice.coppicectl().command(*as_root)),
                "APP_CA": ca.path("ca.pem"), "APP_CERT": certificate, "APP_KEY": key}
