#pragma once

#include <cstdint>
#include <span>
#include <string>

#include "common/base/ids.h"
#include "common/base/node_role.h"
#include "common/ui/figures.h"

namespace coppice::ui {

using Contact = NodeReport::Contact;

// NodeView is what a poll has found out about one node: the input of FindProblems and FindCapacity.
struct NodeView {
  NodeId id;
  std::string name;  // printable
  NodeRole role = NodeRole::kVoter;
  Contact contact = NodeReport::OK;
  const Figures* figures = nullptr;  // borrowed; null unless they are recent

  bool voter() const { return role == NodeRole::kVoter; }
  bool down() const { return contact == NodeReport::SILENT || contact == NodeReport::UNREACHABLE; }
};

using NodeViews = std::span<const NodeView>;

// The leader according to the voters of the highest term, or NodeId().
inline NodeId FindLeader(NodeViews nodes) {
  std::uint64_t term = 0;
  NodeId leader;
  for (const NodeView& node : nodes) {
    if (!node.voter() || node.figures == nullptr) continue;
    const State& state = node.figures->state();
    if (state.term() < term || (state.term() == term && leader != NodeId())) continue;
    term = state.term();
    leader = NodeId(state.leader());
  }
  return leader;
}

}  // namespace coppice::ui
