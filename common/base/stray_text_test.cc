#include "common/base/stray_text.h"

#include <gtest/gtest.h>

#include <utility>

namespace coppice {
namespace {

TEST(StrayText, NamesAndRemovesWhatSurroundsAValue) {
  const std::pair<std::string_view, std::string_view> cases[] = {
      {"/a b", ""},
      {"/a b ", "ends with a space"},
      {"/a b\r", "ends with a carriage return"},
      {"\t/a b", "begins with a tab"},
      {"/a b\u00a0", "ends with a no-break space"},
      {"\xef\xbb\xbf/a b", "begins with a byte order mark (BOM)"},
      {"'/a b'", "is enclosed in quotes"},
      {"\"/a b\"\r", "ends with a carriage return"}};
  for (const auto& [text, description] : cases) {
    EXPECT_EQ(DescribeStrayCharacters(text), description);
    EXPECT_EQ(WithoutStrayCharacters(text), "/a b");
  }
  for (const char* clean : {"", "\"", "it's", "voil\u00e0"}) {
    EXPECT_EQ(DescribeStrayCharacters(clean), "");
  }
}

TEST(StrayText, DecodingDropsOnlyALeadingBomAndRefusesUtf16) {
  using namespace std::string_view_literals;
  for (const std::string text : {"", "a", " \u00e9\ufeff\r\n"}) {
    EXPECT_EQ(*DecodeText(text), text);
    EXPECT_EQ(*DecodeText("\ufeff" + text), text);
  }
  for (const std::string_view utf16 : {"\xff\xfez\0"sv, "\xfe\xff\0z"sv, "z\0"sv, "\0z"sv}) {
    EXPECT_EQ(MessageOf(DecodeText(utf16).status()), "the text is UTF-16; save it as UTF-8");
  }
}

}  // namespace
}  // namespace coppice
