#include <gtest/gtest.h>

#include <set>
#include <string>

#include "common/api/errors.h"
#include "common/auth/password.h"
#include "test/sim/checks/run_script.h"

namespace coppice::sim {
namespace {

using Kind = auth::Change::Kind;
using Names = std::set<std::string>;

// Authentication is on, and alice may read and write [a, c).
class AuthCheck : public ::testing::Test {
 protected:
  AuthCheck() {
    for (const char* user : {"root", "alice"}) run_.Change({Kind::kAddUser, user, "", Hash()});
    run_.Change({Kind::kGrantRole, "root", "root"});
    run_.Change({Kind::kAddRole, "", "r"});
    run_.Change({Kind::kGrantRole, "alice", "r"});
    Grant("a", "c");
    run_.Change({Kind::kEnable});
    root_ = &run_.LogIn("root", "secret");
    alice_ = &run_.LogIn("alice", "secret");
    run_.Put("a");  // revision 2
  }

  static std::string Hash() {
    return *auth::HashPassword("secret", kBcryptCost, std::string(auth::kPasswordSaltBytes, 's'));
  }
  void Grant(const std::string& key, const std::string& end) {
    run_.Change({.kind = Kind::kGrantPermission,
                 .role = "r",
                 .permission = {auth::Right::kReadWrite, key, end}});
  }
  // Root then writes revision 3.
  void Revoke() {
    run_.Change({Kind::kRevokeRole, "alice", "r"});
    run_.As(root_);
    run_.Put("a");
    run_.As(alice_);
  }
  StreamRecord& Watch(const std::string& key, const std::string& end) {
    StreamRecord& stream = run_.Stream();
    WatchCreated spec;
    spec.range = mvcc::KeyRange::FromWire(key, end);
    run_.Create(stream, 1, spec);
    return stream;
  }
  void CancelAsDenied(StreamRecord& stream) {
    WatchReply& reply = run_.Cancel(stream, 1, 0);
    reply.reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
  }

  RunScript run_;
  const LoginRecord* root_ = nullptr;
  const LoginRecord* alice_ = nullptr;
};

TEST_F(AuthCheck, OldDataMayBeReadByOldRules) {
  Revoke();
  run_.Get("a", ReadMode::kSerializable, 2);
  run_.Refuse(run_.Get("a"), api::ToStatus(mvcc::Error::kPermissionDenied));
  EXPECT_EQ(run_.Broken(), Names{});
}

TEST_F(AuthCheck, NothingWrittenAfterARevocationMayBeRead) {
  Revoke();
  run_.Get("a", ReadMode::kSerializable, 3);
  EXPECT_EQ(run_.Broken(), Names{"auth-read"});
}

TEST_F(AuthCheck, ALinearizableReadNeedsTheRightDuringTheCall) {
  run_.Change({Kind::kRevokeRole, "alice", "r"});
  run_.Get("a");
  Grant("a", "c");
  run_.Change({Kind::kGrantRole, "alice", "r"});
  EXPECT_EQ(run_.Broken(), Names{"auth-read"});
}

TEST_F(AuthCheck, AnAnonymousClientReadsNothing) {
  run_.As(nullptr);
  run_.Get("a", ReadMode::kSerializable);
  EXPECT_EQ(run_.Broken(), Names{"auth-read"});
}

TEST_F(AuthCheck, RangesThatTouchJoin) {
  Grant("c", "e");
  Watch("b", "e");
  EXPECT_EQ(run_.Broken(), Names{});
}

TEST_F(AuthCheck, AGapBetweenRangesIsNotCovered) {
  Grant("d", "e");
  Watch("b", "e");
  EXPECT_EQ(run_.Broken(), Names{"auth-watch"});
}

TEST_F(AuthCheck, AWriteNeedsItsOwnClientsRight) {
  run_.As(root_);
  run_.Put("z").login = alice_;
  EXPECT_EQ(run_.Broken(), Names{"auth-write"});
}

TEST_F(AuthCheck, TheOracleRefusesACommandWhoseActorLostItsRight) {
  Revoke();
  const auto& done = run_.Log(mvcc::PutOp{.key = "a"});
  EXPECT_EQ(done.result.error, mvcc::Error::kPermissionDenied);
  EXPECT_EQ(run_.oracle().revision(), 3);
}

TEST_F(AuthCheck, ALinearizableReadIsNotRefusedByOldRules) {
  Grant("x", "");
  run_.Refuse(run_.Get("x"), api::ToStatus(mvcc::Error::kPermissionDenied));
  EXPECT_EQ(run_.Broken(), Names{"auth-refusal"});
}

TEST_F(AuthCheck, ANewPasswordEndsALogin) {
  run_.Change({Kind::kSetPassword, "alice", "", Hash()});
  run_.Refuse(run_.Get("a"), api::ToStatus(mvcc::Error::kInvalidToken));
  run_.Get("a");
  EXPECT_EQ(run_.Broken(), Names{"auth-read"});
}

TEST_F(AuthCheck, AnIdleTokenMayExpire) {
  run_.aftermath().token_ttl = kSecond;
  run_.Wait(kSecond);
  run_.Refuse(run_.Get("a"), api::ToStatus(mvcc::Error::kInvalidToken));
  EXPECT_EQ(run_.Broken(), Names{});
}

TEST_F(AuthCheck, ATokenInUseDoesNotExpire) {
  run_.aftermath().token_ttl = kSecond;
  run_.aftermath().faultless = true;
  for (int i = 0; i < 3; ++i) {
    run_.Wait(kSecond / 2);
    run_.Get("a");
  }
  run_.Refuse(run_.Get("a", ReadMode::kSerializable), api::ToStatus(mvcc::Error::kInvalidToken));
  EXPECT_EQ(run_.Broken(), Names{"auth-refusal"});
}

TEST_F(AuthCheck, ALoginNeedsThePassword) {
  run_.LogIn("alice", "guess");
  EXPECT_EQ(run_.Broken(), Names{"auth-login"});
}

TEST_F(AuthCheck, NoEventFollowsARevocation) {
  StreamRecord& stream = Watch("a", "");
  Revoke();
  run_.Deliver(stream, 1, 3);
  EXPECT_EQ(run_.Broken(), Names{"auth-watch"});
}

TEST_F(AuthCheck, AWatchWithoutARoundMayMissARecentRevocation) {
  Revoke();
  StreamRecord& stream = Watch("a", "");
  stream.by_default = true;
  stream.creates[0].start = 4;
  EXPECT_EQ(run_.Broken(), Names{});
}

TEST_F(AuthCheck, AWatchWithoutARoundKnowsOfARevocationAfterASecond) {
  Revoke();
  run_.Wait(kSecond);
  StreamRecord& stream = Watch("a", "");
  stream.by_default = true;
  stream.creates[0].start = 4;
  EXPECT_EQ(run_.Broken(), Names{"auth-watch"});
}

TEST_F(AuthCheck, ARevokedWatchMayBeCanceled) {
  StreamRecord& stream = Watch("a", "");
  Revoke();
  CancelAsDenied(stream);
  EXPECT_EQ(run_.Broken(), Names{});
}

TEST_F(AuthCheck, AWatchThatKeepsItsRightIsNotCanceled) {
  StreamRecord& stream = Watch("a", "");
  Grant("x", "");
  CancelAsDenied(stream);
  EXPECT_EQ(run_.Broken(), Names{"auth-refusal"});
}

TEST_F(AuthCheck, ARevokedWatchEndsEvenWithoutEvents) {
  Watch("b", "").ended = 0;
  Revoke();
  run_.history().settling_at = run_.now() + 8 * kSecond;
  EXPECT_EQ(run_.Broken(), Names{"auth-revoked"});
}

}  // namespace
}  // namespace coppice::sim
