#include "proxy/routing/read_chooser.h"

#include <algorithm>
#include <limits>
#include <tuple>

#include "common/base/rng.h"

namespace coppice::proxy {
namespace {

// Reads return to as few backends as stay below this. The reports need a while to show the result.
constexpr double kNarrowedPercent = 50;
constexpr Micros kNarrowInterval = kSecond;
// The next tier's weight rises from 0 to 1 over the last points before Backend::busy_percent.
constexpr double kHelpPoints = 10;

// A slow etcd makes every node unready, and a read that waited for readiness would then wait for a
// second slow round. A read that requires a leader stays at the proxy, which refuses it sooner.
bool MayWaitForEtcd(const Backend& backend, const Want& want) {
  return backend.state.attached && backend.leads() && backend.state.has_state && !backend.silent &&
         !want.require_leader;
}

}  // namespace

bool MayServe(const Backend& backend, const Want& want) {
  if (!backend.present() || backend.revision() < want.own_revision) return false;
  if (backend.state.ready || MayWaitForEtcd(backend, want)) return true;
  if (backend.state.revision < want.min_revision) return false;
  if (backend.staleness() < 0)
    return backend.state.has_state && want.mode == ReadMode::kSerializable;
  return want.mode != ReadMode::kLinearizable &&
         (want.max_staleness < 0 || backend.staleness() <= want.max_staleness);
}

std::optional<BackendId> ReadChooser::Choose(const Want& want, std::optional<BackendId> avoid) {
  const bool batched = !want.costly && !avoid;
  // If all were full, they stay so during this turn.
  const bool reuse = batched && batch_left_-- > 0 && batch_->health == Health::kGood &&
                     (batch_->has_room() || all_full_);
  const Backend* const chosen = reuse ? batch_ : Pick(want, avoid);
  if (chosen == nullptr) return avoid && MayServe(table_[*avoid], want) ? avoid : std::nullopt;
  if (batched && !reuse) {
    batch_ = chosen;
    batch_left_ = kBatch - 1;
    all_full_ = !chosen->has_room();
  }
  if (chosen->behind() && chosen->revision() < want.seen_revision) {
    if (const BackendId other = Relieve(*chosen, want, avoid); other != chosen->id) return other;
  }
  if (chosen->state.revision >= want.min_revision) return chosen->id;
  const auto need_not_wait = [&](const Backend& other) {
    return other.rank == chosen->rank && other.state.revision >= want.min_revision &&
           other.has_room() && other.id != avoid;
  };
  return table_.First(need_not_wait).value_or(chosen->id);
}

BackendId ReadChooser::Relieve(const Backend& behind, const Want& want,
                               std::optional<BackendId> avoid) const {
  const auto load = [&](const Backend& other) { return want.costly ? other.costly : other.reads; };
  const auto fit = [&](const Backend& other) {
    return other.rank == behind.rank && other.revision() >= want.seen_revision &&
           other.has_room() && other.id != avoid && MayServe(other, want);
  };
  return table_.Least(load, fit).value_or(behind.id);
}

const Backend* ReadChooser::Pick(const Want& want, std::optional<BackendId> avoid) {
  candidates_.clear();
  for (const Backend* backend : table_.order()) {
    if (!candidates_.empty() && backend->health != candidates_.front().backend->health) break;
    if (backend->id != avoid && MayServe(*backend, want)) candidates_.push_back({backend});
  }
  if (candidates_.empty()) return nullptr;
  if (!avoid) AdjustWidth();
  Weigh(want.costly);
  const Candidate* const chosen = LeastLoaded(want.costly);
  if (chosen == nullptr) {
    lacks_room_ = true;
    return candidates_.front().backend;
  }
  Record(*chosen, want.costly);
  return chosen->backend;
}

std::span<ReadChooser::Candidate> ReadChooser::TierAt(std::size_t begin) {
  std::size_t end = begin;
  const std::uint32_t rank = candidates_[begin].backend->rank;
  while (end < candidates_.size() && candidates_[end].backend->rank == rank) ++end;
  return {&candidates_[begin], end - begin};
}

double ReadChooser::MeanUtilization(std::span<const Candidate> tier, bool costly) {
  double sum = 0;
  for (const Candidate& each : tier) sum += each.backend->utilization(costly);
  return sum / static_cast<double>(tier.size());
}

// A full backend hides how large the load is, so all join at once and the surplus leaves later.
void ReadChooser::Widen() {
  width_ = SIZE_MAX;
  narrow_at_ = table_.now() + kNarrowInterval;
}

void ReadChooser::AdjustWidth() {
  const std::span<const Candidate> tier = TierAt(0);
  const std::span<const Candidate> used = tier.first(std::min(width_, tier.size()));
  if (std::any_of(used.begin(), used.end(),
                  [](const auto& each) { return each.backend->loaded(); })) {
    Widen();
  } else if (table_.now() >= narrow_at_) {
    const double needed =
        MeanUtilization(used) * static_cast<double>(used.size()) / kNarrowedPercent;
    width_ = std::min(used.size(), static_cast<std::size_t>(needed) + 1);
    narrow_at_ = table_.now() + kNarrowInterval;
  }
}

void ReadChooser::Weigh(bool costly) {
  double weight = 1;
  for (std::size_t at = 0; at < candidates_.size() && weight > 0;) {
    const bool best = at == 0;
    const std::span<Candidate> tier = TierAt(at);
    for (Candidate& each : tier) {
      const Backend& backend = *each.backend;
      // A follower's grant protects its reserve from cheap reads only.
      const bool reserved = backend.busy() && (costly ? backend.voter() : backend.leads());
      if (best ? costly || at < width_ : !reserved) each.weight = weight;
      ++at;
    }
    const double excess = MeanUtilization(tier, costly) - tier.front().backend->busy_percent();
    weight *= std::clamp(1 + excess / kHelpPoints, 0.0, 1.0);
  }
}

// Ties are common when many loops have few reads each, so a random fraction of a read is added.
// It favors backends that answer costly reads faster, without sending every loop to the same one.
const ReadChooser::Candidate* ReadChooser::LeastLoaded(bool costly) {
  Micros slowest = 0;
  for (const Candidate& each : candidates_)
    slowest = std::max(slowest, each.backend->costly_latency);
  const Candidate* best = nullptr;
  double least = std::numeric_limits<double>::infinity();
  for (const Candidate& each : candidates_) {
    const Backend& backend = *each.backend;
    if (!backend.has_room()) continue;
    // Grants cannot keep the leader's reserve: if reads need no round, the smallest ones fill it.
    if (each.weight == 0 && backend.leads() && backend.busy()) continue;
    if (best == nullptr) best = &each;
    if (each.weight == 0) continue;
    draw_ = Mix64(draw_ + static_cast<std::uint64_t>(table_.now()));
    double fraction = static_cast<double>(draw_ % 1024) / 1024;
    if (costly)
      fraction *=
          static_cast<double>(backend.costly_latency + 1) / static_cast<double>(slowest + 1);
    const double load =
        (static_cast<double>(costly ? backend.costly : backend.reads) + fraction) / each.weight;
    if (load >= least) continue;
    least = load;
    best = &each;
  }
  return best;
}

void ReadChooser::Record(const Candidate& chosen, bool costly) {
  const Backend& backend = *chosen.backend;
  const Backend& first = *candidates_.front().backend;
  const bool spills = chosen.weight == 0 || backend.rank != first.rank;
  if (spills) ++spilled_;
  if (std::exchange(spilling_, spills) && !spills) ++came_back_;
  const auto spare_learner = [costly](const Candidate& each) {
    return each.weight > 0 && !each.backend->voter() &&
           each.backend->utilization(costly) < each.backend->busy_percent();
  };
  overflowed_ =
      backend.busy() && std::none_of(candidates_.begin(), candidates_.end(), spare_learner);
  // Writes load every learner alike. More of them help only if this loop's reads occupy them all.
  const std::span<const Candidate> tier = TierAt(0);
  const auto occupied = [](const Candidate& each) { return each.backend->reads > 0; };
  const bool strained =
      MeanUtilization(tier) >= Backend::kLoadedPercent || (backend.voter() && !first.voter());
  if (strained && std::all_of(tier.begin(), tier.end(), occupied)) lacks_room_ = true;
}

// A linearizable read there takes two round trips if the leader is near the proxy.
std::optional<BackendId> ReadChooser::ChooseFar(const Want& want, Micros waited) const {
  if (waited == 0) return std::nullopt;
  return table_.First([&](const Backend& backend) {
    return backend.health == Health::kFar && backend.has_room() &&
           waited >= 2 * backend.round_trip && MayServe(backend, want);
  });
}

std::optional<BackendId> ReadChooser::ChooseHeardSince(const Want& want, Time since) const {
  const auto cost = [](const Backend& each) {
    return std::tuple(each.health, !each.has_room(), each.rank, each.reads);
  };
  return table_.Least(cost, [&](const Backend& each) {
    return each.heard_at > since && !each.silent && !each.stalled && MayServe(each, want);
  });
}

// A peer of the same tier has a similar queue, which makes the race fair. The one that was heard
// last is the least likely to hang too.
std::optional<BackendId> ReadChooser::ChooseForHedge(const Want& want, BackendId first,
                                                     BackendId second) const {
  const auto cost = [](const Backend& each) { return std::pair(each.rank, -each.active_at()); };
  return table_.Least(cost, [&](const Backend& each) {
    return each.health <= Health::kFar && each.id != first && each.id != second &&
           MayServe(each, want);
  });
}

std::optional<BackendId> ReadChooser::ChooseForBackup(std::optional<BackendId> avoid) {
  const std::optional<BackendId> reader = Choose({}, avoid);
  if (reader && table_[*reader].serves()) return reader;
  const auto cost = [avoid](const Backend& each) {
    return std::tuple(each.id == avoid, each.silent, UINT64_MAX - each.state.applied.value());
  };
  return table_.Least(
      cost, [](const Backend& each) { return each.present() && each.state.applied != Index(0); });
}

}  // namespace coppice::proxy
