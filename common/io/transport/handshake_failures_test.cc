#include "common/io/transport/handshake_failures.h"

#include <gtest/gtest.h>

namespace coppice::io {
namespace {

TEST(HandshakeFailures, EachCauseIsNewOnceUntilAHandshakeSucceeds) {
  HandshakeFailures failures;
  EXPECT_TRUE(failures.Failed("a:1", "secret"));
  EXPECT_TRUE(failures.Failed("a:1", "certificate"));
  EXPECT_TRUE(failures.Failed("b:1", "secret"));
  EXPECT_FALSE(failures.Failed("a:1", "secret"));
  failures.Succeeded("a:1");
  EXPECT_TRUE(failures.Failed("a:1", "secret"));
  EXPECT_FALSE(failures.Failed("b:1", "secret"));
}

TEST(HandshakeFailures, MemoryIsBounded) {
  HandshakeFailures failures;
  for (std::size_t i = 0; i < HandshakeFailures::kCausesMax; ++i) {
    EXPECT_TRUE(failures.Failed("a:1", std::to_string(i)));
  }
  EXPECT_FALSE(failures.Failed("a:1", "one more"));
  for (std::size_t i = 0; i < HandshakeFailures::kAddressesMax; ++i) {
    failures.Failed(std::to_string(i), "secret");
  }
  EXPECT_TRUE(failures.Failed("a:1", "0"));
}

TEST(HandshakeFailures, ARefusalIsNewOncePerHostAndPeriod) {
  HandshakeFailures failures;
  EXPECT_TRUE(failures.Refused(0, "a", "secret"));
  EXPECT_TRUE(failures.Refused(1, "a", "certificate"));
  EXPECT_TRUE(failures.Refused(1, "b", "secret"));
  EXPECT_FALSE(failures.Refused(HandshakeFailures::kRefusalMemory - 1, "a", "secret"));
  EXPECT_TRUE(failures.Refused(HandshakeFailures::kRefusalMemory, "a", "secret"));
  EXPECT_FALSE(failures.Refused(HandshakeFailures::kRefusalMemory, "b", "secret"));
}

TEST(HandshakeFailures, RefusalsAreBoundedUntilTheyExpire) {
  HandshakeFailures failures;
  for (std::size_t i = 0; i < HandshakeFailures::kAddressesMax; ++i) {
    EXPECT_TRUE(failures.Refused(0, std::to_string(i), "secret"));
  }
  for (std::size_t i = 1; i < HandshakeFailures::kCausesMax; ++i) {
    EXPECT_TRUE(failures.Refused(0, "0", std::to_string(i)));
  }
  EXPECT_FALSE(failures.Refused(1, "0", "one more"));
  EXPECT_FALSE(failures.Refused(1, "one more", "secret"));
  EXPECT_TRUE(failures.Refused(HandshakeFailures::kRefusalMemory, "one more", "secret"));
}

}  // namespace
}  // namespace coppice::io
