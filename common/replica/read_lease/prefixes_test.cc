#include "common/replica/read_lease/prefixes.h"

#include <absl/strings/escaping.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <string_view>
#include <vector>

#include "common/replica/testing/leased_prefixes.h"

namespace coppice::replica {
namespace {

using ::testing::HasSubstr;
using ChangeKind = mvcc::ReadLeaseOp::Kind;

std::string RefusalOf(const LeasedPrefixes& list, const mvcc::ReadLeaseOp& op, StatusCode code) {
  const Status status = ChangePrefixes(list, op).status();
  EXPECT_EQ(status.code(), code) << status;
  return std::string(MessageOf(status));
}

TEST(LeasedPrefixes, APrefixHasOneTo1024Bytes) {
  EXPECT_THAT(RefusalOf({}, {ChangeKind::kAdd, ""}, StatusCode::kInvalidArgument),
              HasSubstr("must not be empty"));
  EXPECT_TRUE(ChangePrefixes({}, {ChangeKind::kAdd, std::string(1024, 'x')}).ok());
  EXPECT_THAT(
      RefusalOf({}, {ChangeKind::kAdd, std::string(1025, 'x')}, StatusCode::kInvalidArgument),
      HasSubstr("may have 1024 bytes, not 1025"));
}

TEST(LeasedPrefixes, AnOverlapInEitherDirectionNamesBothPrefixes) {
  for (const std::string prefix : {"a", "a/x"}) {
    EXPECT_THAT(RefusalOf(*ListOf(), {ChangeKind::kAdd, prefix}, StatusCode::kFailedPrecondition),
                HasSubstr('"' + prefix + R"(" overlaps the read lease prefix "a/")"));
  }
  EXPECT_TRUE(ChangePrefixes(*ListOf(), {ChangeKind::kAdd, "a0"}).ok()) << "it only adjoins";
}

TEST(LeasedPrefixes, SixtyFourFitAndTheNextIsRefused) {
  std::vector<std::string> prefixes;
  for (int i = 100; i < 164; ++i) prefixes.push_back(std::to_string(i));
  const LeasedPrefixesPtr full = ListOf(prefixes);
  EXPECT_EQ(full->All(), kEverySlot);
  EXPECT_EQ(full->Containing("163/key"), SlotBit(63));
  EXPECT_THAT(RefusalOf(*full, {ChangeKind::kAdd, "x"}, StatusCode::kFailedPrecondition),
              HasSubstr("may have 64 read lease prefixes"));
  EXPECT_TRUE(ChangePrefixes(*full, {ChangeKind::kAdd, "100"}).ok());
}

TEST(LeasedPrefixes, TheDurationIsBetweenHalfASecondAndFourSeconds) {
  for (const Micros good : {500 * kMillisecond, 4 * kSecond}) {
    EXPECT_EQ(ChangePrefixes({}, {ChangeKind::kSetDuration, "", good}).value().duration, good);
  }
  for (const Micros bad : {Micros{-1}, Micros{0}, 500 * kMillisecond - 1, 4 * kSecond + 1}) {
    EXPECT_THAT(RefusalOf({}, {ChangeKind::kSetDuration, "", bad}, StatusCode::kInvalidArgument),
                HasSubstr("between 500ms and 4s"));
  }
}

TEST(LeasedPrefixes, OnlyARealChangeRaisesTheVersion) {
  const LeasedPrefixes list = *ListOf({"b/", "a/"});
  EXPECT_EQ(list, *ListOf({"a/", "b/", "a/"}));
  EXPECT_EQ(ChangePrefixes(list, {ChangeKind::kSetDuration, "", list.duration}).value(), list);
  EXPECT_EQ(ChangePrefixes(list, {ChangeKind::kRemove, "a/"}).value(),
            (LeasedPrefixes{3, list.duration, ListOf({"b/"})->ranges}));
  EXPECT_THAT(RefusalOf(list, {ChangeKind::kRemove, "a\n"}, StatusCode::kNotFound),
              HasSubstr(R"("a\n" is not a read lease prefix)"));
}

TEST(LeasedPrefixes, ARangeIsCoveredByOnePrefixButMayOverlapSeveral) {
  const LeasedPrefixesPtr list = ListOf({"a/", "a0", "c\xff", "\xff\xff"});
  const std::string unbounded(1, '\0');
  const struct {
    std::string key, end;
    PrefixSet covering, overlapping;
  } cases[] = {
      {"a", "", 0, 0},
      {"a/", "", 1, 1},
      {"a1", "", 0, 0},
      {"a/", "a0", 1, 1},
      {"a", "a/", 0, 0},
      {"a", "a/x", 0, 1},
      {"a/", "a0" + unbounded, 0, 3},
      {"a1", "c\xff", 0, 0},
      {"z", "a", 0, 0},
      {"c\xff\xff", "d", 4, 4},
      {"d", "", 0, 0},
      {"c\xff", unbounded, 0, 12},
      {"\xff", "", 0, 0},
      {"\xff\xff\xff", unbounded, 8, 8},
      {unbounded, unbounded, 0, 15},
  };
  for (const auto& each : cases) {
    SCOPED_TRACE(absl::CHexEscape(each.key + " " + each.end));
    const auto range = mvcc::KeyRange::FromWire(each.key, each.end);
    EXPECT_EQ(list->Covering(range), each.covering);
    EXPECT_EQ(list->Overlapping(range), each.overlapping);
  }
}

// Every later release must be able to read the stored list.
TEST(LeasedPrefixes, TheEncodingIsPinned) {
  const std::string bytes = EncodeLeasedPrefixes(*ListOf());
  EXPECT_EQ(absl::BytesToHexString(bytes), "08021080897a1a02612f1a02622f");
  LeasedPrefixes read;
  ASSERT_TRUE(DecodeLeasedPrefixes(bytes, read));
  EXPECT_EQ(read, *ListOf());
  ASSERT_TRUE(DecodeLeasedPrefixes("", read));
  EXPECT_EQ(read, LeasedPrefixes());
}

TEST(LeasedPrefixes, AStoredListThatBreaksARuleIsMalformed) {
  // Truncated, a duration of 1 us, an empty prefix, overlapping prefixes.
  using namespace std::string_view_literals;
  for (const auto bytes : {"\x1a\x02x"sv, "\x10\x01"sv, "\x1a\x00"sv, "\x1a\x01x\x1a\x02xy"sv}) {
    LeasedPrefixes read;
    EXPECT_FALSE(DecodeLeasedPrefixes(bytes, read)) << absl::CHexEscape(std::string(bytes));
  }
}

}  // namespace
}  // namespace coppice::replica
