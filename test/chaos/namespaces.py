"""A network namespace for each process, joined by a router: partitions that drop packets silently.

Needs network and mount namespaces of our own (enter_namespaces), so that nothing here is seen by
the machine or outlives the run. Each process has 10.77.N.2 behind a veth pair; the router is our own
namespace, where the load and the checks run. A pair is cut in one direction by a rule that makes its
route a blackhole, as a firewall that drops would; a link is throttled by a token bucket.
"""

import os
import subprocess
import sys

from support.fault_proxy import FaultProxy
from support.namespaces import unshare

INSIDE = "COPPICE_CHAOS_INSIDE"  # set once we are in namespaces of our own: "yes", or why not


def why_unavailable():
    """Returns why this machine cannot run Namespaces, or an empty string."""
    probe = ("set -e; mount -t tmpfs chaos /run; ip link set lo up; ip netns add chaos; "
             "ip netns exec chaos true; echo 1 > /proc/sys/net/ipv4/ip_forward; "
             "ip link add chaos0 type veth peer name eth0 netns chaos; "
             "ip rule add from 10.77.1.2 to 10.77.2.2 blackhole pref 10; "
             "tc qdisc replace dev chaos0 root tbf rate 1mbit burst 16kb latency 100ms")
    try:
        done = subprocess.run([*unshare("--net", "--mount"), "sh", "-c", probe], capture_output=True, text=True,
                              timeout=20, check=False)
        return done.stderr.strip().replace("\n", "; ") if done.returncode else ""
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)


def enter_namespaces():
    """Runs this program again in namespaces of its own, if that is permitted; else returns."""
    if INSIDE in os.environ:
        return
    why = why_unavailable()
    os.environ[INSIDE] = why or "yes"
    if not why:
        # /run is `ip netns`'s, and of our own, so that nothing stays behind.
        prepare = "mount -t tmpfs chaos /run && ip link set lo up && exec \"$@\""
        os.execvp("unshare", [*unshare("--net", "--mount"), "sh", "-c", prepare, "sh", sys.executable, *sys.argv])


def inside():
    return os.environ.get(INSIDE) == "yes"


def make_network(scenario):
    if scenario.network == "any":
        return Namespaces() if inside() else FaultProxy()
    return FaultProxy() if scenario.network == "proxy" else None


class Namespaces:
    """The same faults as fault_proxy.FaultProxy, as far as a router can do them. Thread: one."""

    offset = 0
    kind = "namespaces"

    def __init__(self):
        self.hosts = {}  # number by name
        self.rules = []
        self.throttled = set()

    def host(self, name):
        return f"10.77.{self._number(name)}.2"

    def _number(self, name):
        return {"v": 0, "l": 100, "p": 200, "c": 240}[name[0]] + int(name[1:])

    def before(self, name):
        return ["ip", "netns", "exec", "chaos-" + name]

    def start(self, cluster):
        ip("link", "set", "lo", "up")
        with open("/proc/sys/net/ipv4/ip_forward", "w", encoding="utf-8") as f:
            f.write("1")
        for name in cluster.config["names"]:
            self.add(name)

    def add(self, name):
        """Adds a host for a node, or for a client: c1, c2 and so on."""
        space, number = "chaos-" + name, self._number(name)
        ip("netns", "add", space)
        self.hosts[name] = number
        ip("link", "add", "to-" + name, "type", "veth", "peer", "name", "eth0", "netns", space)
        ip("addr", "add", f"10.77.{number}.1/24", "dev", "to-" + name)
        ip("link", "set", "to-" + name, "up")
        for words in (["addr", "add", f"10.77.{number}.2/24", "dev", "eth0"],
                      ["link", "set", "lo", "up"], ["link", "set", "eth0", "up"],
                      ["route", "add", "default", "via", f"10.77.{number}.1"]):
            ip("-n", space, *words)

    def stop(self):
        self.heal()
        for name in self.hosts:
            ip("link", "del", "to-" + name)
            ip("netns", "del", "chaos-" + name)
        self.hosts = {}

    # --- Faults.

    def block(self, source, target, port=None):
        """Drops what `source` sends to `target`, or only to that port of it, from now on."""
        only = ["ipproto", "tcp", "dport", str(port)] if port else []
        self._rule("from", self.host(source), "to", self.host(target), *only, "blackhole", "pref", "10")

    def divert(self, names, device):
        """Routes what these hosts exchange with any other host through a device, once."""
        ip("route", "replace", "default", "dev", device, "table", "7")
        for source in (device, "lo"):
            self._rule("iif", source, "table", "main", "pref", "20")
        for name in names:
            for direction in ("from", "to"):
                self._rule(direction, self.host(name), "table", "7", "pref", "30")

    def _rule(self, *rule):
        ip("rule", "add", *rule)
        self.rules.append(rule)

    def throttle(self, name, bytes_per_s, outgoing=False):
        """What goes to the process, or comes from it, passes no faster."""
        space, device = (("-n", "chaos-" + name), "eth0") if outgoing else ((), "to-" + name)
        ip(*space, "qdisc", "replace", "dev", device, "root", "tbf", "rate", f"{bytes_per_s * 8}bit",
           "burst", "16kb", "latency", "100ms", program="tc")
        self.throttled.add((space, device))

    def heal(self):
        for rule in self.rules:
            ip("rule", "del", *rule)
        for space, device in self.throttled:
            ip(*space, "qdisc", "del", "dev", device, "root", program="tc")
        self.rules, self.throttled = [], set()


def ip(*words, program="ip"):
    done = subprocess.run([program, *words], capture_output=True, text=True, timeout=20, check=False)
    if done.returncode != 0:
        raise OSError(f"{program} {' '.join(words)}: {done.stderr.strip()}")
