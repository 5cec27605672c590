#!/usr/bin/env python3
"""Builds a .deb and a relocatable tarball, each with a CycloneDX SBOM, and their SHA256SUMS.

The .deb depends on the system's shared libraries, so that apt updates them, and names the static ones in Built-Using.
The tarball has its own copies and needs only glibc. With the conda-forge toolchain there is no .deb, and the tarball
runs on glibc 2.28.
`deploy/setup.sh --package` installs the tools; root is not needed.
"""

import argparse
import dataclasses
import email.utils
import gzip
import hashlib
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

import optimized_build
import package_conda
import package_sbom
from cluster import ClusterError
from package_sbom import Library, Linkage, PackageError, output_of, sha256

ROOT = Path(__file__).resolve().parents[1]
DEBIAN = ROOT / "deploy" / "packaging" / "debian"
PROGRAMS = ["coppice-voter", "coppice-learner", "coppice-proxy", "coppicectl", "coppice-loadgen"]
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}  # as Debian and Docker name them
DILATION = "lib/coppice-loadgen/libdilation.so"  # of the scale-out benchmark
DOC = "share/doc/coppice"


@dataclasses.dataclass(frozen=True)
class Release:
    """Release describes the programs that are being packaged."""

    build: str  # the version and commit, as in 0.8.0+1a2b3c4
    architecture: str
    epoch_s: int  # the time of every file, which makes the packages reproducible
    libraries: Sequence[Library]
    toolchain: Path | None  # the conda environment that built them

    @property
    def version(self) -> str:
        return self.build.partition("+")[0]


def last_commit(placeholders: str) -> str:
    """Returns fields of the checkout's last commit, or an empty string if there is no git history."""
    if not (ROOT / ".git").exists():
        return ""
    return output_of("git", "-C", ROOT, "log", "-1", f"--format={placeholders}").strip()


def build_programs(optimize: bool) -> Path:
    if (ROOT / "build" / "toolchain" / ".installed").exists() and "CMAKE_TOOLCHAIN_FILE" not in os.environ:
        raise PackageError("this checkout uses the conda-forge toolchain; run `. deploy/toolchain.sh` first")
    if optimize and shutil.which("cmake"):
        return optimized_build.build()
    for command in (["cmake", "--preset", "release"], ["cmake", "--build", "build", "--target", "product"]):
        if not shutil.which("cmake") or subprocess.call(command, cwd=ROOT) != 0:
            raise PackageError(f"`{' '.join(command)}` failed; `deploy/setup.sh --package` installs what it needs")
    return ROOT / "build" / "bin"


def describe(bin_dir: Path) -> Release:
    if missing := [name for name in (*PROGRAMS, f"../{DILATION}") if not (bin_dir / name).is_file()]:
        raise PackageError(f"{bin_dir} has no {', '.join(missing)}")
    epoch = os.environ.get("SOURCE_DATE_EPOCH") or last_commit("%ct") or (bin_dir / PROGRAMS[0]).stat().st_mtime
    shared = package_sbom.shared_objects([bin_dir / name for name in PROGRAMS])
    if toolchain := package_conda.prefix_of(shared):
        architecture = ARCHITECTURES.get(platform.machine(), platform.machine())
        libraries = package_conda.find_libraries(toolchain, shared)
    else:
        architecture = output_of("dpkg", "--print-architecture").strip()
        libraries = package_sbom.find_libraries(shared)
    return Release(output_of(bin_dir / "coppice-voter", "--version").split()[-1], architecture, int(epoch), libraries,
                   toolchain)


def stage(bin_dir: Path, prefix: Path) -> None:
    """Installs the stripped programs and their support files."""
    subprocess.run(["cmake", f"-DCMAKE_INSTALL_PREFIX={prefix}", f"-DCOPPICE_CTL={bin_dir / 'coppicectl'}", "-P",
                    ROOT / "cmake" / "InstallSupport.cmake"], stdout=subprocess.DEVNULL, check=True,
                   env={**os.environ, "DESTDIR": ""})
    for name in PROGRAMS:
        output_of("strip", "--remove-section=.comment", "-o", prefix / "bin" / name, bin_dir / name)
    (prefix / DILATION).parent.mkdir(parents=True)
    output_of("strip", "--remove-section=.comment", "-o", prefix / DILATION, bin_dir / ".." / DILATION)
    (prefix / DILATION).chmod(0o644)


def add_notices(prefix: Path, release: Release, libraries: Sequence[Library]) -> str:
    """Adds the SBOM and the copyright notices of the code that we ship. Returns the SBOM."""
    folder = prefix / DOC / "licenses"
    folder.mkdir()
    for library in libraries:
        if library.linkage is not Linkage.SYSTEM:
            (folder / f"{library.source}.txt").write_bytes(b"\n".join(path.read_bytes() for path in library.notices))
    sbom = package_sbom.document(release.build, release.epoch_s, libraries)
    (prefix / DOC / "sbom.cdx.json").write_text(sbom, encoding="utf-8")
    return sbom


def add_common_licenses(folder: Path) -> None:
    """Copies the license texts that Debian's notices refer to, because other systems lack them."""
    notices = "".join(path.read_text(encoding="utf-8", errors="replace") for path in folder.iterdir())
    for text in Path("/usr/share/common-licenses").iterdir():
        if re.search(rf"common-licenses/{re.escape(text.name)}(?![\w-]|\.\d)", notices):
            shutil.copyfile(text, folder / text.name)


def bundle(library: Library, folder: Path, toolchain: Path | None) -> Library:
    """Copies the library's shared objects into `folder`, and returns the library with the copies as its files."""
    if not library.files or library.source == "glibc":
        return library
    copies = tuple(shutil.copyfile(file, folder / file.name) for file in library.files)
    if toolchain:
        for copy in copies:
            package_conda.relocate(copy, toolchain)
    return dataclasses.replace(library, linkage=Linkage.BUNDLED, files=copies)


def make_tarball(staged: Path, release: Release, out: Path) -> list[Path]:
    name = f"coppice-{release.version}-linux-{release.architecture}"
    prefix = shutil.copytree(staged, staged.parent / name)
    (prefix / "lib" / "coppice").mkdir(parents=True)
    libraries = [bundle(library, prefix / "lib" / "coppice", release.toolchain) for library in release.libraries]
    for program in PROGRAMS:
        # Unlike RUNPATH, RPATH also applies to the libraries' own dependencies.
        output_of("patchelf", "--force-rpath", "--set-rpath", "$ORIGIN/../lib/coppice", prefix / "bin" / program)
    tarball, sbom = out / f"{name}.tar.gz", out / f"{name}.cdx.json"
    sbom.write_text(add_notices(prefix, release, libraries), encoding="utf-8")
    if not release.toolchain:
        add_common_licenses(prefix / DOC / "licenses")
    output_of("tar", "--create", "--file", tarball, "--use-compress-program=gzip -n", "--sort=name", "--format=gnu",
              f"--mtime=@{release.epoch_s}", "--owner=0", "--group=0", "--numeric-owner", "-C", prefix.parent, name)
    return [tarball, sbom]


def library_dependencies(tree: Path, release: Release) -> str:
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "debian").mkdir()
        Path(folder, "debian", "control").touch()  # dpkg-shlibdeps insists on a source package
        found = output_of("dpkg-shlibdeps", "-O", *(tree / "usr" / "bin" / name for name in PROGRAMS), cwd=Path(folder))
    curl, = (library.package for library in release.libraries if library.source == "curl")  # loaded on demand
    return f"{found.strip().removeprefix('shlibs:Depends=')}, {curl} (>= 7.88)"


def add_debian_documents(tree: Path, release: Release, maintainer: str) -> None:
    doc = tree / "usr" / DOC
    (doc / "LICENSE").unlink()
    shutil.copyfile(DEBIAN / "copyright", doc / "copyright")
    changelog = (f"coppice ({release.version}) unstable; urgency=medium\n\n  * Build of Coppice {release.build}.\n\n"
                 f" -- {maintainer}  {email.utils.formatdate(release.epoch_s).replace('-0000', '+0000')}\n")
    (doc / "changelog.gz").write_bytes(gzip.compress(changelog.encode(), mtime=0))


def add_debian_control(tree: Path, release: Release, maintainer: str) -> None:
    files = sorted(path.relative_to(tree) for path in tree.rglob("*") if path.is_file())
    settings = [file for file in files if file.parts[0] == "etc"]
    compiled_in = [f"{library.source} (= {library.source_version})" for library in release.libraries
                   if library.linkage is Linkage.STATIC]
    control = (DEBIAN / "control").read_text(encoding="utf-8").format(
        version=release.version, architecture=release.architecture, maintainer=maintainer,
        size_kib=sum((tree / file).stat().st_size // 1024 + 1 for file in files),
        libraries=library_dependencies(tree, release), compiled_in=", ".join(sorted(compiled_in)))
    folder = tree / "DEBIAN"
    folder.mkdir()
    (folder / "control").write_text(control, encoding="utf-8")
    (folder / "conffiles").write_text("".join(f"/{file}\n" for file in settings), encoding="utf-8")
    (folder / "md5sums").write_text("".join(f"{hashlib.md5((tree / file).read_bytes()).hexdigest()}  {file}\n"
                                            for file in files if file not in settings), encoding="utf-8")
    for script in ("postinst", "prerm", "postrm"):
        shutil.copyfile(DEBIAN / script, folder / script).chmod(0o755)


def make_deb(staged: Path, release: Release, out: Path, maintainer: str) -> list[Path]:
    tree = staged.parent / "deb"
    shutil.copytree(staged, tree / "usr")
    for source, destination in (("usr/share/coppice/config", "etc/coppice"),
                                ("usr/share/coppice/systemd", "lib/systemd/system"),
                                ("usr/share/zsh/site-functions", "usr/share/zsh/vendor-completions")):
        if (tree / source).exists():
            os.renames(tree / source, tree / destination)
    # The tarball's settings must also work outside /etc, where a missing limits file would stop the node.
    for settings in (tree / "etc/coppice").glob("*.yml"):
        with settings.open("a", encoding="utf-8") as file:
            file.write("\n# Adding a rate limit there needs no restart.\nlimits-file: /etc/coppice/limits.conf\n")
    name = f"coppice_{release.version}_{release.architecture}"
    deb, sbom = out / f"{name}.deb", out / f"{name}.cdx.json"
    sbom.write_text(add_notices(tree / "usr", release, release.libraries), encoding="utf-8")
    add_debian_documents(tree, release, maintainer)
    add_debian_control(tree, release, maintainer)
    output_of("env", f"SOURCE_DATE_EPOCH={release.epoch_s}", "dpkg-deb", "--root-owner-group", "-Zxz", "-z1",
              "--build", tree, deb)
    return [deb, sbom]


def package(args: argparse.Namespace) -> list[Path]:
    maintainer = args.maintainer or last_commit("%an <%ae>")
    if args.only != "tarball" and not re.fullmatch(r"[^<>\n]+ <\S+@\S+>", maintainer):
        raise PackageError("the .deb needs --maintainer 'NAME <ADDRESS>'")
    bin_dir = Path(args.bin_dir).resolve() if args.bin_dir else build_programs(not args.quick)
    release = describe(bin_dir)
    if release.toolchain and args.only == "deb":
        raise PackageError("the .deb needs programs that were built with Debian's packages")
    out = args.out.resolve()
    out.mkdir(parents=True, exist_ok=True)
    made = []
    with tempfile.TemporaryDirectory(prefix="coppice-package-") as folder:
        staged = Path(folder, "staged")
        stage(bin_dir, staged)
        if args.only != "deb":
            made += make_tarball(staged, release, out)
        if args.only != "tarball" and not release.toolchain:
            made += make_deb(staged, release, out, maintainer)
    (out / "SHA256SUMS").write_text("".join(f"{sha256(path)}  {path.name}\n" for path in made), encoding="utf-8")
    return [*made, out / "SHA256SUMS"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin-dir", default=os.environ.get("COPPICE_BIN_DIR"),
                        help="package these programs; default: $COPPICE_BIN_DIR, or build them")
    parser.add_argument("--quick", action="store_true",
                        help="build the release preset, without link-time and profile-guided optimization")
    parser.add_argument("--out", type=Path, default=ROOT / "build" / "packages",
                        help="where to write; default: build/packages")
    parser.add_argument("--only", choices=("tarball", "deb"))
    parser.add_argument("--maintainer", metavar="'NAME <ADDRESS>'",
                        help="of the .deb; default: the last commit's author")
    args = parser.parse_args()
    os.umask(0o022)
    try:
        print(*package(args), sep="\n")
    except (PackageError, ClusterError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"package.py: {error}")


if __name__ == "__main__":
    main()
