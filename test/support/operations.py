"""What an operator does to a running cluster, and what they read from it."""

import os
import subprocess

from support import harness


def relay(cluster):
    """Starts l2 anew below l1."""
    cluster.stop(["l2"])
    command = cluster.command

    def below_l1(node):
        words = command(node)
        if node.name == "l2":
            words[words.index("--upstream") + 1] = f"http://{cluster.node('l1').peer}"
        return words

    cluster.command = below_l1
    cluster.start("l2")
    cluster.wait_ready(["l2"])


def local(cluster, *words):
    done = subprocess.run([os.path.join(harness.ROOT, "deploy", "local.sh"), *words, "--dir", cluster.folder,
                           "--bin-dir", harness.BIN_DIR], capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done
    return done.stdout.strip()
