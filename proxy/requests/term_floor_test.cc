#include "proxy/requests/term_floor.h"

#include "etcd/rpc.pb.h"
#include "proxy/testing/proxy_node_fixture.h"

namespace coppice::proxy {
namespace {

using TermFloorTest = ProxyNodeTest;

std::string RangeInTerm(std::uint64_t term, std::size_t value_bytes = 1) {
  etcdserverpb::RangeResponse response;
  response.mutable_header()->set_cluster_id(77);
  response.mutable_header()->set_member_id(8);
  response.mutable_header()->set_revision(10);
  response.mutable_header()->set_raft_term(term);
  response.add_kvs()->set_value(std::string(value_bytes, 'v'));
  return response.SerializeAsString();
}

TEST_F(TermFloorTest, AResponseFromALaggingBackendGetsTheHighestTermSeen) {
  Start({&leader});
  leader.reply = RangeInTerm(2);
  EXPECT_EQ(AskAndWait(api::Method::kRange, "").body, RangeInTerm(3));  // of the node's status
  leader.reply = RangeInTerm(200);
  EXPECT_EQ(AskAndWait(api::Method::kPut, "").body, RangeInTerm(200));
  leader.reply = RangeInTerm(4);
  EXPECT_EQ(AskAndWait(api::Method::kRange, "").body, RangeInTerm(200));
  EXPECT_EQ(AskAndWait(api::Method::kLeaseKeepAlive, "").body, RangeInTerm(200));
  EXPECT_EQ(proxy->term_floor().term().load(), 200U);
}

TEST_F(TermFloorTest, AResponseInPartsGrowsWithItsTerm) {
  constexpr std::size_t kLarge = 3U << 20;
  Start({&leader});
  leader.reply = RangeInTerm(128);
  AskAndWait(api::Method::kRange, "");
  leader.reply = RangeInTerm(127, kLarge);
  Outcome& outcome = AskAndWait(api::Method::kRange, "");
  ASSERT_NE(outcome.source, nullptr);
  Until([&] { return outcome.Drain(); });
  EXPECT_EQ(outcome.total, outcome.body.size());
  EXPECT_TRUE(outcome.body == RangeInTerm(128, kLarge));
  outcome.source.reset();
}

TEST_F(TermFloorTest, ResponsesRaiseTheMarksOfTheProxy) {
  Start({&leader});
  leader.reply = RangeInTerm(3, 3U << 20);
  AskAndWait(api::Method::kRange, "").source.reset();
  EXPECT_EQ(proxy->marks().revision.get(), 10);
  leader.reply = RangeInTerm(3);
  etcdserverpb::CompactionRequest compact;
  compact.set_revision(7);
  AskAndWait(api::Method::kCompact, compact.SerializeAsString());
  EXPECT_EQ(proxy->marks().compaction.get(), 7);
}

TEST_F(TermFloorTest, StatusHasTheSameTermAsItsHeader) {
  leader.state.term = Term(9);
  Start({&leader});
  etcdserverpb::StatusResponse status;
  status.mutable_header()->set_cluster_id(77);
  status.mutable_header()->set_raft_term(8);
  status.set_raftterm(8);
  leader.reply = status.SerializeAsString();
  ASSERT_TRUE(status.ParseFromString(AskAndWait(api::Method::kStatus, "").body));
  EXPECT_EQ(status.header().raft_term(), 9U);
  EXPECT_EQ(status.raftterm(), 9U);
}

TEST(TermFloor, LeavesBackupsAndEmptyHeadersAlone) {
  TermFloor floor;
  floor.Raise(9);
  const auto corrects = [&floor](api::Method method, std::string_view response) {
    std::string out;
    return floor.Correct(method, {&response, 1}, out);
  };
  EXPECT_TRUE(corrects(api::Method::kRange, RangeInTerm(8)));
  EXPECT_FALSE(corrects(api::Method::kRange, RangeInTerm(9)));
  EXPECT_FALSE(corrects(api::Method::kSnapshot, RangeInTerm(8)));
  EXPECT_FALSE(corrects(api::Method::kClusterStatus, RangeInTerm(8)));
  EXPECT_FALSE(corrects(api::Method::kDefragment, ""));
  EXPECT_FALSE(corrects(api::Method::kMoveLeader, std::string_view("\x0a\0", 2)));
  EXPECT_FALSE(corrects(api::Method::kRange, RangeInTerm(8).substr(0, 5)));
}

}  // namespace
}  // namespace coppice::proxy
