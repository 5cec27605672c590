#include "common/process/flags/memory_flags.h"

#include <fmt/format.h>

#include <algorithm>

namespace coppice::process {
namespace {

void WarnOfStoreFlags(CommonFlags& flags) {
  const MemoryPlan& plan = flags.memory;
  const std::string limit = FormatMiB(plan.flags.limit);
  if (flags.memory_budget > plan.client_reserve_bytes) {
    flags.warnings.push_back(
        fmt::format("--memory-budget does not fit in the memory limit of {}: clients that use more "
                    "than {} can make this node exceed the limit",
                    limit, FormatMiB(plan.client_reserve_bytes)));
  }
  // Measured, for a comparison and a put in each branch. The leader does not know this node's
  // limit.
  constexpr std::uint64_t kTxnOpBytes = 1U << 10;
  const std::uint64_t txn_bytes =
      kTxnOpBytes * static_cast<std::uint64_t>(flags.limits.txn_ops_max);
  if (txn_bytes > plan.flags.limit / 4) {
    flags.warnings.push_back(fmt::format(
        "--max-txn-ops does not fit in the memory limit of {}: applying one transaction "
        "can take {}; give every voter and learner at least {}",
        limit, FormatMiB(txn_bytes), FormatMiB(4 * txn_bytes)));
  }
  if (flags.value_cache != UINT64_MAX && flags.value_cache > plan.Spare({})) {
    flags.warnings.push_back(
        fmt::format("--value-cache-bytes does not fit in the memory limit of {}: values and the "
                    "key index share {}",
                    limit, FormatMiB(plan.Spare({}))));
  }
}

}  // namespace

Status ResolveMemory(CommonFlags& flags, NodeRole role, std::uint64_t usable_bytes) {
  const std::uint64_t least = role == NodeRole::kProxy ? kProxyMemoryMin : kStoreMemoryMin;
  if (flags.memory_limit != 0 && flags.memory_limit < least) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      fmt::format("--memory-limit: {} bytes are too few; this program needs at "
                                  "least {}",
                                  flags.memory_limit, FormatMiB(least)));
  }
  const std::uint64_t limit =
      flags.memory_limit != 0 ? flags.memory_limit : std::max(usable_bytes, least);
  if (limit > usable_bytes) {
    flags.warnings.push_back(
        fmt::format("the machine or cgroup allows only {} of memory, but this node may use up to "
                    "{}, and can be killed for it",
                    FormatMiB(usable_bytes), FormatMiB(limit)));
  }
  flags.memory = PlanMemory({limit, flags.memory_budget, flags.value_cache});
  if (role != NodeRole::kProxy) WarnOfStoreFlags(flags);
  return OkStatus();
}

}  // namespace coppice::process
