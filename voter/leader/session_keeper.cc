#include "voter/leader/session_keeper.h"

namespace coppice::voter {

void SessionKeeper::Used(std::span<const std::uint64_t> sessions) {
  for (const std::uint64_t session : sessions) {
    if (used_.size() >= auth::kRenewedSessionsMax) return;
    used_.insert(session);
  }
}

void SessionKeeper::FollowTick() {
  if (std::exchange(sessions_, tick_.sessions) == tick_.sessions) return;
  // What was reported while the tick was on its way stays for the next one.
  absl::erase_if(used_, [this](std::uint64_t session) {
    return !sessions_->IsLive(session) ||
           sessions_->LastUse(session) + sessions_->step >= sessions_->clock;
  });
}

std::optional<auth::Change> SessionKeeper::Step(Time now, const auth::Rules& rules) {
  FollowTick();
  if (!rules.enabled) used_.clear();
  if (now < NextDeadline(rules)) return std::nullopt;
  tick_.due = now + kSecond;  // the proposal may be lost
  auth::Change change{.ttl = auth::TtlSeconds(ttl_)};
  if (!rules.TokenKeyFor(tick_.cluster).empty()) {
    change.kind = auth::Change::Kind::kTick;
    change.clock = sessions_->clock;
    change.used.assign(used_.begin(), used_.end());
  } else {
    change.kind = auth::Change::Kind::kSetTokenKey;
    change.token_key = draw_key_();
    change.cluster = tick_.cluster;
  }
  return change;
}

}  // namespace coppice::voter
