#include "common/replica/read/read_queue.h"

#include <algorithm>

#include "common/base/check.h"
#include "common/base/mutant.h"
#include "common/replica/read/overlap.h"

namespace coppice::replica {
namespace {

constexpr Micros kDeadlineGrid = 10 * kMillisecond;

}  // namespace

void ReadQueue::List::Push(ReadNode& node) {
  node.prev = head.prev;
  node.next = &head;
  head.prev->next = &node;
  head.prev = &node;
}

void ReadQueue::List::Take(List& from) {
  if (from.empty()) return;
  from.head.next->prev = head.prev;
  head.prev->next = from.head.next;
  from.head.prev->next = &head;
  head.prev = from.head.prev;
  from.head.next = from.head.prev = &from.head;
}

void ReadQueue::Bucket::Take(Bucket& from) {
  strict.Take(from.strict);
  early.Take(from.early);
  Note(from.first_deadline);
  from.first_deadline = kNever;
}

void ReadQueue::Unlink(ReadNode& node) {
  node.prev->next = node.next;
  node.next->prev = node.prev;
  node.next = node.prev = nullptr;
}

ReadNode* ReadQueue::Pop(List& list) {
  if (list.empty()) return nullptr;
  ReadNode* node = list.head.next;
  Unlink(*node);
  return node;
}

// Before its first round a node is infinitely stale.
bool ReadQueue::Meets(Time now, const ViewFacts& view, const ReadNode& node) {
  const Consistency& wanted = node.consistency;
  if (wanted.mode == ReadMode::kLinearizable || wanted.min_revision > view.revision) return false;
  if (wanted.mode == ReadMode::kSerializable) {
    // Another node may just have told the client that revision, as in STM's second read.
    if (node.revision > view.revision && view.has_leader) return false;
    return view.has_state || view.fresh_as_of != 0;
  }
  if (view.fresh_as_of == 0 || node.revision > view.revision) return false;
  if (!wanted.max_staleness.has_value() || COPPICE_MUTANT(kServePastBound)) return true;
  return now - view.fresh_as_of <= *wanted.max_staleness;
}

ReadVerdict ReadQueue::Admit(Time now, const ViewFacts& view, ReadNode& node) {
  COPPICE_CHECK(!node.queued());
  const Consistency& wanted = node.consistency;
  if (wanted.session_cluster != 0 && wanted.session_cluster != cluster_id_) {
    return ReadVerdict::kOtherCluster;
  }
  if (node.deadline <= now) return ReadVerdict::kExpired;
  if (Meets(now, view, node)) return ReadVerdict::kServe;
  (wanted.mode == ReadMode::kLinearizable ? waiting_.strict : waiting_.early).Push(node);
  waiting_.Note(node.deadline);
  return ReadVerdict::kQueued;
}

void ReadQueue::Remove(ReadNode& node) {
  if (node.queued()) Unlink(node);
}

Time ReadQueue::CloseDue() const {
  if (waiting_.empty() || std::countr_one(in_use_) == kSlots) return kNever;
  if (std::popcount(in_use_) < kUnpacedRounds) return 0;
  Time oldest = kNever;
  ForEachBucket(*this, [&](const Bucket& bucket) { oldest = std::min(oldest, bucket.closed_at); });
  return NextOverlapAt(oldest, last_closed_at_);
}

int ReadQueue::Close(Time now) {
  if (now < CloseDue()) return -1;
  const int slot = std::countr_one(in_use_);
  in_use_ |= 1U << slot;
  Bucket& asked = asked_[static_cast<std::size_t>(slot)];
  asked.Take(waiting_);
  asked.closed_at = last_closed_at_ = now;
  return slot;
}

Time ReadQueue::NextDeadline() const {
  Time first = kNever;
  ForEachBucket(*this,
                [&](const Bucket& bucket) { first = std::min(first, bucket.first_deadline); });
  if (first >= kNever - kDeadlineGrid) return kNever;
  return (first + kDeadlineGrid - 1) / kDeadlineGrid * kDeadlineGrid;
}

bool ReadQueue::empty() const {
  bool all = true;
  ForEachBucket(*this, [&](const Bucket& bucket) { all = all && bucket.empty(); });
  return all;
}

}  // namespace coppice::replica
