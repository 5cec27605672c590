#include "common/node/event_feed.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "common/base/check.h"
#include "common/base/rng.h"

namespace coppice::node {
namespace {

std::uint64_t ExtendPrefixHash(std::uint64_t hash, char byte) {
  return hash * 257 + static_cast<unsigned char>(byte) + 1;
}

// Returns a prefix of all keys in the range.
std::string_view SharedPrefixOf(const mvcc::KeyRange& range) {
  auto [begin, end] = std::ranges::mismatch(range.begin, range.end);
  // A prefix's range ends at the prefix with its last byte incremented.
  if (begin != range.begin.end() && range.end.end() - end == 1 &&
      static_cast<unsigned char>(*begin) + 1 == static_cast<unsigned char>(*end)) {
    ++begin;
  }
  return {range.begin.begin(), begin};
}

}  // namespace

EventFeed::EventFeed(int loops) : inboxes_(static_cast<std::size_t>(loops)) {
  COPPICE_CHECK(inboxes_.size() <= Loops().size());
}

EventFeed::Loops EventFeed::Push(Loops watching, const Batches& batches) {
  Loops woken;
  if (watching.none() || batches.empty()) return woken;
  const auto shared = std::make_shared<const Batches>(batches);
  std::size_t bytes = 0;
  for (const mvcc::EventBatchPtr& batch : batches) bytes += sizeof(*batch) + batch->bytes;
  for (std::size_t loop = 0; loop < inboxes_.size(); ++loop) {
    if (!watching[loop]) continue;
    Inbox& inbox = inboxes_[loop];
    const std::lock_guard lock(inbox.mutex);
    inbox.queue.push_back(shared);
    inbox.bytes += bytes;
    woken[loop] = std::exchange(inbox.awaits_next, false) || inbox.bytes >= kQueuedBytesMax;
  }
  // The filter is read after queuing. If it lacks a new range, that loop's Take is still to come.
  for (const mvcc::EventBatchPtr& batch : batches) {
    for (const mvcc::Event& event : batch->events) {
      if (woken == watching) return woken;
      woken |= Match(event.record->key()) & watching;
    }
  }
  return woken;
}

EventFeed::Loops EventFeed::Match(std::string_view key) const {
  std::uint64_t loops = cells_[kHashes];  // the empty prefix
  std::uint64_t hash = 0;
  for (std::size_t length = 1; length <= std::min(key.size(), kPrefixBytesMax); ++length) {
    hash = ExtendPrefixHash(hash, key[length - 1]);
    const std::uint64_t with_length = cells_[kHashes + length];
    if (with_length != 0) loops |= with_length & cells_[Mix64(hash) % kHashes];
  }
  return loops;
}

bool EventFeed::Holds(int loop) {
  const std::lock_guard lock(At(loop).mutex);
  return !At(loop).queue.empty();
}

void EventFeed::CountRange(int loop, const mvcc::KeyRange& range, bool added) {
  const std::string_view prefix = SharedPrefixOf(range).substr(0, kPrefixBytesMax);
  const std::uint64_t hash =
      std::accumulate(prefix.begin(), prefix.end(), std::uint64_t{0}, ExtendPrefixHash);
  const std::uint64_t bit = std::uint64_t{1} << loop;
  auto& ranges = At(loop).ranges;
  for (const std::size_t cell : {Mix64(hash) % kHashes, kHashes + prefix.size()}) {
    if (added) {
      if (++ranges[cell] == 1) cells_[cell] |= bit;
    } else if (--ranges[cell] == 0) {
      ranges.erase(cell);
      cells_[cell] &= ~bit;
    }
  }
}

EventFeed::Batches EventFeed::Take(int loop) {
  Inbox& inbox = At(loop);
  std::unique_lock lock(inbox.mutex);
  const auto queue = std::exchange(inbox.queue, {});
  inbox.bytes = 0;
  lock.unlock();
  Batches all;
  for (const auto& batches : queue) all.insert(all.end(), batches->begin(), batches->end());
  return all;
}

bool EventFeed::AwaitNext(int loop) {
  Inbox& inbox = At(loop);
  const std::lock_guard lock(inbox.mutex);
  inbox.awaits_next = inbox.queue.empty();
  return inbox.awaits_next;
}

}  // namespace coppice::node
