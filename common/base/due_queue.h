#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <utility>
#include <vector>

#include "common/base/time.h"

namespace coppice {

// DueQueue orders the slots of a slab by the time when each is due; those that are due at the same
// time, by when they were added. A slot can be taken out before its time.
//
// Most slots have the same timeout, and so arrive nearly in order. Those go to a sorted list, where
// adding and removing one takes constant time. The others go to a 4-ary heap.
// Thread: the owner's.
class DueQueue {
 public:
  // `slot` is not in the queue.
  void Add(std::uint32_t slot, Time due) {
    if (slot >= slots_) Grow(slot);
    ++size_;
    Node* const nodes = nodes_.data();
    std::uint32_t previous = nodes[kEnds].previous;
    for (int steps = 0; nodes[previous].due > due; previous = nodes[previous].previous) {
      if (++steps > kStepsMax) return AddToHeap(slot, due);
    }
    const std::uint32_t next = nodes[previous].next;
    nodes[slot + 1] = {due, added_++, kListed, previous, next};
    nodes[previous].next = nodes[next].previous = slot + 1;
  }

  // Does nothing if `slot` is not in the queue.
  [[gnu::always_inline]] void Remove(std::uint32_t slot) {
    if (slot >= slots_ || nodes_[slot + 1].place == kAbsent) return;
    --size_;
    Node& node = nodes_[slot + 1];
    const std::uint32_t place = std::exchange(node.place, kAbsent);
    if (place != kListed) return RemoveFromHeap(place);
    nodes_[node.previous].next = node.next;
    nodes_[node.next].previous = node.previous;
  }

  // Takes out the slot that is due first, if it is due at `now`.
  std::optional<std::uint32_t> TakeDue(Time now) {
    if (size_ == 0) return std::nullopt;
    const Entry first = First();
    if (first.due > now) return std::nullopt;
    Remove(first.slot);
    return first.slot;
  }

  // When the first one is due; kNever if there is none.
  [[nodiscard]] Time next() const { return size_ == 0 ? kNever : First().due; }
  [[nodiscard]] std::size_t size() const { return size_; }
  // How many heap entries were moved since the start: the work that was done.
  [[nodiscard]] std::uint64_t moves() const { return moves_; }

 private:
  static constexpr std::uint32_t kAbsent = UINT32_MAX;
  static constexpr std::uint32_t kListed = kAbsent - 1;
  static constexpr std::uint32_t kEnds = 0;  // the node that closes the list into a ring
  static constexpr int kStepsMax = 8;        // from the list's end, to find a new slot's place
  static constexpr std::size_t kChildren = 4;
  struct Node {
    Time due = std::numeric_limits<Time>::min();  // so that a search stops at kEnds
    std::uint32_t added = 0;
    std::uint32_t place = kAbsent;  // in the heap, or kListed
    std::uint32_t previous = kEnds;
    std::uint32_t next = kEnds;
  };
  struct Entry {
    Time due = kNever;
    std::uint32_t slot = 0;
    std::uint32_t added = 0;  // how many were before it, modulo 2^32
  };

  static bool Before(const Entry& a, const Entry& b) {
    return a.due != b.due ? a.due < b.due : static_cast<std::int32_t>(a.added - b.added) < 0;
  }

  static std::size_t Parent(std::size_t place) { return (place - 1) / kChildren; }

  // The queue must not be empty.
  Entry First() const {
    const std::uint32_t index = nodes_[kEnds].next;
    if (index == kEnds) return heap_.front();
    const Entry listed{nodes_[index].due, index - 1, nodes_[index].added};
    return heap_.empty() || Before(listed, heap_.front()) ? listed : heap_.front();
  }
  [[gnu::noinline]] void Grow(std::uint32_t slot) {
    slots_ = slot + 1;
    nodes_.resize(slots_ + 1);
  }
  [[gnu::noinline]] void AddToHeap(std::uint32_t slot, Time due) {
    heap_.emplace_back();
    Rise(heap_.size() - 1, {due, slot, added_++});
  }
  [[gnu::noinline]] void RemoveFromHeap(std::size_t place) {
    const Entry last = heap_.back();
    heap_.pop_back();
    if (place == heap_.size()) return;
    if (place > 0 && Before(last, heap_[Parent(place)])) {
      Rise(place, last);
    } else {
      Sink(place, last);
    }
  }
  void Put(std::size_t place, const Entry& entry) {
    heap_[place] = entry;
    nodes_[entry.slot + 1].place = static_cast<std::uint32_t>(place);
    ++moves_;
  }
  void Rise(std::size_t place, const Entry& entry) {
    while (place > 0 && Before(entry, heap_[Parent(place)])) {
      Put(place, heap_[Parent(place)]);
      place = Parent(place);
    }
    Put(place, entry);
  }
  void Sink(std::size_t place, const Entry& entry) {
    for (;;) {
      const std::size_t first = place * kChildren + 1;
      if (first >= heap_.size()) break;
      const std::size_t end = std::min(first + kChildren, heap_.size());
      std::size_t least = first;
      for (std::size_t child = first + 1; child < end; ++child) {
        if (Before(heap_[child], heap_[least])) least = child;
      }
      if (!Before(heap_[least], entry)) break;
      Put(place, heap_[least]);
      place = least;
    }
    Put(place, entry);
  }

  std::vector<Entry> heap_;
  std::vector<Node> nodes_;  // kEnds, then one for each slot
  std::uint32_t slots_ = 0;
  std::size_t size_ = 0;
  std::uint64_t moves_ = 0;
  std::uint32_t added_ = 0;
};

}  // namespace coppice
