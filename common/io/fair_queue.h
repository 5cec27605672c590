#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <tuple>
#include <utility>

#include "common/io/fair_order.h"

namespace coppice::io {

// A Flow names whose work an item is, from coarse to fine: for example address, then connection.
using Flow = std::array<std::uint64_t, 3>;
Flow FlowOf(const Origin& client);

// FlowWeights is FairQueue's tree of weights. A path is a flow followed by an item's ID.
class FlowWeights {
 public:
  void Change(const Flow& flow, std::uint64_t id, std::size_t removed, std::size_t added);
  // Follows the heaviest branch at each level, or the highest among equals. Requires an item.
  std::uint64_t Heaviest() const;
  std::size_t total() const { return total_; }

 private:
  static constexpr std::size_t kLevels = 4;
  using Path = std::array<std::uint64_t, kLevels>;  // of a branch: zeros below its level
  struct Level {
    std::map<Path, std::size_t> weights;
    std::set<std::tuple<Path, std::size_t, std::uint64_t>> ranked;  // parent, weight, number
  };

  std::array<Level, kLevels> levels_;
  std::size_t total_ = 0;
};

// FairQueue holds the work of many clients so that a flood delays and displaces only its sender.
// Flows that differ in their first two levels take turns by cost (FairOrder). A full queue evicts
// from its heaviest flow (longest queue drop; Suter et al., INFOCOM 1998), and a flow gains no
// capacity by splitting at a finer level. Every call takes logarithmic time. Pure.
template <typename Item>
class FairQueue {
 public:
  struct Entry {
    Item item;
    Flow flow{};
    std::size_t weight = 0;  // in the unit of Evict's capacity; 0: never evicted
    std::int64_t place = 0;  // set by Push
  };

  // `id` is unique, and ascends with the time of arrival. Items without a cost leave in that order.
  void Push(std::uint64_t id, Entry entry, std::int64_t cost = 0) {
    if (cost != 0) entry.place = order_.Place({entry.flow[0], entry.flow[1]}, cost);
    places_.emplace(entry.place, id);
    weights_.Change(entry.flow, id, 0, entry.weight);
    entries_.emplace(id, std::move(entry));
  }
  // Both require an item. Front returns the one that Pop would remove.
  const Item& Front() const { return entries_.at(places_.begin()->second).item; }
  Item Pop() {
    order_.Took(places_.begin()->first);
    return Take(places_.begin()->second);
  }
  // Removes an item if the queue is over `capacity`. It may be the newest.
  std::optional<Item> Evict(std::size_t capacity) {
    if (weights_.total() <= capacity) return std::nullopt;
    return Take(weights_.Heaviest());
  }
  // Removes a queued item out of turn.
  Item Take(std::uint64_t id) {
    Entry entry = std::move(entries_.extract(id).mapped());
    places_.erase({entry.place, id});
    weights_.Change(entry.flow, id, entry.weight, 0);
    return std::move(entry.item);
  }

  const std::map<std::uint64_t, Entry>& entries() const { return entries_; }  // by ID
  bool empty() const { return entries_.empty(); }
  std::size_t size() const { return entries_.size(); }

 private:
  std::map<std::uint64_t, Entry> entries_;
  std::set<std::pair<std::int64_t, std::uint64_t>> places_;  // with the IDs
  FairOrder order_;
  FlowWeights weights_;
};

}  // namespace coppice::io
