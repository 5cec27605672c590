#pragma once

#include <algorithm>
#include <optional>
#include <span>

#include "common/base/entry.h"
#include "voter/raft/core.h"
#include "voter/stamps/voter_clocks.h"

namespace coppice::voter {

// Stamper makes the leader's stamp entries, and keeps their times from falling. It must hear of the
// newest time in the store, and of every entry in the log after that. Pure.
class Stamper {
 public:
  void Raise(Micros time) { floor_ = std::max(floor_, time); }
  void Appended(std::span<const EntryPtr> entries);
  // Returns nothing without a clock.
  std::optional<raft::Preface> Next(const std::optional<VoterClocks::Median>& clock);
  // How far the newest stamp is ahead of the voters' clock, or of both clocks in a dispute.
  Micros AheadOf(const std::optional<VoterClocks::Median>& clock) const;
  // Returns true once when the clock has fallen far below the newest stamp. The leader then logs a
  // stamp, or else an idle cluster would go on trusting the newest (mvcc::ClockDoubts).
  bool TakeContradiction(const std::optional<VoterClocks::Median>& clock);

 private:
  Micros floor_ = 0;
  Micros contradicted_ = 0;  // the last floor that TakeContradiction has reported
};

}  // namespace coppice::voter
