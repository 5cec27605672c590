#include "voter/stamps/stamper.h"

#include <utility>

#include "common/mvcc/stamps/clock_doubts.h"
#include "common/mvcc_types/stamp_entry.h"

namespace coppice::voter {
namespace {

// Good clocks differ by less, so a smaller correction leaves the time as accurate as any other.
constexpr Micros kUnmarkedRaiseMax = 50 * kMillisecond;

}  // namespace

// Times rise along the log, so the last stamp entry is enough.
void Stamper::Appended(std::span<const EntryPtr> entries) {
  const auto last = std::find_if(entries.rbegin(), entries.rend(),
                                 [](const EntryPtr& entry) { return mvcc::IsStampEntry(*entry); });
  if (last != entries.rend()) Raise(mvcc::TimeOfStampEntry(**last));
}

std::optional<raft::Preface> Stamper::Next(const std::optional<VoterClocks::Median>& clock) {
  if (!clock) return std::nullopt;
  Raise(clock->wall);
  const Micros raised_by = AheadOf(clock);
  const bool clamped = clock->disputed_by != 0 || raised_by > kUnmarkedRaiseMax;
  return raft::Preface{RecordKind::kControl, mvcc::BeginStampEntry({floor_, raised_by, clamped}),
                       mvcc::kStampSourceField};
}

// One clock of two that disagree is no evidence against earlier stamps.
Micros Stamper::AheadOf(const std::optional<VoterClocks::Median>& clock) const {
  return clock ? std::max<Micros>(floor_ - clock->wall - clock->disputed_by, 0) : 0;
}

bool Stamper::TakeContradiction(const std::optional<VoterClocks::Median>& clock) {
  return AheadOf(clock) > mvcc::ClockDoubts::kRaiseMin &&
         std::exchange(contradicted_, floor_) != floor_;
}

}  // namespace coppice::voter
