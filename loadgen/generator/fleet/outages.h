#pragma once

#include <cstdint>
#include <utility>
#include <vector>

#include "common/base/time.h"

namespace coppice::loadgen {

// An Outage lasts from when one agent goes down until all are up again.
struct Outage {
  Micros began = 0;  // since all agents were first up
  Micros lasted = 0;
  std::uint64_t agents = 0;  // that were down at some time during it
  bool ended = false;
};

// Outages counts the agents that are up, and records the fleet's outages. The start is not an
// outage. Pure. Each agent begins down, and then alternates between Up and Down.
class Outages {
 public:
  static constexpr std::size_t kKeptMax = 1000;

  explicit Outages(std::size_t agents) : last_outage_(agents) {}

  std::size_t up() const { return up_; }
  bool all_up() const { return up_ == last_outage_.size(); }
  bool started() const { return started_at_ != kNever; }  // all have been up
  std::uint64_t count() const { return count_; }
  const Outage& latest() const { return latest_; }

  void Up(Time now) {
    ++up_;
    if (!all_up()) return;
    if (!started()) {
      started_at_ = now;
      return;
    }
    latest_.lasted = now - started_at_ - latest_.began;
    latest_.ended = true;
    if (kept_.size() < kKeptMax) kept_.push_back(latest_);
  }

  void Down(std::size_t agent, Time now) {
    if (all_up()) {
      ++count_;
      latest_ = {.began = now - started_at_};
    }
    --up_;
    if (std::exchange(last_outage_[agent], count_) != count_) ++latest_.agents;
  }

  // Returns the first kKeptMax outages that have ended, and one that has not.
  std::vector<Outage> List(Time now) const {
    std::vector<Outage> list = kept_;
    if (started() && !all_up()) {
      list.push_back(latest_);
      list.back().lasted = now - started_at_ - latest_.began;
    }
    return list;
  }

 private:
  std::vector<std::uint64_t> last_outage_;  // by agent; outages are numbered from 1
  std::size_t up_ = 0;
  Time started_at_ = kNever;
  std::uint64_t count_ = 0;
  Outage latest_;
  std::vector<Outage> kept_;
};

}  // namespace coppice::loadgen
