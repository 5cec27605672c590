#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/links/affiliation.h"

// Groups the nodes that a learner or proxy has found by their history. Pure.
namespace coppice::links {

// Sighting is what was found at one address of a learner's or proxy's cluster.
struct Sighting {
  PeerAddress address{};
  NodeId registered{};            // the voter that the registry has at this address; 0: none
  bool upstream = false;          // the address is in --upstream, not only in the registry
  std::string ip{};               // at which it was asked, if its host is a name
  std::uint64_t cluster_id = 0;   // 0: nobody answered
  std::uint64_t forced_from = 0;  // as io::Hello::replaced_cluster
  bool restored = false;          // from a backup
  NodeId node{};
  bool voter = false;
  bool has_leader = false;
  Index applied{};
  Time fresh_as_of = 0;  // it has applied what was committed by then, on our clock; 0: unknown
  replica::Lineage lineage{};
  bool auth_enabled = false;  // as io::Hello::auth_enabled
};

constexpr Micros kUnservedAfter = 10 * kSecond;  // longer than an election takes
constexpr Micros kDesertedAfter = 60 * kSecond;  // longer than a restart takes

// Standing is what a node knows of its own cluster when it chooses.
struct Standing {
  Affiliation affiliation{};
  bool has_history = false;    // it has taken entries, a lineage or service from that cluster
  bool unserved = false;       // for kUnservedAfter
  bool deserted = false;       // none of the voters has answered for kDesertedAfter
  bool log_differs = false;    // while unserved, a voter lacked an entry that the learner has
  Index committed{};           // an entry of its history...
  Time committed_by = kNever;  // ...and since when it is known
  bool auth_enabled = false;   // in the newest users and roles that it has of that cluster
};

// Tally counts distinct nodes in three ways.
struct Tally {
  std::size_t nodes = 0;
  std::size_t upstreams = 0;
  std::size_t voter_addresses = 0;  // of the registered voters, whoever answers there now
};

// HistoryGroup is the nodes that share one history. It points into the sightings.
struct HistoryGroup {
  std::uint64_t cluster_id = 0;
  replica::Lineage lineage{};  // all that its members know, with `forced_from` as a predecessor
  std::uint64_t forced_from = 0;
  bool restored = false;
  bool has_leader = false;
  const Sighting* voter = nullptr;  // any one
  std::vector<const Sighting*> members{};
  Tally share{};
  bool auth_enabled = false;  // true if any member says so, because the others may lag
};

struct Census {
  HistoryGroup own;  // has no members if the node has no history
  std::vector<HistoryGroup> others;
  Tally asked;                    // including silent addresses
  std::size_t absent_voters = 0;  // registered voters at whose addresses no group has a member
};

// A node that could still become part of several histories is in no group. Nor is one without
// entries, such as a founder that waits for the others, unless there are only such nodes to choose
// from. A node counts once, at however many addresses it answers or is silent. A name is taken to
// lead to as many nodes as it has IPv4 or IPv6 addresses, whichever are more, or as have answered.
Census TakeCensus(const Standing& own, std::span<const Sighting> sightings);

}  // namespace coppice::links
