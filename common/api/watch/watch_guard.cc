#include "common/api/watch/watch_guard.h"

#include <utility>

#include "common/base/mutant.h"

namespace coppice::api {
namespace {

constexpr std::size_t kSweptAtOnce = 2000;  // watchers

}  // namespace

// Clients match this text, which is how Go prints a gRPC error.
std::string WatchGuard::Refuse(mvcc::Error error) {
  const Status status = rights_->Refuse(error);
  const char* code = "PermissionDenied";
  if (status.code() == StatusCode::kUnauthenticated) code = "Unauthenticated";
  if (status.code() == StatusCode::kInvalidArgument) code = "InvalidArgument";
  return std::string("rpc error: code = ") + code + " desc = " + std::string(MessageOf(status));
}

std::string WatchGuard::Refusal(const mvcc::KeyRange& range) {
  if (rights_ == nullptr) return {};
  NoteNewRules();
  const mvcc::Error error = rights_->Check(range);
  return error == mvcc::Error::kNone ? "" : Refuse(error);
}

void WatchGuard::NoteNewRules() {
  const std::uint64_t version = rights_->version();
  if (std::exchange(rules_version_, version) == version) return;
  if (watchers_.empty() || COPPICE_MUTANT(kKeepRevokedWatch)) return;
  sweep_again_ = sweep_from_.has_value();
  if (!sweep_again_) sweep_from_ = INT64_MIN;
  out_.WantPoll();
}

bool WatchGuard::Permits(const mvcc::Watcher& watcher) {
  NoteNewRules();
  if (sweep_from_.has_value()) Recheck(watcher);
  return !finish_.has_value() && (revoked_.empty() || !revoked_.contains(watcher.id));
}

// The source may be delivering, so the watcher is not closed here.
void WatchGuard::Recheck(const mvcc::Watcher& watcher) {
  if (finish_.has_value()) return;
  const mvcc::Error error = rights_->Check(source_.RangeOf(watcher));
  if (error == mvcc::Error::kNone) return;
  if (error == mvcc::Error::kPermissionDenied) {
    revoked_.insert(watcher.id);
  } else {
    finish_ = MakeStatus(StatusCode::kUnavailable, MessageOf(rights_->Refuse(error)));
  }
  out_.WantPoll();
}

void WatchGuard::Sweep() {
  if (rights_ == nullptr) return;
  NoteNewRules();
  if (!sweep_from_.has_value()) return;
  auto it = watchers_.lower_bound(*sweep_from_);
  for (std::size_t n = 0; n < kSweptAtOnce && it != watchers_.end(); ++n) Recheck(*(it++)->second);
  if (it != watchers_.end()) {
    sweep_from_ = it->first;
  } else if (std::exchange(sweep_again_, false)) {
    sweep_from_ = INT64_MIN;
  } else {
    sweep_from_.reset();
  }
}

}  // namespace coppice::api
