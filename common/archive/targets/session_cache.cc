#include "common/archive/targets/session_cache.h"

#include <utility>

namespace coppice::archive {
namespace {

constexpr Micros kRenewalPause = 60 * kSecond;

}  // namespace

bool SessionCache::BeginRenewal(Micros now) {
  if (credentials_ && now < renew_at_) return false;
  renew_at_ = now + kRenewalPause;
  return true;
}

void SessionCache::Renewed(Micros now, S3Session session) {
  credentials_ = std::move(session.credentials);
  renew_at_ = now + (session.expires > now ? (session.expires - now) / 2 : kRenewalPause);
}

void SessionCache::Refused(const S3Credentials& refused) {
  if (credentials_ && credentials_->key_id == refused.key_id) credentials_.reset();
}

}  // namespace coppice::archive
