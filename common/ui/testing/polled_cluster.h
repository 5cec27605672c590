#pragma once

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "common/ui/node_view.h"

namespace coppice::ui {

// PolledCluster builds the result of a poll. It begins as three idle voters, led by v1.
class PolledCluster {
 public:
  PolledCluster() {
    for (const char* name : {"v1", "v2", "v3"}) Node(name);
  }

  // Adds the node if it is new. The first letter gives its role.
  Figures& Node(const std::string& name) {
    Figures& node = figures_[name];
    if (node.state) return node;
    node.id = NodeId(figures_.size());
    node.state.emplace().ready = true;
    node.state->leader = NodeId(1);
    node.load.emplace();
    const NodeRole other = name[0] == 'l' ? NodeRole::kLearner : NodeRole::kProxy;
    views_.push_back(
        {node.id, name, name[0] == 'v' ? NodeRole::kVoter : other, Contact::kOk, &node});
    return node;
  }

  void Lose(const std::string& name, Contact contact = Contact::kUnreachable) {
    Node(name);
    NodeView& view = *std::ranges::find(views_, name, &NodeView::name);
    view.contact = contact;
    view.figures = nullptr;
  }

  NodeViews views() const { return views_; }

 private:
  std::map<std::string, Figures> figures_;
  std::vector<NodeView> views_;
};

}  // namespace coppice::ui
