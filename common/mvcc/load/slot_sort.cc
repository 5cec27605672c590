#include "common/mvcc/load/slot_sort.h"

#include <algorithm>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "common/base/prefetch.h"

namespace coppice::mvcc {
namespace {

constexpr std::size_t kSampleEvery = 256;
constexpr std::size_t kSamplesPerPartition = 16;
constexpr std::size_t kSlotsAhead = 16;  // whose records are prefetched

void PrefetchKey(const Slot& slot) {
  PrefetchLines(slot.record, 2 * kCacheLineBytes);
}

std::string_view SharedPrefix(std::string_view a, std::string_view b) {
  return {a.begin(), std::mismatch(a.begin(), a.end(), b.begin(), b.end()).first};
}

// Splitters holds the first key of each partition but the first, and searches them as a Node does.
class Splitters {
 public:
  explicit Splitters(const std::vector<SlotList>& lists) {
    std::vector<std::string_view> samples;
    for (const SlotList& list : lists) {
      for (std::size_t i = kSampleEvery / 2; i < list.size(); i += kSampleEvery) {
        samples.push_back(list[i].record->key());
      }
    }
    std::sort(samples.begin(), samples.end());
    for (std::size_t i = kSamplesPerPartition; i < samples.size(); i += kSamplesPerPartition) {
      keys_.emplace_back(samples[i]);
    }
    if (!keys_.empty()) prefix_ = SharedPrefix(keys_.front(), keys_.back());
    for (const std::string& key : keys_) heads_.push_back(KeyHead(key, prefix_.size()));
  }

  std::size_t size() const { return keys_.size(); }
  std::size_t PartitionOf(std::string_view key) const {
    if (!key.starts_with(prefix_)) return key < prefix_ ? 0 : size();
    const std::uint64_t head = KeyHead(key, prefix_.size());
    const std::size_t first = CountHeadsBelow(heads_, head);
    if (first == size() || heads_[first] != head) return first;
    const std::size_t last = head == UINT64_MAX ? size() : CountHeadsBelow(heads_, head + 1);
    const std::string* const keys = keys_.data();
    return static_cast<std::size_t>(std::upper_bound(keys + first, keys + last, key) - keys);
  }

 private:
  std::vector<std::string> keys_;  // copies, because the records are spread over many pages
  std::string prefix_;
  std::vector<std::uint64_t> heads_;
};

std::vector<std::vector<Slot>> Distribute(SlotList list, const Splitters& splitters) {
  std::vector<std::uint32_t> targets(list.size());
  std::vector<std::size_t> sizes(splitters.size() + 1);
  for (std::size_t i = 0; i < list.size(); ++i) {
    if (i + kSlotsAhead < list.size()) PrefetchKey(list[i + kSlotsAhead]);
    targets[i] = static_cast<std::uint32_t>(splitters.PartitionOf(list[i].record->key()));
    ++sizes[targets[i]];
  }
  std::vector<std::vector<Slot>> shares(sizes.size());
  for (std::size_t i = 0; i < shares.size(); ++i) shares[i].reserve(sizes[i]);
  for (const std::uint32_t target : targets) {
    shares[target].push_back(list.front());
    list.pop_front();
  }
  return shares;
}

std::size_t SharedPrefixSize(std::span<const SortedSlot> slots) {
  std::string_view prefix = slots.front().slot.record->key();
  for (std::size_t i = 1; i < slots.size(); ++i) {
    if (i + kSlotsAhead < slots.size()) PrefetchKey(slots[i + kSlotsAhead].slot);
    const std::string_view key = slots[i].slot.record->key();
    if (!key.starts_with(prefix)) prefix = SharedPrefix(prefix, key);
  }
  return prefix.size();
}

// Sorts by the eight bytes after the shared prefix, and then each run of ties in the same way.
// The depth is bounded, because keys that differ only in trailing zero bytes always tie.
void SortByKey(std::span<SortedSlot> slots, int depth) {
  constexpr std::size_t kFewSlots = 8;
  constexpr int kDepthMax = 6;
  if (slots.size() <= kFewSlots || depth == kDepthMax) {
    return std::sort(slots.begin(), slots.end(), [](const auto& a, const auto& b) {
      return a.slot.record->key() < b.slot.record->key();
    });
  }
  const std::size_t shared = SharedPrefixSize(slots);
  for (SortedSlot& entry : slots) entry.head = KeyHead(entry.slot.record->key(), shared);
  std::sort(slots.begin(), slots.end(),
            [](const auto& a, const auto& b) { return a.head < b.head; });
  while (!slots.empty()) {
    std::size_t ties = 1;
    while (ties < slots.size() && slots[ties].head == slots.front().head) ++ties;
    if (ties > 1) SortByKey(slots.first(ties), depth + 1);
    slots = slots.subspan(ties);
  }
}

}  // namespace

SlotSort::SlotSort(std::vector<SlotList> lists, const LoadThreads& threads) {
  const Splitters splitters(lists);
  partitions_.resize(splitters.size() + 1, Partition(lists.size()));
  threads.ForEach(lists.size(), [&](std::size_t list) {
    auto shares = Distribute(std::move(lists[list]), splitters);
    for (std::size_t i = 0; i < shares.size(); ++i) partitions_[i][list] = std::move(shares[i]);
  });
}

std::vector<SortedSlot> SlotSort::Take(std::size_t partition) {
  std::size_t size = 0;
  for (const auto& share : partitions_[partition]) size += share.size();
  std::vector<SortedSlot> slots;
  slots.reserve(size);
  for (const auto& share : std::exchange(partitions_[partition], {})) {
    for (const Slot& slot : share) slots.push_back({0, slot});
  }
  SortByKey(slots, 0);
  return slots;
}

}  // namespace coppice::mvcc
