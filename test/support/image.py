"""Builds the container image with Buildah, which needs no engine, and keeps its file tree in build/image.

A minimal Debian 12 stands in for the base image, so nothing is pulled from a registry.
"""

import fcntl
import hashlib
import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile
from pathlib import Path

from support.docs_pages import ROOT, Page
from support.harness import BIN_DIR
from support.network import namespaces

FOLDER = ROOT / "build" / "image"
DOCKERFILE = ROOT / "deploy" / "container" / "Dockerfile"
BASE = re.search(r"^ARG BASE=(.*)", DOCKERFILE.read_text(), re.M)[1]
BASE_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class Image:
    """Image is the result of the last build: its name, file tree and configuration."""

    def __init__(self):
        built = json.loads((FOLDER / "image.json").read_text())
        self.name, self.config, self.root = built["name"], built["config"], FOLDER / "root"
        self.env = dict(entry.split("=", 1) for entry in self.config["Env"])


def obstacle():
    """Returns why the image cannot be built and run here, or None."""
    if os.getuid() != 0:
        return "switching to the image's user needs root"
    if missing := [name for name in ("buildah", "mmdebstrap", "patchelf", "ip") if not shutil.which(name)]:
        return f"{', '.join(missing)} missing; run deploy/setup.sh --all"
    if not namespaces.permitted(namespaces.unshare("--mount", "--net", "--pid", "--fork")):
        return "namespaces are not permitted here"
    return None


def run(*words, **options):
    done = subprocess.run([str(word) for word in words], capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, f"{shlex.join(done.args)}: {done.stdout[-1000:]}{done.stderr[-2000:]}"
    return done.stdout.strip()


def _example(text):
    blocks = Page("docs/operating/install.md").section("Run in containers").shell_blocks()
    return next(block for block in blocks if text in block[0])


def build_from_source(checkout, archive):
    """Runs the manual's command in `checkout`, on a base that has apt. Returns the image's tree, which is beside it."""
    last_stages = {file.read_text().rpartition("\nFROM ")[2] for file in DOCKERFILE.parent.glob("Dockerfile*")}
    assert len(last_stages) == 1, "the Dockerfiles' last stages differ"
    docker = shlex.split(_example("Dockerfile.source")[0])
    cache = Path(run("ccache", "--get-config", "cache_dir"))
    cache.mkdir(parents=True, exist_ok=True)
    tree = checkout.with_name("root")
    _build_tree(checkout, [f"--volume={cache}:{os.path.expanduser('~root')}/.cache/ccache", *docker[2:]],
                archive, tree)
    return tree


def build():
    """Runs the manual's two build commands, unless their inputs are the same as last time."""
    package, docker = map(shlex.split, _example("deploy/package.py"))
    assert docker[:2] == ["docker", "build"], docker
    files = [DOCKERFILE, *ROOT.glob("deploy/**/*.py"), *ROOT.glob("deploy/**/*.sh"), *Path(BIN_DIR).iterdir()]
    inputs = hashlib.sha256(repr([package, docker, sorted(file.stat().st_mtime_ns for file in files)]).encode())
    FOLDER.mkdir(parents=True, exist_ok=True)
    record = FOLDER / "image.json"
    with open(FOLDER / "lock", "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if record.exists() and json.loads(record.read_text())["inputs"] == inputs.hexdigest():
            return
        record.unlink(missing_ok=True)
        # Buildah copies the whole tree several times, which is much quicker on a tmpfs, and runs programs in it.
        forbids_programs = os.statvfs(tempfile.gettempdir()).f_flag & os.ST_NOEXEC
        with tempfile.TemporaryDirectory(dir=FOLDER if forbids_programs else None) as scratch:
            checkout = Path(scratch, "checkout")
            run(*package, "--bin-dir", BIN_DIR, "--out", checkout / "build" / "packages", cwd=ROOT)
            (checkout / "deploy").symlink_to(ROOT / "deploy")
            name = docker[docker.index("-t") + 1]
            config = _build_tree(checkout, docker[2:], base_archive(), FOLDER / "root")
        record.write_text(json.dumps({"inputs": inputs.hexdigest(), "name": name, "config": config}))


def _build_tree(checkout, arguments, archive, tree):
    """Builds the image, copies its files to `tree` and returns its configuration."""
    def buildah(*words):
        return run("buildah", "--storage-driver=vfs", "--root", checkout.with_name("storage"),
                   "--runroot", checkout.with_name("run"), *words, cwd=checkout)

    name = arguments[arguments.index("-t") + 1]
    base = buildah("from", "scratch")
    buildah("add", base, archive)
    buildah("config", "--env", f"PATH={BASE_PATH}", base)
    buildah("commit", "--rm", base, BASE)
    buildah("build", "--isolation=chroot", "--pull-never", *arguments)
    shutil.rmtree(tree, ignore_errors=True)
    run("cp", "-a", buildah("mount", buildah("from", "--pull-never", name)), tree)
    return json.loads(buildah("inspect", "--type=image", name))["OCIv1"]["config"]


def base_archive():
    """An archive with a subset of the base image's packages, and the CAs, which a build here cannot download."""
    archive = FOLDER / "base.tar"
    if not archive.exists():
        FOLDER.mkdir(parents=True, exist_ok=True)
        run("mmdebstrap", "--variant=essential", "--include=passwd,ca-certificates",
            "--dpkgopt=path-exclude=/usr/share/locale/*", "--dpkgopt=path-exclude=/usr/share/doc/*", "bookworm",
            FOLDER / "new.tar")
        (FOLDER / "new.tar").rename(archive)
    return archive
