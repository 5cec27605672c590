#include "proxy/grpc_proxy/resolver_lease.h"

#include <algorithm>

namespace coppice::proxy {

std::optional<ResolverLease::Call> ResolverLease::Take(Time now) {
  if (in_flight_ || now < due_ || Stopped(now)) return std::nullopt;
  if (stop_at_ != kNever) next_ = Call::kRevoke;
  in_flight_ = true;
  sent_at_ = now;
  return next_;
}

ResolverLease::Event ResolverLease::OnAnswer(Time now, const Answer& answer) {
  in_flight_ = false;
  due_ = now;
  const bool ok = answer.status.ok();
  const bool gone = answer.status.code() == StatusCode::kNotFound ||
                    (ok && next_ == Call::kRenew && answer.ttl_s <= 0);
  if (ok && next_ == Call::kGrant) id_ = answer.id;
  if (gone || (ok && next_ == Call::kRevoke)) id_ = 0;
  if (stop_at_ != kNever) {
    if (id_ == 0) stop_at_ = now;
    if (!ok && next_ == Call::kRevoke) due_ = now + kRetryPause;
    return Event::kNone;
  }
  if (!ok) due_ = now + kRetryPause;
  if (gone) {
    next_ = Call::kGrant;
    return Event::kLost;
  }
  if (!ok) return Event::kFailed;
  if (next_ == Call::kGrant) {
    // The cluster may have raised the TTL to its minimum.
    renew_interval_ = std::max<std::int64_t>(answer.ttl_s, 1) * kSecond / 3;
    next_ = Call::kPut;
    return Event::kNone;
  }
  due_ = sent_at_ + renew_interval_;
  const bool was_put = next_ == Call::kPut;
  next_ = Call::kRenew;
  return was_put ? Event::kRegistered : Event::kNone;
}

void ResolverLease::Stop(Time now) {
  due_ = now;
  // The answer to a grant in flight does not matter: that lease has no key.
  stop_at_ = std::min(stop_at_, id_ == 0 ? now : now + kStopWaitMax);
}

Time ResolverLease::NextDeadline() const {
  return in_flight_ ? stop_at_ : std::min(due_, stop_at_);
}

}  // namespace coppice::proxy
