#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "voter/attach/barrier.h"

namespace coppice::attach {

// Returns the member ID under which a cluster raises the alarm of a cutover attempt.
std::uint64_t FenceId(std::uint64_t own_cluster, std::uint64_t attempt);
// Returns the member ID of a CORRUPT alarm among the errors of etcd's Status; nothing for others.
std::optional<std::uint64_t> CorruptMemberIn(std::string_view error);

// Fence stops all of etcd's writes with its CORRUPT alarm; NOSPACE would let deletions and lease
// expiry through. Each cutover attempt raises it under a member ID of its own, so that a leader
// clears only the alarms of attempts that its log records as aborted.
//
// A fenced etcd still answers reads and keep-alives, so Fence also looks for other clusters'
// fences. A check is a linearizable read and then Status, which lists the member's alarms without a
// log entry. A fence that it misses was acknowledged after it began, and its owner waits kNotice
// before it takes a write. Pure.
class Fence {
 public:
  // Clusters of different releases rely on these two. The difference allows for clock rates.
  static constexpr Micros kClearFor = 250 * kMillisecond;
  static constexpr Micros kNotice = 300 * kMillisecond;
  static constexpr Micros kInterval = kClearFor / 2;  // between checks

  // An alarm of one of etcd's `members` is real corruption, and no fence.
  Fence(Context& context, Calls& calls, Barrier& barrier, const std::vector<std::uint64_t>& members,
        std::uint64_t own_cluster)
      : context_(context),
        calls_(calls),
        barrier_(barrier),
        members_(members),
        own_cluster_(own_cluster) {}

  // For the current attempt.
  void Raise(std::function<void()> done);
  // Checks now, and tells whether the current attempt's alarm is up, and no other that will stay.
  void Check(std::function<void(bool exclusive)> done = nullptr);
  // Checks soon. Every check clears the alarms of aborted attempts.
  void ClearAborted();
  // Whether no other cluster can have taken a write by `time`, which is not in the future. It
  // starts the checks that it needs, so ask again with the same time.
  bool ClearAt(Time time);

  // Whether a write that the CORRUPT alarm has refused may succeed later, in etcd or here.
  bool MayBeOurs() const;
  // Describes another cluster's fence; empty if the last check found none.
  std::string Problem() const;
  // etcd has no alarm of this attempt or of an earlier one. Nothing before the first check.
  std::optional<std::uint64_t> lifted() const { return lifted_; }

 private:
  struct Alarms {
    bool current = false;       // of the attempt that is running or complete
    bool corrupt = false;       // etcd's own
    std::uint64_t aborted = 0;  // the member ID of one such attempt
    std::uint64_t foreign = 0;  // that of a fence that this leader's log lacks
  };

  std::uint64_t LastAborted() const;
  void Classify(std::uint64_t member, Alarms& alarms) const;
  void Take(const Alarms& alarms, Time began, std::uint64_t settled);
  void Change(bool activate, std::uint64_t member, std::function<void()> done);

  Context& context_;
  Calls& calls_;
  Barrier& barrier_;
  const std::vector<std::uint64_t>& members_;
  const std::uint64_t own_cluster_;
  int changing_ = 0;  // Alarm calls in flight
  bool scheduled_ = false;
  Time next_check_at_ = 0;
  Time found_at_ = 0;  // when the newest completed check began
  Alarms found_;
  Time foreign_since_ = 0;
  std::optional<std::uint64_t> lifted_;
};

}  // namespace coppice::attach
