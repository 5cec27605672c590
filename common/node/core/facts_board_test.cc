#include "common/node/core/facts_board.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

namespace coppice::node {
namespace {

class FactsBoardTest : public testing::Test {
 protected:
  void Join(std::uint64_t id, NodeRole role) {
    replica::Registration node;
    node.id = NodeId(id);
    node.name = std::to_string(id);
    node.role = role;
    std::vector<mvcc::MetaWrite> rows;
    registry.Apply(Index(registry.version() + 1), EncodeRegistryChange(replica::RegistryJoin{node}),
                   rows);
  }
  std::size_t MembersAt(Time now) {
    board.Set(board.facts(), now);
    EXPECT_TRUE(std::ranges::is_sorted(*board.facts().members, {}, &replica::Registration::id));
    return board.facts().members->size();
  }

  replica::Registry registry;
  FactsBoard board{registry};
};

TEST_F(FactsBoardTest, ASmallRegistryIsPublishedAtOnce) {
  for (std::uint64_t id = 1; id <= 9; ++id) {
    Join(id, id % 3 == 0 ? NodeRole::kLearner : NodeRole::kProxy);
    EXPECT_EQ(MembersAt(kSecond), id);
  }
}

TEST_F(FactsBoardTest, InALargeRegistryOnlyProxiesWait) {
  for (std::uint64_t id = 1; id <= 1000; ++id) Join(2 * id, NodeRole::kProxy);
  EXPECT_EQ(MembersAt(kSecond), 1000U);
  Join(1, NodeRole::kProxy);
  EXPECT_EQ(MembersAt(kSecond), 1000U);
  const Time due = board.members_due();
  EXPECT_EQ(due, kSecond + 50 * kMillisecond);
  EXPECT_EQ(MembersAt(due), 1001U);
  Join(501, NodeRole::kLearner);
  EXPECT_EQ(MembersAt(due), 1002U);
  EXPECT_EQ(board.members_due(), kNever);
}

}  // namespace
}  // namespace coppice::node
