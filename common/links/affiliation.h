#pragma once

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "common/replica/lineage.h"

// Which cluster a learner or proxy follows (ADR 0027). Plain values.
namespace coppice::links {

using PeerAddress = std::pair<std::string, std::uint16_t>;  // host and port

// Predecessor names a cluster that --force-new-cluster has replaced. Voters that are recreated
// with its flags get its cluster ID, but not its term IDs.
struct Predecessor {
  std::uint64_t cluster_id = 0;
  std::uint64_t first_term_id = 0;  // 0: unknown
  bool operator==(const Predecessor&) const = default;
};

// Affiliation is the history that a node has chosen, and what it remembers of earlier choices.
struct Affiliation {
  std::uint64_t cluster_id = 0;  // 0: none yet
  replica::Lineage lineage{};
  std::uint64_t forced_from = 0;  // as io::Hello::replaced_cluster
  // The cluster has not yet answered at most of the addresses, so the others may overrule it.
  bool provisional = false;
  std::vector<Predecessor> abandoned{};  // of the forced clusters that it has followed
};

// Replacement is the affiliation after a switch. Its cluster ID may be the old one.
struct Replacement : Affiliation {
  // Where the new cluster has answered, if --upstream may not lead to it. The process must add
  // these to the upstreams of its next Learner or Proxy.
  std::vector<PeerAddress> addresses{};
};

}  // namespace coppice::links
