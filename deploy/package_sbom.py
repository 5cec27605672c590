"""Finds the third-party code in Coppice's programs, and describes it as a CycloneDX 1.5 document.

Versions come from the package database, so this must run on the machine that built the programs.
"""

import dataclasses
import enum
import hashlib
import json
import os
import platform
import re
import subprocess
import time
import urllib.parse
import uuid
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

# SPDX expressions by Debian source package. They cover the library, not the package's tests or tools.
LICENSES = {
    "abseil": "Apache-2.0",
    "boost": "BSL-1.0",
    "bzip2": "bzip2-1.0.6",
    "c-ares": "MIT",
    "cli11": "BSD-3-Clause",
    "fmtlib": "MIT",
    "gcc": "GPL-3.0-or-later WITH GCC-exception-3.1",
    "glibc": "LGPL-2.1-or-later",
    "grpc": "Apache-2.0 AND BSD-3-Clause",
    "jemalloc": "BSD-2-Clause",
    "libxcrypt": "LGPL-2.1-or-later",
    "libzstd": "BSD-3-Clause OR GPL-2.0-only",
    "lz4": "BSD-2-Clause",
    "nghttp2": "MIT",
    "nlohmann-json3": "MIT",
    "openssl": "Apache-2.0",
    "protobuf": "BSD-3-Clause",
    "re2": "BSD-3-Clause",
    "rocksdb": "Apache-2.0 OR GPL-2.0-only",
    "snappy": "BSD-3-Clause",
    "yaml-cpp": "MIT",
    "zlib": "Zlib",
    # libcurl, and what Debian's build of it loads.
    "brotli": "MIT",
    "curl": "curl",
    "cyrus-sasl2": "BSD-Attribution-HPND-disclaimer",
    "e2fsprogs": "MIT",  # libcom_err
    "gmp": "LGPL-3.0-or-later OR GPL-2.0-or-later",
    "gnutls28": "LGPL-2.1-or-later",
    "keyutils": "LGPL-2.0-or-later",
    "krb5": "MIT",
    "libffi": "MIT",
    "libidn2": "LGPL-3.0-or-later OR GPL-2.0-or-later",
    "libpsl": "MIT AND BSD-3-Clause",
    "libssh2": "BSD-3-Clause",
    "libtasn1-6": "LGPL-2.1-or-later",
    "libunistring": "LGPL-3.0-or-later OR GPL-2.0-or-later",
    "nettle": "LGPL-3.0-or-later OR GPL-2.0-or-later",
    "nghttp3": "MIT",
    "openldap": "OLDAP-2.8",
    "p11-kit": "BSD-3-Clause",
    "rtmpdump": "LGPL-2.1-or-later",
}
# One header of each library that is linked statically or has only headers. ldd cannot see these.
COMPILED_IN = ["boost/version.hpp", "CLI/CLI.hpp", "nlohmann/json.hpp", "jemalloc/jemalloc.h", "rocksdb/db.h",
               "snappy.h", "lz4.h", "zstd.h"]
# Debian's build of coppicectl also has these. conda-forge has only their shared libraries.
IN_COPPICECTL = ["grpcpp/grpcpp.h", "google/protobuf/message.h", "absl/base/config.h", "re2/re2.h"]
LIBCURL = "libcurl.so.4"  # common/archive/targets/http.cc loads it on demand, so ldd cannot see it either


class PackageError(Exception):
    """PackageError carries a message for the person who runs deploy/package.py."""


class Linkage(enum.Enum):
    STATIC = "static"  # inside the programs
    BUNDLED = "bundled"  # a shared library that we ship
    SYSTEM = "system"  # a shared library that the target machine provides


@dataclasses.dataclass(frozen=True)
class Library:
    """Library is one Debian or conda-forge package whose code the programs use."""

    package: str
    version: str
    purl: str
    source: str
    source_version: str
    license: str  # an SPDX expression
    notices: tuple[Path, ...]  # the copyright and license texts
    linkage: Linkage
    files: tuple[Path, ...] = ()  # shared objects, named by their sonames


def with_embedded_data(library: Library) -> Library:
    """Adds the license of the Public Suffix List, which libpsl has built in, but its packages do not declare."""
    if library.source != "libpsl":
        return library
    notice = Path(__file__).resolve().parent / "packaging" / "public-suffix-list.txt"
    return dataclasses.replace(library, license=f"{library.license} AND MPL-2.0", notices=(*library.notices, notice))


def output_of(*command: str | Path, cwd: Path | None = None) -> str:
    try:
        done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False,
                              env={**os.environ, "LC_ALL": "C"})
    except FileNotFoundError as error:
        raise PackageError(f"{command[0]} is missing; `deploy/setup.sh --package` installs the tools") from error
    if done.returncode != 0:
        raise PackageError(f"{command[0]} failed: {done.stderr.strip() or done.stdout.strip()}")
    return done.stdout


def sha256(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()


def _libraries_of(files: Iterable[Path], linkage: Linkage) -> list[Library]:
    """Groups files by the packages that own them."""
    # With a merged /usr, dpkg may know a file under either of two names.
    by_name = {str(file.resolve()).removeprefix("/usr"): file for file in files}
    listing = subprocess.run(["dpkg-query", "--search", *by_name, *("/usr" + name for name in by_name)],
                             capture_output=True, text=True, check=False).stdout
    owned: dict[str, list[Path]] = {}
    for package, name in re.findall(r"^(\S+): (?:/usr)?(/.*)$", listing, re.M):
        if name in by_name:
            owned.setdefault(package, []).append(by_name.pop(name))
    if by_name:
        raise PackageError(f"no Debian package owns {', '.join(map(str, by_name.values()))}, so the SBOM has no data")
    libraries = []
    for package, paths in sorted(owned.items()):
        name, version, architecture, source, source_version = output_of(
            "dpkg-query", "--show", "--showformat",
            "${Package} ${Version} ${Architecture} ${source:Package} ${source:Version}", package).split()
        project = re.sub(r"^(gcc|boost)[-.\d]+$", r"\1", source)
        if project not in LICENSES:
            raise PackageError(f"the license of {source} is unknown; add it to deploy/package_sbom.py")
        purl = (f"pkg:deb/{platform.freedesktop_os_release()['ID']}/{urllib.parse.quote(name)}"
                f"@{urllib.parse.quote(version, safe='')}?arch={architecture}")
        libraries.append(Library(name, version, purl, source, source_version, LICENSES[project],
                                 (Path("/usr/share/doc", name, "copyright"),), linkage,
                                 () if linkage is Linkage.STATIC else tuple(sorted(paths))))
    return [with_embedded_data(library) for library in libraries]


def shared_objects(programs: Sequence[Path]) -> set[Path]:
    """Returns the libraries that the programs load, at their start or later."""
    # This is how ldd works, but a preloaded library is also listed, from where the program would find it.
    listing = "".join(output_of("env", "LD_TRACE_LOADED_OBJECTS=1", f"LD_PRELOAD={LIBCURL}", program)
                      for program in programs)
    if LIBCURL not in listing:
        listing += f"{LIBCURL} => not found"
    if missing := sorted(set(re.findall(r"(\S+) => not found", listing))):
        raise PackageError(f"the programs need libraries that are not installed: {', '.join(missing)}")
    return {Path(os.path.normpath(path)) for path in re.findall(r"=> (/\S+)", listing)}


def find_libraries(shared: Iterable[Path]) -> list[Library]:
    """Returns the Debian packages whose code is in the programs, and those of `shared`, marked SYSTEM."""
    headers = [Path("/usr/include", header) for header in COMPILED_IN + IN_COPPICECTL]
    return _libraries_of(shared, Linkage.SYSTEM) + _libraries_of(headers, Linkage.STATIC)


def _component(library: Library) -> dict[str, Any]:
    purl = library.purl
    component: dict[str, Any] = {
        "type": "library", "bom-ref": purl, "name": library.package, "version": library.version, "purl": purl,
        "licenses": [{"expression": library.license}],
        "properties": [{"name": "coppice:linkage", "value": library.linkage.value},
                       {"name": "coppice:source", "value": f"{library.source} {library.source_version}"}]}
    if library.linkage is Linkage.BUNDLED:
        component["components"] = [{"type": "file", "name": f"lib/coppice/{file.name}",
                                    "hashes": [{"alg": "SHA-256", "content": sha256(file)}]} for file in library.files]
    return component


def document(version: str, epoch_s: int, libraries: Sequence[Library]) -> str:
    """Returns the SBOM as JSON. Equal inputs give equal text."""
    components = [_component(library) for library in libraries]
    content = {
        "metadata": {
            "timestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(epoch_s)),
            "component": {"type": "application", "bom-ref": "coppice", "name": "coppice", "version": version,
                          "licenses": [{"expression": "Apache-2.0"}]}},
        "components": components,
        "dependencies": [{"ref": "coppice", "dependsOn": [component["bom-ref"] for component in components]}]}
    serial = uuid.uuid5(uuid.NAMESPACE_OID, json.dumps(content))
    return json.dumps({"bomFormat": "CycloneDX", "specVersion": "1.5", "serialNumber": serial.urn, "version": 1,
                       **content}, indent=2) + "\n"
