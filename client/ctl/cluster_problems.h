#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace coppice::ctl {

// ClusterFindings is what `coppicectl cluster` shows besides the nodes' own rows. The server
// computes it (common/ui/problems.h and capacity.h). All text is safe to print.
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
  struct Position {
    std::uint64_t term = 0;
    std::int64_t revision = 0;
    std::uint64_t applied = 0;
  };
  std::map<std::uint64_t, Position> joining;     // by node ID
  std::map<std::uint64_t, std::uint64_t> lag;    // in entries, by node ID
  std::map<std::uint64_t, std::string> unready;  // the reason, by node ID
  // Learners whose peer port the server cannot reach, as "URLS (REASON)".
  std::map<std::uint64_t, std::string> unreachable_at;

  std::uint64_t LagOf(std::uint64_t id) const { return lag.contains(id) ? lag.at(id) : 0; }
  std::string UtilizationLine() const;
};

// Reads a report of /ui/data. Empty if it is malformed. Pure.
std::optional<ClusterFindings> ParseFindings(std::string_view report);

}  // namespace coppice::ctl
