#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "common/replica/tail/tail_sink.h"

// Drives a TailSink by hand, for its unit tests.
namespace coppice::replica {

using Sink = TailSink;
constexpr std::uint64_t kCluster = 9;

inline EntryPtr At(std::uint64_t index, std::uint64_t term = 1, std::size_t bytes = 68) {
  return Entry::Make(Term(term), Index(index), RecordKind::kCommand, std::string(bytes, 'x'));
}

struct SinkFixture {
  explicit SinkFixture(std::size_t buffer = 16U << 20)
      : sink({kCluster, NodeId(50), buffer}, Rng(1)) {}
  Sink::Output& Do(const Sink::Input& input) {
    out = {};
    sink.Step(now, input, out);
    return out;
  }
  // Steps the timer until a connection is started; returns its link, its address in `address`.
  std::uint64_t NextConnect() {
    for (int i = 0; i < 100 && out.connect.empty(); ++i) {
      if (sink.NextDeadline() == kNever) return 0;
      now = std::max(now, sink.NextDeadline());
      Do(Sink::Timer{});
    }
    if (out.connect.empty()) return 0;
    address = out.connect[0].address;
    return out.connect[0].link;
  }
  TailState StateOf(std::vector<NodeId> path, bool leader = false, Micros age = 10) const {
    return {kCluster, std::move(path), true, leader, Index(100), age};
  }
  std::uint64_t Subscribed(std::vector<Sink::Candidate> list, std::vector<NodeId> path) {
    Do(Sink::Candidates{std::move(list)});
    const auto link = NextConnect();
    Do(Sink::State{link, StateOf(std::move(path))});
    EXPECT_EQ(out.subscribe.size(), 1U);
    return link;
  }
  Time now = 1000 * kSecond;
  Sink sink;
  Sink::Output out;
  std::string address;
};

inline Sink::Candidate Configured(std::string address) {
  return {std::move(address), NodeId(0), false, true};
}

}  // namespace coppice::replica
