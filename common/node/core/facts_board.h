#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <utility>

#include "common/api/http/http.h"
#include "common/node/ports.h"
#include "common/replica/membership.h"
#include "common/replica/registry/registry.h"

namespace coppice::node {

// Those that any member has raised.
api::AlarmBits AlarmBitsOf(const Facts& facts);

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
  bool Set(Facts next);
  // Why this voter cannot use the leader, as a string literal; null: it can.
  void SetCutOff(const char* why) { cut_off_.store(why, std::memory_order_relaxed); }
  bool cut_off() const { return cut_off_.load(std::memory_order_relaxed) != nullptr; }
  // JoinProgress::text, which the health checks give as the reason why the node is not ready.
  void SetJoinProgress(std::string text);
  // In every turn: the commit index moves more often than facts are set. It never falls.
  void SetCommit(Index index) {
    if (index.value() > commit()) commit_.store(index.value(), std::memory_order_relaxed);
  }

  // Any thread:
  api::Condition condition() const;
  bool has_leader() const { return has_leader_.load(std::memory_order_relaxed); }
  bool is_leader() const { return is_leader_.load(std::memory_order_relaxed); }
  std::uint64_t term() const { return term_.load(std::memory_order_relaxed); }
  std::uint64_t commit() const { return commit_.load(std::memory_order_relaxed); }
  std::uint64_t leader_changes() const { return leader_changes_.load(std::memory_order_relaxed); }
  MinorVersion cluster_version() const { return cluster_version_.load(std::memory_order_relaxed); }

 private:
  std::shared_ptr<const Members> AllMembers() const;
  void AddJoinProgress(api::Condition& condition) const;

  const replica::Registry& registry_;
  Members static_members_;
  replica::MembershipPtr membership_ = std::make_shared<const replica::Membership>();
  FactsPtr facts_ = std::make_shared<const Facts>();
  std::atomic<bool> ready_{false};
  std::atomic<bool> readable_{false};
  std::atomic<bool> joining_{true};
  std::atomic<bool> draining_{false};
  std::atomic<bool> commit_stalled_{false};
  std::atomic<const char*> stalled_{nullptr};
  std::atomic<const char*> cut_off_{nullptr};
  std::atomic<bool> has_leader_{false};
  std::atomic<bool> is_leader_{false};
  std::atomic<std::uint64_t> term_{0};
  std::atomic<std::uint64_t> commit_{0};
  std::atomic<std::uint64_t> leader_changes_{0};
  std::atomic<api::AlarmBits> alarms_{0};
  std::atomic<MinorVersion> cluster_version_{kUnknownVersion};
  mutable std::mutex mutex_;  // protects join_progress_
  std::string join_progress_;
};

}  // namespace coppice::node
