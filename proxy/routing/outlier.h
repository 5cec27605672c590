#pragma once

#include <cstdint>

#include "common/base/consistency.h"
#include "common/base/time.h"

namespace coppice::proxy {

// Outlier decides whether one backend is ejected from read routing (ADR 0018). The evidence is a
// race lost to a hedge: the same read, sent later to another node, was answered at least twice as
// fast. A read that is slow everywhere therefore ejects nobody.
//
// An ejected backend is probed, and readmitted after a run of timely probes. The run doubles each
// time that it is ejected again soon after. Pure. Thread: its loop's.
class Outlier {
 public:
  static constexpr int kLossesToEject = 3;
  static constexpr Micros kLossesKept = 5 * kSecond;  // after the latest one
  static constexpr int kProbesToReadmit = 10;
  static constexpr int kProbesIfNeeded = 3;
  static constexpr int kDoublingsMax = 5;
  static constexpr Micros kDoublingsKept = 60 * kSecond;  // after a readmission
  static constexpr Micros kProbePause = 50 * kMillisecond;
  // Also the pause after a late probe, unless the backend is needed (see Probed).
  static constexpr Micros kProbeTimeout = 1 * kSecond;

  // It lost a race for a read of `mode`. True if that ejects it.
  bool LostRace(Time now, ReadMode mode);
  // Whether a probe is to be sent now. One whose result is not reported counts as late.
  bool TakeProbe(Time now);
  // True if that readmits it. `needed`: the reads need several backends, so a short run is enough.
  bool Probed(Time now, bool timely, bool needed = false);

  bool ejected() const { return ejected_; }
  Time lost_at() const { return losses_until_ - kLossesKept; }
  // Linearizable if it lost such a read, because the delay may be in its ReadIndex rounds.
  ReadMode probe_mode() const { return probe_mode_; }

 private:
  bool ejected_ = false;
  bool probing_ = false;
  ReadMode probe_mode_ = ReadMode::kSerializable;
  int losses_ = 0;
  int doublings_ = 0;
  int timely_probes_ = 0;  // in a row
  Time losses_until_ = 0;
  Time doublings_until_ = 0;
  Time probe_at_ = 0;
};

}  // namespace coppice::proxy
