"""Builds the client programs in test/clients, each in a copy of its folder."""

import os
import re
import shutil
import subprocess

from support import harness

CLIENTS = os.path.join(harness.ROOT, "test", "clients")
BUILD_S = 600


class LeftOut(Exception):
    """Why a client cannot be had here."""


def tool(name, wanted, *version):
    """Its path, if it is there and new enough."""
    path = shutil.which(name)
    if path is None:
        raise LeftOut(f"there is no {name}")
    said = subprocess.run([path, *version], capture_output=True, text=True, check=False, env=environment())
    found = re.search(r"(\d+)\.(\d+)", said.stdout + said.stderr)
    if found is None or tuple(map(int, found.groups())) < wanted:
        raise LeftOut(f"{name} is too old, or does not say how old: " + (said.stdout + said.stderr)[:80])
    return path


def environment():
    return dict(os.environ, GOTOOLCHAIN="local", GOFLAGS="-mod=mod", MAVEN_OPTS="-XX:+UseSerialGC")


def built(source, *commands):
    """Runs them in `source`. The first fetches: that it fails is nobody's fault here."""
    for command in commands:
        done = subprocess.run(command, cwd=source, capture_output=True, text=True, timeout=BUILD_S,
                              check=False, env=environment())
        said = (done.stdout + done.stderr).strip()
        if done.returncode != 0 and command is commands[0]:
            raise LeftOut("its packages cannot be fetched: " + (said.splitlines() or ["?"])[-1])
        assert done.returncode == 0, said[-3000:]


def go(source, package="."):
    path = tool("go", (1, 24), "version")
    built(source, [path, "mod", "tidy"], [path, "build", "-o", "clients", package])
    return [os.path.join(source, "clients")]


def java(source, program="Clients"):
    tool("java", (11, 0), "-version")
    maven = [tool("mvn", (3, 6), "-version"), "-q", "-B"]
    built(source, [*maven, "dependency:copy-dependencies", "-DoutputDirectory=jars"],
          ["javac", "-cp", "jars/*", "-d", "classes", f"src/main/java/{program}.java"])
    return ["java", "-cp", f"{source}/classes:{source}/jars/*", program]
