#include "proxy/routing/outlier.h"

#include <algorithm>
#include <utility>

namespace coppice::proxy {

bool Outlier::LostRace(Time now, ReadMode mode) {
  if (ejected_) {
    timely_probes_ = 0;
    return false;
  }
  if (now >= losses_until_) {
    losses_ = 0;
    probe_mode_ = ReadMode::kSerializable;
  }
  losses_until_ = now + kLossesKept;
  if (mode == ReadMode::kLinearizable) probe_mode_ = mode;
  if (++losses_ < kLossesToEject) return false;
  ejected_ = true;
  doublings_ = now < doublings_until_ ? std::min(doublings_ + 1, kDoublingsMax) : 0;
  timely_probes_ = 0;
  losses_until_ = 0;
  probe_at_ = now;
  return true;
}

bool Outlier::TakeProbe(Time now) {
  if (!ejected_ || now < probe_at_) return false;
  if (std::exchange(probing_, true)) timely_probes_ = 0;
  probe_at_ = now + kProbeTimeout;
  return true;
}

bool Outlier::Probed(Time now, bool timely, bool needed) {
  if (!std::exchange(probing_, false)) return false;
  timely_probes_ = timely ? timely_probes_ + 1 : 0;
  probe_at_ = now + (timely || needed ? kProbePause : kProbeTimeout);
  if (timely_probes_ < (needed ? kProbesIfNeeded : kProbesToReadmit << doublings_)) return false;
  ejected_ = false;
  doublings_until_ = now + kDoublingsKept;
  return true;
}

}  // namespace coppice::proxy
