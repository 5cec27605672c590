#!/usr/bin/env python3
"""deploy/local.sh with stand-in programs that only listen: starting, stopping and saying what is
wrong are its own work, whatever the programs do."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
import unittest
from unittest import mock

from harness import ROOT, free_base_port
from cluster import start_time

STAND_IN = '''#!/usr/bin/env python3
import http.server, os, signal, sys
flags = dict(zip(sys.argv[1::2], sys.argv[2::2]))
name = flags["--name"]
if os.path.exists(os.path.join(os.path.dirname(__file__), "refuse-" + name)):
    sys.exit("cannot start: the disk is full")
if os.path.exists(os.path.join(os.path.dirname(__file__), "stubborn-" + name)):
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = b"etcd_server_is_leader %d\\n" % (name == "v2")
        if os.path.exists(mode := os.path.join(os.path.dirname(__file__), "mode")):
            body = b"etcd_server_is_leader 1\\ncoppice_attach_mode %s\\n" % open(mode, "rb").read()
        self.send_response(503 if os.path.exists(os.path.join(os.path.dirname(__file__), "unready")) else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
host, port = flags["--listen-metrics-urls"].removeprefix("http://").split(":")
print("ready to serve client requests", flush=True)
http.server.HTTPServer((host, int(port)), Handler).serve_forever()
'''
# Logs its calls, and refuses the first one as a cluster that is still starting does.
CTL_STAND_IN = '''#!/usr/bin/env python3
import json, os, sys
log = os.path.join(os.path.dirname(__file__), "calls")
first = not os.path.exists(log)
with open(log, "a") as f:
    text = sys.stdin.read() if "--interactive=false" in sys.argv else ""
    print(json.dumps([sys.argv[2:], text, os.environ.get("ETCDCTL_USER")]), file=f)
sys.exit("Error: not yet" if first else 0)
'''
# Answers `attach status` with the next line of a file. After the last one, the servers become ready.
ATTACH_STAND_IN = '''#!/usr/bin/env python3
import os, pathlib, sys
assert sys.argv[-4:] == ["attach", "status", "-w", "json"] and "ETCDCTL_CACERT" not in os.environ
answers = pathlib.Path(__file__).with_name("unready")
first, _, rest = answers.read_text().partition("\\n")
print(first)
answers.write_text(rest) if rest else answers.unlink()
'''


class LocalTest(unittest.TestCase):
    def setUp(self):
        self.top = tempfile.mkdtemp(prefix="local-test-")
        self.addCleanup(shutil.rmtree, self.top)
        self.bin = os.path.join(self.top, "bin")
        os.mkdir(self.bin)
        for role in ("voter", "learner", "proxy"):
            path = os.path.join(self.bin, f"coppice-{role}")
            with open(path, "w", encoding="utf-8") as f:
                f.write(STAND_IN)
            os.chmod(path, 0o755)
        self.dir = os.path.join(self.top, "cluster")
        self.port = free_base_port()
        self.addCleanup(self.local, "down", "--force")

    def local(self, *words):
        return subprocess.run([os.path.join(ROOT, "deploy", "local.sh"), "--dir", self.dir,
                               "--bin-dir", self.bin, *words], check=False,
                              capture_output=True, text=True, timeout=60)

    def good(self, *words):
        done = self.local(*words)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout.strip()

    def bad(self, *words):
        done = self.local(*words)
        self.assertEqual(done.returncode, 1, done.stdout)
        return done.stderr

    def up(self):
        return self.good("up", "--voters", "2", "--learners", "1", "--proxies", "1",
                         "--base-port", str(self.port))

    def states(self):
        return {line.split()[0]: line.split()[3]
                for line in self.good("status").splitlines()[1:]}

    def mark(self, what):
        open(os.path.join(self.bin, what), "w", encoding="utf-8").close()

    def install(self, name, text):
        with open(os.path.join(self.bin, name), "w", encoding="utf-8") as f:
            f.write(text)
            os.fchmod(f.fileno(), 0o755)

    def attach(self, answers, *words):
        self.install("coppicectl", ATTACH_STAND_IN)
        self.install("unready", "\n".join(map(json.dumps, answers)))
        with mock.patch.dict(os.environ, ETCDCTL_CACERT="of-etcd.crt"):
            return self.local("up", "--voters=1", "--learners=1", "--proxies=0", f"--base-port={self.port}",
                              "--attach-etcd=http://127.0.0.1:1", *words)

    def test_up_starts_all_and_down_leaves_nothing(self):
        said = self.up()
        self.assertIn("2 voters, 1 learners, 1 proxies", said)
        self.assertIn(f"status page: http://127.0.0.1:{self.port + 402}/ui", said)
        self.assertEqual(self.states(), {n: "ready" for n in ("v1", "v2", "l1", "p1")})
        pids = [int(self.good("pid", n)) for n in ("v1", "v2", "l1", "p1")]
        self.assertEqual(self.good("endpoints", "voter"),
                         f"127.0.0.1:{self.port},127.0.0.1:{self.port + 3}")
        self.assertEqual(self.good("leader"), "v2")
        self.good("down")
        self.assertEqual([start_time(pid) for pid in pids], [None] * 4)
        self.assertFalse(os.path.exists(self.dir))

    def test_one_process_is_stopped_killed_paused_and_comes_back(self):
        self.up()
        self.good("kill", "v1")
        self.good("stop", "l1")
        self.good("pause", "p1")
        states = self.states()
        self.assertEqual((states["v1"], states["l1"], states["p1"]),
                         ("stopped", "stopped", "paused"))
        self.assertIn("v1 is not running; start it", self.bad("kill", "v1"))
        self.good("resume", "p1")
        self.good("start", "v1")
        self.up()
        self.assertEqual(set(self.states().values()), {"ready"})

    def test_a_learner_is_added(self):
        self.up()
        self.assertEqual(self.good("add-learner"), "l2")
        self.assertEqual(self.states()["l2"], "ready")
        self.assertIn(f"127.0.0.1:{self.port + 103}", self.good("endpoints", "learner"))

    def test_a_proxy_is_added_and_goes_down_with_the_cluster(self):
        self.assertIn("start one with", self.bad("add-proxy"))
        self.up()
        self.assertEqual(self.good("add-proxy"), "p2")
        self.assertEqual(self.states()["p2"], "ready")
        self.assertEqual(self.good("endpoints", "proxy"), f"127.0.0.1:{self.port + 400},127.0.0.1:{self.port + 403}")
        pid = int(self.good("pid", "p2"))
        self.good("down")
        self.assertIsNone(start_time(pid))

    def test_up_says_who_is_not_ready_and_shows_its_log(self):
        self.mark("refuse-l1")
        error = self.bad("up", "--voters", "1", "--learners", "1", "--proxies", "0",
                         "--base-port", str(self.port))
        self.assertIn("l1 is not ready: it ended", error)
        self.assertIn("the disk is full", error)

    def test_a_reused_pid_is_not_ours(self):
        self.up()
        pid_file = os.path.join(self.dir, "v1.pid")
        with open(pid_file, encoding="utf-8") as f:
            pid = int(f.read().split()[0])
        with open(pid_file, "w", encoding="utf-8") as f:
            f.write(f"{os.getpid()} 12345\n")
        self.assertIn("v1 is not running", self.bad("kill", "v1"))
        os.kill(pid, signal.SIGKILL)

    def test_a_process_that_ignores_sigterm_is_killed_and_named(self):
        self.mark("stubborn-v1")
        self.up()
        done = self.local("stop", "v1")
        self.assertIn("v1 did not stop in time and was killed", done.stderr)
        self.assertEqual(self.states()["v1"], "stopped")

    def test_auth_is_set_up_once_with_private_secrets(self):
        self.install("coppicectl", CTL_STAND_IN)
        said = self.good("up", "--auth", "--voters", "1", "--learners", "1", "--proxies", "1",
                         "--base-port", str(self.port))
        secret_path, password_path = (os.path.join(self.dir, name) for name in ("peer-secret", "root-password"))
        self.assertEqual([os.stat(path).st_mode & 0o777 for path in (secret_path, password_path)], [0o600] * 2)
        with open(password_path, encoding="utf-8") as f:
            password = f.read().strip()
        self.assertIn(password_path, said)
        self.assertNotIn(password, said)
        self.good("up")
        self.good("add-voter")
        for name in ("v1", "v2", "l1", "p1"):
            with open(f"/proc/{self.good('pid', name)}/cmdline", encoding="utf-8") as f:
                self.assertIn(f"--peer-secret-file\0{secret_path}\0", f.read())
        with open(os.path.join(self.bin, "calls"), encoding="utf-8") as f:
            calls = [json.loads(line) for line in f]
        self.assertEqual([(words[:2], text) for words, text, _ in calls],
                         [(["user", "add"], password)] * 2 + [(["auth", "enable"], ""), (["member", "add"], "")])
        self.assertEqual({user for _, _, user in calls}, {f"root:{password}"})

    def test_auth_is_not_added_to_an_existing_cluster(self):
        self.up()
        self.assertRegex(self.bad("up", "--auth"), r"holds a cluster without --auth; first: \S+ --dir \S+ down")

    def test_attaching_shows_a_problem_once_and_gives_the_flags_to_voters(self):
        self.mark("password")
        password = os.path.join(self.bin, "password")
        done = self.attach([{"problem": "etcd has no leader"}] * 2 + [{"mode": "loading", "activity": "loading"}],
                           "--attach-user=root", "--attach-password-file", os.path.relpath(password))
        self.assertEqual((done.returncode, done.stderr), (0, "waiting for etcd: etcd has no leader\n"))
        self.good("stop", "v1")
        self.good("up")
        flags = {}
        for name in ("v1", "l1"):
            with open(f"/proc/{self.good('pid', name)}/cmdline", encoding="utf-8") as f:
                flags[name] = [word for word in f.read().split("\0") if word.startswith("--attach")]
        self.assertEqual(flags, {"l1": [], "v1": ["--attach-etcd=http://127.0.0.1:1", "--attach-user=root",
                                                  f"--attach-password-file={password}"]})
        self.assertIn("with --attach-etcd=http://127.0.0.1:1 ", self.bad("up", "--attach-etcd=http://127.0.0.1:2"))

    def test_up_fails_with_the_cause_of_a_divergence(self):
        done = self.attach([{"mode": "diverged", "problem": "etcd was restored"}] * 2)
        self.assertEqual(done.returncode, 1)
        self.assertIn("cannot follow etcd: etcd was restored", done.stderr)

    def test_down_spares_a_cluster_that_may_have_taken_over_from_etcd(self):
        self.assertEqual(self.attach([{}]).returncode, 0)
        for mode, cause in (("3", "is taking over from etcd"), ("4", "has taken over from etcd")):
            self.install("mode", mode)
            self.assertRegex(self.bad("down"), cause + r".*: \S+ --dir \S+ down --force")
        self.assertEqual(self.states(), {"v1": "ready", "l1": "ready"})
        self.good("stop", "v1")
        self.assertIn("no leader answers", self.bad("down"))
        self.good("down", "--force")
        self.assertFalse(os.path.exists(self.dir))

    def test_down_removes_a_cluster_that_follows_etcd(self):
        self.assertEqual(self.attach([{}]).returncode, 0)
        self.install("mode", "2")
        self.good("down")
        self.assertFalse(os.path.exists(self.dir))

    def test_wrong_attach_options_create_nothing(self):
        etcd = "--attach-etcd=http://127.0.0.1:1"
        self.assertIn("--attach-etcd is empty", self.bad("up", "--attach-etcd="))
        self.assertIn("--attach-user needs --attach-etcd", self.bad("up", "--attach-user=root"))
        self.assertIn("--attach-key: cannot read absent.key", self.bad("up", etcd, "--attach-key=absent.key"))
        self.assertIn("has etcd's users", self.bad("up", etcd, "--auth"))
        self.assertFalse(os.path.exists(self.dir))

    def test_wrong_words_say_what_is_right(self):
        self.assertIn(f"start one with: deploy/local.sh --dir {self.dir} up", self.bad("status"))
        self.up()
        self.assertIn("there are: v1 v2 l1 p1", self.bad("pid", "v9"))
        self.assertIn(f"first: deploy/local.sh --dir {self.dir} down", self.bad("up", "--voters", "3"))


if __name__ == "__main__":
    unittest.main()
