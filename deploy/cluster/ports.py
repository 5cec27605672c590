"""Reserves free loopback ports, so that tests and benchmarks can run side by side."""

import random
import socket
from collections.abc import Iterable, Sequence

HOST = "127.0.0.1"
PORT_SPAN = 500  # the ports of one Coppice cluster
# Ports are below the kernel's ephemeral range, from which any outgoing connection could take one.
SINGLE_PORTS = range(32000, 32768)
_reserved: dict[int, socket.socket] = {}  # the lock of each port or block that this process has, by its first port


def _reserve(candidates: Sequence[int], offsets: Iterable[int]) -> int:
    """Returns a random candidate that no test has reserved, and at whose offsets nothing listens."""
    for first in random.SystemRandom().sample(candidates, len(candidates)):
        # An abstract socket is a lock with the scope of a port: one network namespace, all users, and no file.
        lock = socket.socket(socket.AF_UNIX)
        try:
            lock.bind(f"\0coppice-e2e-port-{first}")
            for offset in offsets:
                with socket.socket() as probe:
                    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # servers ignore TIME_WAIT too
                    probe.bind((HOST, first + offset))
        except OSError:
            lock.close()
            continue
        _reserved[first] = lock
        return first
    raise RuntimeError(f"no free port from {candidates[0]} to {candidates[-1]}; run fewer tests at once")


def free_port() -> int:
    """A free port. No other test gets it until this process exits or gives it back."""
    return _reserve(SINGLE_PORTS, [0])


def free_base_port(span: int = PORT_SPAN) -> int:
    """The first of `span` free ports, reserved in the same way."""
    return _reserve(range(10000, SINGLE_PORTS.start - span, span), range(span))


def take_base_port(first: int) -> bool:
    """Reserves the block of ports that begins at `first`. Returns False if it is in use."""
    try:
        return _reserve([first], range(PORT_SPAN)) == first
    except RuntimeError:
        return False


def give_back(*first_ports: int) -> None:
    for port in first_ports:
        _reserved.pop(port).close()
