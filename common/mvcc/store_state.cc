#include "common/mvcc/store_state.h"

#include <algorithm>

namespace coppice::mvcc {

StoreOptions StoreOptions::Current() const {
  StoreOptions current = *this;
  if (!memory.resizable()) return current;
  current.memory = memory.Current();
  current.ring_bytes = current.memory.buffer_bytes;
  current.values.bytes = current.memory.value_bytes;
  return current;
}

StoreState::StoreState(std::unique_ptr<GenerationImpl> first, const StoreOptions& options)
    : options_(options), sized_(options.Current()), views_(options.loops) {
  Use(retired_.Share(std::move(first)));
}

void StoreState::Use(std::shared_ptr<GenerationImpl> generation) {
  generation_ = std::move(generation);
  generation_->ring.set_bytes_max(sized_.ring_bytes);
  memory_ = generation_->Memory();
  out_of_memory_ = false;
  PublishAlarms();
  Publish({});
}

void StoreState::Resize() {
  sized_ = options_.Current();
  generation_->ring.set_bytes_max(sized_.ring_bytes);
  generation_->ring.Trim(sized_.ring_bytes);
}

void StoreState::Publish(Garbage garbage) {
  const AppliedState& state = generation_->state;
  auto view = std::make_unique<PublishedView>();
  view->revision = state.revision;
  view->applied = state.applied;
  view->term = state.term;
  view->compact_revision = std::max<Revision>(state.compact_revision, 0);
  view->rules = state.rules;
  view->attachment = state.attachment;
  view->root = generation_->tree.root();
  view->leases = generation_->leases.root();
  view->rows = generation_->engine.get();
  view->all_values = generation_->tree.held().heads == 0;
  view->value_bytes = generation_->tree.held().bytes;
  view->delete_floor = state.deletes.floor;
  if (garbage.size() > 0) memory_ = generation_->Memory();
  view->memory = memory_;
  view->generation = generation_;
  views_.Publish(std::move(view), std::move(garbage));
}

void StoreState::PublishAlarms() {
  const MutexLock lock(alarms_mutex_);
  alarms_.clear();
  for (const auto& [type, member] : generation_->state.alarms) alarms_.emplace_back(member, type);
}

bool StoreState::AlarmActive(AlarmType type) const {
  const ReaderLock lock(alarms_mutex_);
  return std::any_of(alarms_.begin(), alarms_.end(),
                     [type](const auto& alarm) { return alarm.second == type; });
}

std::vector<std::pair<NodeId, AlarmType>> StoreState::Alarms() const {
  const ReaderLock lock(alarms_mutex_);
  return alarms_;
}

// To a cursor that goes on during a load, staged rows must look like later revisions.
ReadState StoreState::StateOf(const ReadView& view, Effort* effort) const {
  return {static_cast<const Inner*>(view.root),
          IsReadable(view.attachment)
              ? view.revision
              : std::max(view.revision, view.attachment->staged_revision) + 1,
          view.compact_revision,
          RowSource(*view.rows),
          effort,
          /*leases=*/nullptr,
          &recalls_};
}

ViewPtr StoreState::Keep(const PublishedView& view) {
  ViewTable::Pin(view);
  return {&view, [&view](const ReadView*) { ViewTable::Unpin(view); }};
}

}  // namespace coppice::mvcc
