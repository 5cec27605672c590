#pragma once

#include <gtest/gtest.h>

#include "proxy/routing/read_chooser.h"
#include "proxy/routing/watch_chooser.h"
#include "proxy/routing/write_chooser.h"

namespace coppice::proxy {

// RoutingTest has a backend table, and makes its backends' reports. Voter 1 leads.
class RoutingTest : public testing::Test {
 protected:
  using NodeState = replica::NodeState;

  RoutingTest() { table.Update(now); }

  BackendId AddNode(std::uint64_t id, NodeRole role) {
    const BackendId backend = table.Add();
    NodeState state;
    state.id = NodeId(id);
    state.role = role;
    state.ready = true;
    state.leader = NodeId(1);
    state.term = Term(5);
    state.revision = 100;
    state.staleness = 20 * kMillisecond;
    state.reads_max = 100;
    Say(backend, state);
    return backend;
  }
  BackendId Learner(std::uint64_t id) { return AddNode(id, NodeRole::kLearner); }
  BackendId Voter(std::uint64_t id) { return AddNode(id, NodeRole::kVoter); }
  void Say(BackendId backend, const NodeState& state) { table.Heard(backend, state, now); }
  void SayStaleness(BackendId backend, Micros staleness) {
    NodeState state = State(backend);
    state.staleness = staleness;
    Say(backend, state);
  }
  NodeState State(BackendId backend) { return table[backend].state; }
  void NextTurn(Micros after = kMillisecond) {
    now += after;
    table.Update(now);
  }

  // Takes all the room that the next choice has, and says who it was.
  BackendId Fill() {
    const BackendId chosen = *Read(Linearizable());
    table[chosen].reads = table[chosen].grant();
    return chosen;
  }

  std::optional<BackendId> Read(const Want& want) {
    reads.BeginTurn();
    return reads.Choose(want);
  }

  static Want Linearizable() { return {}; }
  static Want Bounded(Micros staleness) {
    return {.mode = ReadMode::kBounded, .max_staleness = staleness};
  }
  static Want AtLeast(Revision revision) {
    return {.mode = ReadMode::kBounded, .min_revision = revision};
  }
  static WatchWant FresherThan(BackendId than) { return {.hash = 1, .fresher_than = than}; }
  static Want Serializable() { return {.mode = ReadMode::kSerializable}; }

  Time now = 1000 * kSecond;
  BackendTable table;
  ReadChooser reads{table};
};

}  // namespace coppice::proxy
