#include "learner/upstream_contact.h"

#include <gtest/gtest.h>

namespace coppice::learner {
namespace {

TEST(UpstreamContact, ALearnerIsCurrentWhileItIsFreshAndNotRefused) {
  UpstreamContact judge(5 * kSecond);
  EXPECT_FALSE(judge({.now = kSecond}).current);
  const node::Contact fresh = judge({.now = 6 * kSecond, .fresh_as_of = kSecond});
  EXPECT_TRUE(fresh.current);
  EXPECT_FALSE(judge({.now = fresh.changes_at, .fresh_as_of = kSecond}).current);
  EXPECT_FALSE(judge({.now = kSecond, .fresh_as_of = kSecond, .refusal = "banned"}).current);
}

}  // namespace
}  // namespace coppice::learner
