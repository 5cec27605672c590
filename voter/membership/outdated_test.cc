#include "voter/membership/outdated.h"

#include <gtest/gtest.h>

#include "voter/raft/testing/core_fixture.h"

namespace coppice::voter {
namespace {

struct Receipts : raft::CoreTest {
  // The index in the receipt for node 2's rejection of the append after `prev`, or 0.
  std::uint64_t AfterRejection(std::uint64_t prev) {
    raft::AppendReply reply;
    reply.term = Term(1);
    reply.prev_index = Index(prev);
    return ReceiptFor(*core_, {NodeId(2), reply}).value_or(Receipt()).index.value();
  }
};

TEST_F(Receipts, NameOnlyWhatIsAcknowledgedAndCommitted) {
  Lead(5);
  Propose(9);
  Step(raft::Appended{Term(1), Index(10)});
  Accept(2, 6);
  Accept(3, 4);
  EXPECT_EQ(AfterRejection(6), 4U);
  Accept(3, 10);
  Accept(4, 10);
  EXPECT_EQ(AfterRejection(6), 6U);
  EXPECT_EQ(AfterRejection(7), 0U) << "an append was lost on its way";
}

TEST_F(Receipts, OnlyALeaderSendsThem) {
  Start(3);
  EXPECT_EQ(AfterRejection(0), 0U);
}

TEST_F(Receipts, RevealAShorterLogAndAnOverwrittenTail) {
  Start(3);
  From(2, FromLeader(0, 0, 1, {1, 1}));
  EXPECT_TRUE(HasLost(*core_, {Index(3), Term(1)}));
  EXPECT_TRUE(HasLost(*core_, {Index(2), Term(2)}));
}

TEST_F(Receipts, ALateOneNeverAccusesAnIntactFollower) {
  const Receipt receipt{Index(2), Term(1)};
  Start(3);
  From(2, FromLeader(0, 0, 1, {1, 1, 1}));
  Step(raft::Appended{Term(1), Index(3)});
  EXPECT_FALSE(HasLost(*core_, receipt)) << "before it learns of the commit";
  From(3, FromLeader(2, 1, 2, {2}));
  Step(raft::Appended{Term(2), Index(3)});
  EXPECT_FALSE(HasLost(*core_, receipt)) << "after another leader has replaced the tail";
  Step(raft::SnapshotSaved{Index(50), Term(2), core_->configuration()});
  EXPECT_FALSE(HasLost(*core_, receipt)) << "after a snapshot has replaced the log";
}

}  // namespace
}  // namespace coppice::voter
