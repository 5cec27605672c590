#include "common/mvcc/rocksdb/garbage_collector.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/mvcc/rocksdb/rocksdb_merger.h"

namespace coppice::mvcc {
namespace {

// A rewrite then copies 2.3 bytes for each that it frees, and garbage adds up to 43% to the store.
constexpr double kGarbageShare = 0.3;
// Level 0 is compacted early only to free this share of what that compaction reads.
constexpr double kDrainGainMin = 0.125;
constexpr std::uint64_t kTurnBytes = 512U << 20;  // as much as a compaction of level 0
constexpr int kTurnCompactions = 64;
constexpr std::uint64_t kSurveyBytesPerSecond = 64U << 20;
constexpr std::chrono::seconds kFailurePause{5};

std::uint64_t NewestErasure(const TableLayout& layout) {
  std::uint64_t sequence = 0;
  for (const TableLayout::Table& table : layout.tables()) {
    if (table.erasures > 0) sequence = std::max(sequence, table.sequence);
  }
  return sequence;
}

}  // namespace

GarbageCollector::GarbageCollector(const Environment& environment, std::uint64_t large_bytes)
    : env_(environment), catalog_(env_.db, env_.rev, large_bytes) {}

GarbageCollector::~GarbageCollector() {
  std::unique_lock lock(mutex_);
  if (env_.db.GetEnv()->UnSchedule(this, rocksdb::Env::LOW) > 0) return;
  ended_.wait(lock, [this] { return !scheduled_; });
}

void GarbageCollector::Poll() {
  const Version version = CurrentVersion();
  const std::lock_guard lock(mutex_);
  if (scheduled_ || done_ == version) return;
  // The hang detector takes any work on RocksDB's threads for progress, so futile turns would hide
  // a merge that hangs.
  if (!env_.merging.try_lock()) return;
  env_.merging.unlock();
  Schedule();
}

GarbageCollector::Version GarbageCollector::CurrentVersion() const {
  using Properties = rocksdb::DB::Properties;
  Version version;
  env_.db.GetIntProperty(&env_.rev, Properties::kCurrentSuperVersionNumber, &version.first);
  env_.db.GetIntProperty(Properties::kOldestSnapshotSequence, &version.second);
  return version;
}

void GarbageCollector::Schedule() {
  if (env_.stop) return;
  scheduled_ = true;
  env_.db.GetEnv()->Schedule([](void* self) { static_cast<GarbageCollector*>(self)->Run(); }, this,
                             rocksdb::Env::LOW, this);
}

void GarbageCollector::Run() {
  const Version version = CurrentVersion();
  const Outcome outcome = TakeTurn();
  const std::lock_guard lock(mutex_);
  scheduled_ = false;
  if (outcome == Outcome::kDone) done_ = version;
  if (outcome == Outcome::kMore) Schedule();
  ended_.notify_all();
}

GarbageCollector::Outcome GarbageCollector::TakeTurn() {
  const std::unique_lock lock(env_.merging, std::try_to_lock);
  if (!lock || Clock::now() < retry_at_) return Outcome::kPostponed;
  std::uint64_t bytes = 0;
  for (int i = 0; i < kTurnCompactions && bytes < kTurnBytes; ++i) {
    const bool may_survey = due_.empty() && Clock::now() >= survey_at_;
    const std::optional<TableLayout> layout = catalog_.Load();
    if (!layout) return Outcome::kPostponed;
    if (i == 0 && may_survey) Survey(*layout);
    const std::optional<Compaction> next = NextCompaction(*layout);
    if (!next && i == 0) return may_survey ? Outcome::kDone : Outcome::kPostponed;
    if (!next) break;
    if (!Compact(*next)) {
      due_.clear();
      surveyed_ = 0;
      // The compaction that holds the files changes the version when it ends.
      return next->busy ? Outcome::kDone : Outcome::kPostponed;
    }
    bytes += next->bytes;
  }
  // Files have shrunk, and flushes could not merge meanwhile. The next flush reports any error.
  MergeSmallTables(env_.db, env_.rev, env_.space, /*all_levels=*/false, env_.stop)
      .PermitUncheckedError();
  return Outcome::kMore;
}

std::optional<TableLayout::Compaction> GarbageCollector::NextCompaction(const TableLayout& layout) {
  if (std::exchange(drain_first_, false)) return layout.DrainLevel0();
  for (const Compaction& compaction : layout.Upkeep()) {
    if (env_.space.Spares(compaction.bytes)) return compaction;
  }
  std::optional<Compaction> rewrite;
  for (; !rewrite && !due_.empty(); due_.pop_back()) rewrite = layout.Rewrite(due_.back());
  return rewrite;
}

void GarbageCollector::Survey(const TableLayout& layout) {
  if (NewestErasure(layout) <= surveyed_) return;
  std::vector<std::pair<double, std::string>> sparse;
  double garbage_bytes = 0;
  std::uint64_t read_bytes = 0;
  bool complete = true;
  for (const TableLayout::Table& table : layout.tables()) {
    complete &= !table.pinned;
    if (env_.stop || table.pinned || !layout.MayHaveGarbage(table)) continue;
    const TableCatalog::Estimate estimate = catalog_.EstimateGarbage(table.name);
    read_bytes += estimate.read_bytes;
    if (estimate.erased_share < kGarbageShare) continue;
    sparse.emplace_back(estimate.erased_share, table.name);
    garbage_bytes += estimate.erased_share * static_cast<double>(table.bytes);
  }
  survey_at_ = Clock::now() + std::chrono::seconds(read_bytes / kSurveyBytesPerSecond);
  const std::optional<Compaction> drain = sparse.empty() ? std::nullopt : layout.DrainLevel0();
  if (drain && garbage_bytes < kDrainGainMin * static_cast<double>(drain->bytes)) return;
  if (complete) surveyed_ = NewestErasure(layout);
  drain_first_ = drain.has_value();
  std::sort(sparse.begin(), sparse.end());
  for (auto& file : sparse) due_.push_back(std::move(file.second));
}

bool GarbageCollector::Compact(const Compaction& compaction) {
  if (env_.stop || compaction.busy) return false;
  // Either kind of refusal for lack of space makes SpaceKeeper take over.
  const rocksdb::Status status =
      env_.space.Spares(compaction.bytes)
          ? env_.space.CompactFiles(env_.db, env_.rev, compaction.inputs, compaction.output_level)
          : rocksdb::Status(env_.space.Abandon());
  if (status.ok() || TakenByAnother(status) || env_.stop) return status.ok();
  if (!LacksRoom(status)) {
    COPPICE_LOG(kError, "cannot reclaim the store's unused space: {}", status.ToString());
  }
  retry_at_ = Clock::now() + kFailurePause;
  return false;
}

}  // namespace coppice::mvcc
