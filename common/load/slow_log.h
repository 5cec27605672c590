#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/io/activity.h"
#include "common/load/wait_history.h"

namespace coppice::load {

// What the log says about one request. It has no values.
struct SlowRequest {
  std::string_view method{};
  bool writes = false;
  std::optional<std::string_view> key{};
  std::string_view range_end{};
  std::uint32_t operations = 0;  // of a transaction
  std::uint32_t requests = 1;    // that it counts as: the ranges of a read-only transaction
  std::string_view user{};
  io::Origin origin{};
  Micros took = 0;  // includes the next four, and the delays
  Micros flow_control = 0;
  Micros limited = 0;
  Micros work = 0;
  Micros sending = 0;
  std::uint64_t keys = 0;
  std::uint64_t bytes_in = 0;
  std::uint64_t bytes_out = 0;
  NodeId served_by{};
  std::string_view error{};
  // These are optional, and called only if the request may be logged.
  std::function<Delays()> delays{};
  std::function<std::string_view(NodeId)> name_of{};
};

// Returns a user's bytes for a log line: quoted, escaped and shortened.
std::string InQuotes(std::string_view text);
// Returns the method, keys, user and client.
std::string DescribeCall(const SlowRequest& request);
// Returns the log line, in which users' bytes are escaped and shortened.
std::string Describe(const SlowRequest& request);

// SlowLog limits the rate of slow-request lines. After a burst it keeps only the costliest request
// of each second, because one heavy request makes many light ones slow, and they must not crowd it
// out. Pure. Thread: its loop's.
class SlowLog {
 public:
  static constexpr int kBurst = 10;

  // Returns the line to write now, if any.
  std::optional<std::string> Add(const SlowRequest& request);
  // Called once a second until idle(). Returns the line to write now, if any.
  std::optional<std::string> Tick();
  bool idle() const { return lines_left_ == kBurst; }

 private:
  int lines_left_ = kBurst;
  std::uint64_t held_ = 0;            // requests
  std::uint64_t worst_requests_ = 0;  // of those
  std::tuple<Micros, std::uint64_t, Micros> worst_cost_;
  std::string worst_;
};

}  // namespace coppice::load
