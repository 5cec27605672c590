#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <vector>

#include "common/base/entry.h"
#include "common/base/metrics.h"
#include "common/base/time.h"
#include "common/node/ports.h"
#include "voter/membership/member_rules.h"
#include "voter/raft/core.h"

namespace coppice::voter {

// MemberChanges makes configurations of what is asked to be changed of the members, one after the
// other: the next one waits until the one before is applied. Thread: the core loop's.
class MemberChanges {
 public:
  // A token for raft::ChangeConfig that no other proposal has.
  static constexpr std::uint64_t kToken = UINT64_MAX - 1;

  explicit MemberChanges(metrics::Counter* replacements) : replacements_(replacements) {}

  void Ask(node::MemberQuestion question);
  // Of the leader's own: nobody is told.
  void Ask(replica::MemberVotes votes);
  // Whether there is one to be proposed now.
  bool IsDue(Time now) const { return !asked_.empty() && !under_way_ && now >= retry_at_; }
  // The next one, if it may be made of `members`. Only where this voter leads and IsDue.
  std::optional<raft::ChangeConfig> Next(const replica::Membership& members,
                                         const MemberHealth& health);
  // The next one has to wait a little.
  void Wait(Time now);
  // The one that was given is not proposed after all.
  void Withdraw() { under_way_.reset(); }
  // What the core says of the one that was given.
  void Proposed(Time now, const raft::ProposeResult& result);
  void Applied(std::span<const EntryPtr> entries);
  // Another voter leads: it is to be asked. Whether the one under way was done is unknown.
  void LostLead();
  Time NextDeadline() const { return asked_.empty() || under_way_ ? kNever : retry_at_; }

  void TakeAnswers(std::vector<node::CoreReply>& replies);
  bool idle() const { return asked_.empty(); }

 private:
  // The first of asked_, as it was proposed.
  struct UnderWay {
    ChangedMembers changed;
    Term term;
    Index index;  // 0: not known yet
  };
  node::MemberAnswer& Answer();
  void Report(const ChangedMembers& changed);

  std::deque<node::MemberQuestion> asked_;
  std::optional<UnderWay> under_way_;
  Time retry_at_ = 0;
  std::vector<node::MemberAnswer> answers_;
  metrics::Counter* const replacements_;  // may be null
};

}  // namespace coppice::voter
