#pragma once

#include <memory>
#include <string>

#include "common/io/disk/disk.h"
#include "common/mvcc/meta.h"
#include "common/mvcc/store.h"

namespace coppice::ctl {

// Applies all entries after `stored` of the voter's log in `directory` to `engine`, whether or not
// they are committed. Returns the log's commit index. `taken_at` is the StorePlace's. It does not
// write to `disk`, and builds the key index only if there is an entry to apply. Fails if the log is
// missing or corrupt, or does not continue the store.
StatusOr<Index> ReplayLog(io::Disk& disk, const std::string& directory, Index taken_at,
                          const mvcc::AppliedMark& stored, std::unique_ptr<mvcc::KvEngine> engine);

}  // namespace coppice::ctl
