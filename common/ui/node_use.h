#pragma once

#include <cstdint>
#include <string_view>

#include "common/ui/load_window.h"
#include "common/ui/node_view.h"

// How much of each resource one node uses, in percent (docs/internals/status-page.md). The node
// must have figures and, except for MemoryUse, a load. Pure.
namespace coppice::ui {

// 0 if `whole` is.
double Ratio(std::uint64_t part, std::uint64_t whole);

// The mean of the I/O loops, and the busiest one. Both are at least the use of the node's CPUs.
double MeanLoopUse(const NodeView& node);
double BusiestLoopUse(const NodeView& node);
// The busiest I/O loop or write stage.
double ThreadUse(const NodeView& node);
// BusiestLoopUse if that time goes into work that another learner could take over, or else 0.
double ReadUse(const NodeView& node);
// The write path of a learner or follower, and that of the leader.
double ApplyUse(const NodeView& node);
double LeaderUse(const NodeView& node);
double DiskUse(const NodeView& node);
double MemoryUse(const NodeView& node);
// The time for which an event loop waits for CPUs that other processes use.
double CpuWait(const NodeView& node);

// Whether the other I/O loops could take much of the busiest one's load.
bool HasIdleLoops(const NodeView& node);
// The name of the busiest write stage. Empty if the I/O loops or the CPUs are busier.
std::string_view LimitingStage(const NodeView& node);

}  // namespace coppice::ui
