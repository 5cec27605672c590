#include "proxy/routing/write_chooser.h"

#include <tuple>

namespace coppice::proxy {

std::optional<BackendId> ChooseForWrite(const BackendTable& table, std::optional<BackendId> avoid) {
  const std::optional<BackendId> leader = table.leader();
  if (leader && leader != avoid && !table[*leader].silent) return leader;
  const auto cost = [avoid](const Backend& each) {
    return std::tuple(!each.usable(), each.id == avoid, each.silent, !each.voter(),
                      !each.usable() && !each.leads(), each.requests);
  };
  return table.Least(cost, [](const Backend& each) {
    if (!each.present() || each.state.leader == NodeId()) return false;
    // A leader whose log is stalled is not ready, but still renews leases.
    const bool renews = each.leads() && each.fresh();
    const bool relays_to_etcd = each.state.attached && !each.silent;
    return each.takes_writes() || renews || relays_to_etcd;
  });
}

// A node that only forwards may hear of the new term late, and then passes its writes on.
bool LeftBehind(const BackendTable& table, BackendId id) {
  const Backend& backend = table[id];
  const std::optional<BackendId> leader = table.leader();
  if (!leader || !backend.heard || backend.state.term >= table[*leader].state.term) return false;
  return backend.leads() ? backend.quiet_for >= Backend::kReportLate : backend.silent;
}

}  // namespace coppice::proxy
