#include "common/replica/watch/shared_events.h"

#include <string_view>

#include "common/replica/watch/watch_events.h"

namespace coppice::replica {

SharedEvents::SharedEvents(std::size_t bytes_max)
    : bytes_max_(bytes_max), none_(std::make_shared<Encoded>()) {}

std::size_t SharedEvents::Add(const mvcc::Event& event, Revision revision,
                              std::span<const Place> places) {
  const bool has_prev = event.prev != nullptr && !event.prev->tombstone();
  none_->groups_ = UINT32_MAX;  // never all of them get an event
  for (const Place& place : places) {
    if (*place.events == nullptr) *place.events = none_;
    ++(*place.events)->getting_[has_prev && place.prev_kv ? 1 : 0];
  }
  std::size_t bytes = 0;
  for (const Place& place : places) {
    const bool prev = has_prev && place.prev_kv;
    const Ptr from = *place.events;
    if (from->next_[prev ? 1 : 0] == nullptr) bytes += Extend(from, prev, event, revision);
    const Ptr& next = from->next_[prev ? 1 : 0];
    if (next == from) continue;
    --from->groups_;
    ++next->groups_;
    *place.events = next;
  }
  for (const Ptr& from : changed_) {
    from->getting_ = {};
    from->next_ = {};
  }
  changed_.clear();
  return bytes;
}

// Makes what those of `from` share who get this event. If that is all of them, it is the same one.
std::size_t SharedEvents::Extend(const Ptr& from, bool prev, const mvcc::Event& event,
                                 Revision revision) {
  const std::size_t slot = prev ? 1 : 0;
  const bool all = from->getting_[slot] == from->groups_;
  const Ptr next = all ? from : std::make_shared<Encoded>();
  const std::size_t before = all ? from->bytes.size() : 0;
  from->next_[slot] = next;
  changed_.push_back(from);
  next->revision = revision;
  next->oversized = from->oversized || from->bytes.size() > bytes_max_;
  next->cut = from->cut || next->oversized || stopped_ || bytes_ / 3 > bytes_max_ / 2 ||
              (prev && !event.prev->has_value());
  if (next->cut) {
    bytes_ -= before;
    std::string().swap(next->bytes);
    next->ends.clear();
    return 0;
  }
  if (!all) {
    next->bytes = from->bytes;
    next->ends = from->ends;
  }
  // Doubling would hold a large encoding twice. Pages that stay untouched take no memory.
  if (before > bytes_max_ / 4) next->bytes.reserve(bytes_max_ + bytes_max_ / 4);
  ++encoded_;
  AppendEvent(*next, event.record->tombstone(), event.record->encoded(),
              prev ? event.prev->encoded() : std::string_view());
  const std::size_t added = next->bytes.size() - before;
  bytes_ += added;
  return added;
}

}  // namespace coppice::replica
