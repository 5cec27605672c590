#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <memory>
#include <vector>

#include "common/mvcc/generation.h"
#include "common/mvcc/index/btree.h"
#include "common/mvcc/mutex.h"
#include "common/mvcc/store.h"

namespace coppice::mvcc {

// A ReadView as it is published, with what its successor took away.
struct PublishedView : ReadView {
  const Inner& tree() const { return *static_cast<const Inner*>(root); }

  std::uint64_t sequence = 0;
  std::uint64_t value_bytes = 0;               // ValueFigures::bytes
  Revision delete_floor = INT64_MAX;           // DeleteMark::floor
  MemoryUse memory;                            // of its generation
  mutable std::atomic<int> pins{0};            // see ViewTable::Pin
  std::shared_ptr<GenerationImpl> generation;  // whose state it is
  Garbage garbage;                             // reachable from this view and older ones only
};

// The newest view, and the reclamation of what older ones reach, by quiescent states: a loop
// announces the newest sequence when it holds no view, or that it is offline;
// the writer frees what only views before the lowest announced sequence can reach. Threads that are
// no loop take one of the guest places for the time of a call.
// Both sides use sequentially consistent operations: a reader announces, then loads the view; the
// writer publishes, then reads the announcements. So the writer sees the announcement, or the
// reader sees the newer view.
// Thread: Publish, Reclaim and oldest() by the writer, a role that one thread may hand to another
// (Store); the rest by any.
class ViewTable {
 public:
  explicit ViewTable(int loops);
  ~ViewTable();

  const PublishedView& Acquire(int loop);
  void Quiesce(int loop, bool blocking);

  // Keeps a view beyond the turn in which Acquire gave it; Unpin by any thread.
  static void Pin(const PublishedView& view) { view.pins.fetch_add(1); }
  static void Unpin(const PublishedView& view) { view.pins.fetch_sub(1); }

  // `garbage`: what the view before `view` reaches and `view` does not, if both are of one
  // generation; else none. Frees a little more than it is given, so that what a large batch left is
  // gone in time, and no call takes long for it. `view` inherits fresh_as_of.
  void Publish(std::unique_ptr<PublishedView> view, Garbage garbage);
  // Publishes a copy of the newest view with another fresh_as_of.
  void PublishFresh(Time fresh_as_of);
  // Frees up to `parts_max` parts of what no reader can reach any more; true if there are more.
  bool Reclaim(std::size_t parts_max);
  // The oldest view that a reader may still hold.
  const PublishedView& oldest() const;

  // A short visit of a thread that is no loop.
  class Guest {
   public:
    explicit Guest(ViewTable& table);
    ~Guest();
    Guest(const Guest&) = delete;
    Guest& operator=(const Guest&) = delete;
    const PublishedView& view() const { return *view_; }

   private:
    std::atomic<std::uint64_t>* place_;
    const PublishedView* view_;
  };

 private:
  struct alignas(64) Place {
    std::atomic<std::uint64_t> announced;
  };
  std::uint64_t LowestAnnounced() const;
  void Append(std::unique_ptr<PublishedView> view) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  mutable Mutex mutex_;  // readers never take it, and nothing is freed under it
  std::deque<std::unique_ptr<PublishedView>> views_ ABSL_GUARDED_BY(mutex_);  // oldest first

  std::atomic<const PublishedView*> current_{nullptr};
  std::atomic<std::uint64_t> sequence_{0};  // of current_, stored after it
  const std::size_t loops_;
  std::vector<Place> places_;  // of the loops, then of the guests
};

}  // namespace coppice::mvcc
