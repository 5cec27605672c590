#include "common/state/offline_machine.h"

#include <algorithm>
#include <utility>

#include "common/mvcc/meta.h"

namespace coppice::state {
namespace {

constexpr std::uint64_t kOfflineValueBytes = 16U << 20;
constexpr std::size_t kOfflineEventBytes = 1U << 20;
constexpr std::size_t kOfflineBatchEntries = 512;

}  // namespace

StatusOr<std::unique_ptr<OfflineMachine>> OfflineMachine::Open(
    std::unique_ptr<mvcc::KvEngine> engine) {
  mvcc::StoreOptions options;
  options.ring_bytes = kOfflineEventBytes;
  options.values.bytes = kOfflineValueBytes;
  COPPICE_ASSIGN_OR_RETURN(auto store, mvcc::Store::Open(std::move(engine), options));
  store->Quiesce(0, /*blocking=*/true);
  std::unique_ptr<OfflineMachine> opened(new OfflineMachine(std::move(store)));
  COPPICE_RETURN_IF_ERROR(opened->machine_.Load());
  return opened;
}

StatusOr<mvcc::ApplyOutput> OfflineMachine::ApplySome(std::span<const EntryPtr> entries) {
  while (store_->upkeep().TrimValues() || store_->upkeep().CollectGarbage()) {
  }
  entries = entries.first(std::min(entries.size(), kOfflineBatchEntries));
  entries = entries.first(Machine::BatchSize(entries));
  while (true) {
    Machine::Output out;
    const Status applied = machine_.Apply({.entries = entries, .wanted_last = Index(0)}, out);
    if (applied.ok()) {
      machine_.Took(out);
      return std::move(out.store);
    }
    if (applied.code() != StatusCode::kUnavailable) return applied;
    COPPICE_RETURN_IF_ERROR(store_->upkeep().Flush());  // waits for the stall to end
  }
}

}  // namespace coppice::state
