#!/usr/bin/env python3
"""What a node publishes in the registry. test/upgrade/rolling.py mixes releases."""

import sys

from harness import Results, coppice, eventually
from support import listeners


def a_node_publishes_500_urls(cluster, urls):
    for both in zip(*urls.values()):
        eventually(lambda: listeners.listed_at(both[0]) == set(both), 60)


def main():
    results = Results()
    with coppice(1, 0, 2, started=["v1"]) as cluster:
        urls = listeners.add_namespaces(cluster, 500)
        for name in urls:
            cluster.start(name)
        cluster.wait_ready(list(urls))
        results.each((a_node_publishes_500_urls,), cluster, urls)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
