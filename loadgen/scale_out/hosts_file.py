"""Parses the file of --hosts. A line is ROLE[,ROLE] [USER@]HOST [address=IP] [bin=DIR] [data=DIR]."""

import codecs
import ipaddress
import re
import shlex
from dataclasses import dataclass
from pathlib import Path

REQUIRED = ("voter", "learner", "proxy", "generator")
ROLES = (*REQUIRED, "etcd")
SETTINGS = ("address", "bin", "data")
BYTES_MAX = 1 << 20


@dataclass(frozen=True)
class Entry:
    """Entry is a machine, which runs one process for each of its roles."""

    roles: tuple[str, ...]
    destination: str = ""  # for ssh; empty for this machine
    address: str = ""  # for the other machines; empty for the one that ssh reached
    bin: str = ""
    data: str = ""


def parse_line(words: list[str]) -> Entry:
    roles = tuple(words[0].lower().split(","))
    if unknown := [role for role in roles if role not in ROLES]:
        raise ValueError(f"{unknown[0]!r} is not a role; the roles are {', '.join(ROLES)}")
    if len(words) < 2 or words[1].lower() in ROLES and len(words) > 2 and "=" not in words[2]:
        raise ValueError("expected ROLE[,ROLE] [USER@]HOST")
    if not re.fullmatch(r"(\w[\w.-]*@)?\w[\w.-]*", words[1], re.ASCII):
        raise ValueError(f"{words[1]!r} is not [USER@]HOST; set ports and keys in ssh's configuration")
    settings: dict[str, str] = {}
    for word in words[2:]:
        name, _, value = word.partition("=")
        if name not in SETTINGS or not value or not value.isprintable():
            raise ValueError(f"{word!r} is not address=IP, bin=DIR or data=DIR; a line has one host")
        if name in settings:
            raise ValueError(f"{name}= is given twice")
        if name == "address" and not is_ipv4(value):
            raise ValueError(f"{value!r} is not a host's IPv4 address")
        if name != "address" and not value.startswith("/"):
            raise ValueError(f"{name}= needs an absolute path, not {value!r}")
        settings[name] = value
    return Entry(roles, words[1], **settings)


def is_ipv4(text: str) -> bool:
    try:
        return not ipaddress.IPv4Address(text).is_unspecified
    except ValueError:
        return False


def parse(data: bytes, name: str) -> list[Entry]:
    """Raises ValueError with the file's name, the line and the cause."""
    wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    entries: dict[str, Entry] = {}
    for number, line in enumerate(data.decode("utf-16" if wide else "utf-8-sig", "replace").splitlines(), 1):
        line = re.sub(r"(^|\s)#.*", "", line.replace("\xa0", " "))
        line = re.sub(r"^\s*(\w+\s*,\s*)+", lambda roles: "".join(roles[0].split()), line)
        try:
            if words := shlex.split(line):
                entry = parse_line(words)
                if entry.destination in entries:
                    raise ValueError(f"{entry.destination} is listed twice; put its roles on one line, with commas")
                entries[entry.destination] = entry
        except ValueError as error:
            raise ValueError(f"{name}:{number}: {error}") from None
    if missing := [role for role in REQUIRED if not count(list(entries.values()), role)]:
        raise ValueError(f"{name}: no host has the role {' or '.join(missing)}")
    return list(entries.values())


def read(path: str) -> list[Entry]:
    with Path(path).open("rb") as file:
        data = file.read(BYTES_MAX + 1)
    if len(data) > BYTES_MAX:
        raise ValueError(f"{path}: larger than 1 MiB")
    return parse(data, path)


def count(entries: list[Entry], role: str) -> int:
    return sum(entry.roles.count(role) for entry in entries)
