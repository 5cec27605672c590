#include "common/api/lock/release.h"

#include "common/api/wire/parse.h"

namespace coppice::api {

StepRequest Release::request() const {
  const etcdserverpb::RangeRequest read = RevisionsOf(state_.key);
  if (state_.step == Step::kRead) return {Method::kRange, read.SerializeAsString()};
  etcdserverpb::DeleteRangeRequest erase;
  erase.set_key(state_.key);
  if (!state_.created) return {Method::kDeleteRange, erase.SerializeAsString()};
  etcdserverpb::TxnRequest txn;
  RequireCreatedAt(txn, state_.key, *state_.created);
  if (state_.modified != 0) RequireModifiedAt(txn, state_.key, state_.modified);
  *txn.add_success()->mutable_request_delete_range() = erase;
  *txn.add_failure()->mutable_request_range() = read;
  return {Method::kTxn, txn.SerializeAsString()};
}

Status Release::Take(std::string_view response) {
  if (state_.step == Step::kRead) {
    etcdserverpb::RangeResponse range;
    COPPICE_RETURN_IF_ERROR(ParseMessage(response, range));
    if (!state_.created) state_.created = range.kvs().empty() ? 0 : range.kvs(0).create_revision();
    state_.modified = ModRevisionIn(range);
    state_.step = Step::kDelete;  // also if the key is gone, to check the right to write
    return OkStatus();
  }
  state_.modified = 0;
  if (state_.created) {
    etcdserverpb::TxnResponse txn;
    COPPICE_RETURN_IF_ERROR(ParseMessage(response, txn));
    if (txn.responses_size() != 1) return Malformed("etcdserverpb.TxnResponse");
    header_ = txn.header();
    if (!txn.succeeded()) state_.modified = ModRevisionIn(txn.responses(0).response_range());
  } else {
    etcdserverpb::DeleteRangeResponse erased;
    COPPICE_RETURN_IF_ERROR(ParseMessage(response, erased));
    header_ = erased.header();
  }
  if (state_.modified == 0) state_.step = Step::kDone;
  return OkStatus();
}

Revision Release::ModRevisionIn(const etcdserverpb::RangeResponse& range) const {
  const bool exists = !range.kvs().empty() && range.kvs(0).create_revision() == state_.created;
  return exists ? range.kvs(0).mod_revision() : 0;
}

}  // namespace coppice::api
