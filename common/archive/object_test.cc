#include "common/archive/object.h"

#include <gtest/gtest.h>

#include "common/base/checked_bytes.h"

namespace coppice::archive {
namespace {

const Name kSegmentName{Kind::kSegment, ChainName("l1", 0xab), Index(18), 255, 17, 9, 256};

Status DecodeOnly(const std::string& object) {
  Header header;
  std::string_view body;
  return DecodeObject(object, header, body);
}

TEST(ArchiveName, HasOneSpelling) {
  const std::string text = "log/l1/00000000000000ab/0000000000000012-00000000000000ff-11-9-100";
  EXPECT_EQ(kSegmentName.ToString(), text);
  EXPECT_EQ(Name::Parse(text), kSegmentName);
  for (const std::string& other : {text + ".new", text + "/", "x/" + text, text.substr(0, 60),
                                   std::string("log/../") + text.substr(7), std::string()}) {
    EXPECT_EQ(Name::Parse(other), std::nullopt) << other;
  }
}

TEST(ArchiveName, KeepsOddLearnersApartAndInsideTheArchive) {
  EXPECT_EQ(LearnerFolder("learner-0"), "learner-0");
  EXPECT_NE(LearnerFolder("a/b"), LearnerFolder("a:b"));
  for (const std::string& name : {std::string(".."), std::string("é/"), std::string(300, 'x')}) {
    const std::string folder = LearnerFolder(name);
    EXPECT_EQ(folder.find_first_of("./"), std::string::npos);
    EXPECT_EQ(LearnerFolder(folder), folder);
  }
}

TEST(ArchiveObject, DetectsEveryTruncationAndFlippedBit) {
  const std::string object = EncodeObject({kSegmentName}, "body");
  EXPECT_TRUE(DecodeOnly(object).ok());
  for (std::size_t at = 0; at < object.size(); ++at) {
    std::string flipped = object;
    flipped[at] ^= 2;
    EXPECT_TRUE(absl::IsDataLoss(DecodeOnly(flipped))) << at;
    EXPECT_TRUE(absl::IsDataLoss(DecodeOnly(object.substr(0, at)))) << at;
  }
}

TEST(ArchiveObject, NamesALaterFormat) {
  std::string object = "CopArch\x02...";
  AppendChecksum(object);
  EXPECT_EQ(MessageOf(DecodeOnly(object)), "it has archive format 2, which needs a later release");
}

TEST(ArchiveObject, RefusesAFileOutsideTheStore) {
  Header base{kSegmentName};
  base.files = {{"../x", 1}};
  EXPECT_TRUE(absl::IsDataLoss(DecodeOnly(EncodeObject(base))));
}

TEST(ArchiveObject, RequiresExactlyTheEntriesOfItsName) {
  const auto record = [](std::uint64_t index) {
    return std::string(Entry::Make(Term(1), Index(index), RecordKind::kNoop, "")->record());
  };
  EXPECT_EQ(DecodeEntries({kSegmentName}, record(17) + record(18))->size(), 2U);
  for (const std::string& body : {record(17), record(17) + record(19), record(18) + record(17),
                                  record(17) + record(18) + record(19), record(17) + "x"}) {
    EXPECT_FALSE(DecodeEntries({kSegmentName}, body).ok());
  }
}

}  // namespace
}  // namespace coppice::archive
