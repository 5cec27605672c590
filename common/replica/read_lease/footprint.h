#pragma once

#include <string_view>

#include "common/mvcc/store.h"
#include "common/mvcc_types/ops.h"
#include "common/replica/read_lease/prefixes.h"

// Which leased prefixes a read needs, and which a write may touch. Pure.
namespace coppice::replica {

// These return the prefixes that hold every key that the read can look at. They return none if a
// key lies outside, or if the read names a revision.
PrefixSet PrefixesRead(const LeasedPrefixes& list, const mvcc::RangeOp& op);
PrefixSet PrefixesRead(const LeasedPrefixes& list, const mvcc::TxnOp& txn);

struct Footprint {
  PrefixSet touches = 0;   // the answer to a read there may change
  PrefixSet attaches = 0;  // of those, where it may attach a key to a key lease

  void Add(const Footprint& other) {
    touches |= other.touches;
    attaches |= other.attaches;
  }
};

// Returns the footprint of an encoded command. Both branches of a transaction count. The keys of a
// key lease are looked up in `store`; `attaching` says where entries that it has not applied yet
// may add some.
Footprint FootprintOf(const LeasedPrefixes& list, std::string_view payload,
                      const mvcc::Store& store, PrefixSet attaching);

}  // namespace coppice::replica
