// A voter or learner checks the caller of every request, against rules that are current enough.
#include <gtest/gtest.h>

#include "common/api/errors.h"
#include "common/auth/testing/test_rules.h"
#include "common/mvcc/memory_engine.h"
#include "common/node/io_node.h"
#include "common/node/testing/test_client.h"
#include "common/node/testing/test_ports.h"
#include "etcd/rpc.pb.h"

namespace coppice::node {
namespace {

constexpr api::Principal kAlice{.name = "alice", .by = io::AuthenticatedBy::kCertificate};

class AccessControlTest : public testing::Test {
 protected:
  void Make() {
    options.host = &host;
    options.cluster_id = auth::kTestCluster;
    node.emplace(loop, options, *store, core, forwarder);
    SetFacts(true);
    store->PublishFresh(clock.now);
  }
  void SetFacts(bool has_leader) {
    Facts facts;
    facts.is_leader = true;
    facts.condition.data = Condition::Data::kPresent;
    facts.condition.confirmed = has_leader;
    facts.term = Term(1);
    facts.version = std::make_shared<const replica::ClusterVersion>(
        replica::ClusterVersion{.storage = kOwnVersion});
    node->FactsChanged(std::make_shared<const Facts>(facts));
  }
  void Apply(const mvcc::Command& command) {
    const std::vector<EntryPtr> entries = {
        Entry::Make(Term(1), ++applied, RecordKind::kCommand,
                    mvcc::EncodeCommand(command, {mvcc::Actor::Kind::kCluster}))};
    mvcc::ApplyOutput out;
    ASSERT_TRUE(store->Apply({.entries = entries}, out).ok());
  }
  void Change(const std::vector<auth::Change>& changes) {
    for (const auth::Change& change : changes) Apply(auth::EncodeChange(change));
  }
  Client& Ask(api::Method method, std::string bytes, const api::Principal& principal,
              ReadMode mode = ReadMode::kLinearizable) {
    api::Request request;
    request.method = method;
    request.bytes = kept.emplace_back(std::move(bytes));
    request.principal = principal;
    request.consistency.mode = mode;
    Client& client = clients.emplace_back();
    node->Serve(request, std::make_unique<TestReplier>(client));
    Turn();
    Turn();
    return client;
  }
  Client& Get(const api::Principal& principal, ReadMode mode) {
    etcdserverpb::RangeRequest range;
    range.set_key("a");
    return Ask(api::Method::kRange, range.SerializeAsString(), principal, mode);
  }
  void Turn() {
    clock.now += 10;
    loop.DriveWake();
    loop.DriveTurn([] {});
    store->Quiesce(0, true);
  }
  void FinishRound() {
    store->PublishFresh(clock.now);
    node->state().ServeAsked(0);
    Turn();
  }

  GivenClock clock;
  io::Loop loop{"test", clock};
  HeldWork host;
  std::unique_ptr<mvcc::Store> store =
      *mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(), {});
  Index applied;
  NoCore core;
  NoForwarder forwarder;
  IoNode::Options options;
  std::deque<std::string> kept;
  std::deque<Client> clients;
  std::optional<IoNode> node;
};

TEST_F(AccessControlTest, EveryMethodHasAHandlerAndRefusesAnonymousCallers) {
  Change(auth::RootAndAlice());
  Make();
  for (const api::MethodInfo& info : api::Methods()) {
    if (!info.to_node || api::ClearanceOf(info.method) == api::Clearance::kAnyone) continue;
    // Field 1 is a key where one is required, or a compare or a change that has one.
    const char* request = info.method == api::Method::kTxn ? "\x0a\x03\x1a\x01k" : "\x0a\x01k";
    if (info.method == api::Method::kStamps) request = "\x0a\x03\x0a\x01k";
    const Client& client = Ask(info.method, request, {});
    FinishRound();
    EXPECT_TRUE(node->Serves(info.method)) << info.path;
    EXPECT_EQ(client.status, api::ToStatus(api::EtcdError::kUserEmpty)) << info.path;
  }
}

TEST_F(AccessControlTest, OnlyStatusSucceedsWhileTheRulesAreInDoubt) {
  options.host = &host;
  node.emplace(loop, options, *store, core, forwarder);
  for (const api::MethodInfo& info : api::Methods()) {
    if (!info.to_node || api::ClearanceOf(info.method) == api::Clearance::kCluster) continue;
    const Client& client = Ask(info.method, info.method == api::Method::kRange ? "\x0a\x01k" : "",
                               {}, ReadMode::kSerializable);
    EXPECT_EQ(client.answers > 0 && client.status.ok(), info.method == api::Method::kStatus)
        << info.path;
  }
  const Client& waiting = Get({}, ReadMode::kSerializable);
  EXPECT_EQ(waiting.answers, 0);
  SetFacts(false);
  EXPECT_EQ(waiting.answers, 1);
  EXPECT_EQ(waiting.status, OkStatus());
}

TEST_F(AccessControlTest, AVoterThatReplaysItsLogGivesItsStatusButNoBackup) {
  Make();
  Facts facts;
  facts.condition.data = Condition::Data::kBelowMark;
  node->FactsChanged(std::make_shared<const Facts>(facts));
  const Client& status = Ask(api::Method::kStatus, "", {});
  EXPECT_EQ(status.answers, 1);
  EXPECT_EQ(status.status, OkStatus());
  const Client& backup = Ask(api::Method::kSnapshot, "", {});
  EXPECT_EQ(backup.status.code(), StatusCode::kUnavailable);
  EXPECT_NE(MessageOf(backup.status).find("--data-dir"), std::string_view::npos);
}

TEST_F(AccessControlTest, AReadIsCheckedAgainstTheViewAfterItsRound) {
  Change(auth::RootAndAlice());
  Make();
  const Client& client = Get(kAlice, ReadMode::kLinearizable);
  Change({auth::RevokeRole("alice", "a")});
  FinishRound();
  EXPECT_EQ(client.status, api::ToStatus(api::EtcdError::kPermissionDenied));
}

TEST_F(AccessControlTest, ALongReadIsCheckedAgainstTheViewThatItBeginsWith) {
  Change(auth::RootAndAlice());
  Apply(mvcc::PutOp{.key = "a", .value = std::string(100'000, 'v')});
  options.tuning.read_steps = 1;
  Make();
  const Client& first = Get(kAlice, ReadMode::kSerializable);
  const Client& queued = Get(kAlice, ReadMode::kSerializable);
  Change({auth::RevokeRole("alice", "a")});
  while (host.Work()) Turn();
  FinishRound();
  EXPECT_EQ(first.answers, 1);
  EXPECT_TRUE(first.status.ok());
  EXPECT_EQ(queued.status, api::ToStatus(api::EtcdError::kPermissionDenied));
}

TEST_F(AccessControlTest, ALaggingNodeWaitsForARoundBeforeItRefuses) {
  Change(auth::RootAndAlice());
  Change({auth::RevokeRole("alice", "a")});
  Make();
  const Client& client = Get(kAlice, ReadMode::kSerializable);
  EXPECT_EQ(client.answers, 0);
  Change({auth::GrantRole("alice", "a")});
  FinishRound();
  EXPECT_EQ(client.answers, 1);
  EXPECT_TRUE(client.status.ok());
}

TEST_F(AccessControlTest, WithoutALeaderItServesByOldRulesButCallsNoTokenInvalid) {
  Change(auth::RootAndAlice());
  Make();
  SetFacts(false);
  const Client& allowed = Get(kAlice, ReadMode::kSerializable);
  EXPECT_TRUE(allowed.answers == 1 && allowed.status.ok());
  EXPECT_EQ(Get({}, ReadMode::kSerializable).status, api::ToStatus(api::EtcdError::kUserEmpty));
  EXPECT_EQ(Get({.token = "of a newer key"}, ReadMode::kSerializable).answers, 0);
}

TEST_F(AccessControlTest, MaxStalenessMakesASerializableReadWaitForARound) {
  Change(auth::RootAndAlice());
  options.auth.max_staleness = kSecond;
  Make();
  EXPECT_EQ(Get(kAlice, ReadMode::kSerializable).answers, 1);
  clock.now += kSecond;
  const Client& late = Get(kAlice, ReadMode::kSerializable);
  EXPECT_EQ(late.answers, 0);
  FinishRound();
  EXPECT_TRUE(late.answers == 1 && late.status.ok());
}

TEST_F(AccessControlTest, ABackupIsRefusedIfItsCallerLostRootWhileItWasMade) {
  Change(auth::RootAndAlice());
  Change({auth::GrantRole("alice", "root")});
  Make();
  const Client& client = Ask(api::Method::kSnapshot, "", kAlice, ReadMode::kSerializable);
  FinishRound();
  Turn();
  Change({auth::RevokeRole("alice", "root")});
  ASSERT_TRUE(host.Work());
  EXPECT_EQ(client.status, api::ToStatus(api::EtcdError::kPermissionDenied));
}

TEST(PasswordWork, AFloodFromOneClientLeavesRoomAndATurnForAnother) {
  GivenClock clock;
  io::Loop loop{"test", clock};
  HeldWork host;
  std::deque<Client> clients;
  PasswordWork work(loop, &host);
  const auto add = [&](std::uint16_t port) -> Client& {
    Client& client = clients.emplace_back();
    work.Add({.port = port}, std::make_unique<TestReplier>(client),
             {nullptr, [] {}, [](std::unique_ptr<api::Replier> to) { to->Ok({}, {}); }});
    return client;
  };
  for (std::size_t i = 0; i < PasswordWork::kWaitingMax + 2; ++i) add(1);
  EXPECT_EQ(clients.back().status.code(), StatusCode::kResourceExhausted);
  const Client& other = add(2);
  for (int i = 0; i < 3; ++i) {
    loop.DriveTurn([] {});
    host.Work();
  }
  EXPECT_TRUE(other.answers == 1 && other.status.ok());
}

}  // namespace
}  // namespace coppice::node
