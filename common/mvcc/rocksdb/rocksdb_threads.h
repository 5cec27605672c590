#pragma once

#include "common/base/status.h"

namespace coppice::mvcc {

// A snapshot's flush must not queue behind one of the old store that waits for disk space.
constexpr int kFlushThreads = 2;

// Starts the threads that all RocksDB databases share, and keeps them until the process exits.
// RocksDB would start them while it opens a database, and throw at a thread limit. Later calls
// return the result of the first. Thread: any.
Status StartRocksDbThreads();

}  // namespace coppice::mvcc
