#pragma once

#include <span>
#include <vector>

#include "client/key_span.h"
#include "common/base/ids.h"
#include "etcd/rpc.pb.h"

// What a client learns from a reply, and so must not miss in a later cached read (ADR 0072). Pure.

namespace coppice::client {

// Floor says that a cache which overlaps `keys` may serve no read below `revision`. It refers to
// the request and the reply that it was made from.
struct Floor {
  KeySpan keys{};
  Revision revision = 0;
  bool written = false;  // by this client
};
using Floors = std::vector<Floor>;

// RaiseFloor is what some floors mean for one cache. A revision of 0 means nothing.
struct RaiseFloor {
  Revision revision = 0;
  bool written = false;
};
RaiseFloor FloorWithin(const KeySpan& cached, std::span<const Floor> floors);

Floors FloorsOf(const etcdserverpb::RangeRequest& request,
                const etcdserverpb::RangeResponse& reply);
Floors FloorsOf(const etcdserverpb::PutRequest& request, const etcdserverpb::PutResponse& reply);
Floors FloorsOf(const etcdserverpb::DeleteRangeRequest& request,
                const etcdserverpb::DeleteRangeResponse& reply);
Floors FloorsOf(const etcdserverpb::TxnRequest& request, const etcdserverpb::TxnResponse& reply);
Floors FloorsOf(const etcdserverpb::LeaseTimeToLiveRequest& request,
                const etcdserverpb::LeaseTimeToLiveResponse& reply);
// A watch's creation counts too, or a change could fall between a cached read and the watch. So
// does a compaction, after which the client reads again and watches from that read's revision.
Floors FloorsOf(const etcdserverpb::WatchCreateRequest& request,
                const etcdserverpb::WatchResponse& reply);

// AnyKeys stands for a request whose keys the client does not know, such as a lease's revocation.
struct AnyKeys {};
template <typename Reply>
Floors FloorsOf(AnyKeys /*request*/, const Reply& reply) {
  return {{KeySpan(), reply.header().revision(), /*written=*/true}};
}

}  // namespace coppice::client
