#include "common/ui/report_json.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "common/ui/testing/polled_cluster.h"

namespace coppice::ui {
namespace {

using nlohmann::json;

ClusterReport ReportOf(const std::string& text) {
  return FromText<ClusterReport>(text);
}

void ExpectMappedTypes(const google::protobuf::Descriptor& type) {
  using Field = google::protobuf::FieldDescriptor;
  for (int i = 0; i < type.field_count(); ++i) {
    const Field& field = *type.field(i);
    if (field.json_name()[0] == '-') continue;
    if (field.message_type() != nullptr) {
      ExpectMappedTypes(*field.message_type());
    } else if (field.cpp_type() != Field::CPPTYPE_UINT64) {
      EXPECT_FALSE(field.is_repeated() || field.cpp_type() == Field::CPPTYPE_FLOAT) << field.name();
    }
  }
}

TEST(ReportJson, MapsTheTypeOfEveryField) {
  ExpectMappedTypes(*ClusterReport::descriptor());
}

TEST(ReportJson, HasNumbersZerosAndNulls) {
  json got = json::parse(ReportJson(ReportOf(R"(
      nodes { id: 0xfedcba9876543210 name: "\"\\\n\xff" role: PROXY lag: 0 }
      round: 0xffffffffffffffff quorum {} utilization {} problems { lost: 10 })")));
  EXPECT_EQ(got, json::parse(R"({
      "cluster": "", "self": null, "round": 18446744073709551615, "omitted": 0, "leader": null,
      "nodes": [{"id": "fedcba9876543210", "name": "\"\\\n\ufffd", "role": "proxy", "zone": "",
                 "url": "", "parent": null, "contact": "ok", "status": "", "level": "", "lag": 0}],
      "quorum": {"voters": 0, "up": 0, "needed": 0, "spare": null},
      "problems": [{"level": "", "title": "", "text": "", "detail": "", "lost": ["a"]}],
      "utilization": [{"resource": "", "label": "", "ratio": null}], "verdict": null})"));
}

TEST(ReportJson, LeavesOutWhatTellsOfKeysAndUsers) {
  const std::string text = ReportJson(
      ReportOf(R"(nodes { figures { usage: "/secret" namespaces_digest: 777 watchers: 888 } })"));
  EXPECT_THAT(text, testing::HasSubstr("888"));
  EXPECT_THAT(text, testing::Not(testing::ContainsRegex("secret|777")));
}

TEST(ReportJson, IsReadBack) {
  const ClusterReport report = ReportOf(R"(
      nodes { id: 0xfedcba9876543210 contact: SILENT state { ready: true staleness_us: -1 alarms: 2 }
              figures { events { kind: 1 name: "v" } latency { write: [0, 4] } } }
      quorum { spare: -1 } utilization { ratio: 0.94 } verdict { text: "Limited." })");
  const ClusterReport read = ParseReport(ReportJson(report)).value_or(ClusterReport());
  EXPECT_EQ(read.SerializeAsString(), report.SerializeAsString());
  EXPECT_TRUE(ParseReport(R"({"later": [1], "nodes": [{"contact": "later"}]})"));
}

TEST(ReportJson, IsRefusedIfMalformed) {
  for (const char* text : {"", "[]", "{}", R"({"nodes": [7]})", R"({"nodes": {"id": "1"}})",
                           R"({"nodes": [{"lag": "1"}]})", R"({"nodes": [{"id": 1}]})"}) {
    EXPECT_FALSE(ParseReport(text)) << text;
  }
}

}  // namespace
}  // namespace coppice::ui
