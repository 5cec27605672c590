"""Runs HAProxy with the configurations of docs/reference/load-balancers.md."""

import os
import re
import shutil
import subprocess
import tempfile

from support import harness
from support.etcdctl_load import BACK_S
from support.harness import etcdctl

PAGE = os.path.join(harness.ROOT, "docs", "operating", "load-balancers.md")


def recipes():
    """(the configurations, in order; the --shutdown-delay) of the page."""
    with open(PAGE, encoding="utf-8") as f:
        text = f.read()
    return re.findall(r"^```haproxy\n(.*?)^```$", text, re.M | re.S), re.search(r"--shutdown-delay=\w+", text).group()


def with_addresses(recipe, nodes, port):
    """The recipe for these nodes, listening on `port`."""
    def replace(pattern, by, text, count):
        text, found = re.subn(pattern, by, text)
        assert found == count, f"{pattern} is there {found} times, not {count}"
        return text
    text = replace(r"(?<=bind ):2379\b", f"{harness.HOST}:{port}", recipe, 1)
    # Each node has its own metrics port here.
    text = replace(r"(?<= check) port 2381\b", "", text, 1)
    options = re.search(r"server p1 10\.0\.2\.1:2379(.*)", text)[1]
    text = replace(rf" +server p\d 10\.0\.2\.\d:2379{re.escape(options)}\n", "", text, 3)
    return text + "".join(f"    server {node.name} {node.client}{options} port {node.metrics.split(':')[1]}\n"
                          for node in nodes)


class HaProxy:
    """HAProxy with a configuration until the `with` block ends."""

    def __init__(self, text, port, flags=()):
        self.flags = flags  # etcdctl's
        self.endpoint = f"{harness.HOST}:{port}"
        self.folder = tempfile.mkdtemp(prefix="haproxy-e2e-")
        self.log_path = os.path.join(self.folder, "log")
        config = os.path.join(self.folder, "haproxy.cfg")
        with open(config, "w", encoding="utf-8") as f:
            f.write(text)
        program = shutil.which("haproxy", path=os.environ["PATH"] + ":/usr/sbin")
        checked = subprocess.run([program, "-c", "-f", config], capture_output=True, text=True, check=False)
        said = checked.stdout + checked.stderr
        assert checked.returncode == 0 and "WARNING" not in said, said
        with open(self.log_path, "wb") as log:
            self.process = subprocess.Popen([program, "-db", "-f", config], stdout=log, stderr=log)

    def __enter__(self):
        harness.eventually(lambda: etcdctl.run(self.endpoint, *self.flags, "get", "any").returncode == 0)
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.folder)

    def says(self, name, state):
        """How often it has found the server with this name `UP` or `DOWN`."""
        with open(self.log_path, encoding="utf-8") as f:
            return len(re.findall(rf"Server etcd/{name} is {state}\b", f.read()))

    def after(self, name, state, act):
        """Does `act`, and waits until HAProxy has found the server in that state."""
        before = self.says(name, state)
        act()
        harness.eventually(lambda: self.says(name, state) > before, BACK_S)
