#include "proxy/routing/watch_chooser.h"

#include <algorithm>
#include <functional>
#include <tuple>
#include <vector>

#include "common/base/crc32c.h"
#include "common/base/rng.h"

namespace coppice::proxy {
namespace {

constexpr Micros kReportJitter = 500 * kMillisecond;
constexpr std::size_t kPlacesPerOrder = 8;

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

std::optional<std::size_t> PlaceWatch(std::span<const WatchCandidate> candidates,
                                      std::uint64_t hash, std::size_t place) {
  if (candidates.empty()) return std::nullopt;
  const std::size_t places = std::min(candidates.size(), kPlacesPerOrder);
  const auto score = [seed = hash + place / places](const WatchCandidate& each) {
    return Mix64(seed ^ each.node.value());
  };
  std::vector<std::uint64_t> scores(candidates.size());
  std::transform(candidates.begin(), candidates.end(), scores.begin(), score);
  const auto own = scores.begin() + static_cast<std::ptrdiff_t>(place % places);
  std::partial_sort(scores.begin(), own + 1, scores.end(), std::greater());
  // The difference wraps around, so the highest score follows the lowest.
  const auto distance = [&](std::size_t index) { return *own - score(candidates[index]); };
  std::optional<std::size_t> best;
  for (std::size_t i = 0; i < candidates.size(); ++i) {
    if (!candidates[i].skipped && (!best || distance(i) < distance(*best))) best = i;
  }
  return best;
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
  std::vector<WatchCandidate> candidates;
  candidates.reserve(tier.size());
  for (const Backend* each : tier) candidates.push_back({each->state.id, cost(each) != cost(best)});
  return tier[*PlaceWatch(candidates, want.hash, want.place)]->id;
}

}  // namespace coppice::proxy
