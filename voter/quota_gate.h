#pragma once

#include <algorithm>
#include <cstdint>

#include "common/base/time.h"
#include "common/mvcc/store.h"

namespace coppice::voter {

// QuotaGate decides whether the leader may propose a write without passing the quota.
//
// Proposals that are not applied yet can make a write wait, but raise no alarm, because they may
// add less than their cost says. A write that does not fit by itself raises NOSPACE, as in etcd,
// and waits until that alarm refuses it. Pure. Thread: the core loop's.
class QuotaGate {
 public:
  enum class Verdict : std::uint8_t { kPropose, kWait, kRaiseAlarm };

  explicit QuotaGate(std::uint64_t quota_bytes) : quota_bytes_(quota_bytes) {}

  // `pending` is the cost of the unapplied proposals. `measure` returns mvcc::QuotaUsedBytes, and
  // is called once per 256 KiB of writes while there is room.
  template <typename Measure>
  Verdict Admit(Time now, const mvcc::CommandCost& cost, const mvcc::CommandCost& pending,
                const Measure& measure) {
    if (cost.growth == 0) return Verdict::kPropose;
    if (cost.growth > credit_) {
      const std::uint64_t room = Less(quota_bytes_, measure());
      credit_ = std::min(Less(room, AtMost(pending)), std::max(cost.growth, kCreditMax));
      if (cost.growth > room && now >= alarm_at_) {
        alarm_at_ = now + kAlarmInterval;
        return Verdict::kRaiseAlarm;
      }
      if (cost.growth > credit_) return Verdict::kWait;
    }
    credit_ = Less(credit_, AtMost(cost));
    return Verdict::kPropose;
  }

 private:
  // Also bounds the error from what the gate does not see, such as another leader's writes.
  static constexpr std::uint64_t kCreditMax = 256U << 10;
  static constexpr Micros kAlarmInterval = 500 * kMillisecond;

  static std::uint64_t Less(std::uint64_t a, std::uint64_t b) { return a - std::min(a, b); }
  // `bytes` covers the values that ignore_value writes again.
  static std::uint64_t AtMost(const mvcc::CommandCost& cost) { return cost.growth + cost.bytes; }

  const std::uint64_t quota_bytes_;
  std::uint64_t credit_ = 0;  // may be admitted without measuring
  Time alarm_at_ = 0;
};

}  // namespace coppice::voter
