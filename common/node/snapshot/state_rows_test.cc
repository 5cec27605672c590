#include "common/node/snapshot/state_rows.h"

#include <gtest/gtest.h>

namespace coppice::node {
namespace {

using Family = mvcc::KvEngine::Family;

TEST(StateRows, APartHasTheFlagThatThePreviousReleaseNeedsForPipelining) {
  std::string bytes;
  BeginStatePart({7, Index(8), Term(9), false, {}, /*skips=*/true}, bytes);
  EXPECT_EQ(bytes, "\7\10\11\2");
}

TEST(StateRows, PartsComeBackAsTheyWere) {
  StatePart part{7, Index(1000), Term(3), true, {}};
  std::string bytes;
  BeginStatePart(part, bytes);
  AddStateRow(Family::kMeta, "mvcc/format", "1", bytes);
  AddStateRow(Family::kRev, std::string("\0\1", 2), "", bytes);
  StatePart read;
  ASSERT_TRUE(DecodeStatePart(bytes, read));
  EXPECT_EQ(read.snapshot, 7U);
  EXPECT_EQ(read.applied, Index(1000));
  EXPECT_EQ(read.term, Term(3));
  EXPECT_TRUE(read.last);
  ASSERT_EQ(read.rows.size(), 2U);
  EXPECT_EQ(read.rows[0].value, "1");
  EXPECT_EQ(read.rows[1].key, std::string("\0\1", 2));
  EXPECT_EQ(read.rows[1].family, Family::kRev);
  for (std::size_t size = 0; size < bytes.size(); ++size) {
    StatePart cut;
    EXPECT_TRUE(!DecodeStatePart(bytes.substr(0, size), cut) || cut.rows.size() < 2U);
  }
}

TEST(StateRows, QuestionsComeBackAndNonsenseDoesNot) {
  StateQuestion question{9, Family::kRev, "after this", 3};
  StateQuestion read;
  ASSERT_TRUE(DecodeStateQuestion(EncodeStateQuestion(question), read));
  EXPECT_EQ(read.snapshot, 9U);
  EXPECT_EQ(read.family, Family::kRev);
  EXPECT_EQ(read.from, "after this");
  EXPECT_EQ(read.skip, 3U);
  question.skip = StateQuestion::kSkipMax + 1;
  EXPECT_FALSE(DecodeStateQuestion(EncodeStateQuestion(question), read));
  EXPECT_FALSE(DecodeStateQuestion("", read));
  EXPECT_FALSE(DecodeStateQuestion("\1\5\1a", read)) << "there is no such family";
}

TEST(StateRows, AFileNameCannotLeaveItsDirectory) {
  const auto decodes = [](std::string name) {
    StatePart part;
    part.chunk = {.files = {{std::move(name), 3}}};
    std::string bytes;
    BeginStatePart(part, bytes);
    return DecodeStatePart(bytes + "abc", part) && part.chunk->bytes == "abc";
  };
  EXPECT_TRUE(decodes("000012.sst"));
  EXPECT_TRUE(decodes("MANIFEST-000005"));
  for (const char* name : {"", "..", "../store.place", "/a", "a/b"}) EXPECT_FALSE(decodes(name));
  EXPECT_FALSE(decodes(std::string("a\0b", 3)));
}

}  // namespace
}  // namespace coppice::node
