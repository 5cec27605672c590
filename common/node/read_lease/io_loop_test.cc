// What an I/O loop does for read leases: it asks for them, and looks after its held writes.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>

#include "common/api/errors.h"
#include "common/auth/testing/test_rules.h"
#include "common/mvcc/memory_engine.h"
#include "common/node/io_node.h"
#include "common/node/read_lease/board.h"
#include "common/node/testing/test_client.h"
#include "common/node/testing/test_ports.h"
#include "common/replica/testing/leased_prefixes.h"

namespace coppice::node {
namespace {

// The node leads, the prefixes "a" and "b" are listed, and alice may use "a".
class ReadLeaseLoopTest : public testing::Test {
 protected:
  static constexpr std::string_view kKeyA = "\x0a\x01\x61";  // a Range or Put request
  static constexpr std::string_view kKeyB = "\x0a\x01\x62";

  ReadLeaseLoopTest() {
    std::vector<EntryPtr> entries;
    for (const auth::Change& change : auth::RootAndAlice()) {
      entries.push_back(Entry::Make(
          Term(1), Index(entries.size() + 1), RecordKind::kCommand,
          mvcc::EncodeCommand(auth::EncodeChange(change), {mvcc::Actor::Kind::kCluster})));
    }
    mvcc::ApplyOutput out;
    EXPECT_TRUE(store_->Apply({.entries = entries}, out).ok());
    store_->PublishFresh(clock_.now);
    IoNode::Options options;
    options.host = &host_;
    node_.emplace(loop_, options, *store_, core_, forwarder_);
    Facts facts;
    facts.is_leader = true;
    facts.condition.data = Condition::Data::kPresent;
    facts.read_leases = board_;
    node_->FactsChanged(std::make_shared<const Facts>(facts));
  }
  void Ask(api::Method method, std::string_view bytes, Client& client, Time deadline = kNever) {
    api::Request request;
    request.method = method;
    request.bytes = bytes;
    request.principal = principal_;
    request.consistency.mode = ReadMode::kLeased;
    request.deadline = deadline;
    node_->Serve(request, std::make_unique<TestReplier>(client));
    Turn();
  }
  std::uint64_t PutAndHold(Client& client, Time deadline = kNever) {
    Ask(api::Method::kPut, kKeyA, client, deadline);
    std::vector<WriteOutcome> notices(1);
    notices[0].token = core_.proposed.back().token;
    notices[0].kind = WriteOutcome::Kind::kHeld;
    node_->state().WritesDone(std::move(notices));
    Turn();
    return core_.proposed.back().token;
  }
  void Turn(Micros after = 10) {
    clock_.now += after;
    loop_.DriveWake();
    loop_.DriveTurn([] {});
    store_->Quiesce(0, true);
  }

  GivenClock clock_;
  io::Loop loop_{"test", clock_};
  HeldWork host_;
  std::unique_ptr<mvcc::Store> store_ =
      *mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(), {});
  std::shared_ptr<ReadLeaseBoard> board_ =
      std::make_shared<ReadLeaseBoard>(replica::ListOf({"a", "b"}), 1);
  api::Principal principal_{.name = "alice", .by = io::AuthenticatedBy::kCertificate};
  NoCore core_;
  NoForwarder forwarder_;
  std::deque<Client> clients_{3};
  std::optional<IoNode> node_;
};

TEST_F(ReadLeaseLoopTest, OnlyAPermittedReadAsksForALease) {
  Ask(api::Method::kRange, kKeyB, clients_[0]);
  const api::Principal alice = std::exchange(principal_, {});
  Ask(api::Method::kRange, kKeyA, clients_[1]);
  EXPECT_EQ(board_->wanted(), 0U);
  principal_ = alice;
  Ask(api::Method::kRange, kKeyA, clients_[2]);
  EXPECT_EQ(board_->wanted(), replica::kSlotA);
}

TEST_F(ReadLeaseLoopTest, HeldWritesAreWithdrawnOnceCanceledOrExpired) {
  PutAndHold(clients_[0]);
  const std::uint64_t canceled = PutAndHold(clients_[1]);
  const std::uint64_t expired = PutAndHold(clients_[2], clock_.now + kSecond);
  clients_[1].waits = false;
  Turn(kSecond / 2);
  EXPECT_THAT(core_.withdrawn, testing::ElementsAre(canceled));
  Turn(kSecond);
  EXPECT_THAT(core_.withdrawn, testing::ElementsAre(canceled, expired));
  EXPECT_EQ(clients_[0].answers, 0);
  EXPECT_EQ(clients_[2].status, api::ToStatus(api::EtcdError::kTimeout));
}

TEST_F(ReadLeaseLoopTest, AWriteThatWasCanceledOnItsWayIsNotProposed) {
  clients_[0].waits = false;
  Ask(api::Method::kPut, kKeyA, clients_[0]);
  EXPECT_TRUE(core_.proposed.empty());
}

}  // namespace
}  // namespace coppice::node
