#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>
#include <vector>

#include "common/mvcc/effort.h"
#include "common/mvcc/store.h"

namespace coppice::mvcc {

// KeyUsageOp says how to group the keys that begin with `prefix`. A key's group ends at its
// `depth`-th separator after the prefix, else at its last one; a key without any is a group by
// itself. A separator right after the prefix does not count. Groups do not overlap.
struct KeyUsageOp {
  std::string_view prefix{};
  std::uint32_t depth = 1;
  char separator = '/';
  std::size_t limit = 1;  // of groups in the result
  bool by_history = false;
};

struct KeyUsage {
  std::int64_t keys = 0;
  std::int64_t bytes = 0;  // as in a Range's response
  // Superseded versions and deletions that are newer than the last compaction, or were current
  // then.
  std::int64_t history_versions = 0;
  std::int64_t history_bytes = 0;  // their keys, values and metadata, uncompressed

  bool operator==(const KeyUsage&) const = default;
};

struct KeyGroup {
  std::string_view prefix;  // valid as long as the view
  KeyUsage usage;
};

struct KeyUsageResult {
  std::vector<KeyGroup> groups;  // largest first; equal ones in key order
  KeyUsage rest;                 // of the groups beyond the limit
  std::int64_t rest_groups = 0;
  KeyUsage total;
};

// Reads only the index, and skips subtrees that are within one group and have no history. The
// result is of no use if `effort` is over afterwards. Thread: any, if the view is pinned.
KeyUsageResult MeasureKeyUsage(const ReadView& view, const KeyUsageOp& op, Effort& effort);

}  // namespace coppice::mvcc
