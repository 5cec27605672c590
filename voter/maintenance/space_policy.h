#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "common/base/backoff.h"
#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/mvcc_types/ops.h"
#include "voter/raft/health.h"
#include "voter/raft/types.h"

namespace coppice::voter {

// The member ID of the NOSPACE alarm that says that no quorum has room. It sets this alarm, which
// clears itself, apart from those of the quota and of operators, which stay until disarmed.
constexpr NodeId kQuorumAlarmId{UINT64_MAX};

// SpacePolicy decides what a voter does about a lack of disk space, memory or quota: the condition
// that it reports to Raft, and the NOSPACE alarms that it raises or clears
// (docs/internals/adr/0047-short-of-space.md). Pure.
class SpacePolicy {
 public:
  enum class Leader : std::uint8_t { kNone, kSelf, kOther };
  struct Input {
    Leader leader = Leader::kNone;
    raft::Condition own = raft::Condition::kHealthy;
    bool over_quota = false;
    bool quota_alarm = false;  // this voter's
    bool quorum_alarm = false;
    // Only for kSelf. A voter that was not heard from lately has no condition.
    const raft::Configuration* configuration = nullptr;
    std::function<std::optional<raft::Condition>(NodeId)> condition_of{};
  };
  struct Output {
    raft::Condition report = raft::Condition::kHealthy;
    // False at a leader that no healthier voter can replace. It must apply the alarm and the
    // deletes that end the shortage.
    bool keeps_memory_limit = true;
    // This leader has just run short. Writes wait for the alarm or the hand-over.
    bool holds_writes = false;
    std::optional<mvcc::AlarmOp> alarm{};  // repeated less and less often until it is applied
  };

  SpacePolicy(NodeId self, Micros election_timeout)
      : self_(self), election_timeout_(election_timeout) {}

  Output Step(Time now, const Input& input);

 private:
  // Returns whether the quorum's alarm should be on.
  bool Lead(Time now, const Input& input, Output& output);
  std::optional<mvcc::AlarmOp> Pace(Time now, const std::optional<mvcc::AlarmOp>& wanted);

  const NodeId self_;
  const Micros election_timeout_;
  Time room_since_ = kNever;         // at a quorum
  Time replaceable_since_ = kNever;  // another voter is in a better condition
  Time short_since_ = kNever;        // as the leader
  std::optional<mvcc::AlarmOp> requested_;
  Time repeat_at_ = 0;
  Backoff backoff_{kSecond, 8 * kSecond};
};

}  // namespace coppice::voter
