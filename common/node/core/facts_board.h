#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <utility>

#include "common/node/ports.h"
#include "common/replica/membership.h"
#include "common/replica/registry/registry.h"

namespace coppice::node {

// FactsBoard keeps the newest facts about this node and its cluster, such as who leads, for the
// other threads to read: io loops, metrics, health checks. Thread: the core loop's, but
// for what says otherwise.
class FactsBoard {
 public:
  explicit FactsBoard(const replica::Registry& registry) : registry_(registry) {}

  const Facts& facts() const { return *facts_; }
  const FactsPtr& pointer() const { return facts_; }
  // Voters that --initial-cluster names, known even before they register.
  void SetStaticMembers(Members members) { static_members_ = std::move(members); }
  // Of the newest configuration that is applied. In place of the static ones, if it has any.
  void SetMembership(const replica::MembershipPtr& membership) { membership_ = membership; }
  // True if there is something new, which io loops are to be told.
  // In a large registry, changes of proxies reach Facts::members together, from members_due() on.
  bool Set(Facts next, Time now = kNever);
  Time members_due() const;  // kNever: they are up to date
  // JoinProgress::text, which the health checks give as the reason why the node is not ready.
  void SetJoinProgress(std::string text);
  // In every turn: the commit index moves more often than facts are set. It never falls.
  void SetCommit(Index index) {
    if (index.value() > commit()) commit_.store(index.value(), std::memory_order_relaxed);
  }
  void SetRoundIndex(Index index) { round_index_.store(index.value(), std::memory_order_relaxed); }

  // Any thread:
  FactsPtr Latest() const;
  std::string join_progress() const;
  std::uint64_t commit() const { return commit_.load(std::memory_order_relaxed); }
  CommitIndexes commit_indexes() const {
    const Index local(commit());
    return {local, std::max(local, Index(round_index_.load(std::memory_order_relaxed)))};
  }

 private:
  std::shared_ptr<const Members> AllMembers() const;

  const replica::Registry& registry_;
  Members static_members_;
  // Of Facts::members: Registry::backend_changes, and when it may be built again.
  std::uint64_t backend_changes_ = 0;
  Time members_kept_until_ = 0;
  replica::MembershipPtr membership_ = std::make_shared<const replica::Membership>();
  std::atomic<std::uint64_t> commit_{0};
  std::atomic<std::uint64_t> round_index_{0};  // of the latest ReadIndex round
  mutable std::mutex mutex_;  // protects the rest; the core loop, which writes, reads without it
  FactsPtr facts_ = std::make_shared<const Facts>();
  std::string join_progress_;
};

}  // namespace coppice::node
