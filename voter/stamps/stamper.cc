#include "voter/stamps/stamper.h"

#include "common/mvcc/types/stamp_entry.h"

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
  const Micros raised_by = floor_ - clock->wall;
  const bool clamped = clock->disputed || raised_by > kUnmarkedRaiseMax;
  return raft::Preface{RecordKind::kRegistry, mvcc::BeginStampEntry({floor_, raised_by, clamped}),
                       mvcc::kStampSourceField};
}

}  // namespace coppice::voter
