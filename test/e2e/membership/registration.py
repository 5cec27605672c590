#!/usr/bin/env python3
"""What a node publishes in the registry, and in which form. test/upgrade/rolling.py mixes releases."""

import sys
from pathlib import Path

from harness import Results, coppice, eventually
from support import listeners
from support.releases import CURRENT, PREVIOUS, downgrade, wait_for_version


def log_has(cluster, text):
    return any(text in path.read_bytes() for path in Path(cluster.folder, "v1/member/wal").glob("*.wal"))


def a_node_publishes_500_urls(cluster, urls):
    for both in zip(*urls.values()):
        eventually(lambda: listeners.listed_at(both[0]) == set(both), 60)


def only_a_downgrade_puts_fields_into_the_metrics_url(cluster, urls):
    assert log_has(cluster, b"the-zone") and not log_has(cluster, b"#zone=")
    assert downgrade(cluster, "ENABLE", PREVIOUS) == PREVIOUS
    assert log_has(cluster, b"#reads=0#zone=the-zone")
    a_node_publishes_500_urls(cluster, urls)


def main():
    results = Results()
    with coppice(1, 0, 2, {"proxy": ["--zone=the-zone"]}, started=["v1"]) as cluster:
        wait_for_version(cluster, ["v1"], CURRENT)
        urls = listeners.add_namespaces(cluster, 500)
        for name in urls:
            cluster.start(name)
        cluster.wait_ready(list(urls))
        results.each((a_node_publishes_500_urls, only_a_downgrade_puts_fields_into_the_metrics_url), cluster, urls)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
