#include <gtest/gtest.h>

#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <vector>

#include "common/replica/tail/tail_sink.h"

namespace coppice::replica {
namespace {

// The sink lacks entry 8, and first asks the voter "0", which does not have it either.
class TailSearch : public ::testing::Test {
 protected:
  enum Voter : std::uint8_t {
    kLacks,
    kHas,
    kLeaderLacks,
    kLeaderHas,
    kDead,
    kSilent,
    kHangs,
    kLags
  };
  static constexpr Time kStart = 100 * kSecond;

  // Runs until the sink has the entry or wants a snapshot. Messages take no time.
  void Search(const std::vector<Voter>& others, Index last = Index(7)) {
    voters_.insert(voters_.end(), others.begin(), others.end());
    TailSink::Candidates candidates;
    for (std::size_t i = 0; i < voters_.size(); ++i) {
      candidates.list.push_back({std::to_string(i), NodeId(i + 1), true, i == 0});
    }
    inputs_ = {TailSink::SnapshotInstalled{last, Term(1)}, candidates};
    while (!sink_.wants_snapshot() && sink_.last_index() <= last && waited() < 60 * kSecond) Step();
  }
  void Step() {
    if (inputs_.empty()) {
      now_ = sink_.NextDeadline();
      inputs_.emplace_back(TailSink::Timer{});
    }
    TailSink::Output out;
    sink_.Step(now_, inputs_.front(), out);
    inputs_.pop_front();
    for (const auto& [link, address] : out.connect) Greet(link, std::stoul(address));
    for (const auto& [link, message] : out.subscribe) Answer(link, message);
  }
  void Greet(std::uint64_t link, std::size_t number) {
    dialed_ += std::to_string(number);
    const Voter voter = links_[link] = voters_[number];
    if (voter == kDead) inputs_.emplace_back(TailSink::ConnectionLost{link});
    if (voter == kDead || voter == kSilent) return;
    const Index commit(voter == kLags ? 6 : 8);
    inputs_.emplace_back(
        TailSink::State{link, {9, {NodeId(number + 1)}, true, Leads(voter), commit, 10}});
  }
  void Answer(std::uint64_t link, const TailSubscribe& message) {
    const Voter voter = links_[link];
    if (Leads(voter) && !message.insist) {
      inputs_.emplace_back(TailSink::Refused{link, {TailRefusal::kUseFollower, {}}});
    } else if (voter == kHas || voter == kLeaderHas) {
      const EntryPtr entry = Entry::Make(Term(1), Index(8), RecordKind::kCommand, "x");
      inputs_.emplace_back(TailSink::Entries{link, {Index(8), {entry}}});
    } else if ((voter == kLacks || voter == kLeaderLacks) && message.index < Index(8)) {
      inputs_.emplace_back(TailSink::Behind{link, {Index(9)}});
    }
  }
  static bool Leads(Voter voter) { return voter == kLeaderHas || voter == kLeaderLacks; }
  Micros waited() const { return now_ - kStart; }

  TailSink sink_{{9, NodeId(50)}, Rng(1)};
  Time now_ = kStart;
  std::vector<Voter> voters_{kLacks};
  std::map<std::uint64_t, Voter> links_;
  std::deque<TailSink::Input> inputs_;
  std::string dialed_;
};

TEST_F(TailSearch, PrefersAFollowerToTheLeader) {
  Search({kLeaderHas, kLacks, kHas});
  EXPECT_EQ(sink_.last_index(), Index(8));
  EXPECT_EQ(sink_.upstream_address(), "3");
}

TEST_F(TailSearch, LeavesTheLeaderOnceTheGapIsFilled) {
  Search({kLeaderHas, kLacks});
  ASSERT_EQ(sink_.upstream_address(), "1");
  Step();
  Step();
  EXPECT_EQ(sink_.upstream_address(), "0");
}

TEST_F(TailSearch, TakesOnlyRoundTripsIfNoVoterIsSilent) {
  Search({kLeaderLacks, kDead, kLags, kLacks});
  EXPECT_TRUE(sink_.wants_snapshot());
  EXPECT_EQ(dialed_, "012341");
  EXPECT_EQ(waited(), 0);
}

TEST_F(TailSearch, PassesSilentVoters) {
  Search({kSilent, kSilent, kHas});
  EXPECT_EQ(sink_.last_index(), Index(8));
}

TEST_F(TailSearch, EndsSoonHoweverManyVotersHang) {
  Search({kHangs, kSilent, kSilent, kHangs, kSilent, kSilent});
  EXPECT_TRUE(sink_.wants_snapshot());
  EXPECT_EQ(waited(), 3 * kSecond);
}

TEST_F(TailSearch, DoesNotDelayANewLearner) {
  Search({kSilent, kLacks}, Index(0));
  EXPECT_TRUE(sink_.wants_snapshot());
  EXPECT_EQ(dialed_, "0");
}

}  // namespace
}  // namespace coppice::replica
