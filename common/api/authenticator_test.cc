#include "common/api/authenticator.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <optional>
#include <utility>

#include "common/api/identity.h"
#include "common/api/testing/driven_loop.h"
#include "common/api/testing/fake_call.h"
#include "common/auth/jwt.h"
#include "common/auth/rows.h"
#include "common/auth/simple_token.h"
#include "common/auth/testing/test_rules.h"

namespace coppice::api {
namespace {

class AuthenticatorTest : public testing::Test, private Clock {
 protected:
  AuthenticatorTest() { rules.Apply(auth::RootAndAlice()); }
  void Make(const auth::Settings& settings = {}, JwtVerifier::Offload offload = nullptr,
            bool issues_tokens = false) {
    authenticator.emplace(driven.loop(),
                          Authenticator::Options{settings, [this] { return rules.now.get(); },
                                                 [] { return auth::kTestCluster; }, this, &leader,
                                                 std::move(offload), issues_tokens});
  }
  Principal Screened(std::string_view token) {
    Principal principal{.token = token};
    EXPECT_TRUE(authenticator->Screen(principal));
    return principal;
  }
  mvcc::Error Serve(const Principal& principal) {
    return authenticator->AccessOf(rules.now.get(), principal).CheckUser();
  }
  std::string Login(std::uint32_t random = 1) {
    const auth::Rules& now = *rules.now;
    return auth::EncodeSimpleToken(
        {"alice", now.EpochOf(*now.FindUser("alice")), now.sessions->NewSession(random)},
        now.token_key);
  }
  mvcc::Error Use(std::string_view token) {
    return authenticator->AccessOf(rules.now.get(), {.token = token}).CheckUser();
  }
  // Lets a second pass, and then ticks as the leader would.
  void PassTick() {
    driven.Turn(kSecond);
    std::vector<std::uint64_t> used;
    for (const Request& report : leader.requests_) auth::DecodeSessionIds(report.bytes, used);
    leader.requests_.clear();
    leader.repliers_.clear();
    rules.Tick(used);
  }
  Time Now() const override { return 0; }
  std::int64_t UnixMicros() const override { return unix_seconds * kSecond; }

  std::int64_t unix_seconds = 1000;
  auth::TestRules rules;
  DrivenLoop driven;
  FakeNode leader;
  std::optional<Authenticator> authenticator;
};

TEST_F(AuthenticatorTest, ASimpleTokenLivesWhileItIsUsedOrAStreamIsOpen) {
  Make();
  const std::string idle = Login(1);
  const std::string used = Login(2);
  const std::string held = Login(3);
  FakeCall call;
  call.metadata_.token = held;
  std::optional<Identity> stream(std::in_place, &*authenticator, call);
  EXPECT_EQ(Use("Bearer " + idle), mvcc::Error::kNone);
  for (int i = 0; i < 30; ++i) {
    PassTick();
    if (i % 7 != 0) continue;
    ASSERT_EQ(Use(used), mvcc::Error::kNone) << i;
  }
  EXPECT_EQ(Use(idle), mvcc::Error::kInvalidToken);
  EXPECT_EQ(Use(held), mvcc::Error::kNone);
  stream.reset();
  for (int i = 0; i < 11; ++i) PassTick();
  EXPECT_EQ(Use(held), mvcc::Error::kInvalidToken);
}

TEST_F(AuthenticatorTest, AClientThatLogsInForEveryStreamKeepsOneSession) {
  Make({.token_ttl = 8 * kSecond});
  const std::string token = Login(1);
  const std::uint64_t session = rules.now->sessions->NewSession(1);
  const std::string other_client = Login(2);
  FakeCall call;
  call.metadata_.token = token;
  for (int reconnects = 0; reconnects < 4; ++reconnects) {
    std::array<std::optional<Identity>, 2> streams;
    for (std::optional<Identity>& stream : streams) {
      ASSERT_EQ(authenticator->ContinueSession(*rules.now, "alice", token), session);
      stream.emplace(&*authenticator, call);
    }
    for (int i = 0; i < 3; ++i) PassTick();
    for (std::optional<Identity>& stream : streams) stream.reset();
    for (int i = 0; i < 6; ++i) PassTick();
    EXPECT_EQ(rules.now->sessions->renewed.size(), 1U);
  }
  EXPECT_EQ(Use(other_client), mvcc::Error::kInvalidToken);
}

TEST_F(AuthenticatorTest, ALoginThatContinuesASessionRenewsIt) {
  Make({.token_ttl = 8 * kSecond});
  const std::string token = Login();
  PassTick();
  ASSERT_TRUE(authenticator->ContinueSession(*rules.now, "alice", "Bearer " + token));
  for (int i = 0; i < 8; ++i) PassTick();
  ASSERT_TRUE(authenticator->ContinueSession(*rules.now, "alice", token));
  for (int i = 0; i < 9; ++i) PassTick();
  EXPECT_FALSE(authenticator->ContinueSession(*rules.now, "alice", token)) << "about to expire";
  EXPECT_EQ(Use(token), mvcc::Error::kNone);
}

TEST_F(AuthenticatorTest, ALoginContinuesOnlyAValidTokenOfItsOwnUser) {
  Make();
  const std::string token = Login();
  const std::string page = *authenticator->NewPageSession("alice");
  EXPECT_FALSE(authenticator->ContinueSession(*rules.now, "root", token));
  for (const std::string& other : {std::string(), token.substr(1), page, std::string("a.b.c")}) {
    EXPECT_FALSE(authenticator->ContinueSession(*rules.now, "alice", other)) << other;
  }
  EXPECT_TRUE(authenticator->ContinueSession(*rules.now, "alice", token));
  rules.Apply({{auth::Change::Kind::kSetPassword, "alice"}});
  EXPECT_FALSE(authenticator->ContinueSession(*rules.now, "alice", token));
}

TEST_F(AuthenticatorTest, AnAdditionRechecksStreamsOnlyWhileAJwtIsAheadOfTheRules) {
  const auto jwt = *auth::Jwt::Make({.method = "HS256", .private_key = "secret"});
  Make({.jwt = jwt});
  std::uint64_t version = authenticator->policy_version();
  const auto rechecks = [&](const auth::Change& change) {
    rules.Apply({change});
    return std::exchange(version, authenticator->policy_version()) !=
           authenticator->policy_version();
  };
  EXPECT_FALSE(rechecks(auth::AddUser("bob")));
  const std::string token = *jwt->Sign("alice", rules.now->revision + 1, unix_seconds);
  FakeCall call;
  call.metadata_.token = token;
  const Identity stream(&*authenticator, call);
  version = authenticator->policy_version();
  EXPECT_TRUE(rechecks(auth::AddUser("carol")));
  EXPECT_FALSE(rechecks(auth::AddUser("dave")));
  EXPECT_TRUE(rechecks(auth::RevokeRole("alice", "a")));
}

TEST_F(AuthenticatorTest, ACachedTokenEndsWithItsPasswordOrKeyButNotWithOtherChanges) {
  Make();
  const std::string first = Login();
  EXPECT_EQ(Use(first), mvcc::Error::kNone);
  rules.Apply({auth::AddUser("bob"), auth::RevokeRole("alice", "a")});
  EXPECT_EQ(Use(first), mvcc::Error::kNone);
  rules.Apply({{auth::Change::Kind::kSetPassword, "alice"}});
  EXPECT_EQ(Use(first), mvcc::Error::kInvalidToken);
  const std::string second = Login();
  EXPECT_EQ(Use(second), mvcc::Error::kNone);
  rules.Apply({{auth::Change::Kind::kDisable}});
  EXPECT_EQ(Use("anything"), mvcc::Error::kNone);
  rules.Apply({auth::Enable('x')});
  EXPECT_EQ(Use(second), mvcc::Error::kInvalidToken);
}

TEST_F(AuthenticatorTest, AStreamOutlivesItsJwtButNotItsPassword) {
  const auto jwt = *auth::Jwt::Make({.method = "HS256", .private_key = "secret"});
  Make({.jwt = jwt});
  const std::string token = *jwt->Sign("alice", rules.now->revision, unix_seconds);
  FakeCall call;
  call.metadata_.token = token;
  Identity stream(&*authenticator, call);
  rules.Apply({auth::AddUser("bob")});
  EXPECT_EQ(Use(token), mvcc::Error::kNone);
  unix_seconds += 300;
  EXPECT_EQ(Use(token), mvcc::Error::kInvalidToken);
  EXPECT_EQ(stream.access().CheckUser(), mvcc::Error::kNone);
  unix_seconds -= 300;
  rules.Apply({{auth::Change::Kind::kSetPassword, "alice"}});
  EXPECT_EQ(Use(token), mvcc::Error::kInvalidToken);
  EXPECT_EQ(stream.access().CheckUser(), mvcc::Error::kInvalidToken);
}

TEST_F(AuthenticatorTest, AStreamAtALaggingNodeIsNotBoundToThePreviousPassword) {
  const auto jwt = *auth::Jwt::Make({.method = "HS256", .private_key = "secret"});
  Make({.jwt = jwt});
  const std::string token = *jwt->Sign("alice", rules.now->revision + 1, unix_seconds);
  FakeCall call;
  call.metadata_.token = token;
  Identity stream(&*authenticator, call);
  rules.Apply({{auth::Change::Kind::kSetPassword, "alice"}});
  EXPECT_EQ(stream.access().CheckUser(), mvcc::Error::kNone);
}

TEST_F(AuthenticatorTest, AScreenedJwtNeedsNoKeyButStillEndsWithItsTimeAndPassword) {
  const auto jwt = *auth::Jwt::Make({.method = "HS256", .private_key = "secret"});
  const std::string token = *jwt->Sign("alice", rules.now->revision, unix_seconds);
  const std::string forged = token.substr(0, token.rfind('.') + 1) + "AAAA";
  Make({.accepted_jwt = jwt});
  const Principal valid = Screened(token);
  const Principal invalid = Screened(forged);
  EXPECT_FALSE(auth::LooksLikeJwt(invalid.token));
  Make();
  EXPECT_EQ(Serve(valid), mvcc::Error::kNone);
  EXPECT_EQ(Serve(invalid), mvcc::Error::kInvalidToken);
  EXPECT_EQ(Serve(Screened(token)), mvcc::Error::kInvalidToken) << "this node has no key";
  unix_seconds += 300;
  EXPECT_EQ(Serve(valid), mvcc::Error::kInvalidToken);
  unix_seconds -= 300;
  rules.Apply({{auth::Change::Kind::kSetPassword, "alice"}});
  EXPECT_EQ(Serve(valid), mvcc::Error::kInvalidToken);
}

TEST_F(AuthenticatorTest, OnlyANodeThatIssuesTokensVouchesForSimpleOnes) {
  const auto jwt = *auth::Jwt::Make({.method = "HS256", .private_key = "secret"});
  const std::string token = Login();
  Make();
  const Principal from_proxy = Screened(token);
  Make({}, nullptr, /*issues_tokens=*/true);
  const Principal from_follower = Screened(token);
  const Principal forged = Screened("AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA");
  Make({.jwt = jwt});
  EXPECT_EQ(Serve(from_proxy), mvcc::Error::kInvalidToken);
  EXPECT_EQ(Serve(from_follower), mvcc::Error::kNone);
  EXPECT_EQ(Serve(forged), mvcc::Error::kInvalidToken);
  Make({.jwt = jwt, .accept_simple = true});
  EXPECT_EQ(Serve(from_proxy), mvcc::Error::kNone);
}

TEST_F(AuthenticatorTest, AStreamIsBoundToItsUserAsSoonAsTheWorkerHasVerifiedItsJwt) {
  const auto jwt = *auth::Jwt::Make({.method = "HS256", .private_key = "secret"});
  Make({.jwt = jwt}, [this](const auto& work, const auto& done) {
    work();
    driven.loop().Post(done);
  });
  const std::string token = *jwt->Sign("alice", rules.now->revision, unix_seconds);
  FakeCall call;
  call.metadata_.token = token;
  Identity stream(&*authenticator, call);
  std::optional<Identity> closed(std::in_place, &*authenticator, call);
  ASSERT_FALSE(stream.screened());
  EXPECT_EQ(stream.access().CheckUser(), mvcc::Error::kInvalidToken);
  int calls = 0;
  stream.AfterScreening([&](const Status& status) { calls += status.ok() ? 1 : 0; });
  closed->AfterScreening([](const Status& /*status*/) { ADD_FAILURE(); });
  closed.reset();
  for (int i = 0; i < 2; ++i) driven.Turn();
  EXPECT_EQ(calls, 1);
  unix_seconds += 300;
  EXPECT_EQ(stream.access().CheckUser(), mvcc::Error::kNone);
}

TEST_F(AuthenticatorTest, APageSessionIsNoTokenAndEndsWithDisuseOrItsPassword) {
  Make();
  const std::string idle = *authenticator->NewPageSession("alice");
  driven.Turn(1);
  const std::string used = *authenticator->NewPageSession("alice");
  EXPECT_EQ(Use(used), mvcc::Error::kInvalidToken);
  EXPECT_EQ(authenticator->CheckPageSession(Login()), std::nullopt);
  for (int i = 0; i < 30; ++i) {
    ASSERT_EQ(authenticator->CheckPageSession(used), mvcc::Error::kNone) << i;
    PassTick();
  }
  EXPECT_EQ(authenticator->CheckPageSession(idle), mvcc::Error::kInvalidToken);
  rules.Apply({{auth::Change::Kind::kSetPassword, "alice"}});
  EXPECT_EQ(authenticator->CheckPageSession(used), mvcc::Error::kInvalidToken);
}

TEST(Clearance, AMethodWithoutARuleIsForOtherNodesOnly) {
  EXPECT_EQ(ClearanceOf(Method::kState), Clearance::kCluster);
  EXPECT_EQ(ClearanceOf(static_cast<Method>(127)), Clearance::kCluster);
  for (const MethodInfo& info : Methods()) {
    EXPECT_EQ(ClearanceOf(info.method) != Clearance::kCluster,
              info.to_node || info.method == Method::kSnapshot)
        << info.path;
  }
}

}  // namespace
}  // namespace coppice::api
