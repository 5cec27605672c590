#include "common/api/lock/observer.h"

#include <utility>

#include "common/api/errors.h"
#include "common/api/methods.h"
#include "common/api/own_writes.h"
#include "common/api/wire/parse.h"
#include "etcd/election.pb.h"

namespace coppice::api {
namespace {

constexpr Micros kLookAgain = 100 * kMillisecond;

}  // namespace

etcdserverpb::RangeRequest OldestBelow(std::string_view name) {
  etcdserverpb::RangeRequest range;
  range.set_key(std::string(name) + '/');
  range.set_range_end(std::string(name) + static_cast<char>('/' + 1));
  range.set_sort_target(etcdserverpb::RangeRequest::CREATE);
  range.set_sort_order(etcdserverpb::RangeRequest::ASCEND);
  range.set_limit(1);
  return range;
}

Observer::Observer(Arena& arena, rpc::Call& call, std::string name)
    : arena_(arena),
      call_(&call),
      identity_(arena.node.authenticator(), call),
      name_(std::move(name)),
      turns_(arena.loop, *this),
      next_(arena, turns_) {}

void Observer::OnDone() {
  call_ = nullptr;
  next_.Stop();
  if (!asking_) delete this;
}

void Observer::Look() {
  look_ = false;
  asking_ = true;
  Request request;
  request.method = Method::kRange;
  identity_.SetCaller(request);
  request.deadline = arena_.loop.now() + kDefaultTimeout;
  MakeOwnRequest(arena_.node, request, OldestBelow(name_).SerializeAsString(), *this);
}

void Observer::OnAnswer(const Status& status, std::string_view response) {
  asking_ = false;
  if (call_ == nullptr) return delete this;
  etcdserverpb::RangeResponse found;
  const Status parsed = status.ok() ? ParseMessage(response, found) : status;
  if (parsed.ok()) return Tell(found);
  if (IsAuthRefusal(parsed)) return call_->Finish(OkStatus());  // etcd reports no error here
  if (!IsTransient(parsed)) return call_->Finish(parsed);
  again_at_ = arena_.loop.now() + kLookAgain;
  turns_.At(again_at_);
}

void Observer::Tell(const etcdserverpb::RangeResponse& found) {
  mvcc::WatchSpec spec;
  spec.start = found.header().revision() + 1;
  if (found.kvs_size() == 0) {
    const etcdserverpb::RangeRequest all = OldestBelow(name_);
    spec.range = mvcc::KeyRange::FromWire(all.key(), all.range_end());
    spec.filters.no_delete = true;
    return next_.Await(spec);
  }
  const mvccpb::KeyValue& leader = found.kvs(0);
  if (std::exchange(told_, leader.mod_revision()) != leader.mod_revision()) {
    v3electionpb::LeaderResponse response;
    *response.mutable_header() = found.header();
    *response.mutable_kv() = leader;
    const std::string bytes = response.SerializeAsString();
    const std::string_view piece = bytes;
    RaiseOwnRevision(*call_, leader.mod_revision());
    call_->Write({&piece, 1});
  }
  spec.range = mvcc::KeyRange::FromWire(leader.key(), "");
  next_.Await(spec);
}

// Not while the client does not take what it was told.
void Observer::OnTurn(Time now) {
  if (call_ == nullptr || asking_) return;
  look_ = next_.Step() || look_ || now >= again_at_;
  if (!look_ || call_->unsent_bytes() >= rpc::Call::kHighWater) return;
  again_at_ = kNever;
  Look();
}

}  // namespace coppice::api
