#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/ui/namespace_lists.h"
#include "common/ui/node_view.h"

// The rules for the problems that the status page and `coppicectl cluster` show. Pure.
namespace coppice::ui {

// Figures::unready begins with this while it describes the progress of a join.
constexpr std::string_view kJoiningPrefix = "joining: ";

// A level is "ok", "quiet", "warning" or "error".
struct NodeHealth {
  std::string_view status;
  std::string_view level;
};
NodeHealth HealthOf(const NodeView& node);

struct Quorum {
  int voters = 0;
  int up = 0;
  int needed = 0;
  // How many more voters may fail. Negative without a quorum; empty until all have been asked.
  std::optional<int> spare;
};
Quorum QuorumOf(NodeViews nodes);

// Scripts match "TITLE: TEXT" in coppicectl's output. All text is printable.
struct Problem {
  std::string_view level;
  std::string title;
  std::string text;
  std::string detail{};        // only the page shows it
  std::vector<NodeId> lost{};  // the page lets its user dismiss these
};

// `omitted` counts the cluster's nodes that are not in `nodes`.
std::vector<Problem> FindProblems(NodeViews nodes, std::size_t omitted = 0);
// Namespaces are parts of keys, so they appear only `with_names`. Their nodes always do.
std::vector<Problem> DescribeOverlaps(NodeViews nodes, const NamespaceOverlaps& overlaps,
                                      bool with_names);

}  // namespace coppice::ui
