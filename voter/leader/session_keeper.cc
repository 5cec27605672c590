#include "voter/leader/session_keeper.h"

namespace coppice::auth {

void SessionKeeper::Used(std::span<const std::uint64_t> sessions) {
  for (const std::uint64_t session : sessions) {
    if (used_.size() >= kRenewedSessionsMax) return;
    used_.insert(session);
  }
}

std::optional<Change> SessionKeeper::Step(Time now, bool leads, const Rules& rules) {
  constexpr Micros kProposeAgain = kSecond;
  const bool has_key = !rules.TokenKeyFor(options_.cluster).empty();
  if (sessions_ != rules.sessions) {
    sessions_ = rules.sessions;
    due_ = has_key ? now + sessions_->step * kSecond : now;
    // What was reported while the tick was on its way stays for the next one.
    absl::erase_if(used_, [this](std::uint64_t session) {
      return !sessions_->IsLive(session) ||
             sessions_->LastUse(session) + sessions_->step >= sessions_->clock;
    });
  }
  deadline_ = kNever;
  if (!leads || !rules.enabled) {
    used_.clear();
    return std::nullopt;
  }
  deadline_ = due_;
  if (now < due_) return std::nullopt;
  deadline_ = due_ = now + kProposeAgain;
  Change change{.ttl = TtlSeconds(options_.ttl)};
  if (has_key) {
    change.kind = Change::Kind::kTick;
    change.clock = sessions_->clock;
    change.used.assign(used_.begin(), used_.end());
  } else {
    change.kind = Change::Kind::kSetTokenKey;
    change.token_key = options_.draw_key();
    change.cluster = options_.cluster;
  }
  return change;
}

}  // namespace coppice::auth
