#!/usr/bin/env python3
"""Completes command lines with coppicectl's scripts, in each shell that is installed. No server runs."""

import os
import pty
import re
import select
import shutil
import subprocess
import sys
import tempfile

import harness
from harness import COPPICECTL
from cluster.ctl import environment

# What is typed, and the word that its last word becomes.
COMPLETIONS = {"mov": "move-leader", "--endpoints=a:1 alarm d": "disarm", "get key --min-m": "--min-mod-rev",
               "get --order D": "DESCEND", "get --write-out=p": "--write-out=protobuf",
               "read-lease du": "duration", "get --consistency=le": "--consistency=leased",
               "snapshot restore back": "backup.db", "snapshot save --data": "--data-dir"}
ENVIRONMENT = environment(PATH=os.path.dirname(COPPICECTL) + os.pathsep + os.environ["PATH"], TERM="dumb",
                          ETCDCTL_USER="would-be-prompted", ETCDCTL_CACERT="missing.pem")


def output(*command):
    return subprocess.run(command, env=ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True,
                          timeout=120, check=True).stdout


def press_tab(shell, setup):
    """Types each line and a tab into an interactive shell, then has it print the completed line."""
    master, slave = pty.openpty()
    shown = b""

    def read_until(pattern):
        def found():
            nonlocal shown
            while select.select([master], [], [], 0)[0]:
                shown += os.read(master, 4096)
            return re.search(pattern, shown)
        try:
            return harness.eventually(found, every_s=0.01)
        except AssertionError:
            raise AssertionError(f"no {pattern} in {shown[-600:]}") from None

    with subprocess.Popen(shell, stdin=slave, stdout=slave, stderr=slave, env=ENVIRONMENT,
                          start_new_session=True) as child:
        try:
            os.write(master, f"{setup}; set -o emacs; PS1=rea'dy>'\n".encode())
            read_until(b"ready>")
            for typed, word in COMPLETIONS.items():
                shown = b""
                os.write(master, f"coppicectl {typed}\t\x01echo comp''leted \n".encode())  # Ctrl-A: to the line's start
                line = read_until(rb"(?s)completed ([^\r\n]*)\r?\n.*ready>")[1].decode()
                assert line.split()[-1] == word, (typed, line)
        finally:
            child.kill()
            os.close(master)
            os.close(slave)


def bash():
    press_tab(["bash", "--norc", "-i"], "source <(coppicectl completion bash)")


def zsh():
    press_tab(["zsh", "-f", "-i"], "autoload compinit; compinit -u -D; source <(coppicectl completion zsh)")
    os.mkdir("functions")
    with open("functions/_coppicectl", "w", encoding="utf-8") as file:
        file.write(output(COPPICECTL, "completion", "zsh"))
    press_tab(["zsh", "-f", "-i"], "fpath=($PWD/functions $fpath); autoload compinit; compinit -u -D")


def fish():
    for typed, word in COMPLETIONS.items():
        script = f"coppicectl completion fish | source; complete -C 'coppicectl {typed}'"
        offered = output("fish", "--no-config", "-c", script)
        assert [line.split("\t")[0] for line in offered.splitlines()] == [word], (typed, offered)


def pwsh():
    script = "coppicectl completion powershell | Out-String | Invoke-Expression" + "".join(
        f"; (TabExpansion2 'coppicectl {typed}' {len(typed) + 11}).CompletionMatches.CompletionText"
        for typed in COMPLETIONS)
    offered = output("pwsh", "-NoProfile", "-Command", script)
    assert [word.removeprefix("./") for word in offered.split()] == list(COMPLETIONS.values()), offered


def main():
    results = harness.Results()
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        ENVIRONMENT.update(HOME=folder, POWERSHELL_TELEMETRY_OPTOUT="1", POWERSHELL_UPDATECHECK="Off")
        open("backup.db", "wb").close()
        for case in (bash, zsh, fish, pwsh):
            if shutil.which(case.__name__):
                results.case(f"completion in {case.__name__}", case)
            else:
                results.skip(f"completion in {case.__name__}", "it is not installed")
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
