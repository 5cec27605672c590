#pragma once

#include <functional>
#include <utility>

#include "common/api/authenticator.h"
#include "common/node/reads/read_source.h"

namespace coppice::node {

// ReadGuard checks a read against the view that is to answer it: the keys must be readable, and the
// view's access rules must permit the caller. Stale rules may lack a token or a grant, so a read
// that has had no ReadIndex round is retried as linearizable before it is refused.
// Thread: its I/O loop's.
class ReadGuard {
 public:
  using Readmit = std::function<void(PendingReadPtr)>;

  ReadGuard(const ReadSource& source, api::Authenticator* authenticator, Readmit readmit)
      : source_(source), authenticator_(authenticator), readmit_(std::move(readmit)) {}

  mvcc::Error Check(const PendingRead& read, const mvcc::ReadView& view) const;
  // Returns whether `view` may answer the read. If not, the read has been failed or retried.
  bool Permit(PendingReadPtr& read, const mvcc::ReadView& view) const;
  // Fails or retries a read that the access rules do not permit.
  void Refuse(PendingReadPtr read, mvcc::Error error) const;

 private:
  void RetryAsLinearizable(PendingReadPtr read) const;

  const ReadSource& source_;
  api::Authenticator* const authenticator_;
  const Readmit readmit_;
};

// Returns kLoading or kDiverged if `method` needs the keys of an attached etcd that `view` lacks.
mvcc::Error CheckReadable(api::Method method, const mvcc::ReadView& view);

// Returns whether a round should confirm the rules before the caller is refused. Without a leader
// that would only delay the refusal, but stale rules must never make a token invalid.
inline bool ShouldConfirm(mvcc::Error refusal, const Facts& facts) {
  return facts.condition.confirmed || refusal == mvcc::Error::kInvalidToken;
}

// Returns whether --auth-max-staleness forbids relying on the rules of the view.
inline bool RulesAreStale(const mvcc::ReadView& view, const auth::Settings& settings, Time now) {
  return settings.max_staleness != 0 && auth::IsEnabled(view.rules.get()) &&
         (view.fresh_as_of == 0 || now - view.fresh_as_of > settings.max_staleness);
}

}  // namespace coppice::node
