#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <memory>
#include <string>

#include "common/api/errors.h"
#include "common/links/backend_fixture.h"
#include "common/mvcc/memory_engine.h"
#include "common/node/io_node.h"
#include "common/node/testing/test_client.h"
#include "common/node/testing/test_ports.h"
#include "etcd/rpc.pb.h"

namespace coppice::node {
namespace {

constexpr NodeId kLeader(1);
constexpr NodeId kFollower(2);

// The io node of a leader whose core never does what it is asked.
class MaintenanceTest : public testing::Test {
 protected:
  MaintenanceTest() {
    auto members = std::make_shared<Members>();
    for (const NodeId id : {kLeader, kFollower}) {
      members->emplace_back();
      members->back().id = id;
      members->back().role = NodeRole::kVoter;
    }
    auto facts = std::make_shared<Facts>();
    facts->node = facts->leader = kLeader;
    facts->is_leader = true;
    facts->condition.data = Condition::Data::kJoining;
    facts->members = members;
    node.FactsChanged(facts);
  }

  // Sends so many requests at once; how many of them were refused, as too many.
  std::size_t Refused(api::Method method, const std::string& bytes, int count) {
    api::Request request;
    request.method = method;
    request.bytes = bytes;
    const std::size_t before = outcomes.size();
    loop.DriveTurn([&] {
      for (int i = 0; i < count; ++i) {
        node.Serve(request, std::make_unique<links::NotingReplier>(outcomes.emplace_back()));
      }
    });
    const Status too_many = api::ToStatus(api::EtcdError::kRequestTooManyRequests);
    return static_cast<std::size_t>(
        std::count_if(outcomes.begin() + static_cast<std::ptrdiff_t>(before), outcomes.end(),
                      [&](const links::Outcome& outcome) { return outcome.status == too_many; }));
  }

  GivenClock clock;
  io::Loop loop{"test", clock};
  std::unique_ptr<mvcc::Store> store =
      *mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(), {});
  NoCore core;
  NoForwarder forwarder;
  std::deque<links::Outcome> outcomes;
  IoNode node{loop, {}, *store, core, forwarder};
};

TEST_F(MaintenanceTest, OnlySoManyWaitForWhatEndsInOneTurn) {
  etcdserverpb::MoveLeaderRequest move;
  move.set_targetid(kFollower.value());
  EXPECT_EQ(Refused(api::Method::kMoveLeader, move.SerializeAsString(), 1500), 500U);
  EXPECT_EQ(Refused(api::Method::kDefragment, "", 1500), 500U);
  node.state().core().Complete({Completion{std::get<DefragmentStore>(core.requests.back()).call}});
  EXPECT_EQ(Refused(api::Method::kDefragment, "", 1), 0U);
}

TEST_F(MaintenanceTest, ANodeWithoutStateRefusesBackupsAndHashes) {
  for (const auto method : {api::Method::kSnapshot, api::Method::kHash, api::Method::kHashKv}) {
    Refused(method, "", 1);
    EXPECT_EQ(outcomes.back().status.code(), StatusCode::kUnavailable);
  }
}

TEST_F(MaintenanceTest, ABurstOfAlarmsForNonMembersIsLimited) {
  etcdserverpb::AlarmRequest alarm;
  alarm.set_action(etcdserverpb::AlarmRequest::ACTIVATE);
  alarm.set_alarm(etcdserverpb::NOSPACE);
  const auto proposed = [&](std::uint64_t member) {
    alarm.set_memberid(member);
    Refused(api::Method::kAlarm, alarm.SerializeAsString(), 1);
    return outcomes.back().answers == 0;
  };
  for (std::uint64_t i = 0; i < 256; ++i) ASSERT_TRUE(proposed(100 + i));
  EXPECT_FALSE(proposed(99));
  EXPECT_EQ(outcomes.back().status.code(), StatusCode::kResourceExhausted);
  EXPECT_TRUE(proposed(kFollower.value()));
}

}  // namespace
}  // namespace coppice::node
