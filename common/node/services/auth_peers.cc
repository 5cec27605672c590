#include "common/node/services/auth_peers.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <string>
#include <vector>

#include "common/io/transport/hello.h"

namespace coppice::node {
namespace {

std::string ListNodes(std::vector<std::string> names) {
  constexpr std::size_t kListedMax = 10;
  if (names.size() <= kListedMax) return fmt::format("{}", fmt::join(names, ", "));
  const std::size_t more = names.size() - kListedMax;
  names.resize(kListedMax);
  return fmt::format("{} and {} more", fmt::join(names, ", "), more);
}

}  // namespace

std::optional<Status> CheckPeersForAuthEnable(const Facts& facts) {
  if (facts.members == nullptr) return OkStatus();
  const replica::ClusterVersion& record = *facts.version;
  std::vector<std::string> unverified;
  for (const replica::Registration& member : *facts.members) {
    if (member.role == NodeRole::kVoter) continue;
    if (record.term != facts.term || record.Of(member.id) == kUnknownVersion) return std::nullopt;
    if (!record.unverified.contains(member.id)) continue;
    unverified.push_back(fmt::format("{} {}", NameOf(member.role), member.name));
  }
  if (unverified.empty()) return OkStatus();
  return MakeStatus(StatusCode::kFailedPrecondition,
                    fmt::format("enabling authentication would cut off {}: {}",
                                ListNodes(unverified), io::kUnverifiedPeerRemedy));
}

}  // namespace coppice::node
