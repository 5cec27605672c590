#pragma once

#include <bit>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/base/time.h"
#include "common/mvcc_types/key_range.h"
#include "common/mvcc_types/ops.h"

namespace coppice::replica {

constexpr std::size_t kLeasedPrefixesMax = 64;
constexpr std::size_t kLeasedPrefixBytesMax = 1024;
constexpr Micros kReadLeaseDurationMin = 500 * kMillisecond;
// A write may wait for an election and then for one duration. Requests time out after 7 s.
constexpr Micros kReadLeaseDurationMax = 4 * kSecond;

// Bit i stands for the prefix in slot i of one version of the list.
using PrefixSet = std::uint64_t;
constexpr PrefixSet kEverySlot = ~PrefixSet{0};
constexpr PrefixSet SlotBit(std::size_t slot) {
  return PrefixSet{1} << slot;
}
template <typename Visit>
void ForEachSlot(PrefixSet set, const Visit& visit) {
  for (; set != 0; set &= set - 1) visit(static_cast<std::size_t>(std::countr_zero(set)));
}

// LeasedPrefixes is the replicated list of key prefixes for which nodes may hold read leases
// (docs/internals/adr/0038-read-leases.md). A plain value.
// Invariant: the ranges are sorted and disjoint, and each holds the keys that start with `begin`.
struct LeasedPrefixes {
  std::uint64_t version = 0;  // counts the changes
  Micros duration = 2 * kSecond;
  std::vector<mvcc::KeyRange> ranges{};

  PrefixSet All() const;
  PrefixSet Containing(std::string_view key) const;
  // Returns the prefix that holds all of `range`, if there is one.
  PrefixSet Covering(const mvcc::KeyRange& range) const;
  PrefixSet Overlapping(const mvcc::KeyRange& range) const;

  bool operator==(const LeasedPrefixes&) const = default;
};
using LeasedPrefixesPtr = std::shared_ptr<const LeasedPrefixes>;

// Returns the list after the change, or the error for the client. Adding a listed prefix and
// setting the current duration change nothing, not even the version.
StatusOr<LeasedPrefixes> ChangePrefixes(const LeasedPrefixes& list, const mvcc::ReadLeaseOp& op);
// Returns the change in words, for the log.
std::string Describe(const mvcc::ReadLeaseOp& op);

// The store's meta key for the list, which is absent until the first change.
constexpr std::string_view kLeasedPrefixesKey = "cluster/read-leases";
std::string EncodeLeasedPrefixes(const LeasedPrefixes& list);
// Returns false if the bytes are malformed or break a rule of ChangePrefixes.
bool DecodeLeasedPrefixes(std::string_view bytes, LeasedPrefixes& out);

}  // namespace coppice::replica
