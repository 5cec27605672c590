// Where a proxy loop watches a range. Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "common/base/rng.h"
#include "common/mvcc/types/key_range.h"
#include "proxy/routing/backend_table.h"

namespace coppice::proxy {

// Rendezvous hashing (Thaler and Ravishankar, 1998): a range prefers the nodes with the highest
// scores, so a learner that comes or goes moves only its share. Both functions give the same
// results in every release.
std::uint64_t HashOfWatched(const mvcc::KeyRange& range);
inline std::uint64_t WatchScore(std::uint64_t hash, NodeId node) {
  return Mix64(hash ^ node.value());
}

struct WatchWant {
  std::uint64_t hash = 0;
  std::size_t place = 0;  // proxies with consecutive places watch a range at different nodes
  std::optional<BackendId> avoid{};  // chosen only if there is no other
  // The watch is at this backend, which no longer serves. It moves only to one with a newer
  // ReadIndex round, or from an unusable one to a fresh one, so it does not go back and forth.
  std::optional<BackendId> fresher_than{};
};

// Returns a backend of the best tier, by its score. Overloaded backends are skipped while another
// of the same health is not.
std::optional<BackendId> ChooseForWatch(const BackendTable& table, const WatchWant& want);

}  // namespace coppice::proxy
