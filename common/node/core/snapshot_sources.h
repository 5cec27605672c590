#pragma once

#include <vector>

#include "common/api/urls.h"
#include "common/base/ids.h"
#include "common/replica/registry/registry.h"

namespace coppice::node {

// Returns the peer URLs from which `self` may fetch a snapshot, best first: learners before
// followers, those in its own zone before all others, then the leader, which has the most to do.
// The `neighbors` that are not registered come last.
std::vector<api::Url> SnapshotSources(const replica::Registry::Nodes& nodes,
                                      const replica::Registration& self, NodeId leader,
                                      const std::vector<api::Url>& neighbors);

}  // namespace coppice::node
