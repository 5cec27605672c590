#include "common/base/crc32c.h"

#include <gtest/gtest.h>

#include <string>

namespace coppice {
namespace {

// The vectors of RFC 3720, appendix B.4.
TEST(Crc32c, MatchesTheRfcVectors) {
  EXPECT_EQ(Crc32c(0, std::string(32, '\0')), 0x8a9136aaU);
  EXPECT_EQ(Crc32c(0, std::string(32, '\xff')), 0x62a8ab43U);
  std::string ascending;
  for (int i = 0; i < 32; ++i) ascending.push_back(static_cast<char>(i));
  EXPECT_EQ(Crc32c(0, ascending), 0x46dd794eU);
  EXPECT_EQ(Crc32c(0, "123456789"), 0xe3069283U);
}

// The hardware paths take eight bytes at a time, and the rest singly.
TEST(Crc32c, MatchesTheBitwiseDefinitionAtEveryLengthAndAlignment) {
  std::string bytes;
  for (int i = 0; i < 80; ++i) bytes.push_back(static_cast<char>(i * 37 + 201));
  for (std::size_t begin = 0; begin < 8; ++begin) {
    std::uint32_t state = ~0U;
    for (std::size_t end = begin; end < bytes.size(); ++end) {
      ASSERT_EQ(Crc32c(0, std::string_view(bytes).substr(begin, end - begin)), ~state);
      state ^= static_cast<unsigned char>(bytes[end]);
      for (int bit = 0; bit < 8; ++bit) state = (state >> 1) ^ ((state & 1) * 0x82f63b78U);
    }
  }
}

TEST(Crc32c, ContinuesAcrossPieces) {
  const std::string text = "a coppice is a wood in which many stems grow from one root";
  for (std::size_t cut = 0; cut <= text.size(); ++cut) {
    EXPECT_EQ(Crc32c(Crc32c(0, text.substr(0, cut)), text.substr(cut)), Crc32c(0, text));
  }
}

TEST(Crc32c, LongInputsMatchTheirBytesTakenOneByOne) {
  std::string text;
  std::uint32_t bytewise = 0;
  for (std::uint32_t i = 0; i < 10'000; ++i) {
    text.push_back(static_cast<char>(i * 2654435761U >> 24));
    bytewise = Crc32c(bytewise, text.substr(i));
    if (i % 256 < 254) continue;
    ASSERT_EQ(Crc32c(0, text), bytewise) << text.size();
  }
}

}  // namespace
}  // namespace coppice
