#pragma once

#include "common/base/budget.h"
#include "common/base/status.h"
#include "common/mvcc/store.h"
#include "common/mvcc_types/ops.h"
#include "common/replica/version/cluster_version.h"

namespace coppice::node {

// Returns why the leader must not propose `command`: it would take too long, or too much memory.
// Every replica executes what is proposed, and nothing can refuse it then (ADR 0015). The error is
// ResourceExhausted if only `memory`, the leader's budget or null, is short, and otherwise
// InvalidArgument. Thread: any.
Status CheckWriteCost(const mvcc::Command& command, const mvcc::CommandCost& cost,
                      const Budget* memory, const replica::ClusterVersion& versions);

}  // namespace coppice::node
