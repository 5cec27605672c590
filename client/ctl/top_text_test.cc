#include "client/ctl/top_text.h"

#include <gtest/gtest.h>

#include <array>
#include <nlohmann/json.hpp>
#include <vector>

#include "absl/strings/str_split.h"

namespace coppice::ctl {
namespace {

void SetTopLoad(coppice::Load& load, std::array<double, 4> rates) {
  load.set_requests(rates[0]);
  load.set_bytes(rates[1]);
  load.set_seconds(rates[2]);
  load.set_watch_events(rates[3]);
}

void AddTopEntry(coppice::TopList& list, const std::string& name, std::array<double, 4> rates) {
  coppice::TopEntry& entry = *list.add_entries();
  entry.set_name(name);
  SetTopLoad(*entry.mutable_load(), rates);
}

coppice::TopResponse SmallTop() {
  coppice::TopResponse reply;
  reply.set_nodes(3);
  SetTopLoad(*reply.mutable_total(), {1000, 5e7, 2, 0});
  AddTopEntry(*reply.mutable_clients(), "10.0.0.1", {998, 1e6, 0.2, 0});
  AddTopEntry(*reply.mutable_clients(), "10.0.0.7", {2, 4.9e7, 1.8, 0});
  AddTopEntry(*reply.mutable_connections(), "10.0.0.7:41202", {2, 4.9e7, 1.8, 0});
  AddTopEntry(*reply.mutable_users(), "", {1000, 5e7, 2, 0});
  AddTopEntry(*reply.mutable_prefixes(), "/pods/", {2, 4.9e7, 1.8, 0});
  return reply;
}

coppice::TopResponse CrowdedTop() {
  coppice::TopResponse reply = SmallTop();
  reply.add_missing_nodes("l2");
  for (int i = 0; i < 60; ++i) {
    for (auto* list : {reply.mutable_clients(), reply.mutable_users(), reply.mutable_prefixes()}) {
      AddTopEntry(*list, std::to_string(i) + std::string(120, 'n'), {1, 1, 0, 0});
    }
  }
  return reply;
}

bool TopShows(const coppice::TopResponse& reply, const TopView& view, std::string_view part) {
  return TopText(reply, view).find(part) != std::string::npos;
}

TEST(TopText, ShowsTotalsThenEachList) {
  EXPECT_EQ(TopText(SmallTop(), {}),
            "Load on 3 nodes, sorted by any measure\n"
            "REQ/S  BYTES/S  TIME/S  EVENTS/S  LIMITED/S  SHARE        NAME\n"
            "1000   50 MB    2.0s    0         0                       (total)\n"
            "\n"
            "REQ/S  BYTES/S  TIME/S  EVENTS/S  LIMITED/S  SHARE        CLIENT\n"
            "2.0    49 MB    1.8s    0         0           98% bytes   10.0.0.7\n"
            "998    1.0 MB   200ms   0         0          100% req     10.0.0.1\n"
            "\n"
            "REQ/S  BYTES/S  TIME/S  EVENTS/S  LIMITED/S  SHARE        USER\n"
            "1000   50 MB    2.0s    0         0          100% req     (anonymous)\n"
            "\n"
            "REQ/S  BYTES/S  TIME/S  EVENTS/S  LIMITED/S  SHARE        PREFIX\n"
            "2.0    49 MB    1.8s    0         0           98% bytes   /pods/\n"
            "Rows are exact, unless sampled.\n");
}

TEST(TopText, ByDefaultTheLeaderOfEveryMeasureComesFirst) {
  coppice::TopResponse reply;
  SetTopLoad(*reply.mutable_total(), {100, 100, 100, 100});
  AddTopEntry(*reply.mutable_users(), "first", {50, 50, 50, 0});
  AddTopEntry(*reply.mutable_users(), "second", {49, 49, 49, 0});
  AddTopEntry(*reply.mutable_users(), "watcher", {0, 0, 0, 20});
  EXPECT_TRUE(TopShows(reply, {.limit = 2}, "20% events  watcher"));
  EXPECT_FALSE(TopShows(reply, {.limit = 2}, "second"));
}

TEST(TopText, KeysChangeTheSortAndTheFirstList) {
  TopView view{.limit = 1};
  for (const char key : {'r', 'x'}) ApplyTopKey(key, view);
  EXPECT_TRUE(TopShows(SmallTop(), view, "100%   10.0.0.1\n"));
  for (const char key : {'t', 'c'}) ApplyTopKey(key, view);
  EXPECT_TRUE(TopShows(SmallTop(), view, "90%    10.0.0.7:41202\n"));
}

TEST(TopText, FitsEveryScreen) {
  const coppice::TopResponse reply = CrowdedTop();
  for (const std::size_t columns : {1U, 10U, 40U, 80U, 200U}) {
    for (const std::size_t height : {1U, 5U, 12U, 20U, 24U, 50U}) {
      std::string text = TopText(reply, {.screen = ScreenSize{columns, height}});
      text.pop_back();
      const std::vector<std::string> lines = absl::StrSplit(text, '\n');
      EXPECT_EQ(lines.size(), height);
      for (const std::string& line : lines) {
        EXPECT_LE(line.size() - (line.ends_with("…") ? 2 : 0), columns) << line;
      }
    }
  }
}

TEST(TopText, ASmallScreenKeepsTheSortedMeasureAndEveryList) {
  const TopView view{.sort = TopSort::kTime, .screen = ScreenSize{40, 12}};
  for (const char* part : {"1.8s", "10.0.0.7", "(anonymous)", "/pods/", "q quit"}) {
    EXPECT_TRUE(TopShows(CrowdedTop(), view, part)) << part;
  }
  EXPECT_TRUE(TopShows(CrowdedTop(), {.screen = ScreenSize{}}, "LIMITED/S"));
}

TEST(TopText, StatesWhatIsMissing) {
  coppice::TopResponse reply = SmallTop();
  reply.add_missing_nodes("l1");
  reply.add_missing_nodes("p\x1b");
  reply.mutable_users()->mutable_error()->set_requests(12.3);
  EXPECT_TRUE(TopShows(reply, {}, "Not counted: l1, p\\x1b\n"));
  EXPECT_TRUE(TopShows(reply, {}, "1.3 points too low"));
  EXPECT_TRUE(TopShows(reply, {.sort = TopSort::kBytes}, "exact"));
  EXPECT_TRUE(TopShows(reply, {.error = "no\nleader\a"}, "Not updated: no leader\\x07\n"));
}

TEST(TopText, NamesStayText) {
  coppice::TopResponse reply;
  AddTopEntry(*reply.mutable_prefixes(), "\x1b[2J\n\xff", {1, 1, 1, 1});
  const std::string shown = R"(\x1b[2J\x0a\xff)";
  EXPECT_TRUE(TopShows(reply, {}, shown));
  EXPECT_TRUE(TopShows(reply, {.hex = true}, R"(\x1b\x5b\x32)"));
  const auto json = nlohmann::json::parse(TopJson(reply, {}));
  EXPECT_EQ(json["prefixes"]["entries"][0]["name"].get<std::string>(), shown);
  EXPECT_TRUE(json["users"]["entries"].is_array());
}

TEST(CutToColumns, SplitsNoCharacterOrEscape) {
  EXPECT_EQ(CutToColumns("abcd", 4), "abcd");
  EXPECT_EQ(CutToColumns("abcde", 4), "abc…");
  EXPECT_EQ(CutToColumns("ééééé", 4), "ééé…");
  EXPECT_EQ(CutToColumns("日本語", 4), "日…");
  EXPECT_EQ(CutToColumns(R"(a\x1bb)", 5), "a…");
  EXPECT_EQ(CutToColumns(R"(a\\xbcd)", 5), R"(a\\x…)");
  EXPECT_EQ(CutToColumns("a", 0), "");
}

}  // namespace
}  // namespace coppice::ctl
