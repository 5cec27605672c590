#pragma once

#include <cstdint>
#include <string_view>

#include "common/api/node.h"

namespace coppice::api {

// What a request has deleted, by its response.
struct Deleted {
  std::uint64_t keys = 0;
  std::string_view largest{};  // the DeleteRangeRequest that deleted most; points into the request
  std::uint64_t largest_keys = 0;
  bool partial = false;  // `keys` leaves out operations whose responses were cut off
};

// `method` is kDeleteRange or kTxn. `response` may be only the beginning of one. Accepts any bytes.
// Pure.
Deleted DeletedBy(Method method, std::string_view request, std::string_view response);

}  // namespace coppice::api
