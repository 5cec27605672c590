#include "common/base/checked_bytes.h"

#include <gtest/gtest.h>

namespace coppice {
namespace {

constexpr std::uint64_t kFrameMagic = 0x3837363534333231;  // "12345678"
constexpr std::string_view kFrame = "12345678body\xa8\x26\x97\xbf";
constexpr std::string_view kEmptyFrame = "12345678\x9a\x80\x87\x60";

TEST(CheckedBytes, FrameIsMagicThenBodyThenChecksum) {
  EXPECT_EQ(WithChecksum(kFrameMagic, "body"), kFrame);
  EXPECT_EQ(WithChecksum(kFrameMagic, ""), kEmptyFrame);
  EXPECT_EQ(CheckedBody(kFrameMagic, kFrame), "body");
  EXPECT_EQ(CheckedBody(kFrameMagic, kEmptyFrame), "");
}

TEST(CheckedBytes, RejectsWrongMagicTruncationAndFlippedBits) {
  EXPECT_FALSE(CheckedBody(kFrameMagic + 1, kFrame));
  for (std::size_t i = 0; i < kFrame.size(); ++i) {
    EXPECT_FALSE(CheckedBody(kFrameMagic, kFrame.substr(0, i))) << i;
    std::string flipped(kFrame);
    flipped[i] ^= 1;
    EXPECT_FALSE(CheckedBody(kFrameMagic, flipped)) << i;
  }
}

}  // namespace
}  // namespace coppice
