#include "common/api/lock/release.h"

#include "common/api/wire/parse.h"
#include "common/base/mutant.h"

namespace coppice::api {

StepRequest Release::request() const {
  etcdserverpb::DeleteRangeRequest erase;
  erase.set_key(state_.key);
  if (state_.step == Step::kDeleteBlindly) return {Method::kDeleteRange, erase.SerializeAsString()};
  // The probe deletes the key only if it is absent. That changes nothing, but makes it a write.
  const bool probes = state_.step == Step::kProbe;
  etcdserverpb::TxnRequest txn;
  RequireCreatedAt(txn, state_.key, probes ? 0 : state_.created.value_or(0));
  if (state_.step == Step::kDeleteUnchanged) RequireModifiedAt(txn, state_.key, state_.modified);
  *txn.add_success()->mutable_request_delete_range() = erase;
  *txn.add_failure()->mutable_request_range() = RevisionsOf(state_.key);
  if (COPPICE_MUTANT(kReleaseReadsLocally) && probes) *txn.mutable_success() = txn.failure();
  return {Method::kTxn, txn.SerializeAsString()};
}

Status Release::Take(std::string_view response) {
  const Step taken = std::exchange(state_.step, Step::kDone);
  if (taken == Step::kDeleteBlindly) {
    etcdserverpb::DeleteRangeResponse erased;
    COPPICE_RETURN_IF_ERROR(ParseMessage(response, erased));
    header_ = erased.header();
    return OkStatus();
  }
  etcdserverpb::TxnResponse txn;
  COPPICE_RETURN_IF_ERROR(ParseMessage(response, txn));
  if (txn.responses_size() != 1) return Malformed("etcdserverpb.TxnResponse");
  header_ = txn.header();
  const auto& found = txn.responses(0).response_range().kvs();
  if (found.empty()) return OkStatus();  // it is deleted, or was gone
  if (!state_.created) state_.created = found[0].create_revision();
  if (state_.created != found[0].create_revision()) return OkStatus();
  state_.modified = found[0].mod_revision();
  state_.step = taken == Step::kProbe ? Step::kDeleteUnchanged : Step::kDeleteUpdated;
  return OkStatus();
}

// As in etcd, Unlock needs only the right to write.
bool Release::TakeRefusal() {
  if (state_.step != Step::kProbe || state_.created) return false;
  state_.step = Step::kDeleteBlindly;
  return true;
}

}  // namespace coppice::api
