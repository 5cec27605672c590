#include "common/api/http/http.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace coppice::api {
namespace {

using mvcc::AlarmType;
using testing::HasSubstr;

TEST(Http, VersionIsEtcdsJsonAndOurOwn) {
  const rpc::HttpResponse got = MakeHttpHandler({})("/version", "");
  EXPECT_EQ(got.status, 200);
  EXPECT_EQ(got.content_type, "application/json");
  EXPECT_EQ(got.body, R"({"etcdserver":"3.7.0","etcdcluster":"3.7.0","coppice":"0.18.0"})");
}

TEST(Http, HealthSaysWhyNot) {
  HealthStatus health;
  const auto handler = MakeHttpHandler({.health = [&health] { return health; }});
  EXPECT_EQ(handler("/health", "").status, 200);
  EXPECT_EQ(handler("/health", "").body, R"({"health":"true","reason":""})");
  health.has_leader = false;
  EXPECT_EQ(handler("/health", "").status, 503);
  EXPECT_EQ(handler("/health", "").body, R"({"health":"false","reason":"RAFT NO LEADER"})");
}

// A kubelet asks so whether to restart a voter: that would not bring the quorum back.
TEST(Http, HealthOfTheProcessAloneNeedsNoLeader) {
  const auto handler =
      MakeHttpHandler({.health = [] { return HealthStatus{.has_leader = false}; }});
  EXPECT_EQ(handler("/health", "serializable=true").status, 200);
  EXPECT_EQ(handler("/health", "exclude=NOSPACE&serializable=true").status, 200);
  EXPECT_EQ(handler("/health", "serializable=false").status, 503);
}

TEST(Http, AJoiningNodeIsAliveButNotHealthy) {
  const auto joining = [] { return HealthStatus{.joining = true}; };
  const auto handler = MakeHttpHandler({.health = joining, .client_port = true});
  EXPECT_EQ(handler("/health", "").status, 503);
  EXPECT_EQ(handler("/version", "").status, 503);
  EXPECT_EQ(handler("/health", "serializable=true").status, 200);
  EXPECT_EQ(handler("/livez", "").status, 200);
  EXPECT_EQ(MakeHttpHandler({.health = joining})("/version", "").status, 200);
}

TEST(Http, HealthNamesAnAlarmThatIsNotExcluded) {
  HealthStatus health{.alarms = BitOf(AlarmType::kNoSpace)};
  const auto handler = MakeHttpHandler({.health = [&health] { return health; }});
  EXPECT_EQ(handler("/health", "").status, 503);
  EXPECT_EQ(handler("/health", "").body, R"({"health":"false","reason":"ALARM NOSPACE"})");
  EXPECT_EQ(handler("/health", "serializable=true").status, 503);
  EXPECT_EQ(handler("/health", "exclude=CORRUPT").status, 503);
  EXPECT_EQ(handler("/health", "exclude=NOSPACE").status, 200);
  health.alarms |= BitOf(AlarmType::kCorrupt);
  EXPECT_THAT(handler("/health", "exclude=NOSPACE").body, HasSubstr("ALARM CORRUPT"));
  EXPECT_EQ(handler("/health", "exclude=&exclude=NOSPACE&exclude=CORRUPT").status, 200);
}

TEST(Http, ProbesAnswerOkOrTheChecks) {
  HealthStatus health;
  const auto handler = MakeHttpHandler({.health = [&health] { return health; }});
  EXPECT_EQ(handler("/livez", "").body, "ok\n");
  EXPECT_EQ(handler("/livez", "verbose").body, "[+]serializable_read ok\nok\n");
  EXPECT_EQ(handler("/readyz", "exclude=nothing").body, "ok\n");
  health.no_quorum = "no leader";
  EXPECT_EQ(handler("/livez", "").status, 200);
  EXPECT_EQ(handler("/readyz", "").status, 503);
  EXPECT_EQ(handler("/readyz", "").body,
            "[+]data_corruption ok\n[+]serializable_read ok\n"
            "[-]linearizable_read failed: no leader\n[+]serving ok\n[+]certificate ok\n");
  EXPECT_EQ(handler("/readyz", "verbose&exclude=linearizable_read").status, 200);
  health.not_serving = "staleness is 9s";
  EXPECT_THAT(handler("/readyz", "exclude=linearizable_read").body,
              HasSubstr("[-]serving failed: staleness is 9s"));
}

TEST(Http, AHangFailsEveryEndpoint) {
  const auto handler = MakeHttpHandler({.health = [] { return HealthStatus{.hang = "loop io0"}; }});
  for (const char* path : {"/livez", "/readyz", "/health"}) {
    EXPECT_EQ(handler(path, "serializable=true").status, 503) << path;
    EXPECT_THAT(handler(path, "").body, HasSubstr("loop io0")) << path;
  }
}

TEST(Http, HealthIsJsonWhateverTheReason) {
  const auto handler = MakeHttpHandler({.health = [] { return HealthStatus{.hang = "\"\xff"}; }});
  EXPECT_EQ(handler("/health", "").body, "{\"health\":\"false\",\"reason\":\"\\\"\uFFFD\"}");
}

TEST(Http, OnlyCorruptionIsAnAlarmToReadyz) {
  HealthStatus health{.alarms = BitOf(AlarmType::kNoSpace)};
  const auto handler = MakeHttpHandler({.health = [&health] { return health; }});
  EXPECT_EQ(handler("/readyz", "").status, 200) << "reads go on";
  health.alarms = BitOf(AlarmType::kCorrupt);
  EXPECT_THAT(handler("/readyz", "").body, HasSubstr("[-]data_corruption failed"));
  EXPECT_EQ(handler("/livez", "").status, 200);
}

TEST(Http, EachCheckHasAPath) {
  const auto handler =
      MakeHttpHandler({.health = [] { return HealthStatus{.no_quorum = "no leader"}; }});
  EXPECT_EQ(handler("/livez/serializable_read", "").body, "ok\n");
  EXPECT_EQ(handler("/readyz/data_corruption", "verbose").body, "[+]data_corruption ok\nok\n");
  EXPECT_EQ(handler("/readyz/linearizable_read", "").status, 503);
  EXPECT_EQ(handler("/readyz/linearizable_read", "exclude=linearizable_read").status, 503);
  EXPECT_EQ(handler("/livez/linearizable_read", "").status, 404);
  EXPECT_EQ(handler("/livezserializable_read", "").status, 404);
  EXPECT_EQ(handler("/readyz/", "").status, 404);
}

TEST(Http, MetricsAreThoseOfTheRegistry) {
  metrics::Registry registry;
  registry.AddCounter("coppice_things_total", "Things.").Add(2);
  const auto handler = MakeHttpHandler({.metrics = &registry});
  EXPECT_THAT(handler("/metrics", "").body, HasSubstr("coppice_things_total 2\n"));
  EXPECT_EQ(MakeHttpHandler({})("/metrics", "").status, 404);
}

TEST(Http, OtherPathsAreNotFound) {
  EXPECT_EQ(MakeHttpHandler({})("/", "").status, 404);
  EXPECT_EQ(MakeHttpHandler({})("/versions", "").status, 404);
}

}  // namespace
}  // namespace coppice::api
