#!/usr/bin/python3
"""Checks the soak test itself: plants faults for the history checker and the growth check."""

import contextlib
import subprocess
import sys
from collections import Counter

import harness
from samples import Sample, extra_threads, levels
from support.go_clients import go
from support.memory_groups import memory_groups

ROUNDS = 18
FLAT = Sample(0, "v1", pid=1, at_rest=1, memory_mib=400, descriptors=60, threads=12, extra_threads=2, store_mib=600,
              log_mib=300, requests_per_s=0)


def growing(change) -> list[str]:
    """Returns the resources that fail, if change(round) gives the fields in which a sample differs from FLAT."""
    found = levels([FLAT._replace(seconds=i, **change(i)) for i in range(ROUNDS)])
    assert found
    return [level.resource for level in found if level.grows()]


def a_leak_of_each_resource_is_found() -> None:
    for resource, per_round in (("memory_mib", 10), ("descriptors", 3), ("extra_threads", 1), ("store_mib", 20),
                                ("log_mib", 20)):
        assert growing(lambda i: {resource: getattr(FLAT, resource) + per_round * i}) == [resource], resource


def warming_up_a_spike_and_a_sawtooth_are_no_leaks() -> None:
    assert not growing(lambda i: {"memory_mib": min(100 * i, 500)})
    assert not growing(lambda i: {"memory_mib": 900 if i == ROUNDS - 1 else 400})
    assert not growing(lambda i: {"log_mib": 300 + i % 7 * 10})


def workers_that_start_late_are_no_leak_but_one_more_in_each_round_is() -> None:
    def with_workers(**workers) -> dict:
        return {"extra_threads": extra_threads(Counter(loop=4, pool=6, **workers), loops=4)}

    assert not growing(lambda i: with_workers(history=4, sender=4) if i >= 12 else with_workers())
    assert growing(lambda i: with_workers(sender=i)) == ["extra_threads"]


def restarts_do_not_hide_a_growing_disk() -> None:
    assert growing(lambda i: {"pid": i, "store_mib": 600 + 20 * i}) == ["store_mib"]


def the_kernel_kills_a_process_above_its_limit() -> None:
    with contextlib.ExitStack() as stack:
        try:
            groups = stack.enter_context(memory_groups(["v1"], 64, harness.ROOT))
        except OSError as error:
            raise harness.Skip(f"no memory cgroups: {error}") from error
        for mib, killed in ((8, False), (128, True)):
            done = subprocess.run([*groups.launcher("v1"), sys.executable, "-c", f"b'x' * ({mib} << 20)"], check=False)
            assert bool(done.returncode) == bool(groups.kills("v1")) == killed, done


def main() -> int:
    results = harness.Results()
    results.each((a_leak_of_each_resource_is_found, warming_up_a_spike_and_a_sawtooth_are_no_leaks,
                  workers_that_start_late_are_no_leak_but_one_more_in_each_round_is,
                  restarts_do_not_hide_a_growing_disk, the_kernel_kills_a_process_above_its_limit))
    results.case("the history checker finds planted faults", go, "test", "-vet=off", ".")
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
