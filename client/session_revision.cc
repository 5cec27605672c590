#include "client/session_revision.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/coding.h"

namespace coppice::client {
namespace {

constexpr std::string_view kConsistency = "coppice-consistency";
constexpr std::string_view kMaxStaleness = "coppice-max-staleness";
constexpr std::string_view kMinRevision = "coppice-min-revision";
constexpr std::string_view kBehindMinRevision = "the server ignored coppice-min-revision";

// The metadata key can be repeated, and each value can be a comma-separated list.
std::vector<std::string_view> MinRevisionValues(const Metadata& metadata) {
  constexpr std::string_view kSeparators = ", \t";
  std::vector<std::string_view> values;
  for (const auto& [name, text] : metadata) {
    if (name != kMinRevision) continue;
    const std::string_view list = text;
    std::size_t begin = list.find_first_not_of(kSeparators);
    while (begin != std::string_view::npos) {
      const std::size_t end = list.find_first_of(kSeparators, begin);
      values.push_back(list.substr(begin, end - begin));
      begin = list.find_first_not_of(kSeparators, end);
    }
  }
  return values;
}

// Parses [<cluster ID in hex>/]<revision>.
std::optional<ReplyHeader> ParseMinRevision(std::string_view text) {
  ReplyHeader out;
  if (const std::size_t slash = text.find('/'); slash != std::string_view::npos) {
    if (!ParseWhole(text.substr(0, slash), 16, out.cluster_id)) return std::nullopt;
    text.remove_prefix(slash + 1);
  }
  if (!ParseWhole(text, 10, out.revision) || out.revision < 0) return std::nullopt;
  return out;
}

bool HasKey(const Metadata& metadata, std::string_view name) {
  return std::any_of(metadata.begin(), metadata.end(),
                     [name](const auto& pair) { return pair.first == name; });
}

}  // namespace

bool SessionRevision::Observe(const ReplyHeader& header) {
  if (!Accepts(header.cluster_id)) return false;
  if (cluster_id_ == 0) cluster_id_ = header.cluster_id;
  revision_ = std::max(revision_, header.revision);
  return true;
}

bool SessionRevision::Accepts(std::uint64_t cluster_id) const {
  return cluster_id == 0 || cluster_id_ == 0 || cluster_id == cluster_id_ ||
         cluster_id == etcd_cluster_id_;
}

bool SessionRevision::ContinueAfter(const Status& refusal) {
  if (refusal.code() != StatusCode::kFailedPrecondition) return false;
  const std::uint64_t first = etcd_cluster_id_ != 0 ? etcd_cluster_id_ : cluster_id_;
  const std::string advice =
      fmt::format("cluster {:x} is the attached etcd; continue the session with cluster ", first);
  const std::string_view message = MessageOf(refusal);
  const std::size_t found = message.find(advice);
  std::uint64_t named = 0;
  if (found == std::string_view::npos ||
      !ParseWhole(message.substr(found + advice.size()), 16, named)) {
    return false;
  }
  if (etcd_cluster_id_ == 0) etcd_cluster_id_ = std::exchange(cluster_id_, named);
  return cluster_id_ == named;
}

std::string SessionRevision::Token() const {
  if (revision_ == 0) return "";
  return cluster_id_ == 0 ? std::to_string(revision_)
                          : fmt::format("{:x}/{}", cluster_id_, revision_);
}

Metadata MetadataFor(const CallOptions& options, const SessionRevision& session) {
  Metadata out = options.metadata;
  const auto add = [&](std::string_view name, std::string value) {
    if (!HasKey(out, name) && !value.empty()) out.emplace_back(name, std::move(value));
  };
  if (options.mode) add(kConsistency, std::string(NameOf(*options.mode)));
  if (options.max_staleness) add(kMaxStaleness, fmt::format("{}us", *options.max_staleness));
  if (options.in_session) add(kMinRevision, session.Token());
  return out;
}

Status CheckBound(const CallOptions& options) {
  const Metadata sent = MetadataFor(options, {});
  const Metadata::value_type bounded(kConsistency, NameOf(ReadMode::kBounded));
  if (std::find(sent.begin(), sent.end(), bounded) == sent.end() || HasKey(sent, kMaxStaleness) ||
      MinRevisionOf(sent) != 0) {
    return OkStatus();
  }
  return MakeStatus(StatusCode::kInvalidArgument,
                    "a bounded read needs a maximum staleness, such as 250ms");
}

bool SendsSessionToken(const CallOptions& options) {
  return options.in_session && !HasKey(options.metadata, kMinRevision);
}

Metadata MetadataForProbe(const SessionRevision& session) {
  return {{std::string(kMinRevision), fmt::format("{:x}/0", session.cluster_id())}};
}

Revision MinRevisionOf(const Metadata& metadata) {
  Revision highest = 0;
  for (const std::string_view value : MinRevisionValues(metadata)) {
    highest = std::max(highest, ParseMinRevision(value).value_or(ReplyHeader{}).revision);
  }
  return highest;
}

Status CheckMinRevision(const Metadata& sent, const ReplyHeader& header,
                        const SessionRevision& session) {
  for (const std::string_view value : MinRevisionValues(sent)) {
    const std::optional<ReplyHeader> wanted = ParseMinRevision(value);
    if (!wanted) {
      return MakeStatus(
          StatusCode::kInvalidArgument,
          fmt::format("{}: \"{}\" is not [<cluster id in hex>/]<revision>", kMinRevision, value));
    }
    const bool shared = session.cluster_id() != 0 && session.Accepts(wanted->cluster_id) &&
                        session.Accepts(header.cluster_id);
    if (wanted->cluster_id != 0 && header.cluster_id != 0 &&
        wanted->cluster_id != header.cluster_id && !shared) {
      return MakeStatus(StatusCode::kFailedPrecondition, "etcdserver: cluster ID mismatch");
    }
    if (header.revision < wanted->revision) {
      return MakeStatus(StatusCode::kOutOfRange,
                        fmt::format("{}: it answered at revision {}, but the read needs {}",
                                    kBehindMinRevision, header.revision, wanted->revision));
    }
  }
  return OkStatus();
}

bool IsBehindMinRevision(const Status& status) {
  return status.code() == StatusCode::kOutOfRange &&
         MessageOf(status).starts_with(kBehindMinRevision);
}

}  // namespace coppice::client
