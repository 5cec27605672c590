"""Names, flags and users for the tests of the status page's data and of the page in a browser."""

from support.harness import coppicectl, eventually

HOSTILE = "<img src=x onerror=\"window.hacked=1\"></script>\\'&amp;\u202e"


def enable_auth(cluster):
    """With the users root and viewer, whose password is "secret". Viewer has no role."""
    for words in (["user", "add", "root:secret"], ["user", "add", "viewer:secret"], ["auth", "enable"]):
        eventually(lambda: coppicectl.run(cluster.endpoints("voter"), *words).returncode == 0, every_s=0.2)


def auth_flags():
    return {role: ["--bcrypt-cost=4"] + ([] if role == "proxy" else ["--auth-allow-unverified-peers"])
            for role in ("voter", "learner", "proxy")}
