"""Names, flags and users for the tests of the status page's data and of the page in a browser."""

import os

from support.harness import coppicectl, eventually

HOSTILE = "<img src=x onerror=\"window.hacked=1\"></script>\\'&amp;\u202e"
# A user name or a part of a key, and how the top lists show it.
ODD = b"<img src=x onerror=hacked=1>\x1b[2J\n\xff\xe2\x80\xae"
ODD_SHOWN = r"<img src=x onerror=hacked=1>\x1b[2J\x0a\xff\xe2\x80\xae"


def enable_auth(cluster):
    """With the users root and viewer, whose password is "secret". Viewer has no role."""
    for words in (["user", "add", "root:secret"], ["user", "add", "viewer:secret"], ["auth", "enable"]):
        eventually(lambda: coppicectl.run(cluster.endpoints("voter"), *words).returncode == 0, every_s=0.2)


def add_odd_user(cluster):
    """Returns a function that writes a key with the prefix /ODD/ as the user ODD. Authentication is on."""
    endpoints, name = cluster.endpoints("voter"), os.fsdecode(ODD)
    coppicectl(endpoints, "--user=root:secret", "user", "add", f"{name}:secret")
    coppicectl(endpoints, "--user=root:secret", "user", "grant-role", name, "root")
    return lambda: coppicectl(endpoints, f"--user={name}:secret", "put", f"/{name}/key", "value")


def auth_flags(*more):
    return {role: ["--bcrypt-cost=4", *more] + ([] if role == "proxy" else ["--auth-allow-unverified-peers"])
            for role in ("voter", "learner", "proxy")}
