#include "common/api/lock/bid.h"

#include <fmt/format.h>

#include <utility>

#include "common/api/wire/parse.h"
#include "common/base/check.h"
#include "common/base/mutant.h"

namespace coppice::api {
namespace {

constexpr std::int64_t kOwnLeaseTtl = 60;  // as etcd's sessions

}  // namespace

Bid::Bid(std::string name, std::int64_t lease, std::optional<std::string> value)
    : value_(std::move(value)) {
  state_.place.name = std::move(name);
  state_.step = Step::kGrant;
  if (lease != 0) UseLease(lease);
}

void Bid::UseLease(std::int64_t lease) {
  state_.place.lease = lease;
  state_.place.key = fmt::format("{}/{:x}", state_.place.name, static_cast<std::uint64_t>(lease));
  state_.step = Step::kEnter;
}

StepRequest Bid::request() const {
  COPPICE_CHECK(state_.step != Step::kWait && state_.step != Step::kWon, "the step has a request");
  if (state_.step == Step::kGrant) {
    etcdserverpb::LeaseGrantRequest grant;
    grant.set_ttl(kOwnLeaseTtl);
    return {Method::kLeaseGrant, grant.SerializeAsString()};
  }
  if (state_.step == Step::kLook) {
    etcdserverpb::RangeRequest ahead = OldestBelow(state_.place.name);
    ahead.set_max_create_revision(state_.place.revision - 1);
    ahead.set_sort_order(etcdserverpb::RangeRequest::DESCEND);
    ahead.set_keys_only(true);
    return {Method::kRange, ahead.SerializeAsString()};
  }
  if (state_.step == Step::kConfirm) {
    return {Method::kRange, RevisionsOf(state_.place.key).SerializeAsString()};
  }
  return {Method::kTxn, Write().SerializeAsString()};
}

// The transaction of kEnter or kClaim. Both branches end by reading the key and the oldest key.
etcdserverpb::TxnRequest Bid::Write() const {
  const Place& place = state_.place;
  const bool claims = state_.step == Step::kClaim;
  etcdserverpb::TxnRequest txn;
  RequireCreatedAt(txn, place.key, claims ? place.revision : 0);
  // A delayed claim must not overwrite a newer value, and should not take the key from a retry.
  // After one conflict the second aim is dropped, or calls with one lease could starve each other.
  if (claims && (state_.replaces || !state_.contested)) {
    RequireModifiedAt(txn, place.key, state_.seen);
  }
  etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key(place.key);
  put.set_lease(place.lease);
  put.set_ignore_value(claims && !state_.replaces);
  if (value_ && !put.ignore_value()) put.set_value(*value_);

  etcdserverpb::RangeRequest own = RevisionsOf(place.key);
  *txn.add_success()->mutable_request_range() = own;
  own.set_keys_only(!value_);
  *txn.add_failure()->mutable_request_range() = own;
  etcdserverpb::RangeRequest oldest = OldestBelow(place.name);
  oldest.set_keys_only(true);
  *txn.add_success()->mutable_request_range() = oldest;
  *txn.add_failure()->mutable_request_range() = oldest;
  return txn;
}

Status Bid::Take(std::string_view response) {
  if (state_.step == Step::kGrant) {
    etcdserverpb::LeaseGrantResponse grant;
    COPPICE_RETURN_IF_ERROR(ParseMessage(response, grant));
    state_.own_lease = true;
    UseLease(grant.id());
    return OkStatus();
  }
  if (state_.step == Step::kEnter || state_.step == Step::kClaim) {
    etcdserverpb::TxnResponse txn;
    COPPICE_RETURN_IF_ERROR(ParseMessage(response, txn));
    header_ = txn.header();
    return TakeWrite(txn);
  }
  etcdserverpb::RangeResponse range;
  COPPICE_RETURN_IF_ERROR(ParseMessage(response, range));
  header_ = range.header();
  if (state_.step == Step::kConfirm) return TakeConfirmation(range);
  state_.predecessor = range.kvs().empty() ? "" : range.kvs(0).key();
  state_.step = range.kvs().empty() ? Step::kConfirm : Step::kWait;
  return OkStatus();
}

Status Bid::TakeWrite(const etcdserverpb::TxnResponse& txn) {
  const int reads = txn.succeeded() ? 1 : 0;
  if (txn.responses_size() != reads + 2) return Malformed("etcdserverpb.TxnResponse");
  const auto& own = txn.responses(reads).response_range().kvs();
  const auto& head = txn.responses(reads + 1).response_range().kvs();
  const bool same_key = !own.empty() && own[0].create_revision() == state_.place.revision;
  if (state_.written != 0 && !same_key) return Lost();
  if (own.empty()) {  // it was deleted before this call had claimed it
    state_.step = Step::kEnter;
    return OkStatus();
  }
  const bool oldest = !head.empty() && head[0].key() == state_.place.key;
  state_.place.revision = own[0].create_revision();
  if (!txn.succeeded()) {
    PrepareClaim(own[0], oldest);
    return OkStatus();
  }
  state_.written = own[0].mod_revision();
  state_.withdrawable = state_.step == Step::kEnter || !oldest || COPPICE_MUTANT(kWithdrawHeldKey);
  state_.replaces.reset();
  state_.step = oldest ? Step::kWon : Step::kLook;
  return OkStatus();
}

// As in etcd, a repeated Campaign sets its value. But a value that the leader's key got during this
// call may be a proclamation, and counts as the later of the two.
void Bid::PrepareClaim(const mvccpb::KeyValue& own, bool oldest) {
  state_.contested = state_.seen != 0;
  const bool superseded = oldest && state_.contested && state_.replaces != own.value();
  state_.replaces.reset();
  if (value_ && *value_ != own.value() && !superseded) state_.replaces = own.value();
  state_.seen = own.mod_revision();
  state_.step = Step::kClaim;
}

Status Bid::TakeConfirmation(const etcdserverpb::RangeResponse& range) {
  if (range.kvs().empty() || range.kvs(0).create_revision() != state_.place.revision) return Lost();
  state_.contested = range.kvs(0).mod_revision() != state_.written;
  state_.step = state_.contested ? Step::kClaim : Step::kWon;
  return OkStatus();
}

// The call does not queue again: its client may have got the key by another call, and released it.
Status Bid::Lost() {
  state_.withdrawable = false;
  return MakeStatus(StatusCode::kUnknown,
                    "mutex: session is expired: the lease ended, or its key was deleted, before "
                    "its turn came");
}

std::optional<StepRequest> Bid::Withdrawal() const {
  // Nobody was told of this lease. Its end also stops a write whose outcome is unknown.
  if (state_.own_lease) {
    etcdserverpb::LeaseRevokeRequest revoke;
    revoke.set_id(state_.place.lease);
    return StepRequest{Method::kLeaseRevoke, revoke.SerializeAsString()};
  }
  if (!state_.withdrawable) return std::nullopt;
  etcdserverpb::TxnRequest txn;
  RequireCreatedAt(txn, state_.place.key, state_.place.revision);
  RequireModifiedAt(txn, state_.place.key, state_.written);
  txn.add_success()->mutable_request_delete_range()->set_key(state_.place.key);
  return StepRequest{Method::kTxn, txn.SerializeAsString()};
}

}  // namespace coppice::api
