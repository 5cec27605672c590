#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "common/replica/membership.h"
#include "common/replica/registry/registry.h"
#include "voter/raft/types.h"

namespace coppice::voter {

// Older releases did not record a cluster's founding members; they derived them from the flags at
// every start. RecoverMembers finds the members of such a directory when the flags have changed.
//
// A committed configuration in `boot` settles it. Otherwise the founders are among `hints`, the
// voters in `registry` and those that register in the log. A cluster ID is a hash of the founders'
// IDs, so only the right set reproduces `founders_hash`: a wrong quorum is never guessed. Returns
// nothing if no set does. Pure.
std::optional<replica::Membership> RecoverMembers(std::uint64_t founders_hash,
                                                  const raft::BootState& boot,
                                                  const replica::Registry& registry,
                                                  const std::vector<replica::Member>& hints);

}  // namespace coppice::voter
