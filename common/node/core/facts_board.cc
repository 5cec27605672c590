#include "common/node/core/facts_board.h"

#include <map>
#include <memory>
#include <string>

#include "common/base/log.h"

namespace coppice::node {
namespace {

constexpr std::size_t kProxiesCopiedAtOnceMax = 256;
constexpr Micros kMembersKeptPerProxy = 50;  // about a hundred times what its copy takes

}  // namespace

std::shared_ptr<const Members> FactsBoard::AllMembers() const {
  std::map<NodeId, replica::Registration> members;
  for (const replica::Registration& member : static_members_) members[member.id] = member;
  for (const auto& [id, node] : registry_.nodes()) {
    if (node.registration.role != NodeRole::kProxy || members.contains(id) ||
        membership_->Find(id) != nullptr) {
      members[id] = node.registration;
    }
  }
  if (!membership_->members.empty()) {
    std::erase_if(members, [this](const auto& each) {
      return each.second.role == NodeRole::kVoter && membership_->Find(each.first) == nullptr;
    });
  }
  for (const replica::Member& member : membership_->members) {
    replica::Registration& shown = members[member.id];  // what it says of itself, if it has
    shown.id = member.id;
    // SRV records have no member names: those come from the registrations.
    if (registry_.Find(member.id) == nullptr) shown.name = member.name;
    shown.role = NodeRole::kVoter;
    shown.peer_urls = member.peer_urls;
  }
  auto list = std::make_shared<Members>();
  list->reserve(members.size() + registry_.proxies());
  auto next = members.begin();
  for (const auto& [id, node] : registry_.nodes()) {
    if (node.registration.role != NodeRole::kProxy) continue;
    for (; next != members.end() && next->first < id; ++next) {
      list->push_back(std::move(next->second));
    }
    if (next == members.end() || next->first != id) list->push_back(node.registration);
  }
  for (; next != members.end(); ++next) list->push_back(std::move(next->second));
  return list;
}

Time FactsBoard::members_due() const {
  if (facts_->registry_version == registry_.version()) return kNever;
  return backend_changes_ == registry_.backend_changes() ? members_kept_until_ : 0;
}

bool FactsBoard::Set(Facts next, Time now) {
  const Time due = members_due();
  if (facts_->members == nullptr || (due != kNever && due <= now) ||
      next.membership != membership_) {
    const std::size_t proxies = registry_.proxies();
    const bool keeps = proxies > kProxiesCopiedAtOnceMax && now != kNever;
    members_kept_until_ = keeps ? now + static_cast<Micros>(proxies) * kMembersKeptPerProxy : 0;
    backend_changes_ = registry_.backend_changes();
    next.registry_version = registry_.version();
    next.membership = membership_;
    next.members = AllMembers();
  }
  if (next == *facts_) return false;
  if (next.leader != facts_->leader && next.leader != NodeId()) ++next.leader_changes;
  if (next.version != facts_->version) next.cluster_version = next.version->Current();
  if (next.version->decided() && next.cluster_version != facts_->cluster_version) {
    COPPICE_LOG(kInfo, "cluster version is {}", VersionName(next.cluster_version));
  }
  FactsPtr made = std::make_shared<const Facts>(std::move(next));
  const std::lock_guard lock(mutex_);
  facts_.swap(made);
  return true;
}

FactsPtr FactsBoard::Latest() const {
  const std::lock_guard lock(mutex_);
  return facts_;
}

void FactsBoard::SetJoinProgress(std::string text) {
  const std::lock_guard lock(mutex_);
  join_progress_ = std::move(text);
}

std::string FactsBoard::join_progress() const {
  const std::lock_guard lock(mutex_);
  return join_progress_;
}

}  // namespace coppice::node
