"""Arms the failpoints of running nodes (common/base/failpoint.h)."""

import os
import pathlib

from support.harness import await_discovery, server_environment


def arm(cluster, name, line):
    """Replaces the node's failpoints with that line, and returns the path of their file."""
    path = os.path.join(cluster.folder, name + ".failpoints")
    pathlib.Path(path + ".new").write_text(line + "\n", encoding="utf-8")
    os.replace(path + ".new", path)
    return path


def start_all(cluster, before=lambda node: []):
    """Starts the nodes that are not running so that they obey `arm`, and waits until all are ready. `before` returns
    the words that precede a node's command."""
    cluster.launch = lambda node: (before(node),
                                   dict(server_environment(), COPPICE_FAILPOINTS=arm(cluster, node.name, "")))
    for name in cluster.config["names"]:
        cluster.start(name)
    cluster.wait_ready(cluster.config["names"])
    await_discovery(cluster)
