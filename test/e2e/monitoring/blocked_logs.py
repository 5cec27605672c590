#!/usr/bin/env python3
"""A log output that blocks or fails costs log lines, and nothing else."""

import contextlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import harness
from harness import etcdctl, eventually

WARNINGS = 4000  # more than a pipe and the queue hold


@contextlib.contextmanager
def noisy_voter(cluster, *flags):
    """Yields a voter that serves, although its stderr is a pipe that nobody reads."""
    node = cluster.node("v1")
    unknown = {f"COPPICE_UNKNOWN_{number}": "1" for number in range(WARNINGS)}
    with subprocess.Popen([*cluster.command(node), *flags], stderr=subprocess.PIPE, cwd=cluster.folder,
                          env=harness.server_environment() | unknown) as process:
        try:
            eventually(lambda: harness.http_get(node.metrics, "/readyz")[0] == 200)
            etcdctl(node.client, "put", "a", "1")
            assert cluster.scrape("v1").sum("coppice_log_lines_dropped_total") > 0
            yield process
        finally:
            process.kill()


def messages(process):
    return [json.loads(line)["msg"] for line in process.communicate(timeout=harness.WAIT_S)[1].splitlines()]


def a_full_pipe_holds_up_neither_other_outputs_nor_the_exit(cluster):
    with noisy_voter(cluster, "--log-outputs=stderr,copy.log") as process:
        process.terminate()
        assert process.wait(harness.WAIT_S) == 0
        assert "signal 15: stopping" in Path(cluster.folder, "copy.log").read_text()


def a_late_reader_gets_the_count_and_the_last_lines(cluster):
    with noisy_voter(cluster) as process:
        process.terminate()
        lines = messages(process)
        dropped = sum(int(line.split()[1]) for line in lines if line.startswith("dropped "))
        assert WARNINGS <= dropped + sum("COPPICE_UNKNOWN" in line for line in lines) < WARNINGS + 50
        assert "signal 15: stopping" in lines


def an_abort_flushes_the_queue(cluster):
    with noisy_voter(cluster) as process:
        process.send_signal(signal.SIGABRT)
        assert any("became leader" in line for line in messages(process))
        assert process.returncode == -signal.SIGABRT


def a_stalled_or_full_file_only_loses_lines(cluster):
    os.mkfifo(Path(cluster.folder, "fifo"))
    for output in ("fifo", "/dev/full"):
        with noisy_voter(cluster, f"--log-outputs={output}") as process:
            process.terminate()
            assert process.wait(harness.WAIT_S) == 0


def main():
    results = harness.Results()
    with harness.coppice(1) as cluster:
        cluster.stop(["v1"])
        results.each([a_full_pipe_holds_up_neither_other_outputs_nor_the_exit, an_abort_flushes_the_queue,
                      a_late_reader_gets_the_count_and_the_last_lines, a_stalled_or_full_file_only_loses_lines],
                     cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
