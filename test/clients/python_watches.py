#!/usr/bin/python3
"""Reports what the watches of python3-etcd3 deliver, for test/e2e/clients/watch_ends.py.

Argument: HOST:PORT. Each line of input, "PREFIX REVISION", opens a watch with prev_kv. All watches share one stream,
which is not read between the lines "pause" and "resume". After "impatient", it gives up a creation after a second.
"""

import functools
import os
import sys
import threading

import etcd3
import grpc

PAUSED = threading.Lock()


def say(*words):
    os.write(sys.stdout.fileno(), (" ".join(map(str, words)) + "\n").encode())  # in one piece: two threads call this


def report(prefix, response):
    if isinstance(response, etcd3.exceptions.RevisionCompactedError):
        say(prefix, "compacted", response.compacted_revision)
    elif isinstance(response, grpc.RpcError):
        say(prefix, "error", response.code().name)
    else:
        with PAUSED:
            for event in response.events:
                say(prefix, "event", event.mod_revision)


def watch(client, prefix, revision):
    try:
        client.add_watch_prefix_callback(prefix, functools.partial(report, prefix), start_revision=int(revision),
                                         prev_kv=True)
        say(prefix, "created")
    except (etcd3.Etcd3Exception, grpc.RpcError) as error:
        say(prefix, "error", type(error).__name__)


def main():
    host, _, port = sys.argv[1].rpartition(":")
    client = etcd3.client(host=host, port=int(port))
    for line in sys.stdin:
        if line == "pause\n":
            PAUSED.acquire()
            say("paused")
        elif line == "resume\n":
            PAUSED.release()
        elif line == "impatient\n":
            client.watcher.timeout = 1
        else:
            watch(client, *line.split())


if __name__ == "__main__":
    main()
