#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

#include "common/base/time.h"

namespace coppice::node {

// ReadGrant decides how many reads each proxy may have in flight at an event loop: as many as keep
// it busy but for a reserve, and no more. What is beyond that would only wait, and a voter serves
// reads with the time that its writes leave.
//
// It grows while more than the reserve is left, and shrinks while less is. But a loop may also have
// time left because its reads wait for their rounds; more of them would come to it all at once. So
// there is a bound, as BBR has one for a TCP sender (Cardwell et al., ACM Queue 2016): the reads
// that the loop could answer in a second, times how long one has to stay. That is two read rounds,
// the one that is out when it comes and its own, and some time for the next one to come. A round
// counts as long as the shortest of the last seconds: those that waited in a queue would make room
// for a longer one.
//
// How busy a loop is goes by the wall clock. CPU time would mislead: a process that has used up its
// quota stands still in the middle of a turn, and uses none. Beyond the first grant, the used share
// of the quota counts as busy time too. Pure. Thread: one.
class ReadGrant {
 public:
  struct Options {
    std::uint32_t first = 256;
    std::uint32_t min = 16;
    std::uint32_t max = 1U << 16;
  };
  struct Interval {
    Micros length = 0;
    Micros idle = 0;            // how long the loop waited for work
    std::size_t in_flight = 0;  // the most requests at a time
    std::uint64_t answered = 0;
    Micros round = 0;   // the shortest read round that ended; 0: none did
    Micros worker = 0;  // the most of its read workers' busy times
    Micros quota = 0;   // QuotaTime
  };

  explicit ReadGrant(const Options& options) : options_(options), reads_(options.first) {}

  // `reserve`: the share of the time that is to be left.
  void Observe(const Interval& interval, double reserve);
  std::uint32_t reads() const { return reads_; }
  // The loop has had no time left for a second: new watches are better opened elsewhere.
  bool overloaded() const { return busy_for_ >= kSecond; }
  // The percentage of the last half second or so in which the loop had work, or the same of
  // Interval::worker or Interval::quota if that is more.
  std::uint32_t busy() const;

 private:
  void LearnRound(const Interval& interval);
  double Change(const Interval& since, double reserve) const;

  const Options options_;
  std::uint32_t reads_;
  Interval since_;  // the last change
  std::size_t in_flight_then_ = 0;
  std::array<Micros, 2> rounds_{};  // the shortest of these five seconds, and of those before
  Micros rounds_for_ = 0;           // how long these five have lasted
  Micros busy_for_ = 0;
  double busy_ = 0;  // a moving average
};

}  // namespace coppice::node
