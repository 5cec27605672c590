#include "common/mvcc/views.h"

#include <algorithm>
#include <thread>
#include <utility>

#include "common/base/check.h"

namespace coppice::mvcc {
namespace {

constexpr std::uint64_t kOffline = UINT64_MAX;
constexpr std::size_t kGuests = 32;
constexpr std::size_t kReclaimMin = 1024;  // parts, at each Publish

}  // namespace

ViewTable::ViewTable(int loops)
    : loops_(static_cast<std::size_t>(loops)), places_(loops_ + kGuests) {
  for (Place& place : places_) place.announced = kOffline;
}

ViewTable::~ViewTable() {
  for (const auto& view : views_) view->generation->tree.Free(view->garbage);
}

const PublishedView& ViewTable::Acquire(int loop) {
  COPPICE_DCHECK(static_cast<std::size_t>(loop) < loops_);
  std::atomic<std::uint64_t>& announced = places_[static_cast<std::size_t>(loop)].announced;
  if (announced.load(std::memory_order_relaxed) == kOffline) announced.store(sequence_.load());
  return *current_.load();
}

void ViewTable::Quiesce(int loop, bool blocking) {
  places_[static_cast<std::size_t>(loop)].announced.store(blocking ? kOffline : sequence_.load());
}

void ViewTable::Publish(std::unique_ptr<PublishedView> view, Garbage garbage) {
  const std::size_t parts_max = kReclaimMin + 2 * garbage.size();
  {
    const MutexLock lock(mutex_);
    if (!views_.empty()) {
      views_.back()->garbage = std::move(garbage);
      view->fresh_as_of = views_.back()->fresh_as_of;
    }
    Append(std::move(view));
  }
  Reclaim(parts_max);
}

void ViewTable::PublishFresh(Time fresh_as_of) {
  auto view = std::make_unique<PublishedView>();
  const MutexLock lock(mutex_);
  const PublishedView& newest = *views_.back();
  static_cast<ReadView&>(*view) = newest;
  view->fresh_as_of = fresh_as_of;
  view->value_bytes = newest.value_bytes;
  view->delete_floor = newest.delete_floor;
  view->memory = newest.memory;
  view->generation = newest.generation;
  Append(std::move(view));
}

void ViewTable::Append(std::unique_ptr<PublishedView> view) {
  view->sequence = sequence_.load() + 1;
  views_.push_back(std::move(view));
  current_.store(views_.back().get());
  sequence_.store(views_.back()->sequence);
}

const PublishedView& ViewTable::oldest() const {
  const ReaderLock lock(mutex_);
  return *views_.front();
}

std::uint64_t ViewTable::LowestAnnounced() const {
  std::uint64_t lowest = kOffline;
  for (const Place& place : places_) lowest = std::min(lowest, place.announced.load());
  return lowest;
}

bool ViewTable::Reclaim(std::size_t parts_max) {
  // Before the announcements: a reader that they miss takes this view or a later one.
  const std::uint64_t newest = sequence_.load();
  PublishedView* first = nullptr;
  {
    const ReaderLock lock(mutex_);
    first = views_.front().get();
  }
  if (first->sequence == newest) return false;
  // Pins are read after the announcements: a loop pins before it announces the end of its turn.
  const std::uint64_t lowest = std::min(newest, LowestAnnounced());
  while (first->sequence < lowest && first->pins == 0) {
    if (!first->generation->tree.FreeSome(first->garbage, parts_max)) return true;
    std::unique_ptr<PublishedView> dropped;  // declared first: freed once the lock is gone
    const MutexLock lock(mutex_);
    dropped = std::move(views_.front());
    views_.pop_front();
    first = views_.front().get();
  }
  return false;
}

ViewTable::Guest::Guest(ViewTable& table) {
  for (std::size_t i = 0;; ++i) {
    std::atomic<std::uint64_t>& place = table.places_[table.loops_ + i % kGuests].announced;
    std::uint64_t offline = kOffline;
    if (place.compare_exchange_strong(offline, table.sequence_.load())) {
      place_ = &place;
      break;
    }
    if (i % kGuests == kGuests - 1) std::this_thread::yield();
  }
  view_ = table.current_.load();
}

ViewTable::Guest::~Guest() {
  place_->store(kOffline);
}

}  // namespace coppice::mvcc
