#!/usr/bin/env python3
"""`coppicectl lock` stops its command when it loses the lock, and otherwise leaves it and its terminal alone."""

import contextlib
import fcntl
import os
import shlex
import signal
import sys
import tempfile
from pathlib import Path

import harness
from harness import coppicectl, eventually
from support.ctl_tool import Tool
from support.terminal import Terminal

# The processes share a lock on the file `busy`. One is an orphan in a session of its own, and ignores SIGTERM.
WORK = """exec 9> busy; flock 9
trap 'touch terminated; exit 0' TERM
(setsid sh -c 'trap "" TERM; touch started; exec sleep 100' &)
sleep 100 & wait
"""


def works():
    with open("busy", encoding="utf-8") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


@contextlib.contextmanager
def working(tool, name, ttl):
    Path("work.sh").write_text(WORK)
    with tool.background(f"lock --ttl={ttl} {name} -- sh work.sh") as holder:
        eventually(Path("started").exists)
        assert works()
        yield holder


def expect_stopped(holder):
    assert holder.process.wait(harness.WAIT_S) == 1 and "the command was stopped" in holder.stderr, holder.stderr
    assert not works() and Path("terminated").exists()


def the_command_ends_before_the_next_holder_starts(cluster, voter, proxy):
    with working(proxy, "cut-off", 5) as holder:
        cluster.signal("p1", signal.SIGSTOP)
        try:
            voter.ok("lock cut-off -- flock --nonblock busy true")
            expect_stopped(holder)
        finally:
            cluster.signal("p1", signal.SIGCONT)


def a_suspended_holder_still_stops_its_command(_cluster, voter, proxy):
    with working(proxy, "suspended", 5) as holder:
        holder.process.send_signal(signal.SIGSTOP)
        voter.ok("lock suspended -- flock --nonblock busy true")
        holder.process.send_signal(signal.SIGCONT)
        expect_stopped(holder)


def a_revocation_or_delete_stops_it_before_the_next_renewal(_cluster, voter, proxy):
    for command in ("lease revoke {}", "del revoked/{}"):
        with working(proxy, "revoked", 3600) as holder:
            voter.ok(command.format(voter.ok("get --prefix --keys-only revoked/").strip().split("/")[1]))
            expect_stopped(holder)
        for name in ("started", "terminated"):
            os.remove(name)


def a_killed_holder_takes_its_command_along(_cluster, _voter, proxy):
    with working(proxy, "killed", 3600) as holder:
        holder.process.kill()
        eventually(lambda: not works())


def a_command_outlasts_its_ttl_and_may_leave_a_daemon(_cluster, voter, proxy):
    daemon = "(until [ -e go ] || [ ! -e stay ]; do sleep 0.1; done; touch lived) > /dev/null 2>&1 &"
    Path("stay").touch()
    assert proxy.run(f"lock --ttl=3 long -- sh -c '{daemon} sleep 3.5; exit 7'").returncode == 7
    assert not voter.ok("get --prefix long/")
    Path("go").touch()
    eventually(Path("lived").exists)


def a_repeated_signal_still_releases_the_lock(_cluster, voter, proxy):
    """`timeout` sends its signal twice. Here they are two signals, which the kernel cannot merge."""
    for line in ("lock --ttl=3600 echoed", "elect echoed me"):
        with proxy.background(line) as holder:
            holder.expect("echoed/")
            for number in (signal.SIGSTOP, signal.SIGTERM, signal.SIGINT, signal.SIGCONT):
                holder.process.send_signal(number)
            assert holder.process.wait(harness.WAIT_S) == 0
        assert not voter.ok("get --prefix echoed/")


def a_second_signal_ends_the_holder_and_its_command(_cluster, _voter, proxy):
    with working(proxy, "insisted", 3600) as holder:
        eventually(lambda: holder.process.terminate() or holder.process.poll() is not None)
        assert holder.returncode == 128 + signal.SIGTERM
        eventually(lambda: not works())


def the_terminal_belongs_to_the_command(_cluster, voter, proxy):
    prompt = "import sys\nwhile True:\n try: print('got', input('ask>').upper())\n except KeyboardInterrupt: pass"
    Path("prompt.py").write_text(prompt)
    with contextlib.closing(Terminal()) as terminal:
        def press(keys, answer):
            terminal.type(keys)
            terminal.await_output(answer)

        def lock(*command):
            return shlex.join(coppicectl.command(proxy.endpoints, "lock", "--ttl=600", "tty", "--", *command)) + "\n"
        press(lock(sys.executable, "prompt.py"), b"ask>")
        for _ in range(3):
            press("\x03", b"ask>")
        press("\x1a", b"Stopped")
        press("fg\n", b"prompt.py")
        press("hello\n", b"got HELLO")
        assert voter.ok("get --prefix tty/")
        press("\x04", b"exit status 1")
        press(lock("sh", "-c", "echo $((6 * 7))nd; exec sleep 100"), b"42nd")
        press("\x03", b"ended by signal 2")
        press("echo status=$?\n", b"status=130")
        assert not voter.ok("get --prefix tty/")


def in_a_new_folder(case, *args):
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        case(*args)


def main():
    results = harness.Results()
    with harness.coppice(1, 0, 1) as cluster:
        voter, proxy = (Tool(cluster.node(name).client) for name in ("v1", "p1"))
        results.each((a_revocation_or_delete_stops_it_before_the_next_renewal, a_killed_holder_takes_its_command_along,
                      a_command_outlasts_its_ttl_and_may_leave_a_daemon, the_terminal_belongs_to_the_command,
                      a_repeated_signal_still_releases_the_lock, a_second_signal_ends_the_holder_and_its_command,
                      a_suspended_holder_still_stops_its_command, the_command_ends_before_the_next_holder_starts),
                     cluster, voter, proxy, through=in_a_new_folder)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
