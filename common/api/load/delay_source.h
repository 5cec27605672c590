#pragma once

#include <cstdint>
#include <string_view>

#include "common/base/consistency.h"
#include "common/load/wait_history.h"

namespace coppice::api {

// Serializable reads wait only for what holds up all requests.
constexpr WaitPath WaitPathOf(bool writes, ReadMode mode) {
  if (writes) return WaitPath::kWrites;
  return mode == ReadMode::kSerializable ? WaitPath::kAll : WaitPath::kReads;
}

// DelaySource tells a Meter where a slow request's time has gone. Thread: the loop's.
class DelaySource {
 public:
  // The request reached the node at `from`. `group` is from FlowControl::OnGrouped, or else 0.
  virtual load::Delays Explain(WaitPath path, std::uint64_t group, Time from, Time now) const = 0;
  virtual std::string_view NodeName(NodeId node) const = 0;  // empty if it is unknown

 protected:
  ~DelaySource() = default;
};

}  // namespace coppice::api
