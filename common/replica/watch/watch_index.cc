#include "common/replica/watch/watch_index.h"

#include "common/base/check.h"

namespace coppice::replica {
namespace {

std::size_t BytesOfRange(const mvcc::KeyRange& range) {
  constexpr std::size_t kSetNodeBytes = 48;
  return sizeof(WatchedRange) + (range.SingleKey() ? kSetNodeBytes : 0) + mvcc::KeyBytesOf(range);
}

}  // namespace

WatchIndex::~WatchIndex() {
  std::vector<WatchedRange*> all;
  all.reserve(ranges_.size());
  ranges_.ForEach([&all](RangeEntry& entry) { all.push_back(&static_cast<WatchedRange&>(entry)); });
  for (WatchedRange* range : all) {
    while (range->groups != nullptr) {
      WatchGroup* const next = range->groups->next;
      delete range->groups;
      range->groups = next;
    }
    delete range;
  }
}

WatchGroup* WatchIndex::FindOrAdd(const mvcc::KeyRange& range, mvcc::WatchFilters filters,
                                  bool prev_kv) {
  auto* entry = static_cast<WatchedRange*>(ranges_.Find(range));
  if (entry == nullptr) {
    entry = new WatchedRange(range);
    ranges_.Insert(*entry);
    charge_.Add(BytesOfRange(range));
    if (on_range_) on_range_(range, true);
  }
  for (WatchGroup* group = entry->groups; group != nullptr; group = group->next) {
    if (group->filters == filters && group->prev_kv == prev_kv) return group;
  }
  auto* group =
      new WatchGroup{.entry = entry, .next = entry->groups, .filters = filters, .prev_kv = prev_kv};
  entry->groups = group;
  charge_.Add(sizeof(WatchGroup));
  return group;
}

void WatchIndex::Remove(WatchGroup* group) {
  COPPICE_CHECK(group->live.empty() && group->behind.empty());
  WatchedRange* const entry = group->entry;
  WatchGroup** link = &entry->groups;
  while (*link != group) link = &(*link)->next;
  *link = group->next;
  delete group;
  charge_.Remove(sizeof(WatchGroup));
  if (entry->groups != nullptr) return;
  ranges_.Erase(*entry);
  charge_.Remove(BytesOfRange(entry->range));
  if (on_range_) on_range_(entry->range, false);
  delete entry;
}

}  // namespace coppice::replica
