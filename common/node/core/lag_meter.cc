#include "common/node/core/lag_meter.h"

#include <optional>

namespace coppice::node {

void LagMeter::Reported(Time now, Index applied) {
  if (applied < front_ && now < reported_at_ + kReportValid) return;
  front_ = applied;
  reported_at_ = now;
}

void LagMeter::Applying(Time now, Index applied, Index committed) {
  committed_ = committed;
  if (const std::optional<Micros> took = to_committed_.Step(now, applied, committed)) {
    slow_waits_ = *took >= slow_wait_ ? slow_waits_ + *took : 0;
    lag_.slow_wait = *took;
  }
}

void LagMeter::Step(Time now, const Input& input) {
  Applying(now, input.applied, committed_);
  lag_.wait = to_committed_.wait();
  lag_.wait_max = to_committed_.recent_max();
  if (lag_.wait_max < slow_wait_) slow_waits_ = 0;
  lag_.slow_for = slow_waits_;
  if (lag_.wait >= slow_wait_) {
    lag_.slow_for += lag_.wait;
    lag_.slow_wait = lag_.wait;
  }
  if (!input.was_ready && input.applied >= front_) to_front_ = {};
  to_front_.Step(now, input.applied, front_);
  lag_.trailing = to_front_.recent_max();
  lag_.standstill = standstill_.StepStandstill(now, input.applied, input.pending);
  lag_.etcd_standstill = etcd_standstill_.StepStandstill(now, Index(), input.awaits_etcd);
}

}  // namespace coppice::node
