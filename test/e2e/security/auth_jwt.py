#!/usr/bin/python3
"""JSON web tokens. The test signs its own with openssl, so the servers must agree with another implementation."""

import base64
import concurrent.futures
import functools
import glob
import hmac
import itertools
import json
import os
import subprocess
import tempfile
import threading
import time

import harness
from cluster import gateway
from support import auth_cluster
from support.auth_client import (BAD_TOKEN, DENIED, OK, OLD_REVISION, Gateway, cancel_reason, expect, password_of,
                                 status_of)
from support.auth_cluster import case, read

KEY = b"a/k"
KEY_OPTIONS = {"RS": ["RSA"], "PS": ["RSA"], "ES": ["EC", "-pkeyopt", "ec_paramgen_curve:P-256"], "Ed": ["ED25519"]}


def openssl(*words, data=None):
    return subprocess.run(["openssl", *words], input=data, capture_output=True, timeout=60, check=True).stdout


def encode(data):
    return base64.urlsafe_b64encode(data if isinstance(data, bytes) else json.dumps(data).encode()).decode().rstrip("=")


def decode(part):
    return json.loads(base64.urlsafe_b64decode(part + "=="))


def raw_ecdsa(der):
    """Converts a P-256 signature from DER, a sequence of two integers, to r and s of 32 bytes each."""
    r_end = 4 + der[3]
    return b"".join(number[-32:].rjust(32, b"\0") for number in (der[4:r_end], der[r_end + 2:]))


class Key:
    """Key is a new signing key in a file, with its public key beside it unless it is an HMAC secret."""

    def __init__(self, folder, algorithm):
        self.folder, self.algorithm = folder, algorithm
        descriptor, self.private = tempfile.mkstemp(dir=folder)
        self.public = None if algorithm.startswith("HS") else self.private + ".pub"
        with open(descriptor, "wb") as file:
            file.write(openssl("genpkey", "-algorithm", *KEY_OPTIONS[algorithm[:2]]) if self.public
                       else os.urandom(32).hex().encode())
        if self.public:
            openssl("pkey", "-in", self.private, "-pubout", "-out", self.public)

    def flag(self, ttl="5m"):
        public = f",pub-key={self.public}" if self.public else ""
        return f"--auth-token=jwt,sign-method={self.algorithm},priv-key={self.private}{public},ttl={ttl}"

    def _signature(self, algorithm, data):
        if algorithm == "none":
            return b""
        digest = "sha" + algorithm[2:]
        if algorithm.startswith("HS"):  # a server that trusts the header would take its public key for the secret
            return hmac.digest(read(self.public or self.private), data, digest)
        if algorithm == "EdDSA":
            with tempfile.NamedTemporaryFile(buffering=0) as message:
                message.write(data)
                return openssl("pkeyutl", "-sign", "-rawin", "-inkey", self.private, "-in", message.name)
        padding = ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest"] * algorithm.startswith("PS")
        signature = openssl("dgst", "-" + digest, "-sign", self.private, *padding, data=data)
        return raw_ecdsa(signature) if algorithm.startswith("ES") else signature

    def sign(self, claims, algorithm=None):
        algorithm = algorithm or self.algorithm
        signed = encode({"alg": algorithm, "typ": "JWT"}) + "." + encode(claims)
        return signed + "." + encode(self._signature(algorithm, signed.encode()))


def with_ann(cluster):
    cluster.client(harness.leader(cluster)).add_user("ann", "READWRITE", b"a/")
    return cluster.enable()


def everywhere(cluster, token, outcome, what):
    for node in cluster.nodes():
        for rpc in ("Range", "Put"):
            expect(cluster.client(node.name, token).status(rpc, key=KEY), outcome, f"{what}: {rpc} at {node.name}")


def invalid_tokens(key, claims):
    header, payload, signature = key.sign(claims).split(".")
    yield "expired", key.sign({**claims, "exp": int(time.time()) - 5})
    yield "signed with a foreign key", Key(key.folder, key.algorithm).sign(claims)
    yield "the algorithm none", key.sign(claims, "none")
    for other in {"HS256": ["HS384"], "RS256": ["HS256", "RS384", "PS256"], "PS256": ["RS256"]}.get(key.algorithm,
                                                                                                    ["HS256"]):
        yield f"the algorithm {other}", key.sign(claims, other)
    yield "changed claims", ".".join((header, encode({**claims, "username": "root"}), signature))
    yield "no signature", f"{header}.{payload}."
    yield "a short signature", f"{header}.{payload}.{signature[:20]}"
    yield "two parts", f"{header}.{payload}"
    yield "four parts", f"{header}.{payload}.{signature}.{signature}"
    yield "claims that are no object", key.sign([claims])
    for name, wrong in (("username", 7), ("revision", "7")):
        yield f"no {name}", key.sign({other: value for other, value in claims.items() if other != name})
        yield f"a {name} of the wrong type", key.sign({**claims, name: wrong})


def verifies(key, cluster):
    root, begun = with_ann(cluster), int(time.time())
    token = cluster.login(cluster.front(), "ann").token
    header, claims = map(decode, token.split(".")[:2])
    expect(header, {"alg": key.algorithm, "typ": "JWT"}, "the header")
    expect(claims, {"username": "ann", "revision": root.auth_revision(), "exp": claims["exp"]}, "the claims")
    assert begun + 300 <= claims["exp"] <= time.time() + 301, claims
    everywhere(cluster, token, OK, "the server's token")
    everywhere(cluster, key.sign(claims), OK, "a token signed elsewhere")
    expect(cluster.client(cluster.front(), token).status("Range", key=b"b"), DENIED)
    for what, invalid in invalid_tokens(key, claims):
        cluster.tokens.add(invalid)
        everywhere(cluster, invalid, BAD_TOKEN, what)


def expires(cluster):
    """Use does not extend a JWT, and a node that has verified it before still checks the time. Watches go on."""
    with_ann(cluster)
    watches = [cluster.login(node.name, "ann").watch(key=KEY) for node in cluster.nodes()]
    token = cluster.login(cluster.front(), "ann").token
    expiry = decode(token.split(".")[1])["exp"]
    clients = [cluster.client(node.name, token) for node in cluster.nodes()]
    harness.eventually(lambda: all([client.status("Range", key=KEY) == BAD_TOKEN for client in clients]))
    assert expiry <= time.time(), "it expired early"
    cluster.login(cluster.front(), "ann").put(KEY, b"late")
    for watch in watches:
        expect(watch.next_values(), [b"late"])


def ends_with_its_password(cluster):
    """In etcd, any change makes all JWTs old, but administrative calls do not check that."""
    root, front = with_ann(cluster), cluster.front()
    token = cluster.login(front, "ann").token
    root.add_user("bob", "READ", b"a/")
    everywhere(cluster, token, OLD_REVISION if cluster.is_etcd else OK, "after a change to another user")
    root.call("UserChangePassword", name="ann", password=password_of("second"))
    everywhere(cluster, token, OLD_REVISION if cluster.is_etcd else BAD_TOKEN, "after a password change")
    everywhere(cluster, cluster.login(front, "ann", password_of("second")).token, OK, "after a new login")
    root.call("UserChangePassword", name="root", password=password_of("second"))
    for node in cluster.nodes():
        for rpc, request in (("UserList", {}), ("LeaseGrant", {"TTL": 60}), ("MemberList", {"linearizable": True})):
            expect(cluster.client(node.name, root.token).status(rpc, **request), OK if cluster.is_etcd else BAD_TOKEN,
                   f"{rpc} at {node.name} with root's old token")


def only_verifies(key, cluster):
    anyone = cluster.client(cluster.front())
    anyone.add_user("ann", "READWRITE", b"a/")
    anyone.enable()
    assert anyone.status("Authenticate", name="ann", password=password_of("ann")) != OK, "a login without a private key"
    claims = {"username": "ann", "revision": anyone.auth_revision(), "exp": int(time.time()) + 300}
    everywhere(cluster, key.sign(claims), OK, "a token signed elsewhere")


def restart(cluster, name, *flags):
    cluster.flags = ["--bcrypt-cost=4", *flags]
    assert not cluster.stop([name]), f"{name} did not stop"
    cluster.start(name)
    cluster.wait_ready([name])


def verifier_wakeups(cluster, name):
    """How often the node's threads for signatures have gone to sleep. They start with their first check."""
    threads = [read(path).decode() for path in glob.glob(f"/proc/{cluster.pid(name)}/task/*/status")]
    return sum(int(status.split("\nvoluntary_ctxt_switches:")[1].split()[0])
               for status in threads if status.startswith("Name:\tjwt\n"))


def flood(cluster, name, token):
    """Sends puts with 500 different wrong signatures at once. A valid token must work meanwhile."""
    signed = token.rpartition(".")[0]
    puts = [cluster.client(name, f"{signed}.{encode(os.urandom(64))}").start("Put", key=KEY) for _ in range(500)]
    cluster.client(name, token).put(KEY)
    expect({status_of(put) for put in puts}, {BAD_TOKEN}, f"forged tokens at {name}")


def verified_where_the_client_connects(cluster):
    with_ann(cluster)
    tiers, term = cluster.tiers(), harness.raft_term(cluster)
    leader, token = tiers.pop("leader"), cluster.login(cluster.front(), "ann").token
    for name in tiers.values():
        flood(cluster, name, token)
        assert verifier_wakeups(cluster, name) > 0, f"{name} checks no signature on a worker thread"
    expect(verifier_wakeups(cluster, leader), 0, "the leader checks no signature for nodes that have the key")
    restart(cluster, tiers["proxy"])
    flood(cluster, tiers["proxy"], token)
    assert verifier_wakeups(cluster, leader) > 0, "the leader's worker checks for a proxy without the key"
    expect(harness.raft_term(cluster), term, "the term")


def page_status(node, token):
    return gateway.request(node.metrics, "/ui/data", "", {"Authorization": token}).status


def every_call_waits_for_the_signature(key, cluster):
    """Each call has a token that no node has seen before."""
    root = with_ann(cluster)
    lease, revision, expiries = root.lease(), root.auth_revision(), itertools.count(int(time.time()) + 600)
    root.put(KEY)
    for node in cluster.nodes():
        cluster.client(node.name, root.token).get(KEY)  # the node has the rules
        for signer, outcome in ((key, OK), (Key(key.folder, key.algorithm), BAD_TOKEN)):
            def fresh():
                claims = {"username": "root", "revision": revision, "exp": next(expiries)}
                return cluster.client(node.name, signer.sign(claims))
            expect(fresh().status("Lock", name=b"lock", lease=lease)[1], outcome[1], f"Lock at {node.name}")
            expect(Gateway(node.client, fresh().token).status("Put", key=KEY), outcome, f"the gateway of {node.name}")
            expect(page_status(node, fresh().token), 200 if outcome == OK else 401, f"the page of {node.name}")
            for rpc, request in (("LeaseKeepAlive", {"ID": lease}), ("RangeStream", {"key": KEY}), ("Snapshot", {})):
                stream = fresh().stream(rpc, **request)
                expect(OK if stream.next() else stream.status(), outcome, f"{rpc} at {node.name}")
                stream.close()
            watch = fresh().stream("Watch", create_request={"key": KEY})
            expect(watch.next().get("cancel_reason"), None if outcome == OK else cancel_reason(outcome), node.name)
            watch.close()


class Load:
    """Load logs in at each node in turn, and uses that token at all nodes. Like a load balancer, it leaves out the
    node that is being restarted."""

    def __init__(self, cluster):
        self.cluster, self.rounds, self.stopped = cluster, 0, False
        self._lock, self._drained = threading.Lock(), None

    def drain(self, name):
        with self._lock:
            self._drained = name

    def run(self):
        names = self.cluster.config["names"]
        for issuer in itertools.takewhile(lambda _: not self.stopped, itertools.cycle(names)):
            with self._lock:
                serving = [name for name in names if name != self._drained]
                token = self.cluster.login(issuer if issuer in serving else serving[0], "ann").token
                for name in serving:
                    client = self.cluster.client(name, token)
                    client.put(KEY)
                    client.get(KEY)
                    client.watch(key=KEY).close()
            self.rounds += 1
            time.sleep(0.001)  # lets drain() take the lock


def rolling_changes(first, second, cluster):
    """From simple tokens to JWTs, to another key, and back. A change's last step is also the next one's first."""
    with_ann(cluster)
    one, two, simple = (flag.partition("=")[2] for flag in (first.flag(), second.flag(), "--auth-token=simple"))
    load, retired = Load(cluster), []
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running = pool.submit(load.run)
        try:
            for issued, accepted in ((simple, one), (one, simple), (one, two), (two, one), (two, simple),
                                     (simple, two)):
                earlier = cluster.login(cluster.front(), "ann").token
                for name in cluster.config["names"]:
                    load.drain(name)
                    restart(cluster, name, f"--auth-token={issued}", f"--auth-token-accept={accepted}")
                    load.drain(None)
                    goal = load.rounds + 2
                    harness.eventually(lambda: running.done() or load.rounds >= goal, every_s=0.01)
                    assert not running.done(), f"{name} with {issued}: {running.exception()!r}"
                everywhere(cluster, earlier, OK, "a token from before this step")
                retired.append(earlier)
                if (issued, accepted) in ((one, two), (two, simple)):
                    everywhere(cluster, retired[-2], BAD_TOKEN, "a token of a kind that is no longer accepted")
        finally:
            load.stopped = True
    running.result()


def voters_with_different_tokens(key, cluster):
    """As in etcd, a token works at the voter that issued it, whatever the leader's flags are."""
    with_ann(cluster)
    for changed in cluster.nodes("voter")[:2]:
        restart(cluster, changed.name, key.flag())
    for leader in cluster.nodes("voter")[1:]:  # one issues JWTs, and one simple tokens
        member = cluster.login(leader.name, "root").call("Status")["header"]["member_id"]
        cluster.login(harness.leader(cluster), "root").call("MoveLeader", targetID=member)
        for node in cluster.nodes("voter"):
            cluster.login(node.name, "ann").put(KEY)


def main():
    with tempfile.TemporaryDirectory(prefix="coppice-jwt-") as folder:
        keys = {algorithm: Key(folder, algorithm) for algorithm in ("HS256", "RS256", "PS256", "ES256", "EdDSA")}
        return auth_cluster.main([
            *(case(f"{algorithm}: valid, expired, foreign and malformed tokens", functools.partial(verifies, key),
                   key.flag(), voters=1) for algorithm, key in keys.items()),
            case("a JWT expires although it is used", expires, keys["HS256"].flag("3s"), voters=1),
            case("a JWT ends with its password only", ends_with_its_password, keys["HS256"].flag(), voters=1),
            case("signatures are verified where the client connects", verified_where_the_client_connects,
                 keys["ES256"].flag(), ours=True),
            case("every kind of call waits for its signature", functools.partial(every_call_waits_for_the_signature,
                 keys["ES256"]), keys["ES256"].flag(), voters=1, ours=True),
            case("rolling changes of tokens fail no request",
                 functools.partial(rolling_changes, keys["HS256"], keys["ES256"]), ours=True),
            case("voters with different tokens", functools.partial(voters_with_different_tokens, keys["ES256"]),
                 ours=True),
            case("a public key alone verifies", functools.partial(only_verifies, keys["ES256"]),
                 f"--auth-token=jwt,sign-method=ES256,pub-key={keys['ES256'].public}", voters=1)])


if __name__ == "__main__":
    harness.finish(main())
