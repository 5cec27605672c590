"""Names, flags and users for the tests of the status page's data and of the page in a browser."""

import os

from support.harness import coppicectl, eventually

HOSTILE = "<img src=x onerror=\"window.hacked=1\"></script>\\'&amp;\u202e"
# Names, and how the top lists show them. The API refuses invalid UTF-8 and ASCII controls in a user name.
ODD_USER = "<img src=x onerror=hacked=1>\u009b2J\u202e"
ODD_USER_SHOWN = r"<img src=x onerror=hacked=1>\xc2\x9b2J\xe2\x80\xae"
ODD_PREFIX = b"/\x1b[2J\n\xff" + ODD_USER.encode() + b"/"
ODD_PREFIX_SHOWN = rf"/\x1b[2J\x0a\xff{ODD_USER_SHOWN}/"


def enable_auth(cluster):
    """With the users root and viewer, whose password is "secret". Viewer has no role."""
    for words in (["user", "add", "root:secret"], ["user", "add", "viewer:secret"], ["auth", "enable"]):
        eventually(lambda: coppicectl.run(cluster.endpoints("voter"), *words).returncode == 0, every_s=0.2)


def add_odd_user(cluster):
    """Returns a function that writes a key under ODD_PREFIX as ODD_USER. Authentication is on."""
    endpoints, key = cluster.endpoints("voter"), os.fsdecode(ODD_PREFIX + b"key")
    coppicectl(endpoints, "--user=root:secret", "user", "add", f"{ODD_USER}:secret")
    coppicectl(endpoints, "--user=root:secret", "user", "grant-role", ODD_USER, "root")
    return lambda: coppicectl(endpoints, f"--user={ODD_USER}:secret", "put", key, "value")


def auth_flags(*more):
    return {role: ["--bcrypt-cost=4", *more] + ([] if role == "proxy" else ["--auth-allow-unverified-peers"])
            for role in ("voter", "learner", "proxy")}
