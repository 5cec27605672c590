#include "common/node/core/erase_pace.h"

#include <algorithm>
#include <cmath>

namespace coppice::node {
namespace {

constexpr Micros kFirstLook = 20 * kMillisecond;  // at the load, before the pace is chosen
constexpr double kWindow = 100 * kMillisecond;    // over which the load is averaged
constexpr double kLeastShare = 0.02;
constexpr double kMostShareWhenBusy = 0.5;
constexpr double kDoubling = 30 * kSecond;

// All of the time is free for erasing while others want less than 4 %, none above 11 %: a thread
// that has clients is rarely below, heartbeats alone never are above.
double SpareShare(double others) {
  return std::clamp(1.6 - 15 * others, 0.0, 1.0);
}

std::uint64_t Headroom(const MemoryPlan& plan, const MemoryDemand& demand) {
  const std::uint64_t spare = plan.Spare(demand);
  return spare - std::min(spare, plan.margin_bytes);
}

}  // namespace

void ErasePace::Erased(const EraseSlice& slice, double share_min) {
  if (began_ == 0) {
    began_ = std::max<Time>(slice.ended.now, 1);
    next_ = slice.ended.now + kFirstLook;
  } else {
    Measure(slice);
    const Micros cost = std::max<Micros>(slice.ended.now - slice.began.now, 1);
    const double period = static_cast<double>(cost) / std::max(Share(slice.ended.now), share_min);
    next_ = slice.began.now + static_cast<Micros>(period);
  }
  last_ = slice.ended;
}

// What others want: the thread's CPU time between two slices, and within this one the time in which
// the thread could have run but did not.
void ErasePace::Measure(const EraseSlice& slice) {
  const Micros passed = slice.ended.now - last_.now;
  if (passed <= 0) return;
  const Micros own = slice.ended.cpu - slice.began.cpu;
  const Micros kept_waiting = std::max<Micros>(slice.ended.now - slice.began.now - own, 0);
  // Two threads' CPU times do not compare, and only a busy node changes threads.
  const bool same_thread = slice.began.on_worker == last_.on_worker;
  const Micros other_work = same_thread ? slice.began.cpu - last_.cpu : passed;
  const double share = static_cast<double>(other_work + kept_waiting) / static_cast<double>(passed);
  const double weight = others_ < 0 ? 1 : 1 - std::exp(-static_cast<double>(passed) / kWindow);
  others_ = std::max(others_, 0.0) * (1 - weight) + std::min(share, 1.0) * weight;
}

double ErasePace::Share(Time now) const {
  const double doublings = static_cast<double>(now - began_) / kDoubling;
  const double least = std::min(kLeastShare * std::exp2(doublings), kMostShareWhenBusy);
  return std::max(SpareShare(others_), least);
}

ErasePressure::Level ErasePressure::Step(const MemoryPlan& plan, const MemoryDemand& demand) {
  const std::uint64_t headroom = Headroom(plan, demand);
  headroom_max_ = std::max(headroom_max_, headroom);
  // A nearly full store has no time to wait for its headroom to halve.
  const std::uint64_t usual = std::max({headroom_max_, Headroom(plan, {}) / 4, std::uint64_t{1}});
  const double lost = 1 - static_cast<double>(headroom) / static_cast<double>(usual);
  // Squared, so that the ordinary growth between two compactions changes nothing.
  return {.share_min = std::min(4 * lost * lost, 1.0), .skips_hash = headroom < headroom_max_ / 2};
}

}  // namespace coppice::node
