#include "voter/attach/users.h"

#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <utility>
#include <variant>

#include "common/auth/rows.h"
#include "common/auth/testing/test_rules.h"
#include "common/base/coding.h"
#include "common/base/rng.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

using Kind = auth::Change::Kind;

StatusOr<std::string> AuthAnswer(const auth::Rules& rules, const Call& call) {
  const auth::User* const user = rules.FindUser(BytesFieldOf(call.request, 1));
  const auth::Role* const role = rules.FindRole(BytesFieldOf(call.request, 1));
  std::string out;
  if (call.method == api::Method::kAuthStatus) {
    PutIntField(out, 2, rules.enabled ? 1 : 0);
    PutIntField(out, 3, rules.revision);
  } else if (call.method == api::Method::kUserList) {
    for (const auto& each : *rules.users) PutMessageField(out, 2, each.first);
  } else if (call.method == api::Method::kRoleList) {
    for (const auto& each : *rules.roles) PutMessageField(out, 2, each.first);
  } else if (call.method == api::Method::kUserGet) {
    if (user == nullptr) return api::ToStatus(api::EtcdError::kUserNotFound);
    for (const std::string& name : user->roles) PutMessageField(out, 2, name);
  } else if (call.method == api::Method::kRoleGet) {
    if (role == nullptr) return api::ToStatus(api::EtcdError::kRoleNotFound);
    out = auth::EncodeRole(auth::Role{.permissions = role->permissions});
  } else if (user == nullptr || user->password != BytesFieldOf(call.request, 2)) {
    return api::ToStatus(api::EtcdError::kAuthFailed);
  }
  return out;
}

// The cluster has copied root, alice, bob and 200 roles. A password equals its hash.
class UsersTest : public testing::Test {
 protected:
  UsersTest() {
    context_.replica.state.mode = mvcc::AttachMode::kFollowing;
    context_.replica.rules = ours_.now;
    etcd_.Apply(auth::RootAndAlice());
    etcd_.Apply({auth::AddUser("bob"), auth::GrantRole("bob", "a")});
    for (int i = 0; i < 200; ++i) AddRole();
    Pass(3 * kSecond);
    sent_ = stopped_ = 0;
  }

  void AddRole() { etcd_.Apply({auth::AddRole("r" + std::to_string(etcd_.now->revision))}); }
  void SetPassword(const std::string& user) {
    etcd_.Apply({{.kind = Kind::kSetPassword, .user = user, .password = "new"}});
  }
  void LogIn(const std::string& user) {
    etcdserverpb::AuthenticateRequest request;
    request.set_name(user);
    request.set_password(etcd_.now->FindUser(user)->password);
    users_->LoggedIn(request.SerializeAsString(), [] {});
    Pass(100 * kMillisecond);
  }
  std::uint64_t Epoch(std::string_view user) const {
    return ours_.now->EpochOf(*ours_.now->FindUser(user));
  }
  bool AliceHasRole() const { return ours_.now->FindUser("alice")->HasRole("a"); }

  void Pass(Micros time) {
    for (const Time end = context_.now + time; context_.now < end;) {
      context_.now += 10 * kMillisecond;
      for (; !flying_.empty() && flying_.front().first <= context_.now; flying_.pop_front()) {
        const Call& call = flying_.front().second;
        const StatusOr<std::string> answer = AuthAnswer(*etcd_.now, call);
        calls_->Take({.id = call.id, .status = answer.status(), .message = answer.value_or("")});
      }
      calls_->Expire();
      users_->Step(log_);
      ASSERT_EQ(calls_->failure(), "");
      stopped_ += users_->fresh() ? 0 : 1;
      const Output out = std::exchange(context_.out, {});
      sent_ += out.calls.size();
      for (const Call& call : out.calls) flying_.emplace_back(context_.now + latency_, call);
      if (out.proposal) Commit(*out.proposal);
    }
  }
  void Commit(std::string_view payload) {
    mvcc::Command command;
    auth::Change change;
    ASSERT_TRUE(mvcc::DecodeCommand(payload, command));
    ASSERT_TRUE(auth::DecodeChange(std::get<mvcc::AuthOp>(command), change));
    ours_.Apply({change});
    context_.replica.rules = ours_.now;
    context_.replica.applied = ours_.index;
    log_.Step(ours_.index);
  }
  // Five new roles a second.
  void Churn(int seconds) {
    for (int i = 0; i < 5 * seconds; ++i) {
      AddRole();
      Pass(200 * kMillisecond);
    }
  }

  auth::TestRules etcd_;
  auth::TestRules ours_;
  Options options_;
  Context context_;
  Proposer log_{context_};
  std::optional<Calls> calls_{std::in_place, context_, options_};
  std::optional<Users> users_{std::in_place, context_, *calls_};
  std::deque<std::pair<Time, Call>> flying_;
  Micros latency_ = 0;
  std::size_t sent_ = 0;
  std::size_t stopped_ = 0;  // steps in which clients were not served
};

TEST_F(UsersTest, NewAndDeletedEntriesCostFewCallsAndEndNoLogin) {
  const std::uint64_t epoch = Epoch("alice");
  Churn(10);
  etcd_.Apply({{Kind::kDeleteUser, "bob"}, {.kind = Kind::kDeleteRole, .role = "a"}});
  Pass(2 * kSecond);
  EXPECT_EQ(ours_.now->revision, etcd_.now->revision);
  EXPECT_FALSE(AliceHasRole());
  EXPECT_EQ(Epoch("alice"), epoch);
  EXPECT_LT(sent_, 200U);
  EXPECT_EQ(stopped_, 0U);
}

TEST_F(UsersTest, ARevocationArrivesWhileASlowEtcdKeepsChanging) {
  LogIn("bob");
  const std::uint64_t epoch = Epoch("bob");
  latency_ = 3 * kSecond;
  etcd_.Apply({auth::RevokeRole("alice", "a")});
  Churn(90);
  EXPECT_FALSE(AliceHasRole());
  EXPECT_EQ(Epoch("bob"), epoch);
  EXPECT_EQ(stopped_, 0U);
}

TEST_F(UsersTest, AFullPassIsPaced) {
  etcd_.Apply({auth::RevokeRole("alice", "a")});
  for (int i = 0; i < 15; ++i) {
    Pass(RulesReader::kBatchInterval);
    EXPECT_LT(std::exchange(sent_, 0), RulesReader::kBatchEntries + 10);
  }
  EXPECT_FALSE(AliceHasRole());
}

TEST_F(UsersTest, LoginsEndUnlessEtcdStillAcceptsTheirPassword) {
  LogIn("alice");
  LogIn("bob");
  const std::uint64_t epoch = Epoch("bob");
  SetPassword("alice");
  Pass(4 * kSecond);
  EXPECT_GT(Epoch("alice"), epoch);
  EXPECT_GT(Epoch("root"), epoch);
  EXPECT_EQ(Epoch("bob"), epoch);
}

TEST_F(UsersTest, ALoginWithTheNewPasswordDoesNotSaveOlderOnes) {
  LogIn("alice");
  const std::uint64_t epoch = Epoch("bob");
  for (const char* user : {"alice", "bob"}) SetPassword(user);
  for (const char* user : {"alice", "bob"}) LogIn(user);
  Churn(5);
  EXPECT_GT(Epoch("alice"), epoch);
  EXPECT_GT(Epoch("bob"), epoch);
}

TEST_F(UsersTest, AUserNeverGetsWhatItsFormerRoleGained) {
  SetPassword("bob");
  while (sent_ < RulesReader::kBatchEntries) Pass(1);  // the users are read, and role `a` is not
  etcd_.Apply({auth::RevokeRole("alice", "a"), auth::Grant("a", {auth::Right::kRead, "secret"})});
  while (ours_.now->FindRole("a")->permissions.size() < 2 && !HasFailure()) Pass(1);
  EXPECT_FALSE(AliceHasRole());
}

TEST_F(UsersTest, ClientsWaitIfConnectionsKeepEndingBeforeAChangeIsRead) {
  etcd_.Apply({auth::RevokeRole("alice", "a")});
  for (const bool fresh : {true, true, true, false}) {
    users_.emplace(context_, calls_.emplace(context_, options_));
    Pass(500 * kMillisecond);
    EXPECT_EQ(users_->fresh(), fresh);
  }
  Pass(2 * kSecond);
  EXPECT_TRUE(users_->fresh());
}

TEST_F(UsersTest, ChangesOfMemberStopNobodyUntilTheLastAnsweredPollIsTooOld) {
  latency_ = 1000 * kSecond;
  for (const bool fresh : {true, true, false}) {
    users_.emplace(context_, calls_.emplace(context_, options_));
    Pass(12 * kSecond);
    EXPECT_EQ(stopped_ == 0, fresh);
  }
}

TEST_F(UsersTest, TheAnswerOfAnUncheckedMemberWaits) {
  users_.emplace(context_, calls_.emplace(context_, options_)).PollEarly();
  calls_->Take({.id = context_.out.calls.back().id});  // it has no users
  EXPECT_FALSE(calls_->diverged());
  users_->Step(log_);
  EXPECT_TRUE(calls_->diverged());
}

TEST_F(UsersTest, EqualRevisionsMeanEqualRulesUnderRandomChanges) {
  Rng rng(1);
  for (int i = 0; i < 3000; ++i) {
    const auto pick = [&rng] { return std::to_string(rng.Between(0, 1)); };
    (void)etcd_.Try({.kind = static_cast<Kind>(rng.Between(3, 11)),
                     .user = pick(),
                     .role = pick(),
                     .permission = {auth::Right::kRead, pick()}});
    Pass(i % 50 == 0 ? 6 * kSecond : rng.Between(0, 30) * 10 * kMillisecond);
    if (i % 50 != 0 && ours_.now->revision != etcd_.now->revision) continue;
    const RulesDifference difference(*ours_.now, *etcd_.now);
    ASSERT_TRUE(difference.changes == 0 && !difference.revoked) << "step " << i;
  }
}

}  // namespace
}  // namespace coppice::attach
