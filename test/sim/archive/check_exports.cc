#include "test/sim/archive/check_exports.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "common/mvcc/memory_engine.h"
#include "common/mvcc_types/stamp_entry.h"
#include "test/sim/clock.h"

namespace coppice::sim {
namespace {

constexpr int kExportsPerKind = 3;
// A learner measures the age of its last round with a clock that drifts.
constexpr Micros kConfirmationError = 100 * kMillisecond;

template <typename... Args>
Status WrongExport(fmt::format_string<Args...> format, Args&&... args) {
  return MakeStatus(StatusCode::kInternal, fmt::format(format, std::forward<Args>(args)...));
}

// Has all that a backup has.
std::string BackupStateOf(mvcc::Store& store) {
  mvcc::HistoryHash hash;
  store.HashKv({}, nullptr, hash);
  std::string state = fmt::format("{} {} {}", hash.revision, hash.compact_revision, hash.hash);
  const auto add = [&state](auto key, auto value) { state.append(key).append(value); };
  for (const char* const prefix : {"mvcc/lease/", "auth/"}) {
    COPPICE_CHECK(store.ScanMeta(prefix, add).ok());
  }
  return state;
}

// An export has no later write than its time, and lacks none that was committed before.
Status CheckCut(const CommittedLog& log, Index last, Micros time) {
  Micros stamped = 0;
  for (std::size_t i = 0; i < log.entries().size(); ++i) {
    const Entry& entry = *log.entries()[i];
    stamped = std::max(stamped, mvcc::TimeOfStampEntry(entry));
    const bool in_time =
        stamped <= time && MachineClock::WallAt(log.committed_at()[i]) + kConfirmationError < time;
    if (entry.index() <= last ? stamped > time : in_time && mvcc::IsStampEntry(entry)) {
      return WrongExport("the export at {} ends with entry {}, but entry {} has the time {}", time,
                         last.value(), entry.index().value(), stamped);
    }
  }
  return OkStatus();
}

Status CompareWithLog(const CommittedLog& log, const std::multimap<Index, std::string>& exports) {
  COPPICE_ASSIGN_OR_RETURN(const auto machine,
                           state::OfflineMachine::Open(std::make_unique<mvcc::MemoryEngine>()));
  const std::span<const EntryPtr> entries = log.entries();
  for (const auto& [last, state] : exports) {
    if (last.value() > entries.size())
      return WrongExport("entry {} is not committed", last.value());
    while (machine->mark().applied < last) {
      const auto left = entries.first(last.value()).subspan(machine->mark().applied.value());
      COPPICE_RETURN_IF_ERROR(machine->ApplySome(left).status());
    }
    if (BackupStateOf(machine->store()) != state) {
      return WrongExport("the export at entry {} differs from the log's state", last.value());
    }
  }
  return OkStatus();
}

std::vector<archive::Goal> RandomGoals(const CommittedLog& log, Revision newest, Rng& rng) {
  std::vector<archive::Goal> goals = {{}, {.revision = newest + 1}};
  for (int i = 0; i < kExportsPerKind; ++i) {
    const Time time = rng.Between(log.committed_at().front(), log.committed_at().back() + kSecond);
    goals.push_back({.time = MachineClock::WallAt(time)});
    goals.push_back({.revision = rng.Between(1, newest)});
  }
  return goals;
}

}  // namespace

Status CheckExports(SimArchive& archive, const CommittedLog& log, Coverage& coverage) {
  const std::vector<archive::History> histories = archive.Histories();
  if (histories.empty()) return OkStatus();
  if (histories.size() > 1) return WrongExport("one cluster has {} histories", histories.size());
  const archive::History& history = histories.front();
  COPPICE_RETURN_IF_ERROR(archive.Verify(history));
  Revision newest = 1;
  for (const archive::Chain& chain : history.chains) newest = std::max(newest, chain.end.revision);
  coverage.Add("archives-with-gaps", history.chains.size() > 2 ? 1 : 0);
  std::multimap<Index, std::string> exports;
  for (const archive::Goal& goal : RandomGoals(log, newest, archive.rng())) {
    const StatusOr<archive::Restoration> restored = archive.Export(history, goal);
    if (absl::IsFailedPrecondition(restored.status())) continue;  // there are no stamps
    COPPICE_RETURN_IF_ERROR(restored.status());
    if (restored->replay == nullptr) {
      if (goal.time == 0 && goal.revision == 0) return WrongExport("its end cannot be restored");
      continue;
    }
    const mvcc::AppliedMark mark = restored->replay->mark();
    if (goal.revision != 0 && mark.revision != goal.revision) {
      return WrongExport("the export at revision {} has {}", goal.revision, mark.revision);
    }
    if (goal.time != 0) COPPICE_RETURN_IF_ERROR(CheckCut(log, mark.applied, goal.time));
    exports.emplace(mark.applied, BackupStateOf(restored->replay->store()));
  }
  return CompareWithLog(log, exports);
}

}  // namespace coppice::sim
