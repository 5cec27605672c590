"""Finds, describes and relocates the libraries of programs that were built with the conda-forge toolchain."""

import json
import re
from collections.abc import Collection
from pathlib import Path
from typing import Any

from package_sbom import COMPILED_IN, Library, Linkage, PackageError, with_embedded_data

GLIBC = re.compile(r"lib(c|dl|m|pthread|resolv|rt)\.so\.\d+")


def prefix_of(shared: Collection[Path]) -> Path | None:
    """Returns the conda environment that the shared objects come from, if any."""
    return next((file.parents[1] for file in shared if (file.parents[1] / "conda-meta").is_dir()), None)


def _notices(prefix: Path, record: dict[str, Any]) -> tuple[Path, ...]:
    """Most packages have their license only in the download cache. GCC's libraries install theirs."""
    files = sorted(path for path in Path(record["link"]["source"], "info", "licenses").rglob("*") if path.is_file())
    files += [prefix / name for name in record["files"] if name.startswith("share/licenses/")]
    if not files:
        raise PackageError(f"the license of {record['name']} is not in {record['link']['source']}; "
                           f"delete {prefix} and run `deploy/setup.sh --conda`")
    return tuple(files)


def find_libraries(prefix: Path, shared: Collection[Path]) -> list[Library]:
    """Returns the packages whose code is in the programs or in `shared`, except glibc."""
    unowned = {file for file in shared if not GLIBC.fullmatch(file.name)}
    headers = {prefix / "include" / header for header in COMPILED_IN}
    libraries = []
    for path in sorted(prefix.glob("conda-meta/*.json")):
        record = json.loads(path.read_text(encoding="utf-8"))
        owned = {prefix / name for name in record["files"]}
        files = tuple(sorted(owned & unowned))
        unowned -= owned
        if files or owned & headers:
            name, version = record["name"], record["version"]
            purl = f"pkg:conda/{name}@{version}?build={record['build']}&channel=conda-forge&subdir={record['subdir']}"
            libraries.append(Library(name, version, purl, name, version, record["license"], _notices(prefix, record),
                                     Linkage.BUNDLED if files else Linkage.STATIC, files))
    if unowned:
        raise PackageError(f"no package in {prefix} owns {', '.join(map(str, sorted(unowned)))}")
    return [with_embedded_data(library) for library in libraries]


def relocate(library: Path, prefix: Path) -> None:
    """Replaces the environment's path, which conda wrote into the library, with the system's folders.

    OpenSSL and libcurl would otherwise read trusted CAs, configuration and modules from the builder's checkout, a path
    that on another machine is missing, or belongs to any user.
    """
    old = bytes(prefix)

    def replace(match: re.Match[bytes]) -> bytes:
        text = match[0].replace(old + b"/ssl/cacert.pem", b"/etc/ssl/certs/ca-certificates.crt")
        text = text.replace(old + b"/ssl/cert", b"/etc/ssl/cert").replace(old, b"/usr/lib")
        if len(text) > len(match[0]):
            raise PackageError(f"the path {prefix} is too short to be replaced in {library.name}")
        return text.ljust(len(match[0]), b"\0")

    library.write_bytes(re.sub(re.escape(old) + rb"[^\0]*", replace, library.read_bytes()))
