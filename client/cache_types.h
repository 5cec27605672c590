#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "client/cache_floors.h"
#include "client/cache_options.h"
#include "client/types.h"
#include "etcd/rpc.pb.h"

// The inputs and effects of CacheCore.

namespace coppice::client {

// The metadata in which a watch stream names its history (ADR 0072).
inline constexpr std::string_view kHistoryMetadata = "coppice-history";

// Numbers a cache's streams and ranges. Inputs of one that was abandoned are ignored.
using CacheCallId = std::uint64_t;

// --- Inputs.

struct StreamReceived {
  CacheCallId id = 0;
  etcdserverpb::WatchResponse response{};
  std::string history{};  // in the stream's headers; needed only with its first response
};
struct StreamEnded {
  CacheCallId id = 0;
  Status status{};
  std::string history{};  // in its trailers
};
struct RangeEnded {
  CacheCallId id = 0;
  Status status{};
  etcdserverpb::RangeResponse response{};
};

using CacheInput = std::variant<StreamReceived, StreamEnded, RangeEnded, RaiseFloor, Timer>;

// --- Effects, in the order in which they are to be done. Each call is one attempt at one endpoint.
// At most one stream and one range run at a time.

struct OpenStream {
  CacheCallId id = 0;
  etcdserverpb::WatchRequest request{};
  CallOptions options{};
};
struct SendRange {
  CacheCallId id = 0;
  etcdserverpb::RangeRequest request{};
  CallOptions options{};
};
struct RequestProgress {};  // on the stream
struct AbandonCalls {};     // the stream and the range, if they still run

using CacheEffect = std::variant<OpenStream, SendRange, RequestProgress, AbandonCalls, CacheChange>;
using CacheEffects = std::vector<CacheEffect>;

}  // namespace coppice::client
