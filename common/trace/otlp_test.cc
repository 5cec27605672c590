#include "common/trace/otlp.h"

#include <gtest/gtest.h>

#include "absl/strings/escaping.h"

namespace coppice::trace {
namespace {

TEST(Otlp, IdsAreBigEndianAndTimesAreUnixNanoseconds) {
  const Span span{.context = {0x3031323334353637, 0x3839616263646566, 0x4142434445464748},
                  .parent = 0x494a4b4c4d4e4f50,
                  .name = "apply",
                  .began = 1,
                  .ended = 2};
  using std::string_literals::operator""s;
  const std::string expected = "\x0a\x10"s + "0123456789abcdef" + "\x12\x08" + "ABCDEFGH" +
                               "\x22\x08" + "IJKLMNOP" + "\x2a\x05" + "apply" + "\x30\x01" +
                               "\x39\xd0\x07\0\0\0\0\0\0"s + "\x41\xb8\x0b\0\0\0\0\0\0"s;
  EXPECT_TRUE(EncodeExportRequest({}, {&span, 1}, /*unix_offset=*/1).ends_with(expected));
}

TEST(Otlp, ReadsHowManySpansTheCollectorRejected) {
  EXPECT_EQ(RejectedSpans(""), 0U);
  EXPECT_EQ(RejectedSpans("\x0a\x06\x12\x02no\x08\x07"), 7U);
  EXPECT_EQ(RejectedSpans("\x0a\x04\x12\x02no"), 0U);
  EXPECT_EQ(RejectedSpans("\x0a\x7f\x08\x07"), 0U);
}

// Returns a grpc-status-details-bin trailer with another detail, and then a RetryInfo.
std::string RetryTrailer(const std::string& duration) {
  const auto field = [](char tag, const std::string& bytes) {
    return std::string{tag, static_cast<char>(bytes.size())} + bytes;
  };
  const std::string info =
      field(0x0a, "type.googleapis.com/google.rpc.RetryInfo") + field(0x12, field(0x0a, duration));
  std::string trailer =
      absl::Base64Escape("\x08\x08" + field(0x1a, field(0x0a, "t/Other")) + field(0x1a, info));
  std::erase(trailer, '=');  // gRPC sends no padding.
  return trailer;
}

TEST(Otlp, ReadsTheDelayThatTheCollectorAsksFor) {
  EXPECT_EQ(RetryDelayOf(RetryTrailer("\x08\x02\x10\xe8\x07")), 2 * kSecond + 1);
  EXPECT_EQ(RetryDelayOf(RetryTrailer("")), 0);
  EXPECT_EQ(RetryDelayOf(RetryTrailer("\x08" + std::string(8, '\xff') + "\x7f")), 60 * kSecond);
  EXPECT_EQ(RetryDelayOf(RetryTrailer("\x08" + std::string(9, '\xff') + "\x01")), 0);
  for (const std::string& trailer :
       {std::string(), std::string("CAg"), std::string("!"), RetryTrailer("").substr(0, 40)}) {
    EXPECT_EQ(RetryDelayOf(trailer), std::nullopt) << trailer;
  }
}

TEST(Otlp, RetriesTheCodesOfTheSpecification) {
  std::vector<int> always;
  std::vector<int> with_retry_info;
  std::vector<int> after_a_minute;
  for (int number = 1; number <= 16; ++number) {
    const auto code = static_cast<StatusCode>(number);
    if (ShouldRetryExport(code, /*has_retry_info=*/false, 0)) always.push_back(number);
    if (ShouldRetryExport(code, /*has_retry_info=*/true, 0)) with_retry_info.push_back(number);
    if (ShouldRetryExport(code, /*has_retry_info=*/true, 60 * kSecond))
      after_a_minute.push_back(number);
  }
  EXPECT_EQ(always, (std::vector<int>{1, 4, 10, 11, 14, 15}));
  EXPECT_EQ(with_retry_info, (std::vector<int>{1, 4, 8, 10, 11, 14, 15}));
  EXPECT_EQ(after_a_minute, (std::vector<int>{4, 14}));
}

}  // namespace
}  // namespace coppice::trace
