#include "proxy/routing/watch_chooser.h"

#include <algorithm>
#include <tuple>
#include <vector>

#include "common/base/crc32c.h"

namespace coppice::proxy {
namespace {

constexpr Micros kReportJitter = 500 * kMillisecond;

bool MayWatch(const BackendTable& table, const Backend& backend, const WatchWant& want) {
  const bool confirmed = backend.staleness() >= 0;
  if (!want.fresher_than) {
    return backend.present() && (backend.state.ready || confirmed || backend.state.has_state);
  }
  if (!backend.usable() || backend.silent || !confirmed) return false;
  const Backend& current = table[*want.fresher_than];
  return (!current.usable() && backend.fresh()) || current.staleness() < 0 ||
         backend.staleness() + kReportJitter < current.staleness();
}

}  // namespace

std::uint64_t HashOfWatched(const mvcc::KeyRange& range) {
  const std::uint64_t begin = Crc32c(0, range.begin);
  return begin << 32 | Crc32c(range.unbounded ? 1 : 0, range.end);
}

std::optional<BackendId> ChooseForWatch(const BackendTable& table, const WatchWant& want) {
  const auto cost = [&](const Backend* each) {
    return std::tuple(each->id == want.avoid, each->health, each->state.overloaded);
  };
  std::vector<const Backend*> tier;
  const Backend* best = nullptr;
  for (const Backend* each : table.order()) {
    if (!MayWatch(table, *each, want)) continue;
    tier.push_back(each);
    if (best == nullptr || cost(each) < cost(best)) best = each;
  }
  if (best == nullptr) return std::nullopt;
  std::erase_if(tier, [best](const Backend* each) { return each->rank != best->rank; });
  std::sort(tier.begin(), tier.end(), [&](const Backend* a, const Backend* b) {
    return WatchScore(want.hash, a->state.id) > WatchScore(want.hash, b->state.id);
  });
  // Overloaded backends count as places, so that their load moves no watch between the others.
  std::size_t at = want.place;
  while (cost(tier[at % tier.size()]) != cost(best)) ++at;
  return tier[at % tier.size()]->id;
}

}  // namespace coppice::proxy
