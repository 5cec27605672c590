#pragma once

#include <atomic>
#include <memory>
#include <utility>
#include <vector>

#include "common/mvcc/discarded.h"
#include "common/mvcc/generation.h"
#include "common/mvcc/mutex.h"
#include "common/mvcc/reader.h"
#include "common/mvcc/store.h"
#include "common/mvcc/values.h"
#include "common/mvcc/views.h"

namespace coppice::mvcc {

// StoreState holds a store's current generation and publishes views of it. It is the state that
// applying, reading, Snapshots and Upkeep share.
//
// Ownership: the writer (store.h) owns the generation's trees, applied state, sweep and clock hand,
// and only it may call the non-const methods. Other threads use the const methods, which read
// published views or parts with their own synchronization.
class StoreState {
 public:
  StoreState(std::unique_ptr<GenerationImpl> first, const StoreOptions& options);

  // --- The writer.
  GenerationImpl& current() { return *generation_; }
  const MemoryUse& memory() { return memory_; }  // of the newest view
  // Follows a change of the memory limit, and returns options().Current().
  const StoreOptions& Sized() {
    if (options_.memory.current_limit() != sized_.memory.flags.limit) Resize();
    return sized_;
  }
  // Makes `generation` the current one and publishes it.
  void Use(std::shared_ptr<GenerationImpl> generation);
  // `garbage`: what the trees' last Commit replaced.
  void Publish(Garbage garbage);
  void PublishAlarms();
  void set_out_of_memory(bool value) { out_of_memory_.store(value, std::memory_order_relaxed); }
  Discarded& discarded() { return discarded_; }

  // --- Any thread.
  const StoreOptions& options() const { return options_; }  // with the sizes of the start
  const Retired& retired() const { return retired_; }
  const Discarded& discarded() const { return discarded_; }
  ViewTable& views() const { return views_; }
  Recalls& recalls() const { return recalls_; }
  ViewTable::Guest Visit() const { return ViewTable::Guest(views_); }
  // To be kept for longer than a Guest may stay.
  std::shared_ptr<GenerationImpl> Newest() const { return Visit().view().generation; }
  static ViewPtr Keep(const PublishedView& view);  // which is protected now
  ReadState StateOf(const ReadView& view, Effort* effort = nullptr) const;
  bool out_of_memory() const { return out_of_memory_; }  // the next entry does not fit
  bool AlarmActive(AlarmType type) const;
  std::vector<std::pair<NodeId, AlarmType>> Alarms() const;

 private:
  void Resize();

  const StoreOptions options_;
  const Retired retired_;

  // The writer's.
  StoreOptions sized_;
  std::shared_ptr<GenerationImpl> generation_;
  MemoryUse memory_;

  // With their own synchronization.
  mutable ViewTable views_;
  Discarded discarded_;
  mutable Recalls recalls_;
  std::atomic<bool> out_of_memory_{false};

  mutable Mutex alarms_mutex_;
  std::vector<std::pair<NodeId, AlarmType>> alarms_ ABSL_GUARDED_BY(alarms_mutex_);  // the newest
};

}  // namespace coppice::mvcc
