#include "common/mvcc/stamps/clock_doubts.h"

#include <algorithm>
#include <cstdint>

#include "common/base/coding.h"

namespace coppice::mvcc {

bool ClockDoubts::Add(const StampTime& stamp) {
  return stamp.raised_by > kRaiseMin && Insert({stamp.clock(), stamp.time});
}

void ClockDoubts::Add(const ClockDoubts& other) {
  for (const Period& period : other.periods_) Insert(period);
}

bool ClockDoubts::Insert(Period period) {
  const auto first = std::ranges::lower_bound(periods_, period.after, {}, &Period::through);
  const auto end = std::ranges::upper_bound(periods_, period.through, {}, &Period::after);
  if (first != end) {
    if (first->after <= period.after && period.through <= first->through) return false;
    period = {std::min(period.after, first->after), std::max(period.through, (end - 1)->through)};
  }
  periods_.insert(periods_.erase(first, end), period);
  if (periods_.size() <= kPeriodsMax) return true;
  const auto gap = [this](std::size_t i) { return periods_[i + 1].after - periods_[i].through; };
  std::size_t closest = 0;
  for (std::size_t i = 1; i < kPeriodsMax; ++i) closest = gap(i) < gap(closest) ? i : closest;
  return Insert({periods_[closest].after, periods_[closest + 1].through});
}

Micros ClockDoubts::EndOf(Micros time) const {
  const auto found = std::ranges::lower_bound(periods_, time, {}, &Period::through);
  return found != periods_.end() && found->after < time ? found->through : 0;
}

std::string ClockDoubts::Encode() const {
  std::string bytes;
  for (const Period& period : periods_) {
    PutVarint(bytes, static_cast<std::uint64_t>(period.after));
    PutVarint(bytes, static_cast<std::uint64_t>(period.through));
  }
  return bytes;
}

bool ClockDoubts::Decode(std::string_view bytes) {
  for (WireReader reader(bytes); !reader.done();) {
    std::uint64_t after = 0;
    std::uint64_t through = 0;
    if (!reader.Varint(after) || !reader.Varint(through)) return false;
    if (after >= through || through > kStampTimeMax) return false;
    Insert({static_cast<Micros>(after), static_cast<Micros>(through)});
  }
  return true;
}

}  // namespace coppice::mvcc
