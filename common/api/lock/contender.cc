#include "common/api/lock/contender.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "common/api/errors.h"
#include "common/api/lock/withdrawal.h"
#include "common/api/methods.h"
#include "common/api/namespace/lease_scope.h"
#include "common/api/own_writes.h"

namespace coppice::api {
namespace {

constexpr Micros kAskAgain = 100 * kMillisecond;

}  // namespace

Contender::Contender(Arena& arena, rpc::Call& call, Bid bid, Encode encode)
    : arena_(arena),
      call_(&call),
      identity_(arena.node.authenticator(), call),
      bid_(std::move(bid)),
      encode_(encode),
      turns_(arena.loop, *this),
      predecessor_gone_(arena, turns_) {}

void Contender::OnDone() {
  call_ = nullptr;
  predecessor_gone_.Stop();
  if (!asking_) Leave();
}

// Each step waits for the end of the turn. A node that was paused then has read the cancellation
// that arrived together with the request or the answer.
void Contender::ContinueAt(Time when) {
  continue_at_ = when;
  when <= loop_.now() ? turns_.Now() : turns_.At(when);
}

void Contender::OnTurn(Time now) {
  if (call_ == nullptr || asking_ || now >= call_->deadline()) return;
  if (predecessor_gone_.Step()) {
    bid_.Wake();
  } else if (now < continue_at_) {
    return turns_.At(continue_at_);
  }
  continue_at_ = kNever;
  switch (bid_.state().step) {
    case Bid::Step::kWait:
      return Wait();
    case Bid::Step::kWon:
      return Win();
    default:
      return Ask();
  }
}

void Contender::Ask() {
  asking_ = true;
  StepRequest step = bid_.request();
  AddLeaseScope(step.method, arena_.NamespaceOf(*call_), step.bytes);
  Request asked;
  asked.method = step.method;
  identity_.SetCaller(asked);
  asked.deadline = loop_.now() + kDefaultTimeout;
  MakeOwnRequest(arena_.node, asked, std::move(step.bytes), *this);
}

void Contender::OnAnswer(const Status& status, std::string_view response) {
  asking_ = false;
  const Status taken = status.ok() ? bid_.Take(response) : status;
  if (call_ == nullptr) return Leave();
  if (!taken.ok() && !IsTransient(taken)) return call_->Finish(LockStatusOf(taken));
  ContinueAt(loop_.now() + (taken.ok() ? 0 : kAskAgain));
}

void Contender::Wait() {
  mvcc::WatchSpec spec;
  spec.range = mvcc::KeyRange::FromWire(bid_.state().predecessor, "");
  spec.filters.no_put = true;
  spec.start = bid_.header().revision() + 1;
  predecessor_gone_.Await(spec);
}

void Contender::Win() {
  returned_ = true;
  Place place = bid_.state().place;
  const std::size_t prefix_bytes = arena_.NamespaceOf(*call_).size();
  place.name.erase(0, prefix_bytes);
  place.key.erase(0, prefix_bytes);
  RaiseWriteRevision(*call_, std::max<Revision>(bid_.header().revision(), place.revision));
  std::string response;
  encode_(bid_.header(), place, response);
  const std::string_view piece = response;
  call_->Write({&piece, 1});
  call_->Finish(OkStatus());
}

void Contender::Leave() {
  std::optional<StepRequest> withdrawal = returned_ ? std::nullopt : bid_.Withdrawal();
  if (withdrawal) Withdraw(loop_, own_node_, std::move(*withdrawal));
  delete this;
}

}  // namespace coppice::api
