#pragma once

#include <atomic>
#include <memory>

#include "common/io/loop.h"
#include "common/process/host.h"

namespace coppice::process {

// QuotaTime measures how much of its cgroup's CPU quota the process uses. No single thread can
// tell: they share the quota, and on some kernels a throttled thread looks asleep.
// Thread: its loop's.
class QuotaTime {
 public:
  using Cores = std::atomic<double>;  // the quota; 0: none

  // The loops of a process share `cores`, and one of them `refreshes` it.
  QuotaTime(io::Loop& loop, Host& host, std::shared_ptr<Cores> cores, bool refreshes);

  // The time in which the quota allows the CPU time used since the last call. 0 without a quota.
  Micros Take();
  // The quota in cores; 0: none.
  double Quota();

 private:
  void Refresh();

  io::Loop& loop_;
  Host& host_;
  const std::shared_ptr<Cores> cores_;
  const bool refreshes_;
  Micros used_ = 0;  // CPU time at the last call; 0: not measured
  Time refresh_at_ = 0;
  std::unique_ptr<Host::Worker> worker_;
};

}  // namespace coppice::process
