#pragma once

#include <functional>
#include <string>
#include <vector>

#include "common/api/urls.h"
#include "common/base/status.h"
#include "common/links/affiliation.h"
#include "common/process/host.h"
#include "common/process/srv_peers.h"

namespace coppice::learner {

// Runs a links::ClusterFinder on a loop of its own, before the process's loops run: blocks. Returns
// Unavailable if no upstream answers for a minute, and Cancelled if a signal asks the process to
// stop. If `look_again` is not null, it has no time limit, and updates `upstream`. `undecided`,
// which may be null, is told why the answers allow no choice yet.
StatusOr<links::Affiliation> FindCluster(process::Host& host, const io::TransportOptions& transport,
                                         std::vector<api::Url>& upstream,
                                         const process::LookAgain& look_again,
                                         const std::function<void(const std::string&)>& undecided);

}  // namespace coppice::learner
