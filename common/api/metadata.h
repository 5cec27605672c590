#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/api/node.h"
#include "common/base/consistency.h"
#include "common/base/listener_default.h"
#include "common/base/status.h"
#include "common/rpc/metadata_keys.h"

namespace coppice::rpc {
struct Metadata;
}

namespace coppice::api {

// Coppice's metadata, for rpc::ServerOptions. A client may also write coppice_max_staleness.
// MetadataKey indexes rpc::Metadata::values.
enum MetadataKey : std::uint8_t { kConsistencyKey, kMaxStalenessKey, kMinRevisionKey };
constexpr rpc::MetadataKeys kMetadataKeys{
    .names = {"coppice-consistency", "coppice-max-staleness", "coppice-min-revision"},
    .flag = "hasleader",
    .prefix = "coppice-",
    .varying_trailer = "coppice-staleness",
    .exposed_trailers = "coppice-served-by, coppice-served-consistency, coppice-staleness"};

// Whether the call has etcd's `hasleader: true`.
bool RequiresLeader(const rpc::Metadata& metadata);

// What a request may be served from, by docs/reference/metadata.md: its own coppice-* metadata
// first, then etcd's `serializable` flag, then the listener's default. Metadata that bounds without
// naming a consistency tightens what the flag or the listener chose. Each key may have a
// comma-separated list of values, of which the strictest holds.
//
// An unknown value, an unknown coppice-* key, a max-staleness that nothing makes bounded, or
// bounded without a bound: InvalidArgument, which names the key and says what is accepted.
Status ResolveConsistency(const rpc::Metadata& metadata, bool serializable,
                          const Consistency& listener_default, Consistency& out);

// Resolves the consistency of a call of `method`, whose message is `request`. Beyond
// ResolveConsistency, it finds etcd's flag in the message, limits a listener's default to its
// prefixes, and makes the reads that decide who owns a lock linearizable. Only a Range or Txn can
// be leased. A Snapshot counts as having etcd's flag, because backups must work without a quorum.
// Fails as ResolveConsistency does, or with Malformed.
Status ResolveCall(const rpc::Metadata& metadata, const ListenerDefault& listener, Method method,
                   std::string_view request, Consistency& out);

// A listener's default from its URL's query: "consistency=bounded&max-staleness=500ms&prefix=/a/".
// Empty: linearizable. `prefix` may be repeated. It and `namespace` are percent-decoded.
// InvalidArgument as above.
// Appends to `warnings`, unless it is null, what is valid but probably a mistake.
Status ParseListenerDefault(std::string_view query, ListenerDefault& out,
                            std::vector<std::string>* warnings = nullptr);

// Puts `prefix` before the listener's namespace, which may be empty. InvalidArgument if the result
// is too long.
constexpr std::size_t kNamespaceBytesMax = 1024;
Status EncloseInNamespace(std::string_view prefix, ListenerDefault& listener);

}  // namespace coppice::api
