#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>

#include "common/base/rng.h"
#include "common/base/time.h"
#include "test/sim/plan.h"
#include "voter/attach/options.h"

namespace coppice::sim {

// The steps of loading and cutover at which the leader is struck, named as their coverage lines.
enum class AttachStep : std::uint8_t {
  kGap,
  kDownload,
  kStaging,
  kLoaded,
  kComparison,
  kFencing,
  kAlarm,
  kLeaseList,
  kLeaseTtl,
  kOwn,
  kAborted,
  kDisarm,
};
inline constexpr const char* kStepLines[] = {
    "struck-filling-a-gap",     "struck-downloading",    "struck-staging",
    "struck-after-a-load",      "struck-comparing",      "struck-after-logging-fencing",
    "struck-raising-the-alarm", "struck-listing-leases", "struck-reading-ttls",
    "struck-after-logging-own", "struck-after-an-abort", "struck-clearing-the-alarm",
};

enum class Blow : std::uint8_t { kKill, kPowerLoss, kPause, kIsolate, kCutFromPeers, kCutFromEtcd };

// What a seed says beside its Plan.
struct AttachPlan {
  explicit AttachPlan(std::uint64_t seed) {
    Rng rng(seed, 0xa77ac1);
    members = 1 + rng.Below(3);
    history = rng.Chance(0.1) ? 0 : rng.Between(1, 150);
    calm = rng.Chance(0.1);
    restores = !calm && rng.Chance(0.12);
    aborts = !calm && rng.Chance(0.3);
    target = static_cast<AttachStep>(rng.Below(std::size(kStepLines)));
    aborts = aborts || (!calm && target >= AttachStep::kAborted);
    cutover_after = rng.Between(4 * kSecond, 9 * kSecond);
    fault_pause = rng.Between(500 * kMillisecond, 4 * kSecond);
    if (rng.Chance(0.7)) limits.gap_revisions = rng.Between(1, 40);
    if (rng.Chance(0.7)) limits.entry_bytes = static_cast<std::size_t>(rng.Between(100, 2000));
    if (rng.Chance(0.5) && !calm) limits.spool_bytes = 64U << 10;
    if (rng.Chance(0.4) && !calm)
      limits.revision_bytes = std::max<std::size_t>(4000, limits.entry_bytes);
    auth = !restores && rng.Chance(0.3);
    bumped = rng.Chance(0.2);
    rival = !restores && rng.Chance(0.35);
    races = rival && !calm && rng.Chance(0.5);
    if (rng.Chance(calm ? 0.6 : 0.3)) slowness = rng.Between(100, 400) * kMillisecond;
    disguised = restores && rng.Chance(0.5);
  }

  // Fits the general plan to this scenario.
  void Adjust(Plan& plan) const {
    plan.faults = {};
    plan.auth = {};
    plan.rocksdb = false;
    if (calm) {
      // With the small limit, a large write alone can make the leader refuse the next.
      plan.tuning.unapplied_bytes = node::Tuning().unapplied_bytes;
    }
    plan.latency = std::min<Micros>(plan.latency, 5 * kMillisecond);
    plan.jitter = std::min(plan.jitter, plan.latency);
  }

  std::size_t members = 1;
  std::int64_t history = 0;  // writes before the cluster starts
  bool calm = false;         // there are no faults, so nothing may fail
  bool restores = false;
  bool disguised = false;  // the restored etcd differs only in one old key
  bool aborts = false;     // the operator aborts cutovers while there are faults
  AttachStep target{};     // is struck most often
  bool auth = false;
  bool bumped = false;  // etcd's hashes differ, as after a restore with --bump-revision
  bool rival = false;   // a second cluster is attached
  bool races = false;   // ...and starts cutovers together with the first
  Micros slowness = 0;  // for a while, of each call to etcd and of each answer
  Micros cutover_after = 0;
  Micros fault_pause = 0;
  attach::Limits limits;
};

}  // namespace coppice::sim
