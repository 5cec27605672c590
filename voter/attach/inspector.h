#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "common/mvcc/store.h"
#include "voter/attach/barrier.h"
#include "voter/attach/member_check.h"
#include "voter/attach/proposer.h"
#include "voter/attach/snapshot.h"

namespace coppice::attach {

// Inspector looks for differences from etcd during a session. It records by how much etcd's applied
// index leads its revision, for the next MemberCheck, and compares hashes after each compaction.
// Equal keys can have different hashes, so a comparison with a snapshot decides. Pure.
class Inspector {
 public:
  Inspector(Context& context, Calls& calls, Barrier& barrier, const mvcc::Store& store,
            const MemberCheck& member)
      : context_(context), calls_(calls), barrier_(barrier), store_(store), member_(member) {}

  // The first error in etcd's last periodic status, such as an alarm; empty if it had none.
  const std::string& error() const { return error_; }
  // Returns true once after each periodic status that reports an error, such as an alarm.
  bool TakeAlarmHint() { return std::exchange(alarm_hint_, false); }

  // The member has passed. Logs what it has learned, the first time the attachment itself.
  void Step(Proposer& log);

 private:
  void Start();
  void MeasureLead();
  void CompareHash(Revision compaction);
  void ConfirmMismatch();

  Context& context_;
  Calls& calls_;
  Barrier& barrier_;
  const mvcc::Store& store_;
  const MemberCheck& member_;
  bool started_ = false;
  bool has_mark_ = false;
  bool alarm_hint_ = false;
  std::string error_;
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
