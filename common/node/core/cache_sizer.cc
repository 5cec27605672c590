#include "common/node/core/cache_sizer.h"

#include <algorithm>
#include <optional>

namespace coppice::node {

CacheSizer::CacheSizer(Time now, const Parts& parts, const MemoryPlan& plan,
                       std::size_t window_bytes)
    : parts_(parts),
      plan_(plan),
      sized_(plan),
      idle_(now, std::min(window_bytes, plan.buffer_bytes)) {}

void CacheSizer::Step(Time now, Log& log) {
  if (plan_.resizable()) {
    if (plan_.current_limit() != sized_.flags.limit) Resize(now, log);
    parts_.tail.Trim(sized_.buffer_bytes);
    log.TrimCache(sized_.buffer_bytes);
  }
  const std::optional<std::size_t> bytes = idle_.Step(now);
  if (!bytes || parts_.applier.lent()) return;
  parts_.store.upkeep().TrimEvents(*bytes);
  parts_.tail.Trim(*bytes);
  log.TrimCache(*bytes);
  if (*bytes == IdleTrim::kKeptBytes) parts_.upkeep.ReleaseMemory();
}

void CacheSizer::Resize(Time now, Log& log) {
  sized_ = plan_.Current();
  log.Resize(sized_);
  parts_.applier.set_waiting_bytes_max(sized_.buffer_bytes);
  parts_.applier.set_client_bytes(sized_.client_bytes);
  parts_.upkeep.set_flush_bytes(sized_.buffer_bytes);
  idle_ = IdleTrim(now, sized_.buffer_bytes);
  // An engine that is being written to notices the limit by itself.
  if (!parts_.applier.lent()) parts_.upkeep.ReleaseMemory();
}

}  // namespace coppice::node
