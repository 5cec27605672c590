#pragma once

#include <string_view>

#include "common/base/status.h"
#include "common/node/store_tier.h"
#include "test/sim/coverage.h"

// Counts the policies for slowness and overload that fire. Thread: the simulator's.
namespace coppice::sim {

// Call it after each turn of a voter or learner.
void CountLagPolicies(node::StoreTier& tier, Coverage& coverage);
// Call it for each Raft message that a voter sends.
void CountHandOver(node::StoreTier& sender, std::string_view message, Coverage& coverage);
// Call it with the status that ends each client's call.
void CountRefusal(const Status& status, Coverage& coverage);

}  // namespace coppice::sim
