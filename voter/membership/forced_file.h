#pragma once

#include <cstdint>
#include <string>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/io/disk/disk.h"
#include "common/replica/membership.h"

namespace coppice::voter {

// Forced is what a data directory remembers of --force-new-cluster, in its file `forced`
// (docs/internals/formats.md, docs/internals/adr/0027-new-clusters.md).
struct Forced {
  // The last start had the flag. It counts again only after a start without it: a flag that stays
  // in a unit file must not throw away members that joined later.
  bool flag_was_on = false;

  // The rest is of the newest cluster that this voter was made alone.
  std::uint64_t cluster_id = 0;        // 0: it never was
  std::uint64_t replaced_cluster = 0;  // whose place it took
  // The id that the log and `directories` go by: that of the cluster they were made for.
  std::uint64_t files_cluster = 0;
  NodeId self;
  replica::Membership members;  // when it began; later ones are in the state
  bool in_log = false;          // the log has them, and the bump is done; else each start retries

  // Until `in_log`: what is to be added to the revision, and the sum once the log is applied.
  Revision bump = 0;
  Revision bumped_revision = 0;
};

// Without a file: nothing was forced. DataLoss: it is damaged.
StatusOr<Forced> LoadForced(io::Disk& disk, const std::string& folder);
// Durable when it returns.
Status SaveForced(io::Disk& disk, const std::string& folder, const Forced& forced);

}  // namespace coppice::voter
