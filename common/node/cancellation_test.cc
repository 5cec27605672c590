// A request whose cancellation arrives in the same turn starts nothing (ADR 0061).
#include <gtest/gtest.h>

#include <string_view>
#include <vector>

#include "common/api/edge.h"
#include "common/api/testing/fake_call.h"
#include "common/mvcc/memory_engine.h"
#include "common/node/io_node.h"
#include "common/node/testing/test_client.h"
#include "common/node/testing/test_ports.h"

namespace coppice::node {
namespace {

enum class Tier : std::uint8_t { kLeader, kFollower, kAttachedLeader };
enum class Ending : std::uint8_t { kWaits, kCanceled, kClosed, kClosedLater };

// Returns whether the call has left the node's I/O loop.
bool Starts(Tier tier, api::Method method, std::string_view request, Ending ending) {
  GivenClock clock;
  io::Loop loop("test", clock);
  HeldWork host;
  const auto store = *mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(), {});
  NoCore core;
  NoForwarder forwarder;
  api::FakeCall call;
  IoNode::Options options;
  options.host = &host;
  IoNode node(loop, options, *store, core, forwarder);
  Facts facts;
  facts.is_leader = tier != Tier::kFollower;
  facts.attached = tier == Tier::kAttachedLeader;
  facts.node = NodeId(1);
  facts.leader = NodeId(facts.is_leader ? 1 : 2);
  facts.condition.data = Condition::Data::kPresent;
  facts.condition.confirmed = true;
  facts.version = std::make_shared<const replica::ClusterVersion>(
      replica::ClusterVersion{.storage = kOwnVersion});
  node.FactsChanged(std::make_shared<const Facts>(facts));
  store->PublishFresh(clock.now);

  api::Edge edge(node, loop, {});
  for (const rpc::MethodSpec& spec : edge.Methods({})) {
    if (spec.path != api::FindMethod(method)->path) continue;
    loop.DriveWake();
    loop.DriveTurn([&] {
      spec.handler->OnMessage(call, request);
      *call.connection_closed_ = ending == Ending::kClosed;
      if (ending != Ending::kWaits) spec.handler->OnDone(call);
      if (ending == Ending::kClosedLater) *call.connection_closed_ = true;
    });
  }
  return !core.proposed.empty() || !core.requests.empty() || forwarder.forwarded > 0;
}

TEST(Cancellation, OnlyARevocationOnAClosedConnectionStarts) {
  using enum api::Method;
  constexpr std::string_view kKey = "\x0a\x01k";
  constexpr std::string_view kId = "\x08\x07";
  const std::vector<std::pair<api::Method, std::string_view>> calls = {
      {kPut, kKey},         {kDeleteRange, kKey}, {kTxn, "\x12\x05\x12\x03\x0a\x01k"},
      {kCompact, kId},      {kLeaseGrant, kId},   {kLeaseRevoke, kId},
      {kMemberRemove, kId}, {kDefragment, ""}};
  for (const Tier tier : {Tier::kLeader, Tier::kFollower, Tier::kAttachedLeader}) {
    for (const auto& [method, request] : calls) {
      SCOPED_TRACE(testing::Message()
                   << api::FindMethod(method)->name << " at tier " << static_cast<int>(tier));
      EXPECT_TRUE(Starts(tier, method, request, Ending::kWaits));
      EXPECT_FALSE(Starts(tier, method, request, Ending::kCanceled));
      EXPECT_EQ(Starts(tier, method, request, Ending::kClosed), method == kLeaseRevoke);
      EXPECT_EQ(Starts(tier, method, request, Ending::kClosedLater), method == kLeaseRevoke);
    }
  }
}

}  // namespace
}  // namespace coppice::node
