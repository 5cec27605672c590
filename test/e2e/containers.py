#!/usr/bin/python3
"""The image and the Compose file, following docs/operating/containers.md without a container engine."""

import argparse
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import harness
from harness import eventually
from support import conda, image, sandbox
from support.docs_pages import ROOT, Page
from support.image import run

PATIENCE_S = 120


class Compose:
    """Compose carries out `up`, `exec` and `down` on the model that Docker Compose makes of the file."""

    def __init__(self, program, folder):
        self.program, self.folder, self.image = program, folder, image.Image()
        self.env = {"PATH": os.environ["PATH"], "HOME": str(folder)}
        self.running = {}  # (Host, Container) by (service, number)
        sandbox.serve_dns(lambda name: [host.address for (service, _), (host, _) in list(self.running.items())
                                        if service == name])

    def follow(self, block):
        """Runs a block of the manual and returns its output."""
        output = ""
        for words in map(shlex.split, block):
            if words[0] == "export":
                self.env.update([words[1].split("=")])
            else:
                assert words[:2] == ["docker", "compose"], words
                output += getattr(self, words[2])(*words[3:]) or ""
        return output

    def services(self):
        model = run(self.program, "config", "--format=json", env=self.env, cwd=ROOT)
        return json.loads(model.replace("$$", "$"))["services"]

    def up(self, *words):
        parser = argparse.ArgumentParser()
        parser.add_argument("--detach", action="store_true", required=True)
        parser.add_argument("--wait", action="store_true", required=True)
        parser.add_argument("--scale", action="append", default=[])
        scale = dict(entry.split("=") for entry in parser.parse_args(words).scale)
        services = self.services()
        assert set(scale) <= set(services), scale
        for name, service in sorted(services.items(), key=lambda item: "depends_on" in item[1]):
            for other, need in service.get("depends_on", {}).items():
                assert need["condition"] == "service_completed_successfully", need
                assert self.running[other, 0][1].process.wait(PATIENCE_S) == 0, f"{other} failed"
            for number in range(int(scale.get(name, service.get("deploy", {}).get("replicas", 1)))):
                if (name, number) not in self.running:
                    self.start(name, number, service)
        for (name, _), (_, container) in self.running.items():
            if "healthcheck" in services[name]:
                eventually(lambda: is_healthy(container, services[name]), PATIENCE_S, 0.3)

    def start(self, name, number, service):
        assert service["image"] == self.image.name, service["image"]
        host = sandbox.Host(os.urandom(6).hex())
        mounts = [(self.volume(mount.get("source", host.name), mount["target"]), mount["target"],
                   mount.get("read_only")) for mount in service["volumes"]]
        spec = sandbox.Spec(service["command"], service.get("environment", {}), mounts, read_only=service["read_only"])
        self.running[name, number] = host, sandbox.Container(self.image, host, spec, self.folder / f"{name}.log")

    def volume(self, name, target):
        """A new volume is a copy of the image's directory, with its owner and mode."""
        path = self.folder / "volumes" / name
        if not path.exists():
            path.parent.mkdir(exist_ok=True)
            run("cp", "-a", f"{self.image.root}{target}", path)
        return path

    def exec(self, name, *command):
        return run(*self.running[name, 0][1].entry(), *command) + "\n"

    def down(self, *words):
        assert words in ((), ("--volumes",)), words
        statuses = {key: container.stop(PATIENCE_S) for key, (_, container) in self.running.items()}
        for host, _ in self.running.values():
            host.close()
        self.running = {}
        assert not any(statuses.values()), statuses
        if words:
            shutil.rmtree(self.folder / "volumes")


def is_healthy(container, service):
    assert container.status() is None, f"{service['command']} exited with {container.status()}"
    kind, *command = service["healthcheck"]["test"]
    assert kind == "CMD", kind
    return subprocess.run([*container.entry(), *command], capture_output=True, check=False).returncode == 0


def block(text):
    return next(each for each in Page("docs/operating/containers.md").shell_blocks() if text in "\n".join(each))


def the_default_command_serves_as_an_unprivileged_user(compose):
    host, data = sandbox.Host("single"), compose.volume("single", "/var/lib/coppice")
    container = sandbox.Container(compose.image, host, sandbox.Spec(mounts=[(data, "/var/lib/coppice", False)]),
                                  compose.folder / "single.log")
    eventually(lambda: harness.http_get(f"{host.address}:2381", "/readyz")[0] == 200, PATIENCE_S)
    run(Path(harness.BIN_DIR) / "coppicectl", f"--endpoints={host.address}:2379", "put", "colour", "green")
    assert "green" in run(*container.entry(), "coppicectl", "get", "colour")
    status = run(*container.entry(), "cat", "/proc/1/status")
    assert re.search(r"Uid:\t10001\t10001.*CapEff:\t0{16}", status, re.S), status
    assert run(*container.entry(), "id", "-un") == "coppice"
    assert "Read-only" in run(*container.entry(), "sh", "-c", "! touch /tmp/file 2>&1")
    for program in (compose.image.root / "usr" / "local" / "bin").iterdir():
        run(*container.entry(), program.name, "--help")
    assert container.stop(PATIENCE_S) == 0
    host.close()


def an_arbitrary_user_starts_with_a_mounted_secret(compose):
    """OpenShift picks the user, whose group is root."""
    host, secret = sandbox.Host("arbitrary"), compose.folder / "arbitrary"
    secret.mkdir(0o755)
    (secret / "peer-secret").write_text("s" * 48)
    spec = sandbox.Spec(env={"COPPICE_PEER_SECRET_FILE": "/etc/coppice/secret/peer-secret"}, user="1000650000:0",
                        mounts=[(secret, "/etc/coppice/secret", True)], read_only=False)
    container = sandbox.Container(compose.image, host, spec, compose.folder / "arbitrary.log")
    eventually(lambda: container.status() is not None or harness.http_get(f"{host.address}:2381", "/readyz")[0] == 200,
               PATIENCE_S)
    assert container.status() is None, container.log.read_text()
    assert not run(*container.entry(), "find", ".", "-mindepth", "1", "-maxdepth", "1", "-perm", "/077")
    assert container.stop(PATIENCE_S) == 0
    host.close()


def a_voter_without_a_quorum_is_unhealthy(compose):
    compose.follow(block("COMPOSE_FILE")[:1])
    services = compose.services()
    compose.start("secret", 0, services["secret"])
    compose.running["secret", 0][1].process.wait(PATIENCE_S)
    compose.start("voter-1", 0, services["voter-1"])
    host, container = compose.running["voter-1", 0]
    eventually(lambda: harness.http_get(f"{host.address}:2381", "/livez")[0] == 200, PATIENCE_S)
    assert not is_healthy(container, services["voter-1"])


def compose_starts_all_tiers(compose):
    assert "world" in compose.follow(block("COMPOSE_FILE"))
    for service in compose.services().values():
        assert all(port["host_ip"] == "127.0.0.1" for port in service.get("ports", [])), service["ports"]


def scaling_adds_learners(compose):
    up, show = block("--scale")
    compose.follow([up])

    def all_answer():
        table = compose.follow([show])
        return len(re.findall(r"learner-\w{12}.*learner", table)) == 4 and "unreachable" not in table
    eventually(all_answer, PATIENCE_S, 0.5)


def data_and_logins_survive_down_and_up(compose):
    compose.exec("proxy-1", "coppicectl", "user", "add", "root:password")
    compose.exec("proxy-1", "coppicectl", "auth", "enable")
    secret = compose.exec("voter-1", "cat", "/etc/coppice/peer-secret")
    compose.follow(block("compose down"))
    compose.up("--detach", "--wait")
    assert "world" in compose.exec("proxy-2", "coppicectl", "--user=root:password", "get", "hello")
    assert compose.exec("learner", "cat", "/etc/coppice/peer-secret") == secret and len(secret) > 40
    compose.follow(block("--volumes"))


def main():
    program = conda.program("docker-compose", "docker-compose")
    if reason := image.obstacle() or not program and "Docker Compose is not available":
        return harness.skip_suite(reason)
    image.build()
    sandbox.isolate()
    results = harness.Results()
    with tempfile.TemporaryDirectory(prefix="containers-") as folder:
        compose = Compose(program, Path(folder))
        for case in (the_default_command_serves_as_an_unprivileged_user,
                     an_arbitrary_user_starts_with_a_mounted_secret, a_voter_without_a_quorum_is_unhealthy,
                     compose_starts_all_tiers, scaling_adds_learners, data_and_logins_survive_down_and_up):
            if not results.case(case.__name__.replace("_", " "), case, compose):
                sandbox.print_logs(folder)
                break  # Each case continues from the one before.
        for _, container in compose.running.values():
            container.stop(0)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
