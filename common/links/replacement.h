#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/replica/lineage.h"

namespace coppice::links {

using PeerAddress = std::pair<std::string, std::uint16_t>;  // host and port

// Sighting is what was found at one address of a learner's or proxy's cluster.
struct Sighting {
  PeerAddress address{};
  NodeId registered{};                 // the voter that the registry has at this address; 0: none
  bool upstream = false;               // the address is in --upstream, not only in the registry
  std::uint64_t cluster_id = 0;        // 0: nobody answered
  std::uint64_t replaced_cluster = 0;  // as in io::Hello
  NodeId node{};
  bool voter = false;
  bool ready = false;  // so its cluster has a leader
  Index applied{};
  Time fresh_as_of = 0;  // it has applied what was committed by then, on our clock; 0: unknown
  replica::Lineage lineage{};
};

// Replacement is the history that a learner or proxy is to follow instead of its own.
struct Replacement {
  std::uint64_t cluster_id = 0;  // may be the old one
  replica::Lineage lineage{};
  bool presumed = false;  // the old voters are only silent, so their cluster may still exist
  // Where the new cluster has answered, if --upstream may not lead to it. The process must add
  // these to the upstreams of its next Learner or Proxy.
  std::vector<PeerAddress> addresses{};
};

// ReplacementJudge decides whether another cluster has replaced that of a learner or proxy, which
// the old one has stopped serving (ADR 0027). Pure.
class ReplacementJudge {
 public:
  // How long the old voters must be silent before a part of the addresses may decide.
  static constexpr Micros kSilence = 60 * kSecond;

  struct Own {
    std::uint64_t cluster_id = 0;
    replica::Lineage lineage{};
    Time served_at = 0;        // by its cluster, or else when the process started
    bool has_data = false;     // a learner: the registry's addresses count towards the majority too
    bool log_differs = false;  // since `served_at`, a voter lacked an entry that the learner has
  };
  struct Verdict {
    std::optional<Replacement> replacement{};
    const Sighting* old_voter = nullptr;  // if set, it prevents the replacement
  };

  // `sightings` has one element for each address that was asked.
  Verdict Step(Time now, const Own& own, std::span<const Sighting> sightings);

 private:
  struct Tally;
  bool IsForeign(const Own& own, const Sighting& node) const;
  Tally Count(const Own& own, std::span<const Sighting> sightings) const;

  Index committed_;             // the own lineage's last index...
  Time committed_by_ = kNever;  // ...and since when it is known
  Time old_voter_seen_at_ = 0;
};

}  // namespace coppice::links
