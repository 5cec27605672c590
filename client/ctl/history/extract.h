#pragma once

#include <string_view>

#include "client/ctl/history/recovery.h"
#include "common/backup/etcd_reader.h"

namespace coppice::ctl {

// Adds a repair for each key with the prefix that the backup has at `revision`, or at its newest if
// that is 0. Each repair requires its key to be absent. Makes no call to the cluster.
Status PlanExtraction(const backup::EtcdReader& file, std::string_view prefix, Revision revision,
                      Recovery& recovery);

// Extends that plan to the keys that the cluster has under the prefix: each is reverted to the
// backup's value or deleted, unless it has a lease or changes after this call has listed it.
Outcome PlanReplacement(Recovery& recovery);

}  // namespace coppice::ctl
