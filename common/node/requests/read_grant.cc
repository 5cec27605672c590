#include "common/node/requests/read_grant.h"

#include <algorithm>
#include <cmath>
#include <utility>

namespace coppice::node {
namespace {

constexpr double kOverloaded = 0.05;             // less is left
constexpr double kBusyMin = 0.02;                // less is not measured well
constexpr Micros kBetween = 100 * kMillisecond;  // from an answer to the next read, at most
constexpr Micros kRoundsKept = 5 * kSecond;
constexpr Micros kBusyKept = 200 * kMillisecond;

double IdleShare(const ReadGrant::Interval& interval) {
  return static_cast<double>(interval.idle) / static_cast<double>(interval.length);
}

Micros Shorter(Micros a, Micros b) {
  return a == 0 || b == 0 ? std::max(a, b) : std::min(a, b);
}

}  // namespace

void ReadGrant::Observe(const Interval& interval, double reserve) {
  if (interval.length <= 0) return;
  busy_for_ = IdleShare(interval) < kOverloaded ? busy_for_ + interval.length : 0;
  const Micros worked =
      std::max({interval.length - interval.idle, interval.worker, interval.quota});
  busy_ = (busy_ * kBusyKept + static_cast<double>(worked)) /
          static_cast<double>(kBusyKept + interval.length);
  LearnRound(interval);
  if (interval.in_flight == 0) {  // whatever keeps the loop busy, it is no read
    since_ = {};
    in_flight_then_ = 0;
    return;
  }
  since_.length += interval.length;
  // The loop cannot use time that the CPU quota does not cover. But lists or a compaction may be
  // what uses the quota, so small reads keep about the first grant.
  const Micros covered = interval.length - (reads_ > options_.first ? interval.quota : 0);
  since_.idle += std::clamp<Micros>(covered, 0, interval.idle);
  since_.in_flight = std::max(since_.in_flight, interval.in_flight);
  since_.answered += interval.answered;
  // All that was in flight is answered first: before, the loop does not show what a change brought.
  if (since_.answered < in_flight_then_) return;
  const Interval since = std::exchange(since_, {});
  in_flight_then_ = interval.in_flight;
  double factor = Change(since, reserve);
  // Taking away what nobody uses relieves nothing, so that part goes as fast as it can grow.
  const double used = static_cast<double>(since.in_flight) / reads_;
  if (factor < 1 && reads_ > options_.first) factor = std::clamp(used, 0.5, factor);
  // What nobody uses does not grow: the loop has not shown that it could serve it.
  if (factor > 1 && since.in_flight < reads_ / 2) return;
  reads_ = std::clamp(static_cast<std::uint32_t>(reads_ * factor), options_.min, options_.max);
}

std::uint32_t ReadGrant::busy() const {
  return static_cast<std::uint32_t>(std::lround(100 * std::min(busy_, 1.0)));
}

double ReadGrant::Change(const Interval& since, double reserve) const {
  const double busy = std::max(1 - IdleShare(since), kBusyMin);
  const double steer = (1 - reserve) / busy;
  const double answered = static_cast<double>(since.answered) / static_cast<double>(since.length);
  const Micros stay = 2 * Shorter(rounds_[0], rounds_[1]) + kBetween;
  const double most = answered * steer * static_cast<double>(stay);  // in flight, of all proxies
  // The root, as one interval says little.
  return std::clamp(std::min(std::sqrt(steer), most / static_cast<double>(since.in_flight)), 0.5,
                    2.0);
}

void ReadGrant::LearnRound(const Interval& interval) {
  rounds_for_ += interval.length;
  if (rounds_for_ >= kRoundsKept) {
    rounds_ = {0, rounds_[0]};
    rounds_for_ = 0;
  }
  rounds_[0] = Shorter(rounds_[0], interval.round);
}

}  // namespace coppice::node
