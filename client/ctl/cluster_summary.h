#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "client/ctl/cluster_problems.h"
#include "coppice.pb.h"
#include "report.pb.h"

// How `coppicectl cluster` combines the server's report with what the nodes' client URLs answer.
// Pure.
namespace coppice::ctl {

// The result of a call to a node's client URL.
struct NodeProbe {
  coppice::Node row;  // with what the node has said of itself
  bool answers = false;
  std::uint64_t other_cluster = 0;  // its ID, if that is what answered
};
using NodeProbes = std::map<std::uint64_t, NodeProbe>;  // by node ID

// A joining node may be unable to answer clients, or to log them in, until it has the data.
bool ShouldProbe(const coppice::Node& node, const ui::ClusterReport& report);

// Whether polling further would tell no more. A node whose probe failed must have sent figures
// since the `first` report, or else the report could vouch for a node that has just died.
bool IsSettled(const ui::ClusterReport& report, const ui::ClusterReport& first,
               const NodeProbes& probes);

// Completes the rows of `status`. `report` is empty if the server has none.
ClusterFindings Summarize(const ui::ClusterReport& report, const NodeProbes& probes,
                          coppice::ClusterStatusResponse& status);

std::string UtilizationLine(const ClusterFindings& findings);

}  // namespace coppice::ctl
