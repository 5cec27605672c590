#include "voter/raft/pulse.h"

#include <utility>

#include "common/base/mutant.h"

namespace coppice::raft {

void Pulse::Reset(Time now) {
  known_ = false;
  silence_ = lateness_ = lateness_before_ = 0;
  counted_at_ = window_from_ = now;
}

void Pulse::Heard(Time now) {
  // Nothing is counted before the leader is known: then all the time is taken for its silence.
  const Micros silence = known_ ? SilenceAt(now) : std::min(now - counted_at_, election_timeout_);
  lateness_ = std::max(lateness_, silence - OnTime());
  silence_ = 0;
  counted_at_ = now;
  if (now - window_from_ < kWindow) return;
  window_from_ = now;
  known_ = true;
  lateness_before_ = std::max(lateness_before_ / 2, std::exchange(lateness_, 0));
}

void Pulse::Count(Time now) {
  if (now < next()) return;
  silence_ = COPPICE_MUTANT(kImpatient) ? election_timeout_ : SilenceAt(now);
  counted_at_ = now;
}

}  // namespace coppice::raft
