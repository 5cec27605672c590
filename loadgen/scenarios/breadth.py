"""The features of the section `breadth`, in the groups of its page."""

from collections.abc import Callable
from dataclasses import dataclass, replace

from measure.rounds import Sample
from measure.systems import Store

from . import features
from .attach import Leases
from .features import MANY, PASSWORD, SMALL, Operation, Puts, authenticated, rewrite
from .samples import Keys
from .setups import Plan, Setup, shaped


@dataclass(frozen=True)
class Feature:
    name: str  # of its row
    label: str  # makes sense without its group's title
    measure: Callable[[Store, Plan], Sample]
    keys: Keys | None = None  # written before the first round
    proxied: Callable[[Store, Plan], Sample] | None = None


@dataclass(frozen=True)
class Group:
    title: str
    setup: Setup
    features: tuple[Feature, ...]


def driven(name: str, label: str, operation: Operation, keys: Keys | None = None, proxy: bool = True) -> Feature:
    return Feature(name, label, operation, keys, operation.through_proxy if proxy else None)


def small(feature: str, label: str, keys: Keys = SMALL, proxy: bool = True) -> Feature:
    return driven(f"one-{feature}", label, Operation(feature, keys), proxy=proxy)


def mebibyte(feature: str, label: str) -> Feature:
    """Few of them, so that the history stays small."""
    return driven(f"mib-{feature}", label, Operation(feature, Keys(SMALL.prefix, 1, 1 << 20), most=20))


def large(feature: str, label: str, most: int = 0, proxy: bool = True) -> Feature:
    return driven(f"many-{feature}", label, Operation(feature, MANY, most), MANY, proxy)


def once(feature: str, label: str, keys: Keys, *before: features.Step, proxy: bool = True) -> Feature:
    """The operation uses up its input, which `before` renews."""
    return driven(f"many-{feature}", label, Operation(feature, keys, 1, before), MANY, proxy)


def secured(kind: str, text: str, user: str, *chosen: Feature) -> tuple[Feature, ...]:
    """Returns these features of the driver again, for a client that logs in as the user, if there is one."""
    def again(feature: Feature) -> Feature:
        assert isinstance(feature.measure, Operation)
        flags = (*feature.measure.flags, *[f"--user={user}:{PASSWORD}"] * bool(user))
        return driven(f"{kind}-{feature.name.removeprefix('one-')}", f"{feature.label}, {text}",
                      replace(feature.measure, flags=flags))

    return tuple(map(again, chosen))


FEW_KEYS, MANY_KEYS = shaped(1, 0, 1), shaped(1, 0, 1)
HUNDRED, DOOMED = Keys(SMALL.prefix, 100), Keys("doomed/", 10_000)
WIDE, LEASES = Puts("wide/", 100, 10 << 10, writes=3000), Leases("lease/", 2000)
COMPACT = Operation("compact", MANY, 1)
GET, PUT, CONNECT = small("get", "Get"), small("put", "Put"), small("connect", "Connect and get")
GET_MIB, PUT_MIB = mebibyte("get", "Get of 1 MiB"), mebibyte("put", "Put of 1 MiB")
WATCH = small("watch", "Open a watch with a start revision", HUNDRED)

GROUPS = (
    Group("Small requests over gRPC", FEW_KEYS, (
        GET, PUT, CONNECT, small("swap", "Compare and swap"), small("puts", "Transaction of 100 puts", HUNDRED),
        small("put-delete", "Put and delete"), small("delete-missing", "Delete a missing key"),
        small("lease", "Grant and revoke a lease"), small("renew", "Renew a lease"), small("ttl", "Read a lease's TTL"),
        small("lock", "Lock and unlock"), small("contend", "Ten sessions update a key under a lock, five times each"),
        small("elect", "Campaign, proclaim and resign"), WATCH,
        driven("one-watch-now", "Open a watch without a start revision",
               Operation("watch", HUNDRED, flags=("--from-now",))),
        small("event", "Put, until its event arrives"), small("status", "Status"), small("members", "Member list"),
        small("alarms", "Alarm list"))),
    Group("Small requests over HTTP", FEW_KEYS, (
        small("health", "`/health`"), small("metrics", "`/metrics`"), small("json-get", "JSON get"),
        small("json-put", "JSON put"), small("json-txn", "JSON transaction"),
        small("json-put-delete", "JSON put and delete"), small("json-lease", "JSON grant and revoke of a lease"),
        small("json-status", "JSON status"))),
    Group("Small commands", FEW_KEYS, (
        small("ctl-version", "`coppicectl version`", proxy=False), small("ctl-get", "`coppicectl get`"),
        small("ctl-put", "`coppicectl put`"), small("ctl-del", "`coppicectl del`"),
        small("ctl-txn", "`coppicectl txn`"), small("ctl-lease", "`coppicectl lease grant`"),
        small("ctl-lock", "`coppicectl lock`"), small("ctl-health", "`coppicectl endpoint health`"),
        small("ctl-status", "`coppicectl endpoint status`"), small("ctl-members", "`coppicectl member list`"))),
    Group("Large values", FEW_KEYS, (
        GET_MIB, mebibyte("json-get", "JSON get of 1 MiB"), mebibyte("ctl-get", "`coppicectl get` of 1 MiB"),
        PUT_MIB, mebibyte("json-put", "JSON put of 1 MiB"))),
    Group("Lists", MANY_KEYS, (
        large("list", "List 50,000 keys"), large("list-limit", "List the first 10 of 50,000 keys"),
        large("list-count", "Count 50,000 keys"), large("list-keys", "List 50,000 keys without values"),
        large("list-last", "Get the last of 50,000 keys"), large("list-newest", "Get the newest of 50,000 keys"),
        large("list-by-value", "List 50,000 keys by value"), large("list-by-revision", "List 50,000 keys by revision"),
        large("list-filtered", "Filter 50,000 keys by revision"),
        large("list-old", "List 50,000 keys that have changed since the revision"),
        large("get-old", "Get a key that has changed since the revision"),
        large("compare-range", "Transaction that compares 50,000 keys"),
        large("json-list", "JSON list of 50,000 keys"),
        large("json-list-keys", "JSON list of 50,000 keys without values"),
        large("ctl-list", "`coppicectl get` of 50,000 keys"),
        large("ctl-list-json", "`coppicectl get -w json` of 50,000 keys"),
        large("ctl-list-fields", "`coppicectl get -w fields` of 50,000 keys"))),
    Group("Backups and hashes", MANY_KEYS, (
        large("hash", "Hash 100,000 versions", most=1, proxy=False),
        large("save", "`coppicectl snapshot save` of 100,000 versions"),
        large("backup-status", "`coppicectl snapshot status` of 100,000 versions", proxy=False),
        large("restore", "`coppicectl snapshot restore` of 100,000 versions", proxy=False))),
    # One catch-up in a sample, so that none profits from what a proxy kept of the last.
    Group("Watches that start in the past", MANY_KEYS, (
        large("catch-up", "Catch up on 100,000 events", most=1),
        large("catch-up-prev", "Catch up on 100,000 events with previous values", most=1),
        large("json-catch-up", "JSON catch-up on 100,000 events", most=1),
        large("catch-up-key", "Catch up on one key among 100,000 events"),
        large("catch-up-keys", "Catch up on 200 keys among 100,000 events"),
        driven("many-catch-up-wide", "Catch up on 3,000 events of 10 KiB", Operation("catch-up", WIDE, 1), WIDE),
        driven("many-catch-up-disk", "Catch up on 100,000 events with previous values, after a restart",
               Operation("catch-up-prev", MANY, 1, (features.restart,)), MANY))),
    # These come last on their clusters, because they end the history that the rows above read.
    Group("Large changes", MANY_KEYS, (
        once("delete", "Delete 10,000 keys", DOOMED, DOOMED.fill),
        once("delete-prev", "Delete 10,000 keys and return them", DOOMED, DOOMED.fill),
        once("revoke", "Revoke a lease with 10,000 keys", DOOMED, Operation("fill-leased", DOOMED, 1)),
        once("compact", "Compact 50,000 versions physically", MANY, COMPACT, rewrite),
        once("defragment", "Defragment 50,000 keys", MANY, rewrite, COMPACT, proxy=False),
        driven("many-leases", "List 2,000 leases", Operation("leases", LEASES), LEASES))),
    Group("Starts", shaped(1, 0, 0), (
        Feature("many-restart", "Stop and restart with 100,000 versions", features.restart, MANY),
        Feature("many-recover", "Restart after a crash that follows 50,000 writes", features.recover, MANY))),
    Group("Starts", shaped(1, 0, 0), (Feature("one-start", "Start without data, to the first put", features.cold),)),
    Group("Authentication and TLS", authenticated(), (
        *secured("token", "with a password", "client", GET, PUT, CONNECT, WATCH),
        *secured("root", "as root", "root", small("user", "Add and delete a user"),
                 small("role", "Add, grant and delete a role")))),
    Group("Authentication and TLS", authenticated("jwt"), secured("jwt", "with a JWT", "client", GET, PUT, CONNECT)),
    Group("Authentication and TLS", authenticated(tls=True),
          secured("cert", "with a client certificate", "", GET, PUT, CONNECT, GET_MIB, PUT_MIB)),
)
