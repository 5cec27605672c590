#include "common/mvcc/deletes/delete_table.h"

#include <algorithm>
#include <string>
#include <utility>

#include "common/base/coding.h"
#include "common/base/mutant.h"

namespace coppice::mvcc {
namespace {

constexpr std::string_view kDeletesPrefix = "deletes/";
constexpr std::string_view kDeletesMarkKey = "deletes/mark";
constexpr std::string_view kDeletesSweptKey = "deletes/swept";
constexpr std::string_view kDeletesRunPrefix = "deletes/run/";  // + run u8, row u32
constexpr std::size_t kBoundariesPerRow = 128;

std::string RunRowKey(std::size_t run, std::size_t row) {
  std::string key(kDeletesRunPrefix);
  key.push_back(static_cast<char>(run));
  PutBe32(key, static_cast<std::uint32_t>(row));
  return key;
}

KvEngine::Write RowOfNumbers(std::string_view key, const std::vector<std::int64_t>& numbers) {
  std::string value;
  for (const std::int64_t number : numbers) PutLe(value, number);
  return {KvEngine::Family::kMeta, std::string(key), std::move(value)};
}

std::size_t RowsOfRun(const KeyRevisions& run) {
  return (run.size() + kBoundariesPerRow - 1) / kBoundariesPerRow;
}

}  // namespace

KvEngine::Write DeleteMark::Row(Revision compact_revision, Revision revision) const {
  return RowOfNumbers(kDeletesMarkKey,
                      {compact_revision, revision, static_cast<std::int64_t>(tombstones), floor});
}

Revision DeleteTable::Newest(const KeyRange& range) const {
  const ReaderLock lock(mutex_);
  Revision newest = 0;
  for (const KeyRevisions& run : runs_) newest = std::max(newest, run.Highest(range));
  return newest;
}

std::size_t DeleteTable::bytes() const {
  const ReaderLock lock(mutex_);
  std::size_t bytes = 0;
  for (const KeyRevisions& run : runs_) bytes += run.bytes();
  return bytes;
}

Status DeleteTable::Load(const KvEngine& engine) {
  std::vector<KeyRevisions> runs;
  const auto read = [&](std::string_view key, std::string_view value) {
    WireReader in(value);
    if (key == kDeletesSweptKey) return in.Fixed(through_) && in.Fixed(released_);
    if (key == kDeletesMarkKey) {
      return in.Fixed(marked_compaction_) && in.Fixed(marked_revision_) &&
             in.Fixed(marked_.tombstones) && in.Fixed(marked_.floor);
    }
    if (key == RunRowKey(runs.size(), 0)) {
      runs.emplace_back();
      stored_rows_.push_back(0);
    }
    return !runs.empty() && key == RunRowKey(runs.size() - 1, stored_rows_.back()++) &&
           runs.back().AppendEncoded(value);
  };
  bool good = true;
  COPPICE_RETURN_IF_ERROR(
      engine.Scan(KvEngine::Family::kMeta, kDeletesPrefix, "", [&](auto key, auto value) {
        if (!key.starts_with(kDeletesPrefix)) return false;
        good = read(key, value);
        return good;
      }));
  if (!good) return MakeStatus(StatusCode::kDataLoss, "store: bad delete table");
  unchanged_runs_ = runs.size();
  const MutexLock lock(mutex_);
  runs_ = std::move(runs);
  return OkStatus();
}

void DeleteTable::CountLoaded(Revision tombstone) {
  if (tombstone < through_) return;
  loaded_.fetch_add(1, std::memory_order_relaxed);
  if (tombstone <= marked_revision_) loaded_through_mark_.fetch_add(1, std::memory_order_relaxed);
}

// A restore, or a release without the table, may have erased tombstones from `through_` on. Such a
// compaction has no mark. If only the sweep was theirs, tombstones that the mark counts are
// missing.
DeleteMark DeleteTable::FinishLoad(Revision compact_revision) const {
  const bool none_erased = marked_compaction_ == compact_revision &&
                           marked_.tombstones == released_ + loaded_through_mark_;
  const bool complete =
      compact_revision <= through_ || none_erased || COPPICE_MUTANT(kSkipDeleteFloor);
  return {complete ? marked_.floor : std::max(marked_.floor, compact_revision),
          released_ + loaded_};
}

void DeleteTable::Add(std::string_view key, Revision tombstone) {
  if (tombstone < through_) return;  // a crash has brought it back
  const MutexLock lock(mutex_);
  if (!std::exchange(appending_, true)) runs_.emplace_back();
  runs_.back().Add(key, tombstone);
}

void DeleteTable::MergeRuns(bool all) {
  appending_ = false;
  for (;;) {
    KeyRevisions merged;
    {
      const ReaderLock lock(mutex_);
      if (runs_.size() < 2) return;
      const KeyRevisions& before = runs_[runs_.size() - 2];
      if (!all && before.bytes() > 2 * runs_.back().bytes()) return;
      merged = KeyRevisions::Merge(before, runs_.back());
    }
    const MutexLock lock(mutex_);
    runs_.pop_back();
    runs_.back() = std::move(merged);
    unchanged_runs_ = std::min(unchanged_runs_, runs_.size() - 1);
  }
}

void DeleteTable::Trim(const Inner& index) {
  if (bytes() <= bytes_max_) return;
  MergeRuns(/*all=*/true);
  Iterator live = Iterator::Live(index);
  live.Seek("");
  const auto has_key = [&live](std::string_view begin, std::string_view end) {
    if (live.valid() && live.key() < begin) live.Next();  // often enough
    if (live.valid() && live.key() < begin) live.Seek(begin);
    return live.valid() && live.key() < end;
  };
  KeyRevisions coarse;
  {
    const ReaderLock lock(mutex_);
    coarse = runs_.front().Coarsened(bytes_max_ / 2, has_key);
  }
  const MutexLock lock(mutex_);
  runs_.front() = std::move(coarse);
  unchanged_runs_ = 0;
}

void DeleteTable::EndSweep(Revision compact_revision) {
  if (compact_revision <= through_) return;
  MergeRuns(/*all=*/false);
  through_ = compact_revision;
  unstored_ = true;
}

std::vector<KvEngine::Write> DeleteTable::UnstoredRows() const {
  constexpr auto kMeta = KvEngine::Family::kMeta;
  std::vector<KvEngine::Write> rows;
  const ReaderLock lock(mutex_);
  for (std::size_t run = unchanged_runs_; run < std::max(runs_.size(), stored_rows_.size());
       ++run) {
    std::size_t row = 0;
    for (; run < runs_.size() && row < RowsOfRun(runs_[run]); ++row) {
      rows.push_back({kMeta, RunRowKey(run, row),
                      runs_[run].Encode(row * kBoundariesPerRow, kBoundariesPerRow)});
    }
    for (; run < stored_rows_.size() && row < stored_rows_[run]; ++row) {
      rows.push_back({kMeta, RunRowKey(run, row), "", true});
    }
  }
  rows.push_back(RowOfNumbers(kDeletesSweptKey, {through_, static_cast<std::int64_t>(released_)}));
  return rows;
}

void DeleteTable::Stored() {
  const ReaderLock lock(mutex_);
  stored_rows_.clear();
  for (const KeyRevisions& run : runs_) stored_rows_.push_back(RowsOfRun(run));
  unchanged_runs_ = runs_.size();
  unstored_ = false;
}

}  // namespace coppice::mvcc
