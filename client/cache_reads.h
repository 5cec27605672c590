#pragma once

#include <optional>

#include "client/types.h"
#include "etcd/rpc.pb.h"

namespace coppice::client {

// Returns the staleness that a read accepts from a cache, which is kNever if it accepts any.
// Returns nothing if only a server may answer it. Only the call's own choice counts, because a
// client does not know a listener's default. Pure.
std::optional<Micros> CacheBoundOf(const etcdserverpb::RangeRequest& request,
                                   const CallOptions& options);

}  // namespace coppice::client
