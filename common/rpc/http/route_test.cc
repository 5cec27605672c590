#include "common/rpc/http/route.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/rpc/testing/plain_text.h"

namespace coppice::rpc {
namespace {

using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::Pair;

TEST(HttpAccess, OriginsMatchExactlyExceptForCaseAndDefaultPort) {
  HttpAccess access;
  ASSERT_TRUE(access.SetOrigins("https://UI.test:443, http://[::1]:3000/").ok());
  EXPECT_TRUE(access.AllowsOrigin("https://ui.test", "db.test", false));
  EXPECT_TRUE(access.AllowsOrigin("http://[::1]:3000", "db.test", false));
  for (const char* origin : {"http://ui.test", "https://ui.test:80", "https://ui.test.other.test",
                             "http://[::1]", "null", "*"}) {
    EXPECT_FALSE(access.AllowsOrigin(origin, "db.test", false)) << origin;
  }
}

TEST(HttpAccess, HostsMatchWithAnyPort) {
  HttpAccess access;
  ASSERT_TRUE(access.SetHosts("db.test, ::1,127.0.0.1").ok());
  for (const char* host : {"db.test", "DB.test:2379", "[::1]:2379", "[::1]", "127.0.0.1:1"}) {
    EXPECT_TRUE(access.AllowsHost(host)) << host;
  }
  for (const char* host : {"", "localhost", "db.test.other.test", "[::2]:2379"}) {
    EXPECT_FALSE(access.AllowsHost(host)) << host;
  }
}

TEST(HttpAccess, ByDefaultOnlyTheOwnAndLoopbackOriginsAreAllowed) {
  HttpAccess access;
  ASSERT_TRUE(access.SetOrigins("").ok() && access.SetHosts("").ok());
  EXPECT_TRUE(access.AllowsHost("any.test"));
  for (const char* origin :
       {"http://db.test:2379", "http://localhost:3000", "https://127.0.0.1", "http://[::1]:80"}) {
    EXPECT_TRUE(access.AllowsOrigin(origin, "db.test:2379", false)) << origin;
  }
  for (const char* origin :
       {"https://ui.test", "http://db.test", "http://localhost.ui.test", "null"}) {
    EXPECT_FALSE(access.AllowsOrigin(origin, "db.test:2379", false)) << origin;
  }
}

TEST(HttpAccess, AStarAllowsAll) {
  for (const char* list : {"*", "a,*"}) {
    HttpAccess access;
    ASSERT_TRUE(access.SetOrigins(list).ok() && access.SetHosts(list).ok());
    EXPECT_TRUE(access.AllowsOrigin("null", "db.test", false) && access.AllowsHost(""));
  }
}

TEST(HttpAccess, CookiesCountOnlyFromTheOwnOrAListedOrigin) {
  HttpAccess access;
  EXPECT_TRUE(access.TrustsCookies("", "db.test:2379", /*encrypted=*/true));
  EXPECT_TRUE(access.TrustsCookies("http://db.test:2379", "DB.test:2379", /*encrypted=*/false));
  EXPECT_TRUE(access.TrustsCookies("https://db.test", "db.test:443", /*encrypted=*/false));
  for (const char* origin : {"https://ui.test", "https://db.test", "https://db.test:23790",
                             "http://db.test:2379", "null"}) {
    EXPECT_FALSE(access.TrustsCookies(origin, "db.test:2379", /*encrypted=*/true)) << origin;
  }
  ASSERT_TRUE(access.SetOrigins("https://ui.test").ok());
  EXPECT_TRUE(access.TrustsCookies("https://ui.test", "db.test:2379", /*encrypted=*/true));
  EXPECT_FALSE(access.TrustsCookies("https://other.test", "db.test:2379", /*encrypted=*/true));
}

TEST(HttpAccess, MalformedEntriesAreRefused) {
  HttpAccess access;
  for (const char* origin : {"ui.test", "://a", "http://", "http://a/path"}) {
    EXPECT_FALSE(access.SetOrigins(origin).ok()) << origin;
  }
  for (const char* host : {"http://a", ":2379"}) EXPECT_FALSE(access.SetHosts(host).ok()) << host;
}

struct Routing : testing::Test {
  Routing() {
    options.transcoder = &text;
    options.http_access.emplace();
  }
  HttpRoute Route() const { return RouteRequest(options, input); }

  PlainText text;
  ServerOptions options;
  RouteInput input = {"POST", "/v3/Unary", "db.test", "http://localhost"};
};

TEST_F(Routing, WithoutTlsOrAuthenticationOnlyKnownNamesAreTheNodesOwn) {
  const auto refused = [this](const std::string& host, const std::string& scheme = "http://") {
    const std::string origin = scheme + host;
    const RouteInput page = {"POST", "/v3/Unary", host, origin, input.encrypted};
    return RouteRequest(options, page).response.status == 403;
  };
  options.http_access->AddOwnName("DB.test");
  for (const bool metrics_port : {false, true}) {
    options.http_access->metrics_port = metrics_port;
    for (const char* host : {"db.test:1", "localhost:2", "10.0.0.1:3", "[fd00::1]:4"}) {
      EXPECT_FALSE(refused(host)) << host;
    }
    for (const char* host : {"other.test", "db.test.other.test:1", "10.0.0.1.other.test"}) {
      EXPECT_TRUE(refused(host)) << host;
    }
    EXPECT_EQ(refused("other.test", "https://"), !metrics_port);
  }
  options.http_access->metrics_port = false;
  input.encrypted = true;
  EXPECT_FALSE(refused("other.test", "https://"));
  input.encrypted = false;
  options.auth_enabled = [] { return true; };
  EXPECT_FALSE(refused("other.test"));
  options.auth_enabled = nullptr;
  ASSERT_TRUE(options.http_access->SetHosts("listed.test,other.test").ok());
  EXPECT_FALSE(refused("listed.test:1"));
  ASSERT_TRUE(options.http_access->SetHosts("*").ok());
  EXPECT_TRUE(refused("other.test"));
  for (const char* list : {"http://other.test", "*"}) {
    ASSERT_TRUE(options.http_access->SetOrigins(list).ok());
    EXPECT_FALSE(refused("other.test")) << list;
  }
}

TEST_F(Routing, NamesBelowLocalhostAreTheNodesOwn) {
  input = {"POST", "/v3/Unary", "db.localhost:1", "http://db.localhost:1"};
  EXPECT_EQ(Route().kind, HttpRoute::Kind::kCall);
  input = {"POST", "/v3/Unary", "notlocalhost", "http://notlocalhost"};
  EXPECT_EQ(Route().response.status, 403);
}

TEST_F(Routing, AnUnknownNameIsToldOfARemedyThatWorksAndLocksNoProgramOut) {
  input = {"POST", "/v3/Unary", "other.test", "http://other.test"};
  const std::string refusal = Route().response.body;
  EXPECT_THAT(refusal, testing::HasSubstr("--cors"));
  EXPECT_THAT(refusal, testing::Not(testing::HasSubstr("--host-whitelist")));
  ASSERT_TRUE(options.http_access->SetHosts("listed.test").ok());
  EXPECT_EQ(Route().response.status, 421);
  options.http_access->metrics_port = true;
  EXPECT_EQ(Route().response.status, 403);
}

TEST_F(Routing, AMetricsPortOpensNoWebSocketAndDistrustsAHiddenOrigin) {
  options.http_access->metrics_port = true;
  input.origin = "null";
  EXPECT_EQ(Route().response.status, 403);
  input = {.method = "GET",
           .target = "/v3/Unary",
           .host = "10.0.0.1",
           .origin = "https://ui.test",
           .websocket = true};
  EXPECT_EQ(Route().response.status, 405);
}

TEST_F(Routing, OnlyListedOriginsAndClientsWithoutOneAreServed) {
  input.origin = "https://ui.test";
  EXPECT_EQ(Route().response.status, 403);
  ASSERT_TRUE(options.http_access->SetOrigins("*").ok());
  EXPECT_THAT(Route().headers, Contains(Pair("Access-Control-Allow-Origin", "*")));
  ASSERT_TRUE(options.http_access->SetOrigins("https://ui.test").ok());
  EXPECT_THAT(Route().headers, Contains(Pair("Access-Control-Allow-Origin", "https://ui.test")));
  input.origin = "";
  EXPECT_EQ(Route().kind, HttpRoute::Kind::kCall);
  EXPECT_THAT(Route().headers, ElementsAre(Pair("Vary", "Origin")));
  input.origin = "null";
  for (const char* method : {"POST", "GET", "OPTIONS"}) {
    input.method = method;
    EXPECT_EQ(Route().kind, HttpRoute::Kind::kFixed);
    EXPECT_EQ(Route().response.status, 403);
  }
}

TEST_F(Routing, TheHostIsCheckedOnlyWithoutTls) {
  ASSERT_TRUE(options.http_access->SetHosts("localhost").ok());
  EXPECT_EQ(Route().response.status, 421);
  input.encrypted = true;
  EXPECT_EQ(Route().kind, HttpRoute::Kind::kCall);
}

TEST_F(Routing, AGatewayPathNeedsPost) {
  input.method = "GET";
  EXPECT_EQ(Route().response.status, 405);
  EXPECT_THAT(Route().headers, Contains(Pair("Allow", "POST")));
}

TEST_F(Routing, RepeatedSlashesRedirectWithinTheServer) {
  input.target = "//v3///Unary?a=//";
  EXPECT_EQ(Route().response.status, 307);
  EXPECT_THAT(Route().headers, Contains(Pair("Location", "/v3/Unary?a=//")));
  input.target = "//\\other.test";
  EXPECT_NE(Route().response.status, 307);
}

TEST_F(Routing, WithAuthenticationACommonNameIsRefusedAtTheGatewayOnly) {
  bool enabled = false;
  options.auth_enabled = [&enabled] { return enabled; };
  input.has_common_name = true;
  EXPECT_EQ(Route().kind, HttpRoute::Kind::kCall);
  enabled = true;
  EXPECT_EQ(Route().response.status, 400);
  input.method = "GET";
  input.websocket = true;
  EXPECT_EQ(Route().response.status, 400);
  input.target = "/health";
  EXPECT_EQ(Route().kind, HttpRoute::Kind::kPage);
}

}  // namespace
}  // namespace coppice::rpc
