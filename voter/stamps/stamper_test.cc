#include "voter/stamps/stamper.h"

#include <gtest/gtest.h>

#include <vector>

#include "common/mvcc_types/stamp_entry.h"
#include "common/replica/registry/registry.h"

namespace coppice::voter {
namespace {

constexpr Micros kTrueWall = 1'800'000'000 * kSecond;
constexpr Micros kYear = kSecond * 365 * 24 * 3600;

// As voter 1 of `count`.
std::optional<VoterClocks::Median> MedianOf(const VoterClocks& clocks, Time now, Micros own,
                                            std::uint64_t count = 3) {
  raft::Configuration configuration;
  for (std::uint64_t id = 1; id <= count; ++id) configuration.voters.emplace_back(id);
  return clocks.Read(now, own, NodeId(1), configuration);
}

mvcc::StampTime NextTime(Stamper& stamper, Micros wall, Micros disputed_by = 0) {
  mvcc::StampEntry entry;
  EXPECT_TRUE(
      DecodeStampEntry(stamper.Next(VoterClocks::Median{wall, disputed_by})->payload, entry));
  return entry.time;
}

TEST(VoterClocks, OneWrongClockOfThreeHasNoEffect) {
  for (const Micros error : {kYear, -kYear, INT64_MAX - kTrueWall}) {
    for (int wrong = 1; wrong <= 3; ++wrong) {
      const auto wall = [&](int id) { return kTrueWall + (id == wrong ? error : 0); };
      VoterClocks clocks;
      clocks.Heard(0, NodeId(2), wall(2));
      clocks.Heard(0, NodeId(3), wall(3));
      EXPECT_EQ(MedianOf(clocks, 0, wall(1))->wall, kTrueWall);
    }
  }
}

TEST(VoterClocks, TwoThatDisagreeGiveTheEarlierOne) {
  VoterClocks clocks;
  clocks.Heard(0, NodeId(2), kTrueWall);
  EXPECT_EQ(MedianOf(clocks, 0, kTrueWall)->disputed_by, 0);
  EXPECT_EQ(MedianOf(clocks, 0, kTrueWall + kYear)->disputed_by, kYear);
  EXPECT_EQ(MedianOf(clocks, 0, kTrueWall + kYear)->wall, kTrueWall);
}

TEST(VoterClocks, OnlyASoleVoterTrustsItsOwnClockAlone) {
  VoterClocks clocks;
  clocks.Heard(0, NodeId(2), kTrueWall);
  clocks.Heard(VoterClocks::kReadingLife, NodeId(9), kTrueWall);  // no voter
  EXPECT_FALSE(MedianOf(clocks, VoterClocks::kReadingLife + 1, kTrueWall));
  EXPECT_EQ(MedianOf(clocks, 0, kTrueWall + 7, 1)->wall, kTrueWall + 7);
}

TEST(VoterClocks, ALateMessageDoesNotSlowAClock) {
  VoterClocks clocks;
  clocks.Heard(0, NodeId(2), kTrueWall);
  clocks.Heard(3 * kSecond, NodeId(2), kTrueWall + kSecond);
  EXPECT_EQ(MedianOf(clocks, 3 * kSecond, kTrueWall + kYear)->wall, kTrueWall + 3 * kSecond);
}

TEST(VoterClocks, MeasuresTheRoundTripThatAProxyHides) {
  constexpr Micros kOneWay = 200 * kMillisecond;
  constexpr Time kPeersStart = 77 * kSecond;
  VoterClocks own;
  VoterClocks peer;
  for (Time now = kSecond; now <= 3 * kSecond; now += kSecond) {
    const Micros stall = now == 3 * kSecond ? 90 * kMillisecond : 0;
    peer.Received(kPeersStart + now + kOneWay + stall, NodeId(1),
                  own.Encode(now, kTrueWall + now, NodeId(2)), 0);
    const Time later = now + kSecond / 2;
    own.Received(later + kOneWay, NodeId(2),
                 peer.Encode(kPeersStart + later, kTrueWall + later, NodeId(1)), 0);
  }
  EXPECT_EQ(MedianOf(own, 4 * kSecond, kTrueWall + kYear)->wall, kTrueWall + 4 * kSecond);
}

TEST(VoterClocks, AFirstEchoThatWasHeldUpDoesNotAdvanceAClock) {
  VoterClocks own;
  VoterClocks peer;
  peer.Received(3 * kSecond, NodeId(1), own.Encode(kSecond, kTrueWall, NodeId(2)), 0);
  own.Received(3 * kSecond, NodeId(2), peer.Encode(3 * kSecond, kTrueWall, NodeId(1)), 0);
  EXPECT_EQ(MedianOf(own, 3 * kSecond, kTrueWall + kYear)->wall, kTrueWall);
}

TEST(VoterClocks, UsesTheRoundTripOfTcpUntilFramesEcho) {
  VoterClocks clocks;
  clocks.Received(kSecond, NodeId(2), clocks.Encode(1, kTrueWall, NodeId(1)), 100);
  EXPECT_EQ(MedianOf(clocks, kSecond, kTrueWall + kYear)->wall, kTrueWall + 50);
}

TEST(Stamper, ReportsOnceThatTheClockContradictsAStamp) {
  Stamper stamper;
  stamper.Raise(kTrueWall + kYear);
  EXPECT_FALSE(stamper.TakeContradiction(VoterClocks::Median{kTrueWall, kYear}))
      << "one clock agrees";
  EXPECT_EQ(NextTime(stamper, kTrueWall, kYear), (mvcc::StampTime{kTrueWall + kYear, 0, true}));
  EXPECT_TRUE(stamper.TakeContradiction(VoterClocks::Median{kTrueWall}));
  EXPECT_FALSE(stamper.TakeContradiction(VoterClocks::Median{kTrueWall}));
}

TEST(Stamper, RaisesTheTimeToTheLogsAndMarksALargeStep) {
  Stamper stamper;
  stamper.Appended(std::vector{
      Entry::Make(Term(1), Index(1), RecordKind::kControl, mvcc::BeginStampEntry({kTrueWall}))});
  EXPECT_EQ(NextTime(stamper, kTrueWall - 9), (mvcc::StampTime{kTrueWall, 9, false}));
  EXPECT_EQ(NextTime(stamper, kTrueWall - kSecond), (mvcc::StampTime{kTrueWall, kSecond, true}));
  EXPECT_EQ(NextTime(stamper, kTrueWall + 1, kYear), (mvcc::StampTime{kTrueWall + 1, 0, true}));
  EXPECT_FALSE(stamper.Next(std::nullopt));
}

TEST(Stamper, ItsEntryExpiresNoNodeInTheRegistry) {
  const std::string no_op = replica::EncodeRegistryChange(replica::RegistryExpire{NodeId(0), 1});
  replica::RegistryChange change;
  ASSERT_TRUE(replica::DecodeRegistryChange(mvcc::BeginStampEntry({kTrueWall}), change));
  EXPECT_EQ(replica::EncodeRegistryChange(change), no_op);
}

}  // namespace
}  // namespace coppice::voter
