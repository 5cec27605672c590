#include "common/archive/targets/web_identity.h"

#include <fmt/format.h>

#include <utility>

#include "absl/time/clock.h"
#include "common/base/log.h"

namespace coppice::archive {

StatusOr<S3Session> WebIdentityKeys::AssumeRole() {
  COPPICE_ASSIGN_OR_RETURN(const std::string token, identity_.CurrentToken());
  const std::string form = fmt::format(
      "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn={}&RoleSessionName={}"
      "&WebIdentityToken={}",
      UriEncode(identity_.role_arn, false), UriEncode(identity_.session_name, false),
      UriEncode(token, false));
  COPPICE_ASSIGN_OR_RETURN(
      const HttpReply reply,
      http_.Send({.method = "POST", .url = identity_.sts_url + "/", .body = form}));
  COPPICE_RETURN_IF_ERROR(ClassifyReply(S3Call::kAssumeRole, reply).status);
  return ParseSession(reply.body);
}

StatusOr<S3Credentials> WebIdentityKeys::Current() {
  const Micros now = absl::ToUnixMicros(absl::Now());
  std::unique_lock lock(mutex_);
  Status renewed;
  if (cache_.BeginRenewal(now)) {
    lock.unlock();
    StatusOr<S3Session> session = AssumeRole();
    lock.lock();
    renewed = session.status();
    if (session.ok()) cache_.Renewed(now, *std::move(session));
  }
  const std::optional<S3Credentials> keys = cache_.credentials();
  lock.unlock();
  if (!renewed.ok())
    renewed = Annotate(renewed, "AssumeRoleWithWebIdentity at " + identity_.sts_url);
  if (!keys) return renewed;
  if (!renewed.ok()) {
    COPPICE_LOG(kWarn, "cannot renew the archive's credentials yet: {}", MessageOf(renewed));
  }
  return *keys;
}

void WebIdentityKeys::Refused(const S3Credentials& refused) {
  const std::lock_guard lock(mutex_);
  cache_.Refused(refused);
}

}  // namespace coppice::archive
