#pragma once

#include <cstdint>
#include <span>
#include <string>

#include "common/base/ids.h"
#include "common/ui/figures.h"

namespace coppice::ui {

enum class Contact : std::uint8_t { kOk, kConnecting, kSkipped, kSilent, kUnreachable };

// NodeView is what a poll has found out about one node: the input of FindProblems and FindCapacity.
struct NodeView {
  NodeId id;
  std::string name;  // printable
  NodeRole role = NodeRole::kVoter;
  Contact contact = Contact::kOk;
  const Figures* figures = nullptr;  // borrowed; null unless they are recent

  bool voter() const { return role == NodeRole::kVoter; }
  bool down() const { return contact == Contact::kSilent || contact == Contact::kUnreachable; }
};

using NodeViews = std::span<const NodeView>;

// The leader according to the voters of the highest term, or NodeId().
inline NodeId FindLeader(NodeViews nodes) {
  Term term;
  NodeId leader;
  for (const NodeView& node : nodes) {
    if (!node.voter() || node.figures == nullptr) continue;
    const replica::NodeState& state = *node.figures->state;
    if (state.term < term || (state.term == term && leader != NodeId())) continue;
    term = state.term;
    leader = state.leader;
  }
  return leader;
}

}  // namespace coppice::ui
