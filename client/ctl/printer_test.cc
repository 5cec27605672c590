#include "client/ctl/printer.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>

namespace coppice::ctl {
namespace {

void AddNode(coppice::ClusterStatusResponse& reply, std::uint64_t id, const std::string& name,
             coppice::Node::Role role, std::uint64_t parent) {
  coppice::Node& node = *reply.add_nodes();
  node.set_id(id);
  node.set_name(name);
  node.set_role(role);
  node.set_parent(parent);
}

TEST(ClusterRows, NameWhomEachLearnerFollows) {
  coppice::ClusterStatusResponse reply;
  AddNode(reply, 1, "v1", coppice::Node::VOTER, 0);
  AddNode(reply, 0xa, "l1", coppice::Node::LEARNER, 1);
  AddNode(reply, 0xb, "l2", coppice::Node::LEARNER, 0xa);
  AddNode(reply, 0xc, "l3", coppice::Node::LEARNER, 0xff);
  AddNode(reply, 0xd, "p1", coppice::Node::PROXY, 0);
  const Row heads = ClusterHeads(reply);
  const auto column = std::find(heads.begin(), heads.end(), "upstream") - heads.begin();
  std::string upstreams;
  for (const Row& row : ClusterRows(reply)) {
    ASSERT_EQ(row.size(), heads.size());
    upstreams += row[static_cast<std::size_t>(column)] + " ";
  }
  EXPECT_EQ(upstreams, "- v1 l1 ff - ");
}

TEST(ClusterRows, EndWithTheZoneOnlyIfANodeHasOne) {
  coppice::ClusterStatusResponse reply;
  AddNode(reply, 1, "v1", coppice::Node::VOTER, 0);
  AddNode(reply, 0xa, "l1", coppice::Node::LEARNER, 1);
  EXPECT_EQ(ClusterHeads(reply).back(), "upstream");
  reply.mutable_nodes(1)->set_zone("eu-1a");
  EXPECT_EQ(ClusterHeads(reply).back(), "zone");
  const std::vector<Row> rows = ClusterRows(reply);
  EXPECT_EQ(rows[0].size(), ClusterHeads(reply).size());
  EXPECT_EQ(rows[0].back(), "-");
  EXPECT_EQ(rows[1].back(), "eu-1a");
}

}  // namespace
}  // namespace coppice::ctl
