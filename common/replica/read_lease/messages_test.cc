#include "common/replica/read_lease/messages.h"

#include <absl/strings/escaping.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace coppice::replica {
namespace {

template <typename Direction>
void ExpectPinned(const Direction& message, int type, const std::string& hex) {
  const ReadLeaseFrame frame = EncodeReadLease(message);
  EXPECT_EQ(static_cast<int>(frame.type), type);
  EXPECT_EQ(absl::BytesToHexString(frame.payload), hex);
  Direction read;
  const std::string newer = frame.payload + "\x78\x01";  // with an unknown field
  EXPECT_TRUE(DecodeReadLease(frame.type, newer, read) && read == message) << hex;
  const std::string cut = frame.payload.substr(0, frame.payload.size() - 1);
  EXPECT_FALSE(DecodeReadLease(frame.type, cut, read)) << hex;
}

template <typename Direction>
bool IsAccepted(const ReadLeaseFrame& frame) {
  Direction read;
  return DecodeReadLease(frame.type, frame.payload, read);
}

TEST(ReadLeaseFrames, TheEncodingsArePinned) {
  ExpectPinned<ToGrantor>(ReadLeaseRequest{7, 2, {{0, 3, {NodeId(9)}, 5, 1}}}, 40,
                          "080710021a0a08011003180920052801");
  ExpectPinned<ToHolder>(ReadLeaseGrant{4, 7, {{1, Index(300), kSecond}}}, 41,
                         "080410071a09080210ac0218c0843d");
  ExpectPinned<ToHolder>(ReadLeaseRecall{5, 0b101}, 42, "08051005");
  ExpectPinned<ToGrantor>(ReadLeaseRelease{5, SlotBit(63)}, 43, "08051080808080808080808001");
}

TEST(ReadLeaseFrames, ARequestBeyondALimitIsMalformed) {
  const auto accepted = [](const std::vector<PrefixUse>& wanted) {
    return IsAccepted<ToGrantor>(EncodeReadLease(ToGrantor(ReadLeaseRequest{1, 1, wanted})));
  };
  EXPECT_TRUE(accepted(std::vector(64, PrefixUse{63, 9, std::vector(8, NodeId(1))})));
  EXPECT_FALSE(accepted(std::vector<PrefixUse>(65)));
  EXPECT_FALSE(accepted({PrefixUse{64}}));
  EXPECT_FALSE(accepted({PrefixUse{0, 9, std::vector(9, NodeId(1))}}));
}

TEST(ReadLeaseFrames, AHolderWithTheIdZeroIsSkipped) {
  const std::string_view holders_0_and_9("\x1a\x06\x08\x01\x18\x00\x18\x09", 8);
  ToGrantor decoded;
  ASSERT_TRUE(DecodeReadLease(io::FrameType::kReadLeaseRequest, holders_0_and_9, decoded));
  EXPECT_EQ(std::get<ReadLeaseRequest>(decoded).wanted.at(0).named, std::vector{NodeId(9)});
}

TEST(ReadLeaseFrames, AGrantBeyondALimitIsMalformed) {
  using Item = ReadLeaseGrant::Item;
  const auto accepted = [](std::size_t count, const Item& item) {
    const ReadLeaseGrant grant{1, 1, std::vector(count, item)};
    return IsAccepted<ToHolder>(EncodeReadLease(ToHolder(grant)));
  };
  EXPECT_TRUE(accepted(64, {63, Index(1), 16 * kSecond}));
  EXPECT_FALSE(accepted(65, {0, Index(1), kSecond}));
  EXPECT_FALSE(accepted(1, {64, Index(1), kSecond}));
  EXPECT_FALSE(accepted(1, {0, Index(1), 16 * kSecond + 1}));
  EXPECT_FALSE(accepted(1, {0, Index(1), -1}));
}

TEST(ReadLeaseFrames, AnItemWithoutASlotOrAFrameInTheWrongDirectionIsMalformed) {
  const std::string no_slot = "\x1a\x02\x10\x01";
  EXPECT_FALSE(IsAccepted<ToGrantor>({io::FrameType::kReadLeaseRequest, no_slot}));
  EXPECT_FALSE(IsAccepted<ToHolder>({io::FrameType::kReadLeaseGrant, no_slot}));
  EXPECT_FALSE(IsAccepted<ToGrantor>({io::FrameType::kReadLeaseRecall, ""}));
  EXPECT_FALSE(IsAccepted<ToHolder>({io::FrameType::kReadLeaseRelease, ""}));
}

}  // namespace
}  // namespace coppice::replica
