#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "common/api/node.h"
#include "common/auth/access.h"
#include "common/mvcc_types/ops.h"

// How a tenant's node names its namespace in requests that concern leases (ADR 0062). Pure.
namespace coppice::api {

// The number of a field that Coppice adds to some of etcd's messages:
//
//   PutRequest, TxnRequest, LeaseKeepAliveRequest, LeaseRevokeRequest
//                           A namespace. The leader refuses a lease with a key outside it, unless
//                           root asks.
//   LeaseTimeToLiveRequest  A namespace. The response may leave out all keys but one outside it.
//   LeaseLeasesRequest      A namespace. The response lists only its leases, unless root asks.
constexpr std::uint32_t kLeaseScopeField = 1000;

// Appends the field to a request that attaches a key to a lease, or renews or revokes one. Does
// nothing if `prefix` is empty or the request is malformed.
void AddLeaseScope(Method method, std::string_view prefix, std::string& request);
// Returns the namespace that a request names, or an empty view.
std::string_view LeaseScopeOf(std::string_view request);
// The error for a lease with a key outside, while authentication is off.
Status LeaseOutsideRefusal(Method method);

// Returns a key of the lease that is not in `range`, if there is one. Takes at most two seeks.
inline std::optional<std::string_view> FindKeyOutside(const mvcc::KeyRange& range,
                                                      std::int64_t lease,
                                                      const auth::LeaseKeys& keys) {
  std::string_view key;
  if (!keys(lease, {}, key)) return std::nullopt;
  if (key < range.begin || (!range.unbounded && keys(lease, range.end, key))) return key;
  return std::nullopt;
}

}  // namespace coppice::api
