#include "common/api/metadata.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <string>

#include "common/api/duration.h"
#include "common/api/via.h"
#include "common/api/wire/ownership.h"
#include "common/api/wire/parse.h"
#include "common/api/wire/prefixes.h"
#include "common/base/coding.h"
#include "common/base/crc32c.h"
#include "common/rpc/server.h"

namespace coppice::api {
namespace {

constexpr std::string_view kModes = "linearizable, leased, bounded or serializable";

Status Invalid(std::string message) {
  return MakeStatus(StatusCode::kInvalidArgument, "coppice: " + message);
}
Status BadValue(std::string_view key, std::string_view value, std::string_view accepted) {
  return Invalid(std::string(key) + ": \"" + std::string(value.substr(0, 64)) + "\" is not " +
                 std::string(accepted));
}

// The names under which a user gave the values, for the messages: metadata or a URL's query.
struct Names {
  std::string_view consistency;
  std::string_view max_staleness;
  std::string_view min_revision;
};
constexpr Names kMetadataNames{kMetadataKeys.names[kConsistencyKey],
                               kMetadataKeys.names[kMaxStalenessKey],
                               kMetadataKeys.names[kMinRevisionKey]};
constexpr Names kQueryNames{"consistency", "max-staleness", ""};

Status ParseMode(std::string_view key, std::string_view value, ReadMode& out) {
  for (ReadMode mode : kReadModes) {
    if (value == NameOf(mode)) {
      out = mode;
      return OkStatus();
    }
  }
  return BadValue(key, value, kModes);
}

Status ParseStaleness(std::string_view key, std::string_view value, Consistency& out) {
  Micros duration = 0;
  if (!ParseDuration(value, duration)) {
    return BadValue(key, value, "a duration such as 500us, 250ms, 2s or 1m");
  }
  out.max_staleness = duration;
  return OkStatus();
}

Status ParseMinRevision(std::string_view key, std::string_view value, Consistency& out) {
  std::string_view revision = value;
  const std::size_t slash = value.find('/');
  bool valid = true;
  if (slash != std::string_view::npos) {
    revision = value.substr(slash + 1);
    const std::string_view cluster = value.substr(0, slash);
    // from_chars would take a sign.
    valid = !cluster.starts_with('-') && ParseWhole(cluster, 16, out.session_cluster) &&
            out.session_cluster != 0;
  }
  valid = valid && ParseWhole(revision, 10, out.min_revision) && out.min_revision >= 0;
  if (valid) return OkStatus();
  return BadValue(key, value,
                  "[<cluster id in hex>/]<revision>, such as 42 or cdf818194e3a8c32/42");
}

Status CheckBounds(const Names& names, const Consistency& c) {
  if (c.max_staleness && c.mode != ReadMode::kBounded) {
    return Invalid(std::string(names.max_staleness) + " needs " + std::string(names.consistency) +
                   (names.min_revision.empty() ? "=bounded" : ": bounded") + ", and it is " +
                   std::string(NameOf(c.mode)));
  }
  if (c.mode == ReadMode::kBounded && !c.max_staleness && c.min_revision == 0) {
    std::string message =
        std::string(names.consistency) + ": bounded needs " + std::string(names.max_staleness);
    if (!names.min_revision.empty()) {
      message += " (such as 250ms) or " + std::string(names.min_revision);
    }
    return Invalid(std::move(message));
  }
  return OkStatus();
}

// Removes the first value from a comma-separated list, with the separators that follow it.
std::string_view TakeListValue(std::string_view& list) {
  const std::size_t comma = list.find(',');
  std::string_view value = list.substr(0, comma);
  if (comma == std::string_view::npos) {
    list = {};
    return value;
  }
  list.remove_prefix(std::min(list.find_first_not_of(", \t", comma), list.size()));
  return value.substr(0, value.find_last_not_of(" \t") + 1);
}

Status ParseStrictestMode(std::string_view list, ReadMode& out, bool& any_bounded) {
  out = ReadMode::kSerializable;
  while (!list.empty()) {
    ReadMode mode{};
    COPPICE_RETURN_IF_ERROR(ParseMode(kMetadataNames.consistency, TakeListValue(list), mode));
    any_bounded = any_bounded || mode == ReadMode::kBounded;
    if (StrictnessOf(mode) > StrictnessOf(out)) out = mode;
  }
  return OkStatus();
}

Status ParseLowestStaleness(std::string_view list, Consistency& out) {
  Micros lowest = INT64_MAX;
  while (!list.empty()) {
    COPPICE_RETURN_IF_ERROR(ParseStaleness(kMetadataNames.max_staleness, TakeListValue(list), out));
    lowest = std::min(lowest, out.max_staleness.value_or(lowest));
  }
  out.max_staleness = lowest;
  return OkStatus();
}

Status ParseHighestRevision(std::string_view list, Consistency& out) {
  while (!list.empty()) {
    const Revision revision = out.min_revision;
    const std::uint64_t cluster = out.session_cluster;
    COPPICE_RETURN_IF_ERROR(
        ParseMinRevision(kMetadataNames.min_revision, TakeListValue(list), out));
    if (cluster != 0 && cluster != out.session_cluster) {
      return Invalid("the values of coppice-min-revision name different clusters");
    }
    out.min_revision = std::max(out.min_revision, revision);
  }
  return OkStatus();
}

Status ApplyMetadata(const rpc::Metadata& metadata, Consistency& out) {
  if (!metadata.unknown_key.empty()) {
    return Invalid("unknown metadata " + std::string(metadata.unknown_key.substr(0, 64)) +
                   "; accepted are coppice-consistency, coppice-max-staleness and "
                   "coppice-min-revision");
  }
  const std::string_view modes = metadata.values[kConsistencyKey];
  const std::string_view bounds = metadata.values[kMaxStalenessKey];
  const std::string_view revisions = metadata.values[kMinRevisionKey];
  if (modes.empty() && bounds.empty() && revisions.empty()) {
    return Invalid("a coppice-* metadata key has no value");
  }
  bool any_bounded = false;
  if (!modes.empty()) {
    COPPICE_RETURN_IF_ERROR(ParseStrictestMode(modes, out.mode, any_bounded));
    out.max_staleness.reset();  // a bound of the listener goes with the listener's mode
  }
  if (!bounds.empty()) {
    COPPICE_RETURN_IF_ERROR(ParseLowestStaleness(bounds, out));
    // The mode that overrode `bounded` meets any bound.
    if (any_bounded && out.mode != ReadMode::kBounded) out.max_staleness.reset();
  }
  if (!revisions.empty()) COPPICE_RETURN_IF_ERROR(ParseHighestRevision(revisions, out));
  return CheckBounds(kMetadataNames, out);
}

bool DefaultCovers(const ListenerDefault& listener, Method method, std::string_view request) {
  if (listener.prefixes.empty()) return true;
  if (method == Method::kRange) return RangeIsWithin(request, listener.prefixes);
  return method == Method::kTxn && TxnIsWithin(request, listener.prefixes);
}

bool DecidesOwnership(Method method, std::string_view request) {
  if (method == Method::kRange) return RangeDecidesOwnership(request);
  return method == Method::kTxn && TxnDecidesOwnership(request);
}

Status DecodeKey(std::string_view option, std::string_view value, std::string& out) {
  if (value.empty()) {
    return Invalid(fmt::format("{} is empty; leave it out to cover all keys", option));
  }
  for (std::size_t i = 0; i < value.size(); ++i) {
    auto byte = static_cast<std::uint8_t>(value[i]);
    if (byte == '%') {
      const std::string_view digits = value.substr(i + 1, 2);
      if (digits.size() != 2 || !ParseWhole(digits, 16, byte)) {
        return BadValue(option, value, "percent-encoded; write %25 for a percent sign");
      }
      i += 2;
    }
    out += static_cast<char>(byte);
  }
  return OkStatus();
}

Status ParseListenerOption(std::string_view key, std::string_view value, ListenerDefault& out) {
  if (key == kQueryNames.consistency) return ParseMode(key, value, out.mode);
  if (key == kQueryNames.max_staleness) return ParseStaleness(key, value, out);
  if (key == "prefix") return DecodeKey(key, value, out.prefixes.emplace_back());
  if (key == "namespace") {
    if (!out.key_namespace.empty()) return Invalid("a listener has only one namespace");
    return DecodeKey(key, value, out.key_namespace);
  }
  if (key == "watch-start") {
    out.local_watches = value == "local";
    if (out.local_watches || value == "consistent") return OkStatus();
    return BadValue(key, value, "local or consistent");
  }
  if (key == "compaction") {
    out.allows_compaction = value == "allow";
    return out.allows_compaction
               ? OkStatus()
               : BadValue(key, value, "valid; write compaction=allow, or leave the option out");
  }
  if (key == "sync") {
    out.syncs_in_zone = value == "zone";
    return out.syncs_in_zone
               ? OkStatus()
               : BadValue(key, value, "valid; write sync=zone, or leave the option out");
  }
  if (key != "via") {
    return Invalid("unknown listener option \"" + std::string(key) +
                   "\"; accepted are compaction, consistency, max-staleness, namespace, prefix, "
                   "sync, via and watch-start");
  }
  if (value.empty()) return Invalid("via is empty; give it the host of an advertised URL");
  const bool bracketed = value.starts_with('[') && value.ends_with(']');
  out.scope = ViaOf(bracketed ? value.substr(1, value.size() - 2) : value);
  return OkStatus();
}

// 64-bit FNV-1a. Nodes compare the result, so it is part of the registry's format.
std::uint64_t NamespaceKindOf(const ListenerDefault& listener) {
  const std::string options =
      fmt::format("{}{}:{}:{}:{}", listener.allows_compaction ? "compaction:" : "",
                  static_cast<int>(listener.mode), listener.max_staleness.value_or(0),
                  listener.scope, listener.key_namespace);
  std::uint64_t hash = 0xcbf29ce484222325;
  for (const char c : options) hash = (hash ^ static_cast<std::uint8_t>(c)) * 0x100000001b3;
  return std::max<std::uint64_t>(hash, 1);
}

Status SetScope(ListenerDefault& out) {
  if (out.scope != 0 && out.mode != ReadMode::kLinearizable) {
    return Invalid("via needs a linearizable listener; its clients can choose per request");
  }
  std::vector<std::string>& prefixes = out.prefixes;
  if (prefixes.empty()) return OkStatus();
  if (out.mode == ReadMode::kLinearizable) {
    return Invalid(
        "prefix needs consistency=leased, bounded or serializable; reads outside the prefixes are "
        "linearizable");
  }
  std::sort(prefixes.begin(), prefixes.end());
  prefixes.erase(std::unique(prefixes.begin(), prefixes.end()), prefixes.end());
  for (const std::string& prefix : prefixes) {
    out.scope = Crc32c(out.scope, fmt::format("{}:{}", prefix.size(), prefix));
  }
  out.scope = std::max(out.scope, 1U);
  return OkStatus();
}

void WarnOfOption(std::string_view key, std::string_view value,
                  std::vector<std::string>& warnings) {
  constexpr int kUnlikelyMinutes = 10;
  const std::string_view number = value.substr(0, value.size() - 1);
  int minutes = 0;
  if (key == kQueryNames.max_staleness && value.ends_with('m') && ParseWhole(number, 10, minutes) &&
      minutes >= kUnlikelyMinutes) {
    warnings.push_back(fmt::format(
        "max-staleness={0}m means {0} minutes; write {0}ms for milliseconds, or {1}h{2}m if you "
        "mean it",
        minutes, minutes / 60, minutes % 60));
  }
  if ((key == "prefix" || key == "namespace") && value.find('*') != std::string_view::npos) {
    warnings.push_back(fmt::format(
        "{0}={1} matches only keys with a literal *; a {0} needs no wildcard", key, value));
  }
  if (key == "namespace" && value.find_first_of("?;\"'") != std::string_view::npos) {
    warnings.push_back(fmt::format(
        "the namespace is all of {}; separate options with &, and percent-encode a ?, ; or quote "
        "that belongs to it",
        value));
  }
}

}  // namespace

bool RequiresLeader(const rpc::Metadata& metadata) {
  return metadata.flag;
}

Status ResolveConsistency(const rpc::Metadata& metadata, bool serializable,
                          const Consistency& listener_default, Consistency& out) {
  if (serializable) {
    out = {};
    out.mode = ReadMode::kSerializable;
  } else {
    out = listener_default;
  }
  out.require_leader = RequiresLeader(metadata);
  out.trailers = metadata.any_key;
  return metadata.any_key ? ApplyMetadata(metadata, out) : OkStatus();
}

Status ResolveCall(const rpc::Metadata& metadata, const ListenerDefault& listener, Method method,
                   std::string_view request, Consistency& out) {
  const bool may_lease = method == Method::kRange || method == Method::kTxn;
  if (method == Method::kRangeStream) method = Method::kRange;
  bool serializable = method == Method::kSnapshot;
  if (method == Method::kRange) {
    RangeRouting routing;
    if (!ScanRangeRouting(request, routing)) return Malformed("etcdserverpb.RangeRequest");
    serializable = routing.serializable;
  } else if (method == Method::kTxn) {
    TxnRouting routing;
    if (!ScanTxnRouting(request, routing)) return Malformed("etcdserverpb.TxnRequest");
    serializable = routing.serializable;
  } else if (method == Method::kMemberList) {
    serializable = !ScanMemberListLinearizable(request);
  }
  Status status = ResolveConsistency(metadata, serializable, listener, out);
  if (!may_lease) out.mode = WithoutLease(out.mode);
  // The flag holds for all keys, and no lock recipe sets it.
  if (serializable || out.mode == ReadMode::kLinearizable) return status;
  const bool by_default = metadata.values[kConsistencyKey].empty();
  if ((by_default && !DefaultCovers(listener, method, request)) ||
      (out.mode != ReadMode::kLeased && DecidesOwnership(method, request))) {
    out.mode = ReadMode::kLinearizable;
    out.max_staleness.reset();
  }
  return status;
}

Status ParseListenerDefault(std::string_view query, ListenerDefault& out,
                            std::vector<std::string>* warnings) {
  out = {};
  while (!query.empty()) {
    const std::string_view pair = query.substr(0, query.find('&'));
    query.remove_prefix(std::min(query.size(), pair.size() + 1));
    const std::size_t equals = pair.find('=');
    const std::string_view key = pair.substr(0, equals);
    const std::string_view value =
        equals == std::string_view::npos ? std::string_view() : pair.substr(equals + 1);
    COPPICE_RETURN_IF_ERROR(ParseListenerOption(key, value, out));
    if (warnings != nullptr) WarnOfOption(key, value, *warnings);
  }
  COPPICE_RETURN_IF_ERROR(CheckBounds(kQueryNames, out));
  COPPICE_RETURN_IF_ERROR(SetScope(out));
  out.scope = ScopeWithSwitches(out.scope, out);
  return EncloseInNamespace({}, out);
}

Status EncloseInNamespace(std::string_view prefix, ListenerDefault& listener) {
  listener.key_namespace.insert(0, prefix);
  if (listener.key_namespace.size() > kNamespaceBytesMax) {
    return Invalid(fmt::format("a namespace has at most {} bytes", kNamespaceBytesMax));
  }
  if (!listener.key_namespace.empty()) listener.namespace_kind = NamespaceKindOf(listener);
  return OkStatus();
}

}  // namespace coppice::api
