#!/usr/bin/python3
"""Bad tokens, passwords, hashes and names are refused without harm to other clients, and the audit log records refusals
and changes. Every authentication case also checks that no secret is logged; see auth_cluster.running."""

import harness
from cluster.gateway import b64
from support import auth_cluster
from support.auth_client import (BAD_TOKEN, DENIED, HASHES, INVALID_ARGUMENT, LOGIN_FAILED, NO_USER, OK,
                                 PASSWORD_SUFFIX, RESOURCE_EXHAUSTED, UNAVAILABLE, UNKNOWN, expect, password_of, prefix,
                                 status_of)
from support.auth_cluster import case

LOGINS = 100
REFUSALS = 500


def roots(cluster):
    """Root's client on each tier, by tier."""
    token = cluster.enable().token
    return {tier: cluster.client(node, token) for tier, node in cluster.tiers().items()}


def malformed_tokens(cluster):
    token = cluster.enable().token
    changed = [token[:at] + ("A" if token[at] != "A" else "B") + token[at + 1:]
               for at in (0, len(token) // 4, len(token) // 2, 2 * len(token) // 3)]
    others = ["x", ".", "..", "...", "a.b", "a.b.c", "a.-1", "Bearer", "Bearer Bearer x", "%00%s%n", "{}", "=" * 64,
              "A" * 4000, token[1:], token[:len(token) // 2], "x" + token, f"{token} {token}", token + ".",
              token + "AAAA"]
    for tier, node in cluster.tiers().items():
        for bad in changed + others:
            for rpc in ("Range", "Put"):
                expect(cluster.client(node, bad).status(rpc, key=b"k"), BAD_TOKEN, f"{tier}: {rpc} with {bad[:80]!r}")
        assert cluster.client(node, "").status("Range", key=b"k") in (BAD_TOKEN, NO_USER), tier
        expect(cluster.client(node, token).status("Range", key=b"k"), OK, tier)


def is_refused(root, rpc, request, context, *words):
    """The call fails as bad input, with one of the words in its message, and changes nothing."""
    before = root.auth_revision()
    code, message = root.status(rpc, **request)
    assert code in (INVALID_ARGUMENT, UNKNOWN) and any(word in message.lower() for word in words), \
        f"{context}: {rpc} {str(request)[:120]}: {(code, message)}"
    assert PASSWORD_SUFFIX not in message, message
    expect(root.auth_revision(), before, f"{context}: the auth revision")


def long_passwords(cluster):
    """bcrypt takes 72 bytes. A longer password cannot be set, and is cut at login."""
    longest = PASSWORD_SUFFIX.rjust(72, "p")
    for tier, root in roots(cluster).items():
        root.call("UserAdd", name=tier, password=longest)
        for password in (longest + "p", "é" + longest[1:], longest * 10_000):
            is_refused(root, "UserAdd", {"name": "new", "password": password}, tier, "72")
            is_refused(root, "UserChangePassword", {"name": tier, "password": password}, tier, "72")
        for password, outcome in ((longest, OK), (longest + "more", OK), (longest[:-1], LOGIN_FAILED),
                                  ("x" + longest * 10_000, LOGIN_FAILED)):
            expect(root.status("Authenticate", name=tier, password=password), outcome, f"{tier}, {len(password)} bytes")
        for tail in ("\0", "\0more"):
            expect(root.status("Authenticate", name="root", password=password_of("root") + tail), LOGIN_FAILED, tier)


def bad_hashes(cluster):
    good = HASHES[4]
    hashes = [b64(text) for text in (good.replace("$04$", "$31$"), good.replace("$04$", "$99$"),
                                     good.replace("$04$", "$03$"), good[:-1], good + "x", good[:20] + "!" + good[21:],
                                     "$6$rounds=999999999$salt$" + "x" * 86, password_of("plain"))]
    for tier, root in roots(cluster).items():
        root.add_user(tier)
        for rpc, name in (("UserAdd", "new"), ("UserChangePassword", tier)):
            for hashed in hashes:
                is_refused(root, rpc, {"name": name, "hashedPassword": hashed}, tier, "hash", "cost")
            is_refused(root, rpc, {"name": name, "hashedPassword": "not base64!"}, tier, "no password user")  # as etcd
            is_refused(root, rpc, {"name": name, "password": password_of("a\0b")}, tier, "password")
        expect(root.status("Authenticate", name=tier, password=password_of(tier)), OK, tier)


def bad_names(cluster):
    for tier, root in roots(cluster).items():
        for name in ("a\nforged line", "a\rb", "a\0b", "a\x1b[2Jb", "a\tb", "a\x7fb", "n" * 100_000):
            is_refused(root, "UserAdd", {"name": name, "password": password_of("new")}, tier, "name")
            is_refused(root, "RoleAdd", {"name": name}, tier, "name")
            expect(root.status("Authenticate", name=name, password=password_of("new")), LOGIN_FAILED, tier)
    for line in cluster.log_lines():
        assert not line.startswith("forged") and not {"\x1b", "\0"} & set(line) and len(line) < 10_000, line[:200]


def burst_of_logins(cluster):
    """Wrong passwords, so that each login needs a hash. Puts must not queue behind them."""
    root, front = cluster.enable(), cluster.front()
    root.add_user("slow")
    root.call("UserChangePassword", name="slow", hashedPassword=b64(HASHES[8]))
    nodes, writer = list(cluster.tiers().values()), cluster.client(front, root.token)
    logins = [cluster.client(nodes[i % len(nodes)]).start("Authenticate", name="slow", password=password_of(str(i)))
              for i in range(LOGINS)]
    puts = 0
    while not all(login.done() for login in logins):
        writer.put(b"k")
        puts += 1
    for status in map(status_of, logins):
        assert status == LOGIN_FAILED or status[0] in (RESOURCE_EXHAUSTED, UNAVAILABLE), status
    assert puts >= 5 or cluster.is_etcd, f"only {puts} puts finished during {LOGINS} logins"
    cluster.login(front, "slow", password_of("hashed"))


def audit_lines(cluster, *words):
    return [line for line in cluster.log_lines() if "audit:" in line and all(word in line for word in words)]


def audits_changes(cluster):
    root = cluster.client(cluster.front(), cluster.enable().token)
    for rpc, request, word in (
            ("UserAdd", {"name": "annika", "password": password_of("ann")}, "annika"),
            ("UserChangePassword", {"name": "annika", "password": password_of("second")}, "annika"),
            ("UserChangePassword", {"name": "annika", "hashedPassword": b64(HASHES[4])}, "annika"),
            ("RoleAdd", {"name": "billing"}, "billing"),
            ("RoleGrantPermission", {"name": "billing", "perm": prefix(b"a/")}, "billing"),
            ("UserGrantRole", {"user": "annika", "role": "billing"}, "annika"),
            ("UserRevokeRole", {"name": "annika", "role": "billing"}, "annika"),
            ("RoleRevokePermission", {"role": "billing", **prefix(b"a/")}, "billing"),
            ("RoleDelete", {"role": "billing"}, "billing"), ("UserDelete", {"name": "annika"}, "annika"),
            ("AuthDisable", {}, ""), ("AuthEnable", {}, "")):
        for node in cluster.nodes():  # so that no line of an earlier change is still to come
            cluster.client(node.name).auth_revision()
        before = len(audit_lines(cluster, word))
        root.call(rpc, **request)
        try:
            harness.eventually(lambda: len(audit_lines(cluster, word)) > before)
        except AssertionError:
            raise AssertionError(f"no audit line with {word!r} for {rpc}") from None


def audits_refusals(cluster):
    """The rate limit may drop a line, so each refusal is repeated until its line appears."""
    root, tiers = cluster.enable(), cluster.tiers()
    for tier in tiers:
        root.add_user("user-" + tier)
    clients = {tier: cluster.login(node, "user-" + tier) for tier, node in tiers.items()}
    for node in cluster.nodes():
        cluster.client(node.name).auth_revision()

    def logged(word, refuse, outcome):
        before = len(audit_lines(cluster, word))

        def appears():
            expect(refuse(), outcome, word)
            return len(audit_lines(cluster, word)) > before
        harness.eventually(appears)

    for tier, client in clients.items():
        logged("user-" + tier, lambda: client.status("Range", key=b"k"), DENIED)
    front = cluster.client(cluster.front())
    for name, word in (("user-leader", "Authenticate by user"), ("intruder", "Authenticate by an unknown user")):
        logged(word, lambda: front.status("Authenticate", name=name, password=password_of("x")), LOGIN_FAILED)
    assert not audit_lines(cluster, "intruder"), "an unknown name may be a mistyped password"
    cluster.tokens.add("nonsense.1")
    logged("", lambda: cluster.client(cluster.front(), "nonsense.1").status("Put", key=b"k"), BAD_TOKEN)
    before = len(audit_lines(cluster))
    for call in [clients["leader"].start("Range", key=b"k") for _ in range(REFUSALS)]:
        expect(status_of(call), DENIED)
    assert len(audit_lines(cluster)) - before < REFUSALS / 2, "the audit log has no rate limit"


DEBUG = "--log-level=debug"
CASES = [
    case("malformed tokens", malformed_tokens, voters=1),
    case("overlong passwords", long_passwords, DEBUG, voters=1),
    case("hashes with a huge cost or of another kind, and NUL in a password", bad_hashes, DEBUG, ours=True, voters=1),
    case("names with control characters", bad_names, ours=True, voters=1),
    case("puts go on during a burst of logins", burst_of_logins, voters=1),
    case("each change has an audit line", audits_changes, DEBUG, ours=True, voters=1),
    case("refusals have audit lines, at a limited rate", audits_refusals, ours=True, voters=1),
]

if __name__ == "__main__":
    harness.finish(auth_cluster.main(CASES))
