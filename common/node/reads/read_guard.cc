#include "common/node/reads/read_guard.h"

#include "common/api/errors.h"
#include "common/api/methods.h"
#include "common/mvcc/leases.h"

namespace coppice::node {

// Members and alarms are the cluster's own, whatever the state of the attached etcd's keys.
mvcc::Error CheckReadable(api::Method method, const mvcc::ReadView& view) {
  if (mvcc::IsReadable(view.attachment) || method == api::Method::kMemberList ||
      method == api::Method::kAlarm) {
    return mvcc::Error::kNone;
  }
  const bool loading = view.attachment->mode == mvcc::AttachMode::kLoading;
  return loading ? mvcc::Error::kLoading : mvcc::Error::kDiverged;
}

mvcc::Error ReadGuard::Check(const PendingRead& read, const mvcc::ReadView& view) const {
  const mvcc::Error error = CheckReadable(read.method, view);
  if (error != mvcc::Error::kNone || !auth::IsEnabled(view.rules.get())) return error;
  const auth::Access& access = authenticator_->AccessOf(view.rules.get(), read.principal);
  if (const auto* range = read.range()) return access.CheckRange(auth::Right::kRead, range->range);
  if (const auto* txn = read.txn()) return access.CheckTxn(*txn, mvcc::LeaseKeysOf(view));
  return api::CheckClearance(access, api::ClearanceOf(read.method));
}

bool ReadGuard::Permit(PendingReadPtr& read, const mvcc::ReadView& view) const {
  if (const mvcc::Error error = CheckReadable(read->method, view); error != mvcc::Error::kNone) {
    // The leader completes no round until the load has ended, so the retry waits for that.
    error == mvcc::Error::kLoading ? RetryAsLinearizable(std::move(read))
                                   : read->replier->Fail(api::ToStatus(error));
    return false;
  }
  if (!auth::IsEnabled(view.rules.get())) return true;
  if (!read->linearizable() && RulesAreStale(view, authenticator_->settings(), read->admitted)) {
    RetryAsLinearizable(std::move(read));
    return false;
  }
  const mvcc::Error error = Check(*read, view);
  if (error != mvcc::Error::kNone) Refuse(std::move(read), error);
  return error == mvcc::Error::kNone;
}

void ReadGuard::Refuse(PendingReadPtr read, mvcc::Error error) const {
  if (!read->linearizable() && ShouldConfirm(error, *source_.facts)) {
    return RetryAsLinearizable(std::move(read));
  }
  read->replier->Fail(authenticator_->Refuse(error, read->principal, read->activity));
}

void ReadGuard::RetryAsLinearizable(PendingReadPtr read) const {
  read->consistency.mode = ReadMode::kLinearizable;
  readmit_(std::move(read));
}

}  // namespace coppice::node
