#include "voter/bootstrap/recover_members.h"

#include <algorithm>
#include <variant>

#include "common/base/control_entry.h"
#include "common/process/data_dir/identity.h"

namespace coppice::voter {
namespace {

constexpr std::size_t kFounderCandidatesMax = 20;  // Every subset of them may be hashed.

std::optional<replica::Membership> CommittedMembers(const raft::BootState& boot) {
  replica::Membership members;
  if (replica::DecodeMembership(boot.configuration.members, members) && !members.members.empty()) {
    return members;
  }
  for (const EntryPtr& entry : boot.window) {
    if (entry->index() > boot.hard_state.commit) break;
    if (entry->kind() != RecordKind::kConfiguration) continue;
    if (replica::MembershipIn(entry->payload(), members)) return members;
  }
  return std::nullopt;
}

// The most reliable come first.
std::vector<replica::Member> FounderCandidates(const raft::BootState& boot,
                                               const replica::Registry& registry,
                                               const std::vector<replica::Member>& hints) {
  replica::Membership found;
  const auto add = [&found](const auto& node) {
    if (node.peer_urls.empty() || found.Find(node.id) != nullptr) return;
    if (found.members.size() == kFounderCandidatesMax) return;
    found.members.push_back({node.id, node.name, node.peer_urls});
    found.members.back().directory = replica::kFirstDirectory;
  };
  for (const auto& [id, node] : registry.nodes()) {
    if (node.registration.role == NodeRole::kVoter) add(node.registration);
  }
  for (const EntryPtr& entry : boot.window) {
    if (ControlKindOf(*entry) != ControlKind::kRegistryChange) continue;
    replica::RegistryChange change;
    if (!replica::DecodeRegistryChange(entry->payload(), change)) continue;
    const auto* join = std::get_if<replica::RegistryJoin>(&change);
    if (join != nullptr && join->registration.role == NodeRole::kVoter) add(join->registration);
  }
  for (const replica::Member& hint : hints) add(hint);
  return found.members;
}

}  // namespace

std::optional<replica::Membership> RecoverMembers(std::uint64_t founders_hash,
                                                  const raft::BootState& boot,
                                                  const replica::Registry& registry,
                                                  const std::vector<replica::Member>& hints) {
  if (auto committed = CommittedMembers(boot)) return committed;
  const replica::Membership candidates{FounderCandidates(boot, registry, hints)};
  const std::size_t count = candidates.members.size();
  for (std::uint32_t subset = 1; subset < (1U << count); ++subset) {
    std::vector<NodeId> ids;
    for (std::size_t i = 0; i < count; ++i) {
      if ((subset & (1U << i)) != 0) ids.push_back(candidates.members[i].id);
    }
    if (process::ClusterId(ids) != founders_hash) continue;
    std::sort(ids.begin(), ids.end());
    replica::Membership founders;
    for (const NodeId id : ids) founders.members.push_back(*candidates.Find(id));
    return founders;
  }
  return std::nullopt;
}

}  // namespace coppice::voter
