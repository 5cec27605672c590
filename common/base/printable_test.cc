#include "common/base/printable.h"

#include <gtest/gtest.h>

namespace coppice {
namespace {

TEST(Printable, KeepsTextInAnyScript) {
  for (const char* text : {"", "/registry/pods/<b>", "größe", "ключ", "键", "🌳"}) {
    EXPECT_EQ(Printable(text), text);
  }
}

TEST(Printable, EscapesWhatATerminalWouldInterpret) {
  EXPECT_EQ(Printable(std::string_view("a\0\n\x1b[2J\x7f", 8)), R"(a\x00\x0a\x1b[2J\x7f)");
  EXPECT_EQ(Printable("\xc2\x9b"), R"(\xc2\x9b)");
  const char right_to_left[] = {'\xe2', '\x80', '\xae', 0};
  EXPECT_EQ(Printable(right_to_left), R"(\xe2\x80\xae)");
}

TEST(Printable, EscapesInvalidUtf8) {
  EXPECT_EQ(Printable("\xff\x80z"), R"(\xff\x80z)");
  EXPECT_EQ(Printable("\xc0\xaf"), R"(\xc0\xaf)");                  // overlong
  EXPECT_EQ(Printable("\xed\xa0\x80"), R"(\xed\xa0\x80)");          // a surrogate
  EXPECT_EQ(Printable("\xf4\x90\x80\x80"), R"(\xf4\x90\x80\x80)");  // beyond Unicode
  EXPECT_EQ(Printable("z\xe9\x94"), R"(z\xe9\x94)");                // cut short
}

TEST(Printable, EscapesCannotBeForged) {
  EXPECT_EQ(Printable(R"(\x1b")"), R"(\\x1b\")");
}

TEST(WithoutPassword, KeepsThePathOfASocketOrDirectory) {
  for (const char* text : {"unix:///run/coppice@1.sock?consistency=x", "file:///srv/coppice@1",
                           "http://a:1, unixs://b@1,unix:/c@2,http://d"}) {
    EXPECT_EQ(WithoutPassword(text), text);
  }
}

TEST(WithoutPassword, HidesAPasswordBesideAPath) {
  EXPECT_EQ(WithoutPassword("http://ann:se,cret@a:1,unix:///b@1"), "***@a:1,unix:///b@1");
  EXPECT_EQ(WithoutPassword("unix:///b@1,http://ann:se,cret@a:1"), "***@a:1");
  EXPECT_EQ(WithoutPassword("unix:secret@a:1"), "***@a:1");
}

}  // namespace
}  // namespace coppice
