#pragma once

#include <cstdint>
#include <string>

#include "common/base/status.h"
#include "common/io/disk/disk.h"
#include "common/links/affiliation.h"

// DIRECTORY/affiliation keeps a learner's choice of cluster across restarts, even before its store
// has anything of that cluster. It must be saved before the identity that names the cluster.
namespace coppice::learner {

// `cluster_id` is that of the identity file. If the file is missing or names another cluster, as
// after a run of an earlier release, the result is not provisional and has no terms. A corrupt file
// is DataLoss. Changes nothing.
StatusOr<links::Affiliation> LoadAffiliation(io::Disk& disk, const std::string& directory,
                                             std::uint64_t cluster_id);
// Replaces the file durably. Of the lineage, it saves only the terms.
Status SaveAffiliation(io::Disk& disk, const std::string& directory,
                       const links::Affiliation& affiliation);

}  // namespace coppice::learner
