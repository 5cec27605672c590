// Where a proxy loop watches a range. Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>

#include "common/mvcc_types/key_range.h"
#include "proxy/routing/backend_table.h"

namespace coppice::proxy {

// Gives the same result in every release.
std::uint64_t HashOfWatched(const mvcc::KeyRange& range);

struct WatchCandidate {
  NodeId node;
  bool skipped = false;  // it keeps its position, so that no watch moves between the others
};

// Returns the index of the candidate that is to serve a range, unless all are skipped. The range
// orders them by rendezvous hashing (Thaler and Ravishankar, 1998), and up to eight proxies with
// consecutive places take consecutive ones. Further proxies use another order, so a learner that
// comes or goes moves only the watches that have it among their first eight.
std::optional<std::size_t> PlaceWatch(std::span<const WatchCandidate> candidates,
                                      std::uint64_t hash, std::size_t place);

struct WatchWant {
  std::uint64_t hash = 0;
  std::size_t place = 0;  // proxies with consecutive places watch a range at different nodes
  std::optional<BackendId> avoid{};  // chosen only if there is no other
  // The watch is at this backend, which no longer serves. It moves only to one with a newer
  // ReadIndex round, or from an unusable one to a fresh one, so it does not go back and forth.
  std::optional<BackendId> fresher_than{};
};

// Returns a backend of the best tier, by PlaceWatch. Overloaded backends are skipped while another
// of the same health is not.
std::optional<BackendId> ChooseForWatch(const BackendTable& table, const WatchWant& want);

}  // namespace coppice::proxy
