#pragma once

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::node {

// StallTimer measures for how long an index has stood still although it should advance. Pure.
class StallTimer {
 public:
  // Call it about once a second or more often.
  Micros Step(Time now, Index index, bool pending);

 private:
  Index index_;
  Time stepped_at_ = 0;
  Micros waited_ = 0;
};

// ProgressCheck decides whether a voter or learner is stalled: it has entries to apply, and applies
// none, or the same holds for the revisions of an attached etcd. A known error counts at once. Any
// other cause counts after kPatience, so that a slow disk does not. Every health signal but
// liveness, and `hasleader`, follow its verdict. Pure.
class ProgressCheck {
 public:
  // A flush of the store holds up apply for several syncs, each of which may take seconds.
  static constexpr Micros kPatience = 15 * kSecond;
  // The only stall that does not hold up writes.
  static constexpr const char* kAwaitsEtcd =
      "etcd is not being followed: see `coppicectl attach status`";
  static constexpr const char* kAwaitsSnapshot = "this node is waiting for a snapshot: see its log";

  struct Input {
    Index applied{};
    bool pending = false;  // the node knows of later entries
    bool needs_snapshot = false;
    bool apply_fails = false;
    bool log_full = false;
    bool awaits_etcd = false;  // an attached cluster has a leader, but completes no ReadIndex round
    bool etcd_unreachable = false;
  };

  // Returns why the node is stalled, as a string literal, or null. Call it about once a second or
  // more often.
  const char* Step(Time now, const Input& input);

 private:
  StallTimer timer_;
  StallTimer etcd_timer_;
};

}  // namespace coppice::node
