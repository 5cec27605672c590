#pragma once

#include <cstdint>
#include <string>

#include "common/api/node.h"
#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/base/time.h"

namespace coppice::node {

// The member ID under which an attached cluster repeats etcd's alarms.
constexpr NodeId kEtcdAlarmId{0xe7cd};

// EtcdQuestion is a request that the leader's core loop passes to the attached etcd, or one of the
// coppice.Admin calls about it.
struct EtcdQuestion {
  int loop = 0;             // the I/O loop that asks
  std::uint64_t token = 0;  // its name for the question
  api::Method method = api::Method::kUnknown;
  std::string request{};
  Time deadline = kNever;
  // A lookup of a lease's keys, to check rights before a keep-alive. No client sees its answer.
  bool before_renewal = false;

  bool renews() const { return before_renewal || method == api::Method::kLeaseKeepAlive; }
};

struct EtcdAnswer {
  int loop = 0;
  std::uint64_t token = 0;
  bool again = false;  // nothing was changed, and the request is to be served anew a little later
  Status status{};
  std::string response{};
};

}  // namespace coppice::node
