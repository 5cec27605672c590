#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string_view>
#include <vector>

#include "common/auth/access.h"
#include "common/mvcc/store.h"
#include "common/mvcc_types/ops.h"

// The leases of a view. Thread: any that may read the view (store.h).
namespace coppice::mvcc {

// False if there is none with that id.
bool FindLease(const ReadView& view, std::int64_t id, Lease& lease);
// Appends at most `max` leases, in the order of their ids as unsigned numbers, from `first` on.
// The id to go on with, or 0: these were the last.
std::int64_t ListLeases(const ReadView& view, std::int64_t first, std::size_t max,
                        std::vector<Lease>& out);
// The keys that belong to a lease, in their order, until `visit` returns false.
void VisitLeaseKeys(const ReadView& view, std::int64_t id,
                    const std::function<bool(std::string_view)>& visit);
// Visits each lease that has keys with the first of them, in the order of ListLeases, until `visit`
// returns false. It takes one seek for each lease, and also works on the copy of an attached etcd.
void VisitLeasesWithKeys(const ReadView& view,
                         const std::function<bool(std::int64_t id, std::string_view first)>& visit);
// For checking rights on the keys of a lease; valid as long as the view.
auth::LeaseKeys LeaseKeysOf(const ReadView& view);
std::int64_t LeaseCount(const ReadView& view);

}  // namespace coppice::mvcc
