#include "learner/kept_store_monitor.h"

#include <fmt/format.h>

#include <utility>

#include "common/base/log.h"
#include "common/base/memory_plan.h"
#include "common/node/status_page.h"
#include "learner/switch_plan.h"

namespace coppice::learner {
namespace {

// Longer than a round of the lookout in which some addresses do not answer.
constexpr Micros kSwitchWantedFor = 10 * kSecond;

}  // namespace

KeptStoreMonitor::KeptStoreMonitor(const KeptStores& stores, node::StoreTier& tier, bool may_delete,
                                   std::function<bool()> release_space)
    : stores_(stores),
      tier_(tier),
      loop_(tier.runtime().core()),
      may_delete_(may_delete),
      release_space_(std::move(release_space)),
      published_{stores.List(), ""} {
  tier.metrics().AddGauge(
      "coppice_kept_stores",
      "Corrupt stores, and those of earlier clusters, in this learner's data directory", {},
      [this] { return static_cast<double>(published().paths.size()); });
  tier.status_page().SetKeptStores([this] { return published().paths; });
  tier.SetReadinessCheck([this] { return published().shortage; });
}

bool KeptStoreMonitor::HasKeys() const {
  const mvcc::Store& store = tier_.core().store();
  return store.KeyCount() > 0 || store.HistoryBytes() > 0;
}

bool KeptStoreMonitor::RequestSwitch(std::string_view refusal) {
  if (deleting_) return false;  // the free space is not known yet
  const SwitchInput input{.has_keys = HasKeys(),
                          .store_bytes = tier_.core().store().DiskBytes(),
                          .free_bytes = FreeBytes(),
                          .has_kept_stores = !published().paths.empty(),
                          .may_delete = may_delete_};
  const SwitchPlan plan = PlanSwitch(input);
  if (input.has_keys && plan != SwitchPlan::kKeep && release_space_()) return false;
  gives_up_store_ = plan == SwitchPlan::kDiscard && input.has_keys;
  if (gives_up_store_) {
    COPPICE_LOG(kWarn, "--delete-kept-stores-when-full: deleting the current store");
  }
  if (plan == SwitchPlan::kKeep || plan == SwitchPlan::kDiscard) return true;
  if (plan == SwitchPlan::kDeleteOldest) DeleteOldest();
  switch_wanted_until_ = loop_.now() + kSwitchWantedFor;
  SetShortage(fmt::format("{} without {} free", refusal, FormatMiB(input.needed_bytes())));
  Schedule();
  return false;
}

// An error is no reason to delete anything.
std::uint64_t KeptStoreMonitor::FreeBytes() const {
  return stores_.FreeBytes().value_or(UINT64_MAX);
}

void KeptStoreMonitor::Schedule() {
  const Published now = published();
  if (timer_.pending() || (now.paths.empty() && now.shortage.empty())) return;
  timer_.At(loop_.now() + kSecond, [this] {
    CheckSpace();
    worker().Run([this] { ListStores(); }, [this] { Schedule(); });
  });
}

void KeptStoreMonitor::CheckSpace() {
  const int disks_full = tier_.catch_up().fetcher().counts().disks_full;
  const bool fetch_failed = std::exchange(disks_full_, disks_full) != disks_full;
  snapshot_stuck_ = (snapshot_stuck_ || fetch_failed) && tier_.catch_up().needed();
  // The applier notices free space only at its next attempt.
  const bool apply_stuck = tier_.core().applier().out_of_space() && FreeBytes() < kSpareDiskBytes;
  if (may_delete_ && (fetch_failed || apply_stuck) && !release_space_()) DeleteOldest();
  if (loop_.now() < switch_wanted_until_) return;
  const bool full = (snapshot_stuck_ || apply_stuck) && !published().paths.empty();
  SetShortage(full ? "the disk is full" : "");
}

void KeptStoreMonitor::DeleteOldest() {
  const std::vector<std::string> paths = published().paths;
  if (paths.empty() || std::exchange(deleting_, true)) return;
  worker().Run(
      [this, path = paths.front()] {
        const Status deleted = stores_.Delete(path);
        if (deleted.ok()) {
          COPPICE_LOG(kWarn, "--delete-kept-stores-when-full: deleted {}", path);
        } else if (deleted != last_deletion_) {
          COPPICE_LOG(kError, "cannot delete a kept store: {}", MessageOf(deleted));
        }
        last_deletion_ = deleted;
        ListStores();
      },
      [this] {
        deleting_ = false;
        disks_full_ = tier_.catch_up().fetcher().counts().disks_full;
      });
}

void KeptStoreMonitor::ListStores() {
  std::vector<std::string> paths = stores_.List();
  const std::lock_guard lock(mutex_);
  published_.paths = std::move(paths);
}

void KeptStoreMonitor::SetShortage(const std::string& cause) {
  const Published before = published();
  std::string shortage = cause;
  if (!cause.empty()) {
    shortage += ": add disk space, or ";
    shortage += before.paths.empty()
                    ? "back up this learner and restart it with --delete-kept-stores-when-full"
                    : "move or delete a kept store, such as " + before.paths.front();
    if (shortage != before.shortage && !may_delete_) COPPICE_LOG(kError, "{}", shortage);
  }
  const std::lock_guard lock(mutex_);
  published_.shortage = std::move(shortage);
}

KeptStoreMonitor::Published KeptStoreMonitor::published() const {
  const std::lock_guard lock(mutex_);
  return published_;
}

process::Host::Worker& KeptStoreMonitor::worker() {
  if (worker_ == nullptr) {
    worker_ = tier_.runtime().host().MakeWorker(loop_, "kept", process::Host::Urgency::kOneWaits);
  }
  return *worker_;
}

}  // namespace coppice::learner
