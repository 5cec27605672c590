#include "client/ctl/catalog.h"

#include <gtest/gtest.h>

#include "client/ctl/text.h"

namespace coppice::ctl {
namespace {

std::vector<std::string> LineWords(std::string_view line) {
  std::vector<std::string> words;
  EXPECT_TRUE(SplitWords(line, words));
  return words;
}

// The path, then the remaining words after "|", or the unknown word after "?".
std::string Selected(std::string_view line) {
  Options options;
  FlagSet flags;
  AddGlobalFlags(flags, options);
  const Selection selection = SelectCommand(AllCommands(), flags, LineWords(line));
  if (!selection.unknown.empty()) return selection.path + "?" + selection.unknown;
  std::string out = selection.path;
  for (const std::string& word : selection.rest) out += "|" + word;
  return out;
}

std::string Completed(std::string_view line, const std::string& current) {
  std::string out;
  for (const std::string& one : CompleteWord(LineWords(line), current)) {
    out += one.substr(0, one.find('\t')) + " ";
  }
  return out;
}

TEST(CompleteWord, UndosPrefixTakesNoValueAfterAKey) {
  EXPECT_EQ(Completed("undo 5 /app/ --prefix", "--wi"), "--without-lease ");
  EXPECT_EQ(Completed("undo 5 --prefix", "--wi"), "");
}

TEST(SelectCommand, AcceptsUniquePrefixes) {
  EXPECT_EQ(Selected("t"), "txn");
  EXPECT_EQ(Selected("end stat"), "endpoint status");
  EXPECT_EQ(Selected("compact 5"), "compaction|5");
  EXPECT_EQ(Selected("snap s file"), "snapshot save|file");
  EXPECT_EQ(Selected("u add name"), "user add|name");
  EXPECT_EQ(Selected("h get"), "help|get");
  EXPECT_EQ(Selected("snap st file"), "snapshot status|file");
  EXPECT_EQ(Selected("r list"), "role list");
  EXPECT_EQ(Selected("re list"), "read-lease list");
  EXPECT_EQ(Selected("endpoint h"), "endpoint?h");
  EXPECT_EQ(Selected("gets"), "?gets");
}

TEST(SelectCommand, SkipsFlagsAndTheirValues) {
  EXPECT_EQ(Selected("--user get put a"), "put|--user|get|a");
  EXPECT_EQ(Selected("endpoint --cluster health"), "endpoint health|--cluster");
  EXPECT_EQ(Selected("--rev 3 get put"), "get|--rev|3|put");
  EXPECT_EQ(Selected("--hex 3 get"), "?3");
}

TEST(SelectCommand, TakesNoPossibleValueForAnAbbreviation) {
  EXPECT_EQ(Selected("--consistency s get k"), "get|--consistency|s|k");
  EXPECT_EQ(Selected("--load s check perf"), "check perf|--load|s");
  EXPECT_EQ(Selected("--prefix get k"), "get|--prefix|k");
  EXPECT_EQ(Selected("--rev 3 g k"), "get|--rev|3|k");
  EXPECT_EQ(Selected("endpoint --cluster stat"), "endpoint status|--cluster");
}

TEST(CompleteWord, OffersCommandsFlagsAndValues) {
  EXPECT_EQ(Completed("", "de"), "del defrag ");
  EXPECT_EQ(Completed("-w json al", ""), "list disarm ");
  EXPECT_EQ(Completed("attach", ""), "status cutover abort ");
  EXPECT_EQ(Completed("attach cutover", "--y"), "--yes ");
  EXPECT_EQ(Completed("help check", "p"), "perf ");
  EXPECT_EQ(Completed("get a", "--min-m"), "--min-mod-rev ");
  EXPECT_EQ(Completed("get --order", ""), "ASCEND DESCEND ");
  EXPECT_EQ(Completed("", "--write-out=j"), "--write-out=json ");
  EXPECT_EQ(Completed("completion", "z"), "zsh ");
  EXPECT_EQ(Completed("--cacert", ""), "");
  EXPECT_EQ(Completed("lock a --", "-"), "");
}

TEST(GlobalFlags, RepeatedEndpointsAddUpAndReplaceTheDefault) {
  Options options;
  FlagSet flags;
  AddGlobalFlags(flags, options);
  std::vector<std::string> arguments;
  ASSERT_FALSE(flags.Parse(LineWords("--endpoints a:1,b:2 --endpoints=c:3"), arguments));
  EXPECT_EQ(options.endpoints, "a:1,b:2,c:3");
}

}  // namespace
}  // namespace coppice::ctl
