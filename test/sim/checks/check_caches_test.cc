#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "test/sim/checks/run_script.h"

namespace coppice::sim {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

TEST(CheckCaches, AcceptsAReadThatLacksOnlyOtherKeysAndOtherClientsWrites) {
  RunScript script;
  CacheRecord& cache = script.Cache("k/");
  cache.calls.push_back(&script.Put("k/a"));
  cache.calls.push_back(&script.Put("other"));
  script.Put("k/b");
  cache.calls.push_back(&script.Get("k/a"));
  script.CachedGet(cache, "k/b", ReadMode::kSerializable, 2);
  EXPECT_THAT(script.Broken(), IsEmpty());
}

TEST(CheckCaches, FindsAMissedOwnWrite) {
  RunScript script;
  CacheRecord& cache = script.Cache("k/");
  script.Put("k/a");
  cache.calls.push_back(&script.Put("k/b"));
  script.CachedGet(cache, "k/a", ReadMode::kSerializable, 2);
  EXPECT_THAT(script.Broken(), ElementsAre("cache-own-writes"));
}

TEST(CheckCaches, FindsAKeyThatReturnsAfterItsDeletionWasRead) {
  RunScript script;
  CacheRecord& cache = script.Cache("k/");
  script.Put("k/a");
  script.Delete("k/a");
  cache.calls.push_back(&script.Get("k/a"));
  script.CachedGet(cache, "k/a", ReadMode::kSerializable, 2);
  EXPECT_THAT(script.Broken(), ElementsAre("cache-monotonic"));
}

TEST(CheckCaches, FindsAFalseStaleness) {
  RunScript script;
  CacheRecord& cache = script.Cache("k/");
  script.Put("k/a");
  script.Put("k/a");
  script.CachedGet(cache, "k/a", ReadMode::kSerializable, 2).staleness = 1;
  EXPECT_THAT(script.Broken(), ElementsAre("B1"));
}

TEST(CheckCaches, FindsDataOfAnotherRevision) {
  RunScript script;
  CacheRecord& cache = script.Cache("k/");
  script.Put("k/a");
  script.Put("k/a");
  script.CachedGet(cache, "k/a", ReadMode::kBounded, 2).revision = 3;
  EXPECT_THAT(script.Broken(), ElementsAre("U1"));
}

TEST(CheckCaches, FindsALinearizableReadFromMemory) {
  RunScript script;
  CacheRecord& cache = script.Cache("k/");
  script.Put("k/a");
  script.CachedGet(cache, "k/a", ReadMode::kLinearizable, 2);
  EXPECT_THAT(script.Broken(), ElementsAre("L1"));
}

}  // namespace
}  // namespace coppice::sim
