#pragma once

#include <string_view>

#include "common/api/node.h"

namespace coppice::proxy {

// Returns the cheapest read there is: it counts the first possible key.
inline api::Request ProbeRead(ReadMode mode, Time deadline) {
  api::Request request;
  request.method = api::Method::kRange;
  request.bytes = std::string_view("\x0a\x01\x00\x48\x01", 5);  // key: "\0", count_only: true
  request.principal = api::kClusterPrincipal;
  request.consistency.mode = mode;
  request.deadline = deadline;
  return request;
}

}  // namespace coppice::proxy
