#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "common/node/core_requests.h"
#include "voter/attach/calls.h"
#include "voter/attach/proposer.h"

namespace coppice::attach {

using node::kEtcdAlarmId;

// As in replica::NodeState::alarms.
constexpr std::uint32_t AlarmBit(mvcc::AlarmType type) {
  return 1U << static_cast<unsigned>(type);
}

// Monitor polls the member's status, which costs etcd no log entry, and puts its size and quota in
// Context::etcd. It repeats etcd's alarms as the cluster's own, so that every node's health checks
// and metrics show them. In an attached cluster they refuse no request: etcd does that. Pure.
class Monitor {
 public:
  static constexpr Micros kInterval = 2 * kSecond;

  Monitor(Context& context, Calls& calls, std::size_t endpoint)
      : context_(context), calls_(calls), endpoint_(endpoint) {}

  void Step(Proposer& log);

 private:
  void Poll();
  void ScrapeQuota();

  Context& context_;
  Calls& calls_;
  const std::size_t endpoint_;
  bool started_ = false;
  Time scrape_at_ = 0;
  // In the last two statuses, the newest first.
  std::optional<std::uint32_t> alarms_;
  std::uint32_t alarms_before_ = 0;
};

}  // namespace coppice::attach
