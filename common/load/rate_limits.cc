#include "common/load/rate_limits.h"

#include <fmt/format.h>

#include "common/base/printable.h"

namespace coppice::load {

void RateLimits::Set(const std::vector<Limit>& limits) {
  std::unique_lock lock(mutex_);
  const Buckets old = buckets_;
  lock.unlock();  // the loops must not wait for the comparisons
  Buckets rebuilt = Rebuild(old, limits);
  lock.lock();
  buckets_ = std::move(rebuilt);
  ++version_;
}

void LimitsView::Copy() {
  const std::lock_guard lock(limits_->mutex_);
  version_ = limits_->version_;
  buckets_ = limits_->buckets_;
}

Buckets LimitsView::Match(const auth::Access& caller, std::string_view certified,
                          const Address& address) const {
  const std::string_view user = caller.user() == nullptr ? certified : caller.user()->name;
  const bool root = caller.user() != nullptr && caller.CheckRoot() == mvcc::Error::kNone;
  Buckets matching;
  for (const auto& bucket : buckets_) {
    if (root && bucket->limit.user.empty()) continue;
    if (!bucket->limit.Matches(user, address)) continue;
    if (!bucket->matched) bucket->matched = true;
    matching.push_back(bucket);
  }
  return matching;
}

std::vector<std::string> LimitsView::CheckUsers(const auth::Rules* rules) const {
  const bool enabled = auth::IsEnabled(rules);
  std::vector<std::string> warnings;
  for (const auto& bucket : buckets_) {
    const std::string& user = bucket->limit.user;
    if (user.empty() || user == kAnonymousUser || bucket->matched ||
        (enabled && rules->FindUser(user) != nullptr)) {
      bucket->checks_failed = 0;
    } else if (++bucket->checks_failed == 2) {
      warnings.push_back(fmt::format(
          "rate limit \"{}\" matches no user: {} \"{}\". Names are case-sensitive, and take no "
          "wildcards or curly quotes; network=::/0 matches all clients",
          bucket->limit.name,
          enabled ? "there is no user"
                  : "authentication is off, and no client has yet used a certificate for",
          Printable(user)));
    }
  }
  return warnings;
}

Status RefusalBy(const Limit& limit) {
  return MakeStatus(StatusCode::kResourceExhausted,
                    "coppice: rate limit \"" + limit.name + "\" exceeded");
}

}  // namespace coppice::load
