#include "common/process/flags/memory_flags.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace coppice::process {
namespace {

constexpr std::uint64_t kUsableBytes = 1U << 30;

TEST(MemoryFlags, TheLimitDefaultsToTheUsableMemory) {
  CommonFlags flags;
  ASSERT_TRUE(ResolveMemory(flags, NodeRole::kVoter, kUsableBytes).ok());
  EXPECT_EQ(flags.memory.flags.limit, kUsableBytes);
  EXPECT_EQ(flags.memory.client_bytes, kUsableBytes / 4);
  EXPECT_TRUE(flags.warnings.empty());
}

TEST(MemoryFlags, AnExplicitLimitThatIsTooSmallIsAnError) {
  CommonFlags flags;
  flags.memory_limit = 100U << 20;
  EXPECT_THAT(std::string(MessageOf(ResolveMemory(flags, NodeRole::kLearner, kUsableBytes))),
              ::testing::HasSubstr("at least 128MiB"));
  EXPECT_TRUE(ResolveMemory(flags, NodeRole::kProxy, kUsableBytes).ok());
}

TEST(MemoryFlags, ASmallCgroupIsOnlyAWarning) {
  CommonFlags flags;
  ASSERT_TRUE(ResolveMemory(flags, NodeRole::kVoter, 50U << 20).ok());
  EXPECT_EQ(flags.memory.flags.limit, kStoreMemoryMin);
  EXPECT_THAT(flags.warnings, ::testing::ElementsAre(::testing::HasSubstr("only 50MiB")));
}

TEST(MemoryFlags, FlagsThatCannotFitAreKeptWithAWarning) {
  CommonFlags flags;
  flags.memory_budget = flags.value_cache = kUsableBytes;
  ASSERT_TRUE(ResolveMemory(flags, NodeRole::kVoter, kUsableBytes).ok());
  EXPECT_EQ(flags.memory.client_bytes, kUsableBytes);
  EXPECT_THAT(flags.warnings, ::testing::ElementsAre(::testing::StartsWith("--memory-budget"),
                                                     ::testing::StartsWith("--value-cache-bytes")));
}

}  // namespace
}  // namespace coppice::process
