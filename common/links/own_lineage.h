#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>
#include <span>

#include "common/base/entry.h"
#include "common/replica/lineage.h"

namespace coppice::links {

// OwnLineage holds the history that a process belongs to. It only grows: a voter or learner adds
// what is committed before it serves or relays that, and a proxy adds what its backends report.
// Its terms may lie beyond its last entry (AddTermsOf). Thread: any.
class OwnLineage {
 public:
  // `cluster_id` is 0 for a proxy that has not chosen its cluster yet.
  explicit OwnLineage(std::uint64_t cluster_id = 0) : cluster_id_(cluster_id) {}

  // For such a proxy, before it connects to a backend.
  void Join(std::uint64_t cluster_id) { cluster_id_ = cluster_id; }
  // For a store that is opened or installed.
  void Add(const replica::Lineage& lineage);
  // `entries` are not empty, and continue what was added.
  void Committed(std::span<const EntryPtr> entries);

  // Adds the Hello::replaced_cluster of a node of this cluster, which may be 0.
  void SetForcedFrom(std::uint64_t cluster_id);

  // Adds the terms of a node whose reply this one passes on, unless the two diverge.
  void AddTermsOf(const replica::Lineage& peer);

  enum class Verdict : std::uint8_t { kCompatible, kUnverifiable, kForeign };
  // Peer is one connection's knowledge of the other side.
  struct Peer {
    replica::Lineage lineage{};
    // The last two lists that were found compatible, which are not compared again.
    replica::TermStartsPtr compared_own{};
    replica::TermStartsPtr compared_peer{};
  };
  // With `adopt`, adds a compatible lineage in the same step, so that two loops cannot continue a
  // shared prefix with different histories.
  Verdict Check(Peer& peer, bool adopt);

  replica::Lineage Get() const;
  std::uint64_t cluster_id() const { return cluster_id_.load(); }
  // For Hello::replaced_cluster: the direct predecessor, as far as it is known; 0: none.
  std::uint64_t forced_from() const { return forced_from_.load(); }
  // Rises with each change of Get(); never 0.
  std::uint64_t version() const { return version_.load(std::memory_order_acquire); }
  bool has_met_foreign() const { return has_met_foreign_.load(); }

 private:
  void Advance(replica::TermStartsPtr terms, replica::LogPosition last);
  void AddPredecessors(const replica::Predecessors& more);

  std::atomic<std::uint64_t> cluster_id_;
  std::atomic<std::uint64_t> forced_from_{0};
  std::atomic<std::uint64_t> version_{1};
  std::atomic<bool> has_met_foreign_{false};
  mutable std::mutex mutex_;
  replica::Lineage lineage_;  // guarded by mutex_
};

}  // namespace coppice::links
