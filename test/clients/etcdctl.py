"""What etcdctl does for its users. Arguments: HOST:PORT [USER PASSWORD WAIT_SECONDS]."""

import contextlib
import json
import os
import subprocess
import sys
import time

LOGIN = [f"--user={sys.argv[2]}:{sys.argv[3]}"] if sys.argv[2:] else []
COMMAND = ["etcdctl", f"--endpoints={sys.argv[1]}", "--command-timeout=20s", *LOGIN]
OPTIONS = {"env": dict(os.environ, ETCDCTL_API="3"), "text": True}


def etcdctl(*words, fails=False, stdin=None):
    done = subprocess.run([*COMMAND, *words], input=stdin, capture_output=True, timeout=30, check=False, **OPTIONS)
    assert (done.returncode != 0) == fails, done
    return done.stderr if fails else done.stdout


@contextlib.contextmanager
def in_background(*words):
    with subprocess.Popen(["timeout", "60", *COMMAND, *words], stdout=subprocess.PIPE, **OPTIONS) as process:
        try:
            yield process
        finally:
            process.terminate()


def outlives_the_token(wait_s):
    assert "etcdserver: permission denied" in etcdctl("put", "forbidden", "1", fails=True)
    lease = etcdctl("lease", "grant", "5").split()[1]
    revision = json.loads(etcdctl("put", "ctl/held", "early", f"--lease={lease}", "-w", "json"))["header"]["revision"]
    with in_background("lease", "keep-alive", lease), in_background("watch", "ctl/held", f"--rev={revision}") as watch:
        assert [watch.stdout.readline() for _ in range(3)] == ["PUT\n", "ctl/held\n", "early\n"]
        time.sleep(wait_s)
        etcdctl("put", "ctl/held", "late", "--ignore-lease")  # fails if the lease has taken the key away
        assert [watch.stdout.readline() for _ in range(3)] == ["PUT\n", "ctl/held\n", "late\n"]


def main():
    etcdctl("put", "ctl/a", "1")
    assert etcdctl("txn", stdin='value("ctl/a") = "1"\n\nput ctl/b 2\n\n\n').startswith("SUCCESS")
    assert etcdctl("get", "ctl/", "--prefix", "--print-value-only").split() == ["1", "2"]
    assert etcdctl("lock", "ctl/lock", "echo", "inside") == "inside\n"
    assert etcdctl("del", "ctl/", "--prefix") == "2\n"
    assert "started" in etcdctl("member", "list")
    etcdctl("endpoint", "status")
    etcdctl("endpoint", "health")
    if LOGIN:
        outlives_the_token(int(sys.argv[4]))


if __name__ == "__main__":
    main()
