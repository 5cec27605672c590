#include "common/api/namespace/tenant_gate.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/api/authenticator.h"
#include "common/api/errors.h"
#include "common/api/metadata.h"
#include "common/api/namespace/lease_scope.h"
#include "common/api/namespace/rewrite.h"
#include "common/api/testing/driven_loop.h"
#include "common/auth/testing/test_rules.h"
#include "common/base/coding.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

class TenantGateTest : public testing::Test, public Node {
 protected:
  struct Client {
    std::string request;
    bool awaited = true;
    std::string response;
    Status status;
  };
  struct ClientReplier final : Replier {
    explicit ClientReplier(Client& to) : client(to) {}
    bool IsAwaited() const override { return client.awaited; }
    void Ok(std::span<const std::string_view> pieces, const Served& /*served*/) override {
      for (const std::string_view piece : pieces) client.response += piece;
    }
    void Fail(const Status& status) override { client.status = status; }
    void FailNotProposed(const Status& status) override { client.status = status; }
    void Parts(std::uint64_t /*total*/, std::unique_ptr<PartSource> /*source*/) override {}
    Client& client;
  };

  TenantGateTest() { EXPECT_TRUE(ParseListenerDefault("namespace=a/", listener_).ok()); }
  void Serve(const Request& request, std::unique_ptr<Replier> replier) override {
    methods_.push_back(request.method);
    last_ = request;
    repliers_.push_back(std::move(replier));
  }
  Authenticator* authenticator() override { return &authenticator_; }

  // `user` is the common name of a certificate.
  Client& Send(Method method, std::string_view user = {}, std::string bytes = {}) {
    Client& client = clients_.emplace_back();
    client.request = std::move(bytes);
    Request request;
    request.method = method;
    request.bytes = client.request;
    request.principal.name = user;
    request.listener_default = &listener_;
    gate_->Serve(request, std::make_unique<ClientReplier>(client));
    return client;
  }
  void Answer(std::string_view response = {}) {
    repliers_.back()->Ok({&response, 1}, {});
    driven_.Turn();
  }
  static std::string LeaseWith(const std::vector<std::string>& keys) {
    etcdserverpb::LeaseTimeToLiveResponse lease;
    for (const std::string& key : keys) lease.add_keys(key);
    return lease.SerializeAsString();
  }

  DrivenLoop driven_;
  auth::TestRules rules_;
  ListenerDefault listener_;
  Authenticator authenticator_{driven_.loop(),
                               {.rules = [this] { return rules_.now.get(); },
                                .cluster_id = [] { return auth::kTestCluster; }}};
  std::deque<Client> clients_;
  std::vector<Method> methods_;
  Request last_;
  std::vector<std::unique_ptr<Replier>> repliers_;
  std::optional<TenantGate> gate_{std::in_place, *this, driven_.loop()};
};

TEST_F(TenantGateTest, NoMethodThatNeedsRootReachesTheNode) {
  for (const MethodInfo& info : Methods()) {
    if (ClearanceOf(info.method) != Clearance::kRoot) continue;
    EXPECT_THAT(std::string(MessageOf(Send(info.method).status)), HasSubstr("use one without"));
  }
  EXPECT_TRUE(methods_.empty());
}

TEST_F(TenantGateTest, ALoginThatThisNodeDoesNotKnowYetIsJudgedByCurrentRules) {
  Send(Method::kCompact, "root");
  rules_.Apply(auth::RootAndAlice());
  Answer();
  EXPECT_THAT(methods_, ElementsAre(Method::kAuthStatus, Method::kCompact));
}

TEST_F(TenantGateTest, StaleRulesDoNotAdmitAUserAfterAuthenticationIsDisabled) {
  rules_.Apply(auth::RootAndAlice());
  const Client& client = Send(Method::kCompact, "alice");
  rules_.Apply({{.kind = auth::Change::Kind::kDisable}});
  Answer();
  EXPECT_THAT(std::string(MessageOf(client.status)), HasSubstr("compaction=allow"));
  EXPECT_THAT(methods_, ElementsAre(Method::kAuthStatus));
}

TEST_F(TenantGateTest, ARevocationIsJudgedByAllKeysThatTheLeaderReturns) {
  const Client& refused = Send(Method::kLeaseRevoke);
  Answer(LeaseWith({"a/1", "a0", "a/2"}));
  EXPECT_THAT(std::string(MessageOf(refused.status)), HasSubstr("has a key outside"));
  const Client& failed = Send(Method::kLeaseRevoke);
  repliers_.back()->Fail(ToStatus(EtcdError::kNoLeader));
  driven_.Turn();
  EXPECT_EQ(failed.status, ToStatus(EtcdError::kNoLeader));
  EXPECT_THAT(methods_, ElementsAre(Method::kLeaseTimeToLive, Method::kLeaseTimeToLive));
  Send(Method::kLeaseRevoke);
  Answer(LeaseWith({"a/1", "a/2"}));
  EXPECT_EQ(methods_.back(), Method::kLeaseRevoke);
}

TEST_F(TenantGateTest, BothStepsOfARevocationAreAwaitedAsLongAsItsClientWaits) {
  Client& client = Send(Method::kLeaseRevoke);
  for (const Method step : {Method::kLeaseTimeToLive, Method::kLeaseRevoke}) {
    EXPECT_EQ(methods_.back(), step);
    for (const bool awaited : {false, true}) {
      client.awaited = awaited;
      EXPECT_EQ(repliers_.back()->IsAwaited(), awaited);
    }
    Answer();
  }
}

TEST_F(TenantGateTest, AnAnswerAfterTheGateIsGoneStartsNothing) {
  const Client& client = Send(Method::kLeaseRevoke);
  gate_.reset();
  Answer();
  EXPECT_EQ(client.status, ToStatus(EtcdError::kStopped));
  EXPECT_EQ(methods_.size(), 1U);
}

TEST_F(TenantGateTest, AListIsServedWithOrWithoutTheAcknowledgement) {
  const std::string header = "\x0a\x02\x18\x05";
  const std::string leases = "\x12\x02\x08\x07";
  const Client& plain = Send(Method::kLeaseLeases);
  EXPECT_EQ(BytesFieldOf(last_.bytes, kLeaseScopeField), "a/");
  Answer(header + leases);
  EXPECT_EQ(plain.response, header + leases);

  const Client& served = Send(Method::kLeaseLeases);
  std::string scoped = header;
  PutIntField(scoped, kLeaseScopeField, 1);
  Answer(scoped + leases);
  EXPECT_EQ(served.response, header + leases);
}

TEST(LeaseScope, IsAddedOnlyToRequestsThatUseALease) {
  const auto scope = [](Method method, std::string bytes) {
    AddLeaseScope(method, "a/", bytes);
    return std::string(LeaseScopeOf(bytes));
  };
  etcdserverpb::TxnRequest txn;
  txn.add_compare()->set_lease(7);
  txn.add_success()->mutable_request_range()->set_limit(7);  // the number of a put's lease
  auto& put = *txn.add_failure()->mutable_request_txn()->add_success()->mutable_request_put();
  for (const std::int64_t lease : {0, 7, -1}) {
    put.set_lease(lease);
    EXPECT_EQ(scope(Method::kPut, put.SerializeAsString()), lease == 0 ? "" : "a/");
    EXPECT_EQ(scope(Method::kTxn, txn.SerializeAsString()), lease == 0 ? "" : "a/");
  }
}

TEST_F(TenantGateTest, AClientCannotReplaceOrHideItsLeaseScope) {
  std::string forged = "\x08\x07";
  PutBytesField(forged, kLeaseScopeField, "b/");
  Send(Method::kLeaseKeepAlive, {}, forged);
  EXPECT_EQ(LeaseScopeOf(last_.bytes), "a/");
  const std::string truncated = "\x08\x07\x12\x05";  // it lacks as many bytes as the scope has
  Send(Method::kLeaseKeepAlive, {}, truncated);
  EXPECT_EQ(last_.bytes, truncated);
  EXPECT_THAT(methods_, ElementsAre(Method::kLeaseKeepAlive, Method::kLeaseKeepAlive));
}

TEST(LeaseScope, FindsAKeyOnEitherSideOfTheNamespace) {
  const auto outside = [](std::string_view prefix, const std::set<std::string_view>& all) {
    const auth::LeaseKeys keys = [&](std::int64_t, std::string_view from, std::string_view& key) {
      const auto found = all.lower_bound(from);
      if (found != all.end()) key = *found;
      return found != all.end();
    };
    return FindKeyOutside(KeysOfNamespace(prefix), 1, keys);
  };
  EXPECT_EQ(outside("a/", {}), std::nullopt);
  EXPECT_EQ(outside("a/", {"a/", "a/\xff"}), std::nullopt);
  EXPECT_EQ(outside("a/", {"a", "a/1"}), "a");
  EXPECT_EQ(outside("a/", {"a/1", "a0"}), "a0");
  EXPECT_EQ(outside("a/", {"b"}), "b");
  EXPECT_EQ(outside("\xff", {"\xff\xff"}), std::nullopt);
  EXPECT_EQ(outside("\xff", {"a", "\xff\xff"}), "a");
}

}  // namespace
}  // namespace coppice::api
