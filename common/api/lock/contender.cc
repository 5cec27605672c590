#include "common/api/lock/contender.h"

#include <fmt/format.h>

#include <utility>

#include "common/api/errors.h"
#include "common/api/lock/observer.h"
#include "common/api/lock/withdrawal.h"
#include "common/api/methods.h"
#include "common/api/own_writes.h"
#include "common/api/wire/parse.h"

namespace coppice::api {
namespace {

using etcdserverpb::Compare;
using etcdserverpb::RangeRequest;

constexpr std::int64_t kOwnLeaseTtl = 60;  // as etcd's sessions
constexpr Micros kAskAgain = 100 * kMillisecond;

Status Expired() {
  return MakeStatus(StatusCode::kUnknown,
                    "mutex: session is expired: the lease ended before its holder's turn came");
}

}  // namespace

Contender::Contender(Arena& arena, rpc::Call& call, Place place, std::string value, Encode encode)
    : arena_(arena),
      call_(&call),
      identity_(arena.node.authenticator(), call),
      place_(std::move(place)),
      value_(std::move(value)),
      encode_(encode),
      turns_(arena.loop, *this),
      before_gone_(arena, turns_) {}

void Contender::Begin() {
  step_ = place_.lease == 0 ? Step::kGrant : Step::kEnter;
  Next();
}

void Contender::OnDone() {
  call_ = nullptr;
  before_gone_.Stop();
  if (asking_) return;  // OnAnswer goes on
  won_ || !entered_ ? delete this : Leave();
}

void Contender::Ask(Step step, Method method, const google::protobuf::MessageLite& request) {
  step_ = step;
  asking_ = true;
  Request asked;
  asked.method = method;
  identity_.SetCaller(asked);
  asked.deadline = arena_.loop.now() + kDefaultTimeout;
  MakeOwnRequest(arena_.node, asked, request.SerializeAsString(), *this);
}

void Contender::OnAnswer(const Status& status, std::string_view response) {
  asking_ = false;
  const Status taken = status.ok() ? Take(response) : status;
  if (call_ == nullptr) return entered_ ? Leave() : delete this;
  if (taken.ok()) return Next();
  if (!IsTransient(taken)) return Fail(taken);
  again_at_ = arena_.loop.now() + kAskAgain;
  turns_.At(again_at_);
}

// What the step's request has brought, and which step is next.
Status Contender::Take(std::string_view response) {
  switch (step_) {
    case Step::kGrant: {
      etcdserverpb::LeaseGrantResponse grant;
      COPPICE_RETURN_IF_ERROR(ParseMessage(response, grant));
      place_.lease = grant.id();
      step_ = Step::kEnter;
      return OkStatus();
    }
    case Step::kEnter:
      return TakeEntry(response);
    case Step::kLook: {
      etcdserverpb::RangeResponse range;
      COPPICE_RETURN_IF_ERROR(ParseMessage(response, range));
      header_ = range.header();
      before_ = range.kvs_size() == 0 ? "" : range.kvs(0).key();
      step_ = before_.empty() ? Step::kConfirm : Step::kWait;
      return OkStatus();
    }
    default: {
      etcdserverpb::RangeResponse own;
      COPPICE_RETURN_IF_ERROR(ParseMessage(response, own));
      header_ = own.header();
      won_ = own.kvs_size() > 0 && own.kvs(0).create_revision() == place_.revision;
      return won_ ? OkStatus() : Expired();
    }
  }
}

Status Contender::TakeEntry(std::string_view response) {
  etcdserverpb::TxnResponse txn;
  COPPICE_RETURN_IF_ERROR(ParseMessage(response, txn));
  if (txn.responses_size() != 3) return Malformed("etcdserverpb.TxnResponse");
  const auto& own = txn.responses(1).response_range();
  const auto& oldest = txn.responses(2).response_range();
  if (own.kvs_size() == 0 || oldest.kvs_size() == 0) return Malformed("etcdserverpb.TxnResponse");
  entered_ = true;
  header_ = txn.header();
  place_.revision = own.kvs(0).create_revision();
  version_ = own.kvs(0).version();
  won_ = oldest.kvs(0).key() == place_.key;
  step_ = Step::kLook;
  return OkStatus();
}

void Contender::Next() {
  if (won_) return Win();
  switch (step_) {
    case Step::kGrant:
      return Grant();
    case Step::kEnter:
      return Enter();
    case Step::kLook:
      return Look();
    case Step::kWait:
      return Wait();
    case Step::kConfirm:
      return Confirm();
  }
}

void Contender::Grant() {
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_ttl(kOwnLeaseTtl);
  Ask(Step::kGrant, Method::kLeaseGrant, grant);
}

// Puts the key if it is not there, or its value if it is, and looks who is the first. Done twice it
// does the same.
void Contender::Enter() {
  place_.key = fmt::format("{}/{:x}", place_.name, static_cast<std::uint64_t>(place_.lease));
  etcdserverpb::TxnRequest txn;
  auto& put = *txn.add_success()->mutable_request_put();
  put.set_key(place_.key);
  put.set_value(value_);
  put.set_lease(place_.lease);
  auto& own = *txn.add_success()->mutable_request_range();
  own.set_key(place_.key);
  own.set_keys_only(true);
  auto& oldest = *txn.add_success()->mutable_request_range();
  oldest = OldestBelow(place_.name);
  oldest.set_keys_only(true);
  Ask(Step::kEnter, Method::kTxn, txn);
}

// For the youngest of those that are older.
void Contender::Look() {
  RangeRequest range = OldestBelow(place_.name);
  range.set_max_create_revision(place_.revision - 1);
  range.set_sort_order(RangeRequest::DESCEND);
  range.set_keys_only(true);
  Ask(Step::kLook, Method::kRange, range);
}

void Contender::Wait() {
  mvcc::WatchSpec spec;
  spec.range = mvcc::KeyRange::FromWire(before_, "");
  spec.filters.no_put = true;
  spec.start = header_.revision() + 1;
  before_gone_.Await(spec);
}

// Its own key may have gone with its lease meanwhile.
void Contender::Confirm() {
  RangeRequest own;
  own.set_key(place_.key);
  own.set_keys_only(true);
  Ask(Step::kConfirm, Method::kRange, own);
}

// Unless the same client waits for it again, perhaps elsewhere.
void Contender::Leave() {
  etcdserverpb::TxnRequest txn;
  auto& mine = *txn.add_compare();
  mine.set_key(place_.key);
  mine.set_target(Compare::CREATE);
  mine.set_result(Compare::EQUAL);
  mine.set_create_revision(place_.revision);
  auto& newest = *txn.add_compare();
  newest.set_key(place_.key);
  newest.set_target(Compare::VERSION);
  newest.set_result(Compare::EQUAL);
  newest.set_version(version_);
  txn.add_success()->mutable_request_delete_range()->set_key(place_.key);
  Withdraw(loop_, own_node_, txn.SerializeAsString());
  delete this;
}

void Contender::Win() {
  RaiseOwnRevision(*call_, std::max<Revision>(header_.revision(), place_.revision));
  std::string response;
  encode_(header_, place_, response);
  const std::string_view piece = response;
  call_->Write({&piece, 1});
  call_->Finish(OkStatus());
}

void Contender::Fail(const Status& status) {
  call_->Finish(LockStatusOf(status));
}

void Contender::OnTurn(Time now) {
  if (call_ == nullptr || asking_) return;
  if (before_gone_.Step()) return Look();
  if (now < again_at_) return;
  again_at_ = kNever;
  Next();
}

}  // namespace coppice::api
