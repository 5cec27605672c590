#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "common/ui/node_view.h"

// The rules for what limits the cluster (docs/internals/status-page.md, ADR 0057). Pure.
namespace coppice::ui {

// kLearners is the capacity for reads, which the voters provide if there are no learners.
enum Resource : std::uint8_t { kProxies, kLearners, kLeader, kDisks, kMemory };
constexpr std::array<std::string_view, 5> kResourceNames = {"proxies", "learners", "leader",
                                                            "disks", "memory"};

struct Verdict {
  Resource resource = kProxies;
  std::string text;  // printable: "Limited by ...: advice."
};

struct Capacity {
  // In percent, by Resource. Empty if no node reports it.
  std::array<std::optional<double>, kResourceNames.size()> utilization;
  bool reads_at_voters = false;    // no learner is in service
  std::optional<Verdict> verdict;  // empty with headroom, and without a leader
};

Capacity FindCapacity(NodeViews nodes);

}  // namespace coppice::ui
