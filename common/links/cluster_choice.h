#pragma once

#include <cstdint>
#include <span>
#include <string>

#include "common/links/affiliation.h"
#include "common/links/census.h"

namespace coppice::links {

struct Choice {
  enum class Action : std::uint8_t {
    kFollow,  // the own cluster, or `next` if the node has none yet
    kWait,    // nothing changes until the evidence does
    kSwitch,  // to `next`
  };
  Action action = Action::kWait;
  Replacement next{};  // unset for kWait
  // What stands in the way and what the operator can do. Empty unless another history answers.
  std::string advice{};
  bool own_voter_answered = false;
};

// Decides which cluster a learner or proxy follows, at its start and later. `sightings` has one
// element for each IP address that was asked. ADR 0027 has the rules as
// a table, and ADR 0027 the reasons. Pure.
Choice ChooseCluster(const Standing& own, std::span<const Sighting> sightings);

}  // namespace coppice::links
