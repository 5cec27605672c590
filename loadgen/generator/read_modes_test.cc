#include "loadgen/generator/read_modes.h"

#include <gtest/gtest.h>

namespace coppice::loadgen {
namespace {

ServedAs CoppiceServed(std::string_view mode) {
  ServedAs served;
  served.OnTrailer("coppice-served-by", "1f");
  if (!mode.empty()) served.OnTrailer("coppice-served-consistency", mode);
  return served;
}

TEST(ReadModes, AWeakerReplyIsWrongAndAStricterOneIsNot) {
  for (const ReadMode mode : kReadModes) {
    EXPECT_EQ(Judge(mode, CoppiceServed(NameOf(mode))), Verdict::kAsAsked);
    EXPECT_EQ(Judge(mode, CoppiceServed("")), Verdict::kUnconfirmed);
  }
  EXPECT_EQ(Judge(ReadMode::kLinearizable, CoppiceServed("leased")), Verdict::kWrong);
  EXPECT_EQ(Judge(ReadMode::kLeased, CoppiceServed("bounded")), Verdict::kWrong);
  EXPECT_EQ(Judge(ReadMode::kBounded, CoppiceServed("serializable")), Verdict::kWrong);
  EXPECT_EQ(Judge(ReadMode::kLeased, CoppiceServed("linearizable")), Verdict::kAsAsked);
  EXPECT_EQ(Judge(ReadMode::kBounded, CoppiceServed("linearizable")), Verdict::kStricter);
}

TEST(ReadModes, WithoutTrailersOnlyEtcdsModesArePossible) {
  EXPECT_EQ(Judge(ReadMode::kLinearizable, {}), Verdict::kUnconfirmed);
  EXPECT_EQ(Judge(ReadMode::kSerializable, {}), Verdict::kUnconfirmed);
  EXPECT_EQ(Judge(ReadMode::kBounded, {}), Verdict::kWrong);
  EXPECT_EQ(Judge(ReadMode::kLeased, {}), Verdict::kWrong);
}

TEST(ReadModes, LinearizableIsNamedUnlessItIsKnownToBeTheDefault) {
  Options options;
  const auto named = [&options](TargetKind kind) {
    return MustNameLinearizable(options, {"a", 1, kind});
  };
  EXPECT_TRUE(named(TargetKind::kWeakDefault) && named(TargetKind::kUnknown));
  EXPECT_FALSE(named(TargetKind::kCoppice) || named(TargetKind::kEtcd));
  options.existing_keys = true;
  EXPECT_TRUE(named(TargetKind::kCoppice));
  options.etcd = true;
  EXPECT_TRUE(named(TargetKind::kWeakDefault));
  EXPECT_FALSE(named(TargetKind::kCoppice) || named(TargetKind::kUnknown));
}

}  // namespace
}  // namespace coppice::loadgen
