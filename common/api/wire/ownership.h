#pragma once

#include <string_view>

namespace coppice::api {

// These functions recognize the reads with which clients' lock and election recipes decide who
// owns a lock (docs/reference/metadata.md). A recipe reads with its caller's metadata and
// listener, and a stale answer would give the lock to two clients. A false match only makes a read
// linearizable. Both accept any bytes. Thread: any.
bool RangeDecidesOwnership(std::string_view range_request);
bool TxnDecidesOwnership(std::string_view txn_request);

}  // namespace coppice::api
