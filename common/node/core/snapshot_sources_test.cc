#include "common/node/core/snapshot_sources.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <string>

namespace coppice::node {
namespace {

// Returns the hosts in the order in which node 9 of `zone` asks them. Node 1 leads.
std::string SourceOrderIn(const std::string& zone) {
  replica::Registry::Nodes nodes;
  const auto add = [&](std::uint64_t id, NodeRole role, const std::string& host, const char* in) {
    replica::Registration& r = nodes[NodeId(id)].registration;
    r.role = role;
    r.peer_urls = {"http://" + host + ":1"};
    r.zone = in;
  };
  add(1, NodeRole::kVoter, "leader-a", "a");
  add(2, NodeRole::kVoter, "voter-b", "b");
  add(3, NodeRole::kVoter, "voter-a", "a");
  add(4, NodeRole::kLearner, "learner-b", "b");
  add(5, NodeRole::kLearner, "learner-a", "a");
  add(6, NodeRole::kProxy, "proxy", "a");
  add(9, NodeRole::kLearner, "self", "a");
  replica::Registration self;
  self.id = NodeId(9);
  self.zone = zone;
  std::string hosts;
  for (const api::Url& url :
       SnapshotSources(nodes, self, NodeId(1), {{"voter-b", 1}, {"new", 1}})) {
    hosts += url.host + " ";
  }
  return hosts;
}

TEST(SnapshotSources, AreLearnersThenFollowersThenTheLeader) {
  EXPECT_EQ(SourceOrderIn(""), "learner-b learner-a voter-b voter-a leader-a new ");
}

TEST(SnapshotSources, BeginInTheOwnZone) {
  EXPECT_EQ(SourceOrderIn("a"), "learner-a voter-a learner-b voter-b leader-a new ");
}

}  // namespace
}  // namespace coppice::node
