#include "common/mvcc/hash_memory.h"

#include <algorithm>

namespace coppice::mvcc {
namespace {

bool LacksHash(const HashMemory::Compaction& compaction) {
  return !compaction.hash.has_value();
}

}  // namespace

void HashMemory::Add(const Compaction& compaction) {
  const MutexLock lock(mutex_);
  compactions_.push_back(compaction);
  if (compactions_.size() > capacity_) compactions_.pop_front();
  UpdatePending();
}

std::optional<HashMemory::Compaction> HashMemory::Find(Revision revision) const {
  const ReaderLock lock(mutex_);
  for (const Compaction& compaction : compactions_) {
    if (compaction.revision == revision) return compaction;
  }
  return std::nullopt;
}

std::optional<HashMemory::Compaction> HashMemory::OldestPending() const {
  if (!HasPending()) return std::nullopt;
  const ReaderLock lock(mutex_);
  for (const Compaction& compaction : compactions_) {
    if (LacksHash(compaction)) return compaction;
  }
  return std::nullopt;
}

void HashMemory::Complete(Revision revision, std::uint32_t hash, std::uint32_t etcd_hash) {
  const MutexLock lock(mutex_);
  for (Compaction& compaction : compactions_) {
    if (compaction.revision != revision || !LacksHash(compaction)) continue;
    compaction.hash = hash;
    compaction.etcd_hash = etcd_hash;
  }
  UpdatePending();
}

void HashMemory::DropPending() {
  const MutexLock lock(mutex_);
  std::erase_if(compactions_, LacksHash);
  UpdatePending();
}

void HashMemory::UpdatePending() {
  has_pending_ = std::any_of(compactions_.begin(), compactions_.end(), LacksHash);
}

}  // namespace coppice::mvcc
