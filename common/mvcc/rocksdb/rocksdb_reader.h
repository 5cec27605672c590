#pragma once

#include <memory>
#include <string>

#include "common/base/status.h"
#include "common/mvcc/store.h"

namespace coppice::mvcc {

// Opens the database that OpenRocksDb left in `path`, as of its last flush. It writes nothing and
// takes no lock, so the caller must keep writers away. Errors: DataLoss if the database is corrupt,
// and otherwise Unavailable.
StatusOr<std::unique_ptr<KvSnapshot>> ReadRocksDb(const std::string& path);

}  // namespace coppice::mvcc
