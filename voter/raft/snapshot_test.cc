#include <gtest/gtest.h>

#include "voter/raft/core.h"

namespace coppice::raft {
namespace {

// A node may get a state from one that has heard more than it has itself.
TEST(Snapshot, OfALaterTermBringsThatTerm) {
  BootState boot;
  boot.configuration.voters = {NodeId(1), NodeId(2), NodeId(3)};
  Config config;
  config.id = NodeId(1);
  Core core(config, boot, Rng(1), 0);
  Output out;
  core.Step(0, SnapshotSaved{Index(9), Term(5), boot.configuration}, out);
  EXPECT_EQ(core.status().term, Term(5));
  EXPECT_EQ(core.status().leader, NodeId(0));
}

}  // namespace
}  // namespace coppice::raft
