#include "common/auth/sessions_delta.h"

#include <gtest/gtest.h>

#include <vector>

#include "common/base/rng.h"

namespace coppice::auth {
namespace {

using namespace std::string_literals;

// Returns the size of the delta.
std::size_t ExpectRoundTrip(const Sessions& base, const Sessions& sessions) {
  const std::string delta = EncodeSessionsDelta(base, sessions);
  Sessions decoded;
  EXPECT_TRUE(DecodeSessionsDelta(delta, base, decoded));
  EXPECT_TRUE(decoded == sessions);
  return delta.size();
}

TEST(SessionsDelta, ListsOnlyTheSessionsThatDifferFromThePrediction) {
  // 1 stays busy, 2 stays idle, 3 expires, 4 becomes idle, 5 becomes busy, 6 is gone, 300 is new.
  const Sessions base{20, 5, 2, {{1, 18}, {2, 10}, {3, 6}, {4, 18}, {5, 10}, {6, 10}}};
  const Sessions next{22, 7, 2, {{1, 20}, {2, 10}, {4, 18}, {5, 20}, {300, 20}}};
  EXPECT_EQ(EncodeSessionsDelta(base, next),
            "\x16\0\0\0\x07\0\0\0\x02\0\0\0"
            "\x04\x05"
            "\x01\x03"
            "\x01\x00"
            "\xa6\x02\x03"s);
  ExpectRoundTrip(base, next);
}

TEST(SessionsDelta, ASteadyFleetCostsTwelveBytesPerTick) {
  std::vector<std::uint64_t> used;
  for (std::uint64_t i = 0; i < 100'000; ++i) used.push_back(i * 40'000);
  const Sessions first = Sessions{.step = TickSeconds(300)}.AfterTick(300, {}).AfterTick(300, used);
  ASSERT_EQ(first.renewed.size(), used.size());
  EXPECT_EQ(ExpectRoundTrip(first, first.AfterTick(300, used)), 12U);
  EXPECT_LT(ExpectRoundTrip({}, first), 5 * used.size());
}

TEST(SessionsDelta, LeadsFromAnyVersionToAnyOther) {
  Rng rng(1);
  std::vector<Sessions> history(1);
  std::vector<std::uint64_t> issued;
  for (std::uint32_t tick = 0; tick < 40; ++tick) {
    std::vector<std::uint64_t> used;
    for (const std::uint64_t session : issued) {
      if (rng.Chance(session % 2 == 0 ? 0.9 : 0.1)) used.push_back(session);
    }
    for (std::uint32_t i = 0; i < 2; ++i) issued.push_back(history.back().NewSession(i));
    history.push_back(history.back().AfterTick(tick / 10 == 2 ? 24 : 4, used));
  }
  for (const Sessions& base : history) {
    for (const Sessions& sessions : history) ExpectRoundTrip(base, sessions);
  }
}

TEST(SessionsDelta, RefusesMalformedBytes) {
  const std::string head = "\x09\0\0\0\0\0\0\0\x01\0\0\0"s;
  for (const std::string& bytes :
       {head.substr(1), std::string(12, '\0'), head + "\x01", head + "\x01\x0b",
        head + "\x01\x01\x00\x01"s, head + "\x01\x01" + std::string(9, '\xff') + "\x01\x01"}) {
    Sessions sessions;
    EXPECT_FALSE(DecodeSessionsDelta(bytes, {}, sessions)) << testing::PrintToString(bytes);
  }
}

}  // namespace
}  // namespace coppice::auth
