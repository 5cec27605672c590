#!/usr/bin/python3
"""Each RPC at each tier, by gRPC and by the JSON gateway: what a real etcd answers to the same, in the same
order (matrix_steps.py). What differs on purpose is in EXCEPTIONS, with its reason."""

import json
import re

import grpc

import harness
from cluster import gateway
from matrix_steps import NEWER, STEPS
from support import stubs
from support.operations import relay

TIERS = {"the leader": "leader", "a follower": "follower", "a learner": "l1",
         "a learner below a learner": "l2", "a proxy": "p1"}
EXCEPTIONS = {
    ("Maintenance", "Hash"): "etcd's is of its database file",
    ("Maintenance", "Snapshot"): "etcd's is its database file",
    ("Maintenance", "Status"): "sizes and indexes are a node's own",
    ("Maintenance", "Downgrade"): "it takes Coppice's own versions; see versions.py",
}
# To move the leader: what etcd's followers and learners answer. The peer leads.
ONLY_THE_LEADER = ("etcdserver: not leader", "etcdserver: rpc not supported for learner")
NO_PATH = ("error", "no such path")
# Of the peer, whose clients and successors do otherwise.
OF_THE_PEER = {
    ("Maintenance", "Alarm"): "header",  # which 3.4 does not send
    ("Maintenance", "HashKV"): "hash_revision",
}
# Their errors have the right texts, but no codes: etcd has them from a client of its own.
WITHOUT_CODES = ("Lock", "Election")


def both_ways(steps):
    return [("gRPC", step) for step in steps] + [("JSON", step) for step in steps if step[2]]


def filled(request, said):
    """`request` with what it takes from earlier answers."""
    if isinstance(request, dict):
        return {name: filled(value, said) for name, value in request.items()}
    if isinstance(request, list):
        return [filled(value, said) for value in request]
    if not isinstance(request, tuple):
        return request
    try:
        for part in request:
            said = said[part]
    except KeyError:
        return None  # the earlier one has failed, and will be complained about
    return said


def by_grpc(channel, service, rpc, request):
    """(code or "OK", message or answer)."""
    try:
        answer = stubs.ask(channel, service, rpc, request)
        if stubs.streams(service, rpc):
            answers, answer = answer, next(answer)
            answers.cancel()
    except grpc.RpcError as error:
        return error.code().name, error.details()
    return "OK", stubs.as_json(answer)


def by_gateway(client, service, rpc, path, request):
    with gateway.stream(client, f"/v3/{path}", request) as response:
        text = response.readline() if stubs.streams(service, rpc) else response.read()
    if response.status == 404 and not text.startswith(b"{"):
        return NO_PATH
    answer = json.loads(text)
    return ("OK", answer) if response.status == 200 else ("error", answer["message"])


def normalized(answer):
    """Without what names this cluster, and what time changes."""
    text = json.dumps(answer, sort_keys=True)
    for field in ("cluster_id", "member_id", "memberID", "raft_term"):
        text = re.sub(rf'"{field}": "\d+"', f'"{field}": "-"', text)
    text = re.sub(r'"TTL": "\d\d+"', '"TTL": "-"', text)
    text = re.sub(r'("(?:ID|name)": )"[^"]*"(, "(?:clientURLs|isLearner|name|peerURLs)")', r'\1"-"\2', text)
    return re.sub(r'URLs": \[[^]]*\]', 'URLs": "-"', text)


def ask_all(client, steps=STEPS):
    answers, said = [], {}
    with stubs.channel(client) as channel:
        for way, (service, rpc, path, request, *_) in both_ways(steps):
            said["URL"] = f"http://127.0.0.1:{1 if way == 'gRPC' else 2}"
            request = filled(request, said)
            answers.append(by_grpc(channel, service, rpc, request) if way == "gRPC"
                           else by_gateway(client, service, rpc, path, request))
            if answers[-1][0] == "OK":
                said[rpc] = answers[-1][1]
    return answers


def one_voter(answer, voters):
    """As if there was but one of them."""
    members = sorted(answer["members"], key=lambda member: member.get("isLearner", False))
    assert [member.get("isLearner", False) for member in members].count(False) == voters, members
    return {**answer, "members": members[voters - 1:]}


def comparable(service, rpc, answer, voters):
    code, said = answer
    if code != "OK":
        return "error" if service in WITHOUT_CODES else code, said
    if "members" in said:
        said = one_voter(said, voters)
    return code, normalized({name: value for name, value in said.items() if name != OF_THE_PEER.get((service, rpc))})


def as_etcd(theirs, client, voters):
    wrong = []
    for (way, (service, rpc, _, request)), ours, wanted in zip(both_ways(STEPS), ask_all(client), theirs):
        if (service, rpc) in EXCEPTIONS:
            # The steps that change users rule out a downgrade for the second pass.
            if ours[0] != "OK" and not (way == "JSON" and ours[1].startswith("cannot downgrade to 0.2")):
                wrong.append(f"{way} {rpc}: {ours}, though {EXCEPTIONS[service, rpc]}")
            continue
        if wanted == NO_PATH or rpc == "MoveLeader" and ours[1] in ONLY_THE_LEADER:
            continue
        ours, wanted = comparable(service, rpc, ours, voters), comparable(service, rpc, wanted, 1)
        if ours != wanted:
            wrong.append(f"{way} {rpc} {request}\n    etcd {wanted}\n    ours {ours}")
    assert not wrong, "\n".join(wrong)


def as_newer(client):
    """After STEPS."""
    for (way, (_, rpc, _, request, wanted)), (_, said) in zip(both_ways(NEWER), ask_all(client, NEWER)):
        if isinstance(said, dict):
            header = said.get("range_response", said).pop("header")
            assert sorted(header) == ["cluster_id", "member_id", "raft_term", "revision"], (way, rpc, header)
        assert said == wanted, (way, rpc, request, said, wanted)


def is_complete():
    left_out = set(stubs.METHODS) - {(service, rpc) for service, rpc, *_ in STEPS + NEWER}
    assert not left_out, left_out


def at_tier(cluster, tier, theirs):
    relay(cluster)
    node = {"leader": harness.leader(cluster), "follower": harness.follower(cluster)}.get(tier, tier)
    as_etcd(theirs, cluster.node(node).client, 3)
    as_newer(cluster.node(node).client)


def main():
    results = harness.Results()
    results.case("no RPC is left out", is_complete)
    with harness.etcd() as etcd:
        theirs = ask_all(etcd["client"])
    for name, tier in TIERS.items():
        results.case(f"every RPC at {name}, the newer ones too", harness.with_stable_leader,
                     lambda: harness.coppice(3, 2, 1), at_tier, tier, theirs)
    return results.close()


if __name__ == "__main__":
    harness.finish(main())
