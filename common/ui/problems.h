#pragma once

#include <cstddef>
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

Quorum QuorumOf(NodeViews nodes);

// `omitted` counts the cluster's nodes that are not in `nodes`.
std::vector<Problem> FindProblems(NodeViews nodes, std::size_t omitted = 0);
// Namespaces are parts of keys, so they appear only `with_names`. Their nodes always do.
std::vector<Problem> DescribeOverlaps(NodeViews nodes, const NamespaceOverlaps& overlaps,
                                      bool with_names);

}  // namespace coppice::ui
