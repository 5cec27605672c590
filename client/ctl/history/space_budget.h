#pragma once

// How much a recovery may write without raising the NOSPACE alarm. Pure. Sizes are in bytes.

#include <cstdint>
#include <deque>
#include <optional>
#include <span>

#include "client/ctl/history/plan.h"
#include "common/base/time.h"

namespace coppice::ctl {

enum class SpaceKind : std::uint8_t { kEtcdQuota, kCoppiceQuota, kCoppiceMemory };

// What one member reports about one of its limits.
struct SpaceReading {
  SpaceKind kind = SpaceKind::kEtcdQuota;
  std::int64_t limit = 0;
  std::int64_t size = 0;    // what the server compares with the limit
  std::int64_t in_use = 0;  // `size` without etcd's free pages
  Revision applied = 0;     // the member had applied this before it measured
  // How long `size` may omit an applied write. Empty: until `size` or `in_use` next changes, which
  // proves that etcd has committed its batch, whatever its --backend-batch-interval.
  std::optional<Micros> lag{};
};

// The size of the largest bbolt leaf that the pending repairs can form. A leaf of up to four rows
// is never split, and each commit copies the last leaf to new pages.
std::int64_t LargestLeafBytes(std::span<const KeyRepair> repairs);

// SpaceBudget tracks one limit of one member. Reported sizes lag behind the writes, so each write
// counts with an upper bound of its growth until a reading is known to include it.
class SpaceBudget {
 public:
  explicit SpaceBudget(std::int64_t leaf_bytes) : leaf_bytes_(leaf_bytes) {}

  // Call it before the other methods.
  void Observe(Time now, const SpaceReading& reading);
  const SpaceReading& reading() const { return reading_; }

  // An upper bound on the growth from writing the pending repairs in one transaction.
  std::int64_t Cost(std::span<const KeyRepair> batch) const;
  // Records a write at or before `revision`.
  void Charge(std::int64_t cost, Revision revision);

  // What may be written if the last reading includes all writes. It leaves a reserve for others.
  std::int64_t Headroom() const;
  std::int64_t unreported() const { return unreported_; }
  bool Fits(std::span<const KeyRepair> batch) const {
    return unreported_ + Cost(batch) <= Headroom();
  }

 private:
  struct Write {
    std::int64_t cost = 0;
    Revision revision = 0;
    Time applied_at = kNever;  // of the first reading with that revision
  };

  std::int64_t leaf_bytes_;
  SpaceReading reading_;
  std::deque<Write> writes_;
  std::int64_t unreported_ = 0;  // the sum of their costs
};

}  // namespace coppice::ctl
