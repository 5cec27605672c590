#include "common/node/requests/write_cost.h"

#include <gtest/gtest.h>

#include <memory>
#include <utility>

#include "common/base/version.h"

namespace coppice::node {
namespace {

class WriteCostTest : public testing::Test {
 protected:
  StatusCode Returning(std::uint64_t mib, const mvcc::Command& command = mvcc::DeleteOp{}) const {
    return CheckWriteCost(command, {.bytes = mib << 20}, &budget, versions).code();
  }

  Budget budget{std::size_t{1} << 30};
  replica::ClusterVersion versions;
};

TEST_F(WriteCostTest, AResponseMayTakeAnEighthOfTheFreeBudgetUpToACeiling) {
  EXPECT_EQ(Returning(128), StatusCode::kOk);
  budget.Add(1);
  EXPECT_EQ(Returning(128), StatusCode::kResourceExhausted);
  budget.SetLimit(std::size_t{1} << 40);
  EXPECT_EQ(Returning(256), StatusCode::kOk);
  EXPECT_EQ(Returning(257), StatusCode::kInvalidArgument);
}

TEST_F(WriteCostTest, RewrittenValuesHaveAFixedLimitInAnyBranch) {
  auto nested = std::make_unique<mvcc::TxnOp>();
  nested->failure.emplace_back(mvcc::PutOp{.key = "k", .ignore_value = true});
  mvcc::Command command = mvcc::TxnOp{};
  std::get<mvcc::TxnOp>(command).success.emplace_back(std::move(nested));
  EXPECT_EQ(Returning(16, command), StatusCode::kOk);
  EXPECT_EQ(Returning(17, command), StatusCode::kInvalidArgument);
}

TEST_F(WriteCostTest, ANodeOfThePreviousReleaseKeepsResponsesSmall) {
  versions.nodes = {{NodeId(1), kOwnVersion}, {NodeId(2), kUnknownVersion}};
  EXPECT_EQ(Returning(17), StatusCode::kOk);
  versions.nodes[NodeId(2)] = kPreviousVersion;
  EXPECT_EQ(Returning(16), StatusCode::kOk);
  EXPECT_EQ(Returning(17), StatusCode::kInvalidArgument);
}

}  // namespace
}  // namespace coppice::node
