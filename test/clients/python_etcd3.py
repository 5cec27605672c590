#!/usr/bin/python3
"""What python3-etcd3, as Debian has it, does for its users.

Arguments: HOST:PORT [USER PASSWORD WAIT_SECONDS CA_FILE CERT_FILE KEY_FILE]. The library sends a token only over TLS.
"""

import os
import queue
import sys
import threading
import time

import etcd3
import grpc


def outlives_the_token(client, wait_s):
    """This client never logs in again, so using its token must keep it alive."""
    try:
        client.put("forbidden", "1")
        raise AssertionError("a put outside the user's range succeeded")
    except grpc.RpcError as error:
        assert error.code() == grpc.StatusCode.PERMISSION_DENIED, error
    seen = threading.Event()
    client.add_watch_callback("py/late", lambda response: response.events and seen.set())
    lease = client.lease(5)
    client.put("py/held", "1", lease)
    for _ in range(2 * wait_s):
        time.sleep(0.5)
        assert lease.refresh()[0].TTL == 5
    assert client.get("py/held")[0] == b"1"
    client.put("py/late", "1")
    assert seen.wait(10), "the watch did not outlive the token's TTL"


def outlives_connections(client, seconds):
    """No call fails and a watch misses nothing, while the server retires connections."""
    responses = queue.SimpleQueue()
    client.add_watch_callback("py/aging", responses.put)
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        client.put("py/aging", "x")
        assert len(responses.get(timeout=10).events) == 1


def main():
    host, _, port = sys.argv[1].rpartition(":")
    login = dict(zip(("user", "password", "ca_cert", "cert_cert", "cert_key"), sys.argv[2:4] + sys.argv[5:]))
    client = etcd3.client(host=host, port=int(port), timeout=10, **login)
    if "AGING_SECONDS" in os.environ:
        outlives_connections(client, int(os.environ["AGING_SECONDS"]))
        return

    client.put("py/a", "1")
    assert client.get("py/a")[0] == b"1"
    assert not client.put_if_not_exists("py/a", "2")
    assert client.replace("py/a", "1", "3")
    done, answers = client.transaction(
        compare=[client.transactions.value("py/a") == "3"],
        success=[client.transactions.put("py/b", "4"), client.transactions.get("py/a")], failure=[])
    assert done and answers[1][0][0] == b"3", answers
    assert [value for value, _ in client.get_prefix("py/")] == [b"3", b"4"]

    seen = []
    two = threading.Event()

    def on_events(response):
        seen.extend(response.events)
        if len(seen) >= 2:
            two.set()
    watch = client.add_watch_prefix_callback("py/w/", on_events)
    client.put("py/w/1", "x")
    client.delete("py/w/1")
    assert two.wait(10), seen
    client.cancel_watch(watch)

    lease = client.lease(30)
    client.put("py/leased", "1", lease)
    assert lease.refresh()[0].TTL == 30 and lease.keys == [b"py/leased"]
    lease.revoke()
    assert client.get("py/leased")[0] is None

    with client.lock("py", ttl=10) as lock:
        assert lock.is_acquired()
    assert client.delete_prefix("py/").deleted == 2
    assert client.status().version.startswith("3.")
    if login:
        outlives_the_token(client, int(sys.argv[4]))


if __name__ == "__main__":
    main()
