#pragma once

#include <deque>
#include <optional>
#include <string>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/base/time.h"
#include "common/mvcc_types/ops.h"

namespace coppice::voter {

// AutoCompactor has the leader compact old revisions, as etcd's --auto-compaction-* flags ask for:
// - periodic: what is older than a period, each period, or each hour if that is longer;
// - revision: all but the newest so many revisions, every five minutes.
// Every voter notes which revision was the newest when, so that a new leader goes on.
// Pure; thread: the core loop's.
class AutoCompactor {
 public:
  struct Options {
    Micros period = 0;            // 0: not by age
    Revision revisions_kept = 0;  // 0: not by number
  };
  explicit AutoCompactor(const Options& options) : options_(options) {}

  // `revision`: the newest. The command to be proposed, if it is time.
  std::optional<mvcc::Command> Step(Time now, bool leads, Revision revision);
  Time NextDeadline() const {
    return options_.period == 0 && options_.revisions_kept == 0 ? kNever : next_;
  }

 private:
  std::optional<Revision> Due(Time now, Revision revision);

  const Options options_;
  std::deque<Revision> newest_;  // at each look during the last period; the oldest first
  Time next_ = 0;
  Time done_at_ = 0;
  Revision done_ = 0;
  bool began_ = false;  // a whole period has passed once
};

// What the two flags say together. "0": off. A number alone means hours, or revisions.
StatusOr<AutoCompactor::Options> ParseAutoCompaction(const std::string& mode,
                                                     const std::string& retention);

}  // namespace coppice::voter
