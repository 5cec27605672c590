"""Restarts a suite in Linux namespaces of its own, where it may use fixed ports and addresses."""

import os
import subprocess
import sys

OUTER = "COPPICE_OUTER_NETWORK"


def unshare(*options):
    """The words that run a command in new namespaces, as root there."""
    return ["unshare", *(["--map-root-user"] if os.geteuid() else []), *options]


def permitted(command):
    """Whether the words from unshare() work here."""
    return subprocess.run([*command, "true"], capture_output=True, check=False).returncode == 0


def enter(*options):
    """Restarts this program in a new network namespace, with further options of unshare(1). Returns True there, with
    loopback up, or False if namespaces are not permitted."""
    network, command = os.readlink("/proc/self/ns/net"), unshare("--net", *options)
    if OUTER not in os.environ:
        if not permitted(command):
            return False
        os.environ[OUTER] = network
        sys.stdout.flush()
        os.execvp(command[0], [*command, sys.executable, *sys.argv])
    assert os.environ.pop(OUTER) != network  # a suite that this one starts gets namespaces of its own
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    return True
