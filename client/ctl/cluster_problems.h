#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace coppice::ctl {

// ClusterFindings is what `coppicectl cluster` shows besides the nodes' rows. All text is safe to
// print.
struct ClusterFindings {
  struct Use {
    std::string resource;
    std::string label;
    double ratio = 0;
  };

  std::vector<std::string> problems;  // errors and warnings, each as "TITLE: TEXT"
  std::vector<std::string> caveats;   // what the utilization leaves out, in the same form
  std::vector<Use> utilization;
  std::string limited_by;  // a resource; empty without a verdict
  std::string verdict;
  // By node ID, the reasons of the nodes that answer but are not ready.
  std::map<std::uint64_t, std::string> unready;
};

}  // namespace coppice::ctl
