#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "common/auth/access.h"
#include "common/mvcc_types/ops.h"

// How a TenantGate asks a voter or learner about the leases of a namespace (ADR 0062). Pure.
namespace coppice::api {

// The number of a field that Coppice adds to three of etcd's messages:
//
//   LeaseTimeToLiveRequest  A namespace. The response may leave out all keys but one outside it.
//   LeaseLeasesRequest      A namespace. The response lists only its leases, unless root asks.
//   LeaseLeasesResponse     1, directly after the header, if the request's field was understood.
//
// A node that does not know the field ignores it, and returns all keys or all leases.
constexpr std::uint32_t kLeaseScopeField = 1000;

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
