"""Compares the tables in docs/reference with what the programs report. docs.py runs these cases."""

import os
import re
import subprocess
import tempfile

from harness import BIN_DIR, coppice, http_get
from support.docs_pages import Page, assert_none

FLAG_SECTIONS = {"voter": ("All servers", "TLS", "Authentication", "Voters and learners", "Voters"),
                 "learner": ("All servers", "TLS", "Authentication", "Voters and learners", "Learners"),
                 "proxy": ("All servers", "TLS", "Authentication", "Proxies")}
METRIC_SECTIONS = {"v1": ("All servers", "Voters and learners", "Voters"),
                   "l1": ("All servers", "Voters and learners", "Learners"),
                   "p1": ("All servers", "Proxies")}


def output(program, *arguments):
    return subprocess.run([os.path.join(BIN_DIR, program), *arguments], stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, timeout=60, check=False).stdout


def differences(who, documented, actual):
    yield from (f"{who}: {name} is not documented" for name in sorted(set(actual) - set(documented)))
    yield from (f"{who}: {name} is documented but does not exist" for name in sorted(set(documented) - set(actual)))


def listed_flags(help_text):
    return set(re.findall(r"^ {1,6}(?:-\w, ?)?(--[\w-]+)", help_text, re.M))


def server_flags():
    problems = []
    for role, sections in FLAG_SECTIONS.items():
        program = f"coppice-{role}"
        documented = Page("docs/reference/flags.md").table(*sections)
        listed = listed_flags(output(program, "--help"))
        assert "--name" in listed, f"cannot parse {program} --help"
        problems += differences(program, documented, listed)
    assert_none(problems)


def tool_flags():
    page = Page("docs/reference/coppicectl.md")
    commands, flags = output("coppicectl", "--help").split("COMMANDS:")[1].split("FLAGS:")
    options = re.findall(r"--[a-z-]+", output("coppice-loadgen", "run", "--help"))
    documented = [*Page("docs/reference/load-generator.md").table("Options"), "--help",
                  *Page("docs/internals/benchmark-scripts.md").table("Options for scripts")]
    assert_none([
        *differences("coppicectl", page.table("Commands"), re.findall(r"^  ([a-z-]+(?: [a-z-]+)?) ", commands, re.M)),
        *differences("coppicectl", page.table("Global flags").keys() - {"-w"}, listed_flags(flags)),
        *differences("coppice-loadgen", documented, options)])


def metrics():
    problems = []
    with tempfile.TemporaryDirectory() as archive, coppice(1, 1, 1, {"learner": [f"--archive={archive}"]}) as cluster:
        for name, sections in METRIC_SECTIONS.items():
            address = cluster.node(name).client
            output("coppicectl", f"--endpoints={address}", "get", "key")  # Some metrics appear with the first call.
            exported = re.findall(r"^# TYPE (\w+) (\w+)", http_get(address, "/metrics", 30)[1], re.M)
            problems += differences(name, Page("docs/reference/metrics.md").table(*sections).items(), exported)
    assert_none(problems)
