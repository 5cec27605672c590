#include "proxy/routing/backend_table.h"

#include <bit>

#include "proxy/routing/distance.h"

namespace coppice::proxy {
namespace {

Health HealthOf(const Backend& backend) {
  if (!backend.present()) return Health::kAbsent;
  if (backend.silent) return Health::kSilent;
  if (!backend.state.ready) return Health::kNotReady;
  if (!backend.fresh()) return backend.voter() ? Health::kStaleVoter : Health::kStaleLearner;
  if (backend.stalled) return Health::kStalled;
  return backend.far ? Health::kFar : Health::kGood;
}

// One byte per criterion. Distance counts in powers of two, from a millisecond.
std::uint32_t RankOf(const Backend& backend) {
  const std::uint32_t role = backend.outlier.ejected() ? 3
                             : !backend.voter()        ? 0
                             : backend.leads()         ? 2
                                                       : 1;
  const std::uint32_t zone = backend.other_zone ? 1 : 0;
  const auto round_trip_ms = static_cast<std::uint32_t>(backend.round_trip / kMillisecond);
  return static_cast<std::uint32_t>(backend.health) << 24 | role << 16 | zone << 8 |
         std::bit_width(round_trip_ms);
}

}  // namespace

BackendId BackendTable::Add() {
  if (free_.empty()) {
    free_.push_back(static_cast<BackendId>(rows_.size()));
    rows_.push_back(std::make_unique<Backend>());
  }
  const BackendId id = free_.back();
  free_.pop_back();
  Down(id);
  order_.push_back(rows_[id].get());
  return id;
}

void BackendTable::Remove(BackendId id) {
  Down(id);
  std::erase(order_, rows_[id].get());
  free_.push_back(id);
}

void BackendTable::Heard(BackendId id, const replica::NodeState& state, Time at) {
  Backend& backend = *rows_[id];
  backend.heard = true;
  backend.stalled = false;
  backend.state = state;
  backend.heard_at = at;
  backend.costly_latency -= backend.costly_latency / 64;  // so that a slow node is tried again
  // The time stays: after a pause of this process, the others' reports may still be unread.
  Update(now_);
}

void BackendTable::Down(BackendId id) {
  *rows_[id] = {};
  rows_[id]->id = id;
  Update(now_);
}

void BackendTable::Excuse(Micros pause, Time now) {
  for (const auto& row : rows_) row->excused_until = std::min(row->quiet_since() + pause, now);
}

void BackendTable::Update(Time now) {
  now_ = now;
  nearest_ = kNever;
  leader_.reset();
  for (const auto& row : rows_) {
    row->quiet_for = std::max<Micros>(now - row->quiet_since(), 0);
    row->excused_for = row->quiet_since() - row->heard_at;
    row->silent = row->heard && row->quiet_for > silence_max_;
    if (row->serves() && !row->outlier.ejected()) nearest_ = std::min(nearest_, row->round_trip);
    if (!row->leads() || !row->takes_writes() || !row->voter()) continue;
    if (!leader_ || row->state.term > rows_[*leader_]->state.term) leader_ = row->id;
  }
  std::size_t ejected = 0;
  for (const auto& row : rows_) {
    const bool far = IsFar(row->round_trip, nearest_);
    if (std::exchange(row->far, far) != far) order_changed_ = true;
    ejected += row->outlier.ejected() ? 1 : 0;
    row->health = HealthOf(*row);
    row->rank = RankOf(*row);
  }
  if (std::exchange(ejected_, ejected) != ejected) order_changed_ = true;
  const auto before = [](const Backend* a, const Backend* b) {
    return a->rank != b->rank ? a->rank < b->rank : a->state.id < b->state.id;
  };
  if (!std::is_sorted(order_.begin(), order_.end(), before)) {
    std::stable_sort(order_.begin(), order_.end(), before);
  }
}

std::optional<BackendId> BackendTable::Find(NodeId node) const {
  return First([node](const Backend& backend) {
    return backend.state.id == node && backend.health < Health::kSilent;
  });
}

}  // namespace coppice::proxy
