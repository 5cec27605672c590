"""What suites need to attach a cluster to etcd and to cut over."""

import contextlib
import os
import tempfile

from cluster import etcd
from cluster.certificates import Authority
from cluster.ctl import Tool
from support import harness


def etcd_program(release="3.7"):
    """Returns the path of that etcd, which is built on first use together with its etcdutl."""
    paths = [etcd.build(program, etcd.RELEASES[release]) for program in ("etcd", "etcdutl")]
    if None in paths:
        raise harness.Skip(f"etcd {release} cannot be built: it needs Go and the Go module proxy")
    return paths[0]


@contextlib.contextmanager
def real_etcd(tls=False):
    """Yields a one-member etcd 3.7. With `tls`, it requires a client certificate of its `authority`."""
    program = etcd_program()
    with tempfile.TemporaryDirectory(prefix="etcd-e2e-") as folder:
        server = etcd.Etcd(folder, 1, program, Authority(os.path.join(folder, "ca")) if tls else None, flags=())
        try:
            yield server
        finally:
            server.stop()


def flags(endpoints, authority=None, name="coppice"):
    """The voters' flags for these comma-separated addresses. With `authority`, they present a certificate of `name`."""
    scheme = "https://" if authority else "http://"
    urls = ",".join(scheme + address.removeprefix(scheme) for address in endpoints.split(","))
    tls = authority.client_flags(name) if authority else []
    return [f"--attach-etcd={urls}", *("--attach-" + flag.removeprefix("--") for flag in tls)]


def login_flags(folder, user, password):
    """The voters' flags for logging in to etcd. The password goes to a new file in `folder`."""
    with tempfile.NamedTemporaryFile("w", dir=folder, prefix="password-", delete=False) as file:
        file.write(password + "\n")
    return [f"--attach-user={user}", f"--attach-password-file={file.name}"]


def _coppicectl(cluster, env):
    return Tool(os.path.join(cluster.bin_dir, "coppicectl"), cluster.client_flags(), env=env)


def status(cluster, env=None):
    return _coppicectl(cluster, env).json(cluster.endpoints("voter"), "attach", "status")


def cut_over(cluster, *words, env=None):
    """Returns coppicectl's output once the cutover is complete."""
    return _coppicectl(cluster, env)(cluster.endpoints("voter"), "attach", "cutover", "--yes", *words)
