#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "absl/container/inlined_vector.h"
#include "common/api/node.h"

namespace coppice::api {

// The keys that a request is about. The views point into the request.
struct Subject {
  std::optional<std::string_view> key{};
  std::string_view range_end{};
  std::uint32_t operations = 0;  // of a transaction, in both branches
  std::uint32_t deletes = 0;     // of those
  bool may_put = false;
};

// A transaction is about its first operation on a range, or else its first operation, or else its
// first comparison. Accepts any bytes. Pure.
Subject SubjectOf(Method method, std::string_view request);

// Returns the RangeRequests of a read-only transaction, including nested ones, as views into it.
// Only one branch runs, so it takes the one with more ranges. The result is empty for a transaction
// that can write or is malformed. Accepts any bytes. Pure.
using Ranges = absl::InlinedVector<std::string_view, 4>;
Ranges RangesOfTxn(std::string_view txn);

// Returns how many requests this one counts as, in rate limits and statistics: one for each of
// those ranges, and at least one.
std::uint32_t RequestsInTxn(std::string_view txn);
inline std::uint32_t RequestsIn(Method method, std::string_view request) {
  return method == Method::kTxn ? RequestsInTxn(request) : 1;
}

}  // namespace coppice::api
