#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/store.h"
#include "voter/attach/barrier.h"
#include "voter/attach/proposer.h"
#include "voter/attach/snapshot.h"

namespace coppice::attach {

// Returns why that etcd version cannot be followed, or an empty string.
std::string WhyUnsupported(std::string_view version);

// Inspector checks that one connection leads to the etcd whose history the store has: when it is
// made, and after each compaction. A restored etcd can keep its IDs and overtake the store, so it
// shows only by a lower applied index or by another hash. Equal keys can have different hashes, so
// a comparison with a snapshot decides. Pure.
class Inspector {
 public:
  // Starts the first checks.
  Inspector(Context& context, Calls& calls, Barrier& barrier, const mvcc::Store& store,
            std::uint64_t own_cluster);

  // The first checks have passed, and the barrier has a mark.
  bool passed() const { return passed_; }
  // The connection has failed because the member belongs to another cluster.
  bool foreign() const { return foreign_; }
  const std::string& version() const { return version_; }
  std::uint32_t members() const { return static_cast<std::uint32_t>(members_.size()); }
  const std::vector<std::uint64_t>& member_ids() const { return members_; }
  // The first error in etcd's last periodic status, such as an alarm; empty if it had none.
  const std::string& error() const { return error_; }
  // Returns true once after each periodic status that reports an error, such as an alarm.
  bool TakeAlarmHint() { return std::exchange(alarm_hint_, false); }

  // Requires passed(). Logs what the checks have learned, the first time the attachment itself.
  void Step(Proposer& log);

 private:
  void CheckMember();
  void CheckIsMember(std::uint64_t member, std::uint64_t applied_index);
  void AwaitCurrent(std::uint64_t applied_index);
  void CheckHistory(std::uint64_t applied_index);
  void Pass(std::uint64_t applied_index);
  void MeasureLead();
  void CompareHash(Revision compaction);
  void ConfirmMismatch();

  Context& context_;
  Calls& calls_;
  Barrier& barrier_;
  const mvcc::Store& store_;
  const std::uint64_t own_cluster_;
  bool passed_ = false;
  bool foreign_ = false;
  bool alarm_hint_ = false;
  std::string version_;
  std::string error_;
  std::uint64_t cluster_ = 0;
  std::vector<std::uint64_t> members_;
  std::int64_t index_lead_ = 0;
  Time log_lead_at_ = 0;
  Revision compared_ = 0;                      // the last compaction whose hash was asked for
  std::optional<mvcc::HistoryHash> verified_;  // not logged yet
  bool mismatch_ = false;                      // of hashes, which no comparison has refuted yet
  std::optional<Comparison> comparison_;
  bool resting_ = false;   // after a comparison
  Micros rest_ = kSecond;  // after the next that fails
};

}  // namespace coppice::attach
