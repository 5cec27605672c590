#!/usr/bin/python3
"""The image and the Compose file under Podman, following docs/operating/install.md."""

import contextlib
import json
import os
import re
import sys
from pathlib import Path

import harness
from harness import eventually
from support import conda, engine, image
from support.docs_pages import ROOT, Page, assert_none
from support.image import run

PATIENCE_S = 180
COMMAND_S = 900
BLOCKS = Page("docs/operating/install.md").section("Run in containers").code("sh")
IMAGE = re.search(r"-t (\S+)", "".join(BLOCKS))[1]
PROXIES = {"http://127.0.0.1:2379", "http://127.0.0.1:12379"}


class Host:
    """Host runs commands beside the engine, from a folder that looks like the checkout."""

    def __init__(self, env):
        self.env = dict(env, PATH=f"{harness.BIN_DIR}:{env['PATH']}")
        self.folder, self.followed = Path(env["HOME"]), set()
        (self.folder / "deploy").symlink_to(ROOT / "deploy")

    def run(self, script):
        return run("timeout", COMMAND_S, "bash", "-euo", "pipefail", "-c", script, env=self.env, cwd=self.folder,
                   input="")

    def follow(self, text, instead=None):
        """Runs the first example that contains `text`, which `instead` replaces."""
        block = next(block for block in BLOCKS if text in block)
        self.followed.add(block)
        self.env.update(re.findall(r"^export (\w+)=(.*)", block, re.M))
        return self.run(block.replace(text, instead or text))

    def client_urls(self, port=2379):
        members = json.loads(self.run(f"etcdctl --endpoints=127.0.0.1:{port} member list -w json"))["members"]
        return {url for member in members if not member.get("isLearner") for url in member["clientURLs"]}

    def volumes(self):
        return sorted(self.run("docker volume ls --quiet").split())


def await_probe(path="/readyz"):
    eventually(lambda: harness.http_get("127.0.0.1:2381", path, 2)[0] == 200, PATIENCE_S, 0.3)


@contextlib.contextmanager
def single(host, options):
    """Runs the default command, and yields a function that runs another in its container."""
    host.run(f"docker run --detach --name single --cap-drop ALL -p 127.0.0.1:2381:2381 {options} {IMAGE}")
    await_probe()
    yield lambda command: host.run(f"docker exec single {command}")
    assert host.run("docker stop --time 60 single >&2; docker wait single; docker rm --volumes single >&2") == "0"


def the_image_builds(host):
    host.run(f"docker import --change 'ENV PATH={image.BASE_PATH}' '{image.base_archive()}' {image.BASE}")
    package = "deploy/package.py --only tarball"
    host.follow(package, instead=f"{package} --bin-dir '{harness.BIN_DIR}' --out $PWD/build/packages")


def the_image_builds_offline_on_a_base_without_cas(host):
    bundle = "/etc/ssl/certs/ca-certificates.crt"
    host.run(f"docker run --rm {IMAGE} test -s {bundle}")
    host.run(f"docker run --name bare {image.BASE} rm {bundle}; docker commit bare bare; docker rm bare")
    host.run("docker build -f deploy/container/Dockerfile --build-arg BASE=localhost/bare -t offline build/packages")
    host.run("docker run --rm offline coppicectl version")


def the_default_command_serves_as_an_unprivileged_user(host):
    with single(host, "--read-only -v /var/lib/coppice -p 127.0.0.1:2379:2379") as inside:
        host.run("coppicectl put colour green")
        assert "green" in inside("coppicectl get colour")
        assert host.client_urls() == {"http://localhost:2379"}, host.client_urls()
        status = inside("cat /proc/1/status")
        assert re.search(r"Name:\tcoppice-voter.*Uid:\t10001\t10001.*CapEff:\t0{16}", status, re.S), status
        assert inside("id -un") == "coppice"
        inside("sh -ec 'for program in /usr/local/bin/*; do $program --help; done'")


def variables_override_the_default_command(host):
    for prefix in ("COPPICE", "ETCD"):
        with single(host, f"-e {prefix}_ADVERTISE_CLIENT_URLS=http://127.0.0.1:4001 -p 127.0.0.1:4001:4000 "
                          f"-e {prefix}_LISTEN_CLIENT_URLS=http://0.0.0.0:4000"):
            assert host.client_urls(4001) == {"http://127.0.0.1:4001"}


def an_arbitrary_user_starts_with_a_mounted_secret(host):
    """OpenShift picks the user, whose group is root."""
    host.run(f"umask 022; mkdir secret; echo {'s' * 48} > secret/peer-secret")
    with single(host, "--user 1000650000:0 -v $PWD/secret:/etc/coppice/secret:ro "
                      "-e COPPICE_PEER_SECRET_FILE=/etc/coppice/secret/peer-secret") as inside:
        assert not inside("find . -mindepth 1 -maxdepth 1 -perm /077")


def compose_starts_all_tiers_on_loopback(host):
    assert "world" in host.follow("COMPOSE_FILE")
    published = host.run("docker ps --format '{{.Ports}}'")
    assert set(re.findall(r"(\S*):[\d-]+->", published)) == {"127.0.0.1"}, published


def await_healthy(host, command, learners):
    def healthy():
        status = json.loads(host.run(f"{command} cluster -w json"))
        return [node.get("healthy") for node in status["nodes"]] == [True] * (5 + learners) \
            and not status.get("problems")
    eventually(healthy, PATIENCE_S, 1)


def the_host_sees_a_healthy_cluster_and_can_sync_endpoints(host):
    assert host.client_urls() == PROXIES, host.client_urls()
    await_healthy(host, "coppicectl", 2)
    host.follow("--cluster")
    for url in PROXIES | host.client_urls(22379):
        assert "//127.0.0.1:" in url and "world" in host.run(f"etcdctl --endpoints={url} get hello"), url


def containers_can_sync_endpoints(host):
    """A learner's container stands in for an application's, which serves none of the advertised URLs itself."""
    tool = "docker compose exec learner coppicectl"
    for asked, count in (("proxy-1:2379", 2), ("voter-1:2379", 3)):
        members = json.loads(host.run(f"{tool} --endpoints={asked} member list -w json"))["members"]
        urls = {url for member in members for url in member["clientURLs"]}
        assert len(urls) == count and not any("//127." in url for url in urls), urls
        for url in urls:
            assert "world" in host.run(f"{tool} --endpoints={url} get hello"), url
        assert len(json.loads(host.run(f"{tool} --endpoints={asked} endpoint status --cluster -w json"))) == 3


def scaling_adds_learners(host):
    host.follow("--scale")
    await_healthy(host, "docker compose exec proxy-1 coppicectl", 4)


def a_voter_without_a_quorum_is_unhealthy(host):
    check = "podman healthcheck run coppice-voter-1-1"
    host.run(f"{check}; docker compose stop voter-2 voter-3")
    eventually(lambda: host.run(f"{check} || true") == "unhealthy", PATIENCE_S, 1)
    host.run("docker start coppice-voter-2-1 coppice-voter-3-1")
    await_probe()


def the_archive_profile_writes_an_archive(host):
    host.follow("COMPOSE_PROFILES")
    tool = "docker compose exec archiver coppicectl"
    export = f"{tool} archive export /archive backup.db && {tool} snapshot status backup.db"
    eventually(lambda: "exported" in host.run(f"{export} && echo exported || true").splitlines(), PATIENCE_S, 1)


def down_keeps_data_and_logins_and_orphans_no_volume(host):
    host.run("coppicectl --command-timeout=60s user add root:password; coppicectl --command-timeout=60s auth enable")
    secret, volumes = host.run("docker compose exec voter-1 cat /etc/coppice/peer-secret"), host.volumes()
    host.follow("compose down")
    host.run("docker compose up --detach --wait")
    assert "world" in host.run("docker compose exec proxy-2 coppicectl --user=root:password get hello")
    assert host.run("docker compose exec learner cat /etc/coppice/peer-secret") == secret and len(secret) > 40
    assert host.volumes() == volumes, host.volumes()
    host.follow("--volumes")
    assert_none(host.volumes())


def every_example_was_run(host):
    assert_none(block for block in set(BLOCKS) - host.followed if "Dockerfile.source" not in block)  # from_source.py


# Each case continues from the one before.
CASES = [the_image_builds, the_image_builds_offline_on_a_base_without_cas,
         the_default_command_serves_as_an_unprivileged_user, variables_override_the_default_command,
         an_arbitrary_user_starts_with_a_mounted_secret, compose_starts_all_tiers_on_loopback,
         the_host_sees_a_healthy_cluster_and_can_sync_endpoints, containers_can_sync_endpoints, scaling_adds_learners,
         a_voter_without_a_quorum_is_unhealthy, the_archive_profile_writes_an_archive,
         down_keeps_data_and_logins_and_orphans_no_volume, every_example_was_run]


def main():
    compose = conda.program("docker-compose", "docker-compose")
    if engine.INSIDE not in os.environ:
        if reason := image.obstacle() or not compose and "Docker Compose is not available":
            return harness.skip_suite(reason)
        image.base_archive()  # the namespaces cannot download it
        try:
            return engine.run_isolated()
        except harness.Skip as reason:
            return harness.skip_suite(reason)
    results = harness.Results()
    with engine.running(compose) as env:
        host = Host(env)
        if not all(results.case(case.__name__.replace("_", " "), case, host) for case in CASES):
            print(host.run("docker ps --all; docker ps --all --quiet | xargs -r -n 1 docker logs --tail 8 2>&1"))
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
