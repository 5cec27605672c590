#pragma once

#include <cstdint>
#include <deque>
#include <string>

#include "common/base/time.h"
#include "common/node/snapshot/snapshot_progress.h"

namespace coppice::node {

// JoinProgress describes a node's join in one line, with an estimate of the time that its current
// phase still needs. The estimate uses the rate at which the remainder has shrunk within the last
// kWindow, so it allows for a total that grows. Pure.
class JoinProgress {
 public:
  static constexpr Micros kWindow = 15 * kSecond;
  static constexpr Micros kLogInterval = 10 * kSecond;

  struct Effects {
    bool changed = false;  // text() may be new
    bool log = false;
  };
  // Call it about once a second or more often.
  Effects Step(Time now, const SnapshotProgress& progress);
  // Empty unless the node is joining. It needs no escaping in JSON or on a terminal.
  const std::string& text() const { return text_; }

 private:
  struct Sample {
    Time at = 0;
    std::uint64_t done = 0;
    std::uint64_t left = 0;
  };

  std::string Describe() const;
  std::string Estimate() const;

  SnapshotProgress last_;
  std::deque<Sample> samples_;  // of this phase and source
  Time quiet_until_ = 0;
  std::string text_;
};

}  // namespace coppice::node
