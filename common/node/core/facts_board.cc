#include "common/node/core/facts_board.h"

#include <map>
#include <memory>
#include <string>

#include "common/base/log.h"
#include "common/node/core/progress_check.h"

namespace coppice::node {
namespace {

bool Same(const Facts& a, const Facts& b) {
  return a.leader == b.leader && a.is_leader == b.is_leader && a.confirmed == b.confirmed &&
         a.ready == b.ready && a.draining == b.draining && a.term == b.term &&
         a.registry_version == b.registry_version && a.membership == b.membership &&
         a.alarms == b.alarms && a.parent == b.parent && a.known_commit == b.known_commit &&
         a.cluster_id == b.cluster_id && a.has_state == b.has_state && a.version == b.version &&
         a.joining == b.joining && a.read_leases == b.read_leases && a.attached == b.attached &&
         a.attach_mode == b.attach_mode && a.stalled == b.stalled &&
         a.low_on_disk == b.low_on_disk && a.unerased_index_bytes == b.unerased_index_bytes &&
         a.reached_floor == b.reached_floor && a.below_mark == b.below_mark &&
         a.commit_stalled == b.commit_stalled && a.members != nullptr;
}

}  // namespace

api::AlarmBits AlarmBitsOf(const Facts& facts) {
  api::AlarmBits bits = facts.attach_mode == mvcc::AttachMode::kDiverged ? api::kDivergedBit : 0;
  for (const auto& [member, type] : facts.alarms) bits |= api::BitOf(type);
  return bits;
}

std::shared_ptr<const Members> FactsBoard::AllMembers() const {
  std::map<NodeId, replica::Registration> members;
  for (const replica::Registration& member : static_members_) members[member.id] = member;
  for (const auto& [id, node] : registry_.nodes()) members[id] = node.registration;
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
  for (auto& [id, member] : members) list->push_back(std::move(member));
  return list;
}

bool FactsBoard::Set(Facts next) {
  if (facts_->members == nullptr || next.registry_version != registry_.version() ||
      next.membership != membership_) {
    next.registry_version = registry_.version();
    next.membership = membership_;
    next.members = AllMembers();
  }
  const bool same = Same(*facts_, next);
  if (next.leader != facts_->leader && next.leader != NodeId()) {
    leader_changes_.fetch_add(1, std::memory_order_relaxed);
  }
  if (next.version != facts_->version) {
    const MinorVersion current = next.version->Current();
    const MinorVersion before = cluster_version_.exchange(current, std::memory_order_relaxed);
    if (next.version->decided() && current != before) {
      COPPICE_LOG(kInfo, "cluster version is {}", VersionName(current));
    }
  }
  facts_ = std::make_shared<const Facts>(std::move(next));
  if (same) return false;
  ready_.store(facts_->ready, std::memory_order_relaxed);
  commit_stalled_.store(facts_->commit_stalled, std::memory_order_relaxed);
  stalled_.store(facts_->stalled, std::memory_order_relaxed);
  readable_.store(facts_->has_readable_state(), std::memory_order_relaxed);
  joining_.store(facts_->joining || facts_->attach_mode == mvcc::AttachMode::kLoading,
                 std::memory_order_relaxed);
  draining_.store(facts_->draining, std::memory_order_relaxed);
  has_leader_.store(facts_->leader != NodeId() && facts_->serves_hasleader(),
                    std::memory_order_relaxed);
  is_leader_.store(facts_->is_leader, std::memory_order_relaxed);
  term_.store(facts_->term.value(), std::memory_order_relaxed);
  alarms_.store(AlarmBitsOf(*facts_), std::memory_order_relaxed);
  return true;
}

void FactsBoard::SetJoinProgress(std::string text) {
  const std::lock_guard lock(mutex_);
  join_progress_ = std::move(text);
}

void FactsBoard::AddJoinProgress(api::Condition& condition) const {
  // Any other stall, such as a full disk, needs the operator.
  if (condition.stalled && condition.not_serving != ProgressCheck::kAwaitsSnapshot) return;
  const std::lock_guard lock(mutex_);
  if (join_progress_.empty()) return;
  condition.not_serving = join_progress_;
  // The status page and coppicectl show only the first check that fails.
  if (!condition.no_quorum.empty()) condition.no_quorum = join_progress_;
}

api::Condition FactsBoard::condition() const {
  api::Condition condition;
  condition.has_leader = has_leader();
  condition.joining = joining_.load(std::memory_order_relaxed);
  condition.alarms = alarms_.load(std::memory_order_relaxed);
  if (commit_stalled_.load(std::memory_order_relaxed)) condition.no_quorum = api::kCommitStalled;
  const char* const cut_off = cut_off_.load(std::memory_order_relaxed);
  if (condition.has_leader && cut_off != nullptr) condition.no_quorum = cut_off;
  if (draining_.load(std::memory_order_relaxed)) {
    condition.not_serving = "stopping";
    return condition;
  }
  if (ready_.load(std::memory_order_relaxed)) return condition;
  if (const char* const stalled = stalled_.load(std::memory_order_relaxed)) {
    condition.stalled = true;
    condition.not_serving = condition.no_quorum = stalled;
  } else if (!condition.has_leader) {
    condition.no_quorum = "no leader";
  } else if (cut_off == nullptr) {
    condition.not_serving = "not caught up, too stale, or not in the registry";
  }
  if (condition.not_serving.empty() && !readable_.load(std::memory_order_relaxed)) {
    condition.not_serving = api::kNoDataYet;
  }
  AddJoinProgress(condition);
  return condition;
}

}  // namespace coppice::node
