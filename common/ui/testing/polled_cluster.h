#pragma once

#include <google/protobuf/text_format.h>

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "common/base/check.h"
#include "common/ui/node_view.h"

namespace coppice::ui {

template <typename Message>
Message FromText(const std::string& text) {
  Message message;
  COPPICE_CHECK(google::protobuf::TextFormat::ParseFromString(text, &message));
  return message;
}

// PolledCluster builds the result of a poll. It begins as three idle voters, led by v1.
class PolledCluster {
 public:
  PolledCluster() {
    for (const char* name : {"v1", "v2", "v3"}) Node(name);
  }

  // Adds the node if it is new. The first letter gives its role.
  Figures& Node(const std::string& name) {
    Figures& node = figures_[name];
    if (node.has_state()) return node;
    node.set_id(figures_.size());
    node.mutable_state()->set_ready(true);
    node.mutable_state()->set_leader(1);
    node.mutable_load();
    const NodeRole other = name[0] == 'l' ? NodeRole::kLearner : NodeRole::kProxy;
    views_.push_back({NodeId(node.id()), name, name[0] == 'v' ? NodeRole::kVoter : other,
                      NodeReport::OK, &node});
    return node;
  }

  State& StateOf(const std::string& name) { return *Node(name).mutable_state(); }
  NodeLoad& LoadOf(const std::string& name) { return *Node(name).mutable_load(); }

  void Lose(const std::string& name, Contact contact = NodeReport::UNREACHABLE) {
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
