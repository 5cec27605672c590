#include "common/node/store_metrics.h"

#include <algorithm>
#include <functional>
#include <utility>

#include "common/mvcc/engine_figures.h"
#include "common/mvcc/leases.h"
#include "common/mvcc/quota.h"
#include "common/node/condition_views.h"

namespace coppice::node {
namespace {

constexpr Micros kStoreSampleInterval = kSecond;

std::function<double()> ReaderOf(const std::atomic<std::uint64_t>& sample) {
  return [&sample] { return static_cast<double>(sample.load()); };
}

// `read` takes a view and returns a number.
template <typename Read>
std::function<double()> ViewReader(const mvcc::Store& store, Read read) {
  return [&store, read] {
    double value = 0;
    store.Visit([&](const mvcc::ReadView& view) { value = static_cast<double>(read(view)); });
    return value;
  };
}

}  // namespace

StoreMetrics::StoreMetrics(process::Host& host, ReplicaCore& core, const CatchUp& catch_up,
                           metrics::Registry& registry)
    : core_(core),
      store_(core.store()),
      catch_up_(catch_up),
      syncs_(registry.AddHistogram("etcd_disk_backend_commit_duration_seconds",
                                   "Duration of the syncs that commit the store's files to disk")),
      worker_(host.MakeWorker(core.turns().loop(), "metrics", process::Host::Urgency::kAllWait)) {
  SampleEngine();
  AddViewMetrics(registry);
  AddSampledMetrics(registry);
  AddConditionMetrics(registry);
}

void StoreMetrics::AddViewMetrics(metrics::Registry& registry) {
  using View = const mvcc::ReadView&;
  const auto add = [&](const char* name, const char* help, auto read) {
    registry.AddGauge(name, help, {}, ViewReader(store_, read));
  };
  add("etcd_debugging_mvcc_current_revision", "Current revision",
      [](View view) { return view.revision; });
  add("etcd_debugging_mvcc_compact_revision", "Revision of the last compaction",
      [](View view) { return view.compact_revision; });
  add("coppice_revisions_held", "Revisions that can be read",
      [](View view) { return view.revision - std::max<Revision>(view.compact_revision, 1) + 1; });
  add("coppice_compaction_pending_revisions", "Compacted revisions whose rows are not all erased",
      [this](View view) { return std::max<Revision>(view.compact_revision - erased_through_, 0); });
  add("coppice_leases", "Leases that exist", [](View view) { return mvcc::LeaseCount(view); });
  registry.AddGauge("etcd_debugging_mvcc_keys_total", "Keys that exist", {},
                    [this] { return static_cast<double>(store_.KeyCount()); });
  const auto used = [this] {
    return static_cast<double>(mvcc::QuotaUsedBytes(store_, disk_bytes_.load()));
  };
  registry.AddGauge("coppice_quota_used_bytes", "Size that counts towards the quota", {}, used);
  registry.AddGauge("etcd_mvcc_db_total_size_in_bytes", "Size that counts towards the quota", {},
                    used);
  registry.AddGauge("etcd_mvcc_db_total_size_in_use_in_bytes",
                    "Equal to the total size, because RocksDB reclaims space by itself", {}, used);
}

void StoreMetrics::AddSampledMetrics(metrics::Registry& registry) {
  const auto gauge = [&registry](const char* name, const char* help, const Sample& sample) {
    registry.AddGauge(name, help, {}, ReaderOf(sample));
  };
  const auto counter = [&registry](const char* name, const char* help, const Sample& sample) {
    registry.AddCounterFunction(name, help, {}, ReaderOf(sample));
  };
  gauge("coppice_store_disk_bytes", "Size of the store on disk", disk_bytes_);
  counter("etcd_debugging_mvcc_db_compaction_keys_total", "Key versions erased by compactions",
          rows_erased_);
  gauge("coppice_rocksdb_sst_files", "SST files of the store", table_files_);
  gauge("coppice_rocksdb_memtable_bytes", "Size of RocksDB's memtables", memtable_bytes_);
  gauge("coppice_rocksdb_block_cache_bytes", "Size of RocksDB's block cache", block_cache_bytes_);
  gauge("coppice_rocksdb_pending_compaction_bytes", "Bytes that RocksDB has yet to compact",
        pending_compaction_bytes_);
  gauge("coppice_rocksdb_write_stalled", "1 while RocksDB refuses writes", stalled_);
  counter("coppice_rocksdb_flushed_bytes_total", "Bytes written by flushes", flushed_bytes_);
  counter("coppice_rocksdb_compacted_bytes_total", "Bytes written by RocksDB's compactions",
          compacted_bytes_);
  gauge("coppice_snapshot_fetching", "1 while this node fetches a snapshot", fetching_);
  counter("coppice_snapshots_installed_total", "Snapshots fetched and installed", installed_);
  counter("coppice_snapshot_fetch_failures_total",
          "Snapshot transfers that lost their source or filled the disk", interrupted_);
}

void StoreMetrics::AddConditionMetrics(metrics::Registry& registry) {
  const FactsBoard& board = core_.board();
  for (const auto& [type, label] : {std::pair(mvcc::AlarmType::kNoSpace, R"(type="NOSPACE")"),
                                    std::pair(mvcc::AlarmType::kCorrupt, R"(type="CORRUPT")")}) {
    registry.AddGauge("coppice_alarm", "1 while any member has raised this alarm", label,
                      [&board, bit = api::BitOf(type)] {
                        return (AlarmBitsOf(*board.Latest()) & bit) != 0 ? 1.0 : 0.0;
                      });
  }
  registry.AddGauge("coppice_ready", "1 if this node has a leader and serves clients", {},
                    [&board] {
                      const api::HealthStatus health = HealthStatusOf(*board.Latest());
                      return health.not_serving.empty() && health.no_quorum.empty() ? 1.0 : 0.0;
                    });
}

void StoreMetrics::Tick() {
  timer_.At(core_.turns().loop().now() + kStoreSampleInterval, [this] { Tick(); });
  erased_through_ = std::max<Revision>(store_.upkeep().ErasedThrough(), 0);
  const StateFetcher::Counts& counts = catch_up_.fetcher().counts();
  fetching_ = catch_up_.busy() ? 1 : 0;
  installed_ = static_cast<std::uint64_t>(catch_up_.moved());
  interrupted_ = static_cast<std::uint64_t>(counts.sources_lost) +
                 static_cast<std::uint64_t>(counts.disks_full);
  if (std::exchange(sampling_, true)) return;
  worker_->Run([this] { SampleEngine(); }, [this] { sampling_ = false; });
}

// The counters add up here, so they keep their values when a snapshot replaces the engine.
void StoreMetrics::SampleEngine() {
  const std::shared_ptr<mvcc::KvEngine> engine = store_.engine();
  disk_bytes_ = engine->DiskBytes();
  auto* const measured = dynamic_cast<mvcc::MeasuredEngine*>(engine.get());
  if (measured == nullptr) return;
  const mvcc::EngineFigures figures = measured->TakeFigures();
  table_files_ = figures.table_files;
  memtable_bytes_ = figures.memtable_bytes;
  block_cache_bytes_ = figures.block_cache_bytes;
  pending_compaction_bytes_ = figures.pending_compaction_bytes;
  stalled_ = figures.stalled ? 1 : 0;
  rows_erased_ += figures.activity.rows_erased;
  flushed_bytes_ += figures.activity.flushed_bytes;
  compacted_bytes_ += figures.activity.compacted_bytes;
  for (const Micros duration : figures.activity.syncs) syncs_.Record(duration);
}

}  // namespace coppice::node
