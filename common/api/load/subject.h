#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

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

}  // namespace coppice::api
