"""Loads from coppice-loadgen that must see no failure."""

import collections
import concurrent.futures
import contextlib
import json
import subprocess
import tempfile
import threading

from support.harness import LOADGEN

CONNECTIONS, STREAMS = 4, 64
REQUEST_TIMEOUT_S = 5


def generate(workload, target, options):
    """Runs a load without a warm-up, which must succeed."""
    done = subprocess.run([LOADGEN, "run", workload, f"--target={target}", "--warmup=0s", "--quiet", *options.split()],
                          capture_output=True, text=True, timeout=90, check=False)
    assert done.returncode == 0, done.stderr + done.stdout


def forwarded(cluster, name):
    """Requests that proxies have sent to this node since it started."""
    return cluster.scrape(name).sum("coppice_forwarded_requests_total")


class Load:
    """Reads of each consistency and some puts through the proxy, as fast as it answers. `options`:
    of the load generator, in place of those here."""

    def __init__(self, endpoint, seconds, *options):
        self.json_file = tempfile.NamedTemporaryFile(suffix=".json")
        self.process = subprocess.Popen(
            [LOADGEN, "run", "mixed", "--target", endpoint, "--read-ratio", "0.95", "--preload",
             "--keys", "200", "--consistency", "linearizable,bounded,serializable",
             "--connections", str(CONNECTIONS), "--streams", str(STREAMS),
             "--warmup", "0s", "--duration", f"{seconds}s", "--timeout", f"{REQUEST_TIMEOUT_S}s",
             "--json", self.json_file.name, "--quiet", *map(str, options)],
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def wait(self):
        said = self.process.communicate(timeout=120)[0]
        assert self.process.returncode == 0, said

    def check(self):
        """Waits for its end: each request answered, and rightly. Returns the number of answers by kind."""
        self.wait()
        report = json.load(self.json_file)
        for series in report["series"]:
            assert (series["errors"], series["wrong"], series["missing"]) == (0, 0, 0), (series, report.get("errors"))
        return {series["name"]: series["ok"] for series in report["series"]}

    def close(self):
        if self.process.poll() is None:
            self.process.kill()
            self.process.communicate()
        self.json_file.close()


@contextlib.contextmanager
def checked_load(endpoint):
    """Keeps up a load for as long as the block takes, and then checks that no request failed.

    The load generator runs for a fixed time and ignores the requests in flight at its end. So runs overlap by more
    than the request timeout, and a stall at any moment fails one of them.
    """
    overlap_s = REQUEST_TIMEOUT_S + 1
    # A bounded read may rightly be older than the preload before it: so another load puts the keys first.
    with contextlib.closing(Load(endpoint, 1)) as first:
        first.wait()
    loads, stopping = [], threading.Event()
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(1) as pool:
        def start_loads():
            while not loads or not stopping.wait(overlap_s):
                loads.append(stack.enter_context(contextlib.closing(Load(endpoint, 2 * overlap_s))))

        starter = pool.submit(start_loads)
        try:
            yield
        finally:
            stopping.set()
        starter.result()
        answered = collections.Counter()
        for load in loads:
            answered.update(load.check())
        assert min(answered.values(), default=0) > 0, answered
