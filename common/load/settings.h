#pragma once

#include <memory>
#include <string>

#include "common/base/time.h"

namespace coppice::load {

class RateLimits;

// What the flags say about accounting, the slow-request log and rate limits.
struct Settings {
  Micros slow_work = 100 * kMillisecond;     // --warning-apply-duration
  Micros slow_request = 300 * kMillisecond;  // --warning-unary-request-duration
  int prefix_depth = 2;                      // --top-prefix-depth
  std::string limits_file;                   // empty: no limits
  std::shared_ptr<RateLimits> limits;        // read from it; null without it
};

}  // namespace coppice::load
