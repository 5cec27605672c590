"""Starts single nodes with any flags and listeners, and isolates a suite behind a mock name server."""

import contextlib
import http.client
import json
import os
import pathlib
import socket
import ssl
import struct
import subprocess
import tempfile
import threading

from cluster.certificates import Authority
from support import harness, namespaces
from support.harness import coppicectl, etcdctl

PATIENCE_S = 40
REMOTE = "192.0.2.1"
AS_ROOT = "--user=root:pw"


def url(host=harness.HOST, scheme="http"):
    return f"{scheme}://{host}:{harness.free_port()}"


def request(address, path, body=None):
    """The status and the body of the answer; status 0 if there is none."""
    scheme, place = address.split("://")
    try:
        with contextlib.closing(http.client.HTTPConnection("localhost")) as client:
            if scheme.startswith("unix"):
                client.sock = socket.socket(socket.AF_UNIX)
                client.sock.settimeout(3)
                client.sock.connect(place)
            else:
                host, port = place.rsplit(":", 1)
                client.sock = socket.create_connection((host.strip("[]"), int(port)), 3)
            if scheme.endswith("s"):
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
                client.sock = context.wrap_socket(client.sock)
            client.request("POST" if body else "GET", path, body)
            answer = client.getresponse()
            return answer.status, answer.read()
    except (OSError, http.client.HTTPException):
        return 0, b""


def await_ok(address, path, body=None):
    harness.eventually(lambda: request(address, path, body)[0] == 200, PATIENCE_S)


def serves(*addresses):
    for address in addresses:
        await_ok(address, "/v3/kv/put", '{"key": "aw==", "value": "dg=="}')
        await_ok(address, "/v3/kv/range", '{"key": "aw=="}')


class Nodes:
    """The processes of one case, which run in the current directory."""

    def __init__(self):
        self.processes = {}

    def start(self, role, name, **flags):
        """Returns the node's --listen-client-urls."""
        flags.setdefault("listen_client_urls", url())
        if role != "proxy":
            flags.setdefault("listen_peer_urls", url())
        words = [f"--{key.replace('_', '-')}={value}" for key, value in flags.items()]
        self.launch(name, [os.path.join(harness.BIN_DIR, f"coppice-{role}"), f"--name={name}", *words])
        return flags["listen_client_urls"]

    def launch(self, name, command):
        with open(f"{name}.log", "ab") as log:
            self.processes[name] = subprocess.Popen(command, stdout=log, stderr=log)

    def stop(self, name):
        self.processes[name].terminate()
        assert self.processes[name].wait(PATIENCE_S) == 0, f"{name} did not stop cleanly"

    def restart(self, name):
        self.processes[name].kill()
        self.processes[name].wait()
        self.launch(name, self.processes[name].args)


class NameServer:
    """Gives every name the address 127.0.0.1, and never answers for the names in `silent`."""

    def __init__(self):
        self.services, self.silent, self.asked = {}, set(), set()
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind((harness.HOST, 53))
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            query, client = self.socket.recvfrom(512)
            end = query.index(0, 12)
            name = "".join("." if byte < 45 else chr(byte) for byte in query[13:end])
            self.asked.add(name)
            if name in self.silent:
                continue
            kind = int.from_bytes(query[end + 1:end + 3], "big")
            records = {1: [socket.inet_aton(harness.HOST)], 33: self.services.get(name, [])}.get(kind, [])
            head = struct.pack("!2sHHHI", query[:2], 0x8180, 1, len(records), 0) + query[12:end + 5]
            answers = [b"\xc0\x0c" + struct.pack("!HHIH", kind, 1, 0, len(data)) + data for data in records]
            self.socket.sendto(head + b"".join(answers), client)

    def publish(self, service, address):
        host, port = address.split("://")[1].split(":")
        target = b"".join(bytes([len(label)]) + label.encode() for label in f"{host}.".split("."))
        self.services.setdefault(service, []).append(struct.pack("!IH", 0, int(port)) + target)


def run(case, *args):
    nodes = Nodes()
    with tempfile.TemporaryDirectory(prefix="coppice-e2e-") as folder, contextlib.chdir(folder):
        try:
            case(nodes, *args)
        except Exception:
            for name in nodes.processes:
                print(name, *pathlib.Path(f"{name}.log").read_text().splitlines()[-5:], sep="\n  ")
            raise
        finally:
            for process in nodes.processes.values():
                process.kill()
                process.wait()


def isolate():
    """Restarts the suite in its own namespaces, and returns the name server there; None if that is not permitted."""
    if not namespaces.enter("--mount", "--map-root-user"):
        return None
    with tempfile.NamedTemporaryFile("w") as config:
        # A silent name blocks for 150 s, which is longer than any case waits.
        print(f"nameserver {harness.HOST}\noptions timeout:30 attempts:5", file=config, flush=True)
        subprocess.run(["mount", "-n", "--bind", config.name, "/etc/resolv.conf"], check=True)
    return NameServer()


def add_root(address):
    serves(address)
    # The first change waits until every node has reported its release.
    harness.eventually(lambda: etcdctl.run(address, "role", "add", "root").returncode == 0, PATIENCE_S)
    etcdctl(address, "user", "add", "root:pw")
    etcdctl(address, "user", "grant-role", "root", "root")


def log_of(name):
    return pathlib.Path(f"{name}.log").read_text()


def await_log(name, *texts):
    harness.eventually(lambda: any(all(text in line for text in texts) for line in log_of(name).splitlines()),
                       PATIENCE_S)


def node_names(address):
    """Lists the nodes that `coppicectl cluster` shows, or none if it fails."""
    done = coppicectl.run(address, "--dial-timeout=2s", "--command-timeout=5s", "-w", "json", "cluster")
    return [node.get("name") for node in json.loads(done.stdout or "{}").get("nodes", [])]


def await_members(address, count):
    harness.eventually(lambda: len(node_names(address)) >= count, PATIENCE_S)


def certificate_flags(host):
    authority = Authority("tls")
    certificate, key = authority.certify("peer", address=host)
    return dict(peer_cert_file=certificate, peer_key_file=key, peer_trusted_ca_file=authority.path("ca.pem"))
