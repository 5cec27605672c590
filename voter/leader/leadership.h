#pragma once

#include <deque>
#include <vector>

#include "common/node/core/replica_core.h"
#include "voter/leader/authority.h"
#include "voter/leader/held_writes.h"
#include "voter/leader/lessor.h"
#include "voter/leader/registry_keeper.h"
#include "voter/leader/session_keeper.h"
#include "voter/leader/version_keeper.h"
#include "voter/membership/cluster.h"
#include "voter/membership/member_changes.h"
#include "voter/membership/silence.h"
#include "voter/peers.h"
#include "voter/raft_driver.h"

namespace coppice::voter {

// Leadership owns the state that is valid only while this voter leads in one term. RaftLog creates
// and destroys it between Raft steps. No part of it has a timer or a callback, so nothing can reach
// it after that. voter/leader/README.md lists what outlives a term. Thread: the core loop's.
//
// Invariant: clients' writes reach the log only through Step, which may hold them for read leases.
class Leadership final : private replica::LeaseIssuer {
 public:
  struct Options {
    Micros election_timeout = kSecond;
    int learners_max = 1;                 // Raft learners
    Micros replace_after = 60 * kSecond;  // MemberHealth::replace_after
    Micros token_ttl = 300 * kSecond;
  };
  // All of it outlives the term.
  struct Environment {
    node::ReplicaCore& core;
    process::Host& host;
    RaftDriver& raft;
    const Peers& peers;
    const Cluster& cluster;
    LeaseAges& lease_ages;
    SessionTick& session_tick;
    metrics::Counter* replacements;  // of members; may be null
  };

  Leadership(Time now, const Environment& environment, const Options& options);
  ~Leadership() override;
  Leadership(const Leadership&) = delete;
  Leadership& operator=(const Leadership&) = delete;

  // These are called in this order around each Raft step, which proposes `batch`.
  void Step(Time now, const node::Log::Input& input, ProposalBatch& batch);
  void Heard(NodeId member) { silence_.Heard(member); }
  void ChangeMembers(Time now);
  void AfterRaft(Time now, const RaftDriver::Output& done);
  void ConfigurationChanged() { promote_at_ = 0; }
  void Applied(Time now, std::span<const EntryPtr> entries, const mvcc::ApplyOutput& out);
  void AfterApply(Time now, std::vector<node::CoreReply>& replies);
  void TakeNotices(int loop, std::vector<node::WriteOutcome>& out) { held_.TakeNotices(loop, out); }
  // The last call. It sends every waiting request and held write back, to find the next leader.
  void End(ProposalBatch& refused, std::vector<node::CoreReply>& replies);
  // Sends a request back that has arrived outside a term.
  static void Decline(const node::CoreRequest& request, std::vector<node::CoreReply>& replies);

  Term term() const { return term_; }
  bool NeedsRounds() const { return lessor_.WaitsForRound(); }
  bool HasWork(Time now) const { return ReleasesWrites(now) && !held_.TurnIsOver(); }
  Time NextDeadline(Time now) const;

 private:
  replica::ReadLease Create(Time now, std::size_t slot, Time confirmed_at) const override {
    return authority_.Create(now, slot, confirmed_at);
  }
  replica::PrefixSet written() const override { return held_.awaited() | authority_.proposing(); }

  void Take(Time now, const node::CoreRequest& request, ProposalBatch& batch);
  void TakeRenewals(Time now, const replica::RenewBundle& bundle, ProposalBatch& batch);
  void FollowFacts();
  void StepRegistry(Time now, ProposalBatch& batch);
  void PromoteCaughtUp(Time now);
  void ObserveLog(Time now);
  HeldWrites::Gate GateAt(Time now) const;
  bool ReleasesWrites(Time now) const { return !held_.empty() && held_.IsDue(GateAt(now)); }
  void TakeReplies(std::vector<node::CoreReply>& replies);

  const Environment env_;
  const Options options_;
  const Term term_;
  Lessor lessor_;
  Lessor::Output from_lessor_;
  SessionKeeper sessions_;
  LeaseAuthority authority_;
  HeldWrites held_;

  RegistryKeeper registry_;
  VersionKeeper versions_;
  node::FactsPtr facts_;  // as of the last step
  // Facts::members follows the registry with a delay. These are the changes that it lacks, and the
  // registry's version at the start of the term, until it has caught up with that.
  std::deque<replica::RegistryChangesPtr> unlisted_;
  std::uint64_t inherited_version_;

  MemberChanges changes_;
  Silence silence_;
  Time promote_at_ = 0;
};

}  // namespace coppice::voter
