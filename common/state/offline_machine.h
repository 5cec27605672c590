#pragma once

#include <memory>
#include <span>

#include "common/base/entry.h"
#include "common/mvcc/store.h"
#include "common/state/machine.h"

namespace coppice::state {

// OfflineMachine applies entries to a store that serves nobody. It keeps few values in memory.
// Thread: one; calls block.
class OfflineMachine {
 public:
  // Builds the key index. Errors: mvcc::Store::Open's.
  static StatusOr<std::unique_ptr<OfflineMachine>> Open(std::unique_ptr<mvcc::KvEngine> engine);

  // Applies at least the first of `entries`, which continue the store. Until the next call, the
  // engine still has what they have compacted.
  StatusOr<mvcc::ApplyOutput> ApplySome(std::span<const EntryPtr> entries);
  mvcc::AppliedMark mark() const { return AppliedMarkOf(*store_); }
  mvcc::Store& store() { return *store_; }

 private:
  explicit OfflineMachine(std::unique_ptr<mvcc::Store> store) : store_(std::move(store)) {}

  const std::unique_ptr<mvcc::Store> store_;
  Machine machine_{*store_};
};

}  // namespace coppice::state
