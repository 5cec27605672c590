#include "common/api/edge_call.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <utility>

#include "common/api/duration.h"
#include "common/api/errors.h"
#include "common/api/gathered_parts.h"
#include "common/api/metadata.h"
#include "common/api/own_writes.h"
#include "common/api/pace.h"
#include "common/api/wire/encode.h"
#include "common/api/wire/parse.h"
#include "common/base/check.h"
#include "common/base/flatten.h"
#include "common/base/mutant.h"

namespace coppice::api {
namespace {

constexpr std::uint64_t kSmallAnswer = 4U << 10;  // is given at any time
// Of a large request: ours, the command or the proxy's, and that which is on its way to a node.
constexpr std::size_t kCopies = 3;

// The observer hears how stale the state is as the answer leaves.
void Tell(EdgeObserver* observer, Method method, StatusCode code, Micros duration,
          const Served* served, Time now) {
  if (observer == nullptr) return;
  if (served == nullptr) return observer->OnAnswered(method, code, duration, nullptr);
  Served leaving = *served;
  leaving.staleness = served->StalenessAt(now);
  observer->OnAnswered(method, code, duration, &leaving);
}

// An answer that leaves as the client takes it. Lives until its call is over.
class PartsSender final : public CallState {
 public:
  struct Counting {
    EdgeObserver* observer;  // or null
    io::Loop& loop;
    Time arrived;
    Method method;
  };
  PartsSender(std::unique_ptr<PartSource> source, rpc::Call& call, bool trailers,
              const Counting& counting)
      : source_(std::move(source)),
        trailers_(trailers),
        counting_(counting),
        pace_(counting.loop.now()) {
    source_->SetReady([this, &call] { Send(call); });
    source_->ChargeTo(call.Hold(0));
  }

  ~PartsSender() {
    if (timer_ != 0) counting_.loop.Cancel(timer_);
  }

  void OnDrained(rpc::Call& call) override { Send(call); }
  void OnDone() override { delete this; }

  void BeginWithFirstPart(std::uint64_t total) { unannounced_ = total; }

  void Send(rpc::Call& call) {
    auto next = PartSource::Next::kMore;
    while (source_ != nullptr && next == PartSource::Next::kMore) {
      if (call.unsent_bytes() >= rpc::Call::kHighWater) return WatchClient(call);
      std::string part;
      next = source_->Take(part);
      given_ += part.size();
      if (part.empty()) continue;
      if (unannounced_ != 0) call.BeginParts(std::exchange(unannounced_, 0));
      call.AdoptPart(std::move(part));
    }
    if (source_ != nullptr && next == PartSource::Next::kWait) return;
    if (const std::unique_ptr<PartSource> source = std::move(source_)) {
      if (next == PartSource::Next::kLost) {
        finished_ = true;
        const Status lost = source->status();
        Count(lost.code(), nullptr);
        return call.Finish(lost);
      }
      served_ = source->served();
    }
    Finish(call);
  }

 private:
  // Trailers say how old the state is as the answer leaves: they wait until most of it has.
  void Finish(rpc::Call& call) {
    if (finished_ || (trailers_ && call.unsent_bytes() > rpc::Call::kLowWater)) return;
    finished_ = true;
    Count(StatusCode::kOk, &served_);
    FinishServed(call, served_, trailers_, counting_.loop);
  }
  // A source keeps what it reads from, so its client may not take for ever.
  void WatchClient(rpc::Call& call) {
    if (timer_ != 0) return;
    timer_ = counting_.loop.RunAt(counting_.loop.now() + Pace::kInterval, [this, &call] {
      timer_ = 0;
      if (source_ == nullptr) return;
      if (!pace_.TooSlow(counting_.loop.now(), given_ - call.unsent_bytes())) {
        return WatchClient(call);
      }
      source_.reset();
      finished_ = true;
      Count(StatusCode::kUnavailable, nullptr);
      call.Finish(Pace::Reason());
    });
  }
  void Count(StatusCode code, const Served* served) const {
    const Time now = counting_.loop.now();
    Tell(counting_.observer, counting_.method, code, now - counting_.arrived, served, now);
  }

  std::unique_ptr<PartSource> source_;  // null once its last part is taken
  const bool trailers_;
  std::uint64_t unannounced_ = 0;  // the size of a message that has not begun
  const Counting counting_;
  io::Loop::TimerId timer_ = 0;
  Pace pace_;
  std::uint64_t given_ = 0;  // bytes to the call
  Served served_;            // once the source has ended
  bool finished_ = false;
};

}  // namespace

PendingCalls::~PendingCalls() {
  // Those that a node still holds outlive the edge: they hang in no list from here on.
  while (!empty()) Remove(front());
}

void PendingCalls::Push(Link& link) {
  link.prev = head_.prev;
  link.next = &head_;
  head_.prev->next = &link;
  head_.prev = &link;
}

void PendingCalls::Remove(Link& link) {
  link.prev->next = link.next;
  link.next->prev = link.prev;
  link.prev = link.next = &link;
}

PendingCall::PendingCall(const Context& context, Request& request)
    : call_(&context.call),
      pending_(context.pending),
      observer_(context.observer),
      loop_(context.loop),
      arrived_(context.loop.wake_time()),
      method_(request.method),
      trailers_(request.consistency.trailers) {
  const std::size_t size = request.viewed_bytes();
  char* copy = inline_;
  if (size > kInlineBytes) {
    held_ = context.call.Hold(kCopies * size);
    large_.resize(size);
    copy = large_.data();
  }
  request.CopyTo(copy);
  bytes_ = request.bytes;
  const bool waits = context.call.deadline() != kNever || context.timeout == 0;
  if (!waits) due_ = arrived_ + context.timeout;
  request.deadline = std::min(due_, context.call.deadline());
  context.call.context = static_cast<CallState*>(this);
  if (due_ != kNever) context.pending.Push(*this);
}

COPPICE_FLATTEN PendingCall::~PendingCall() {
  if (call_ != nullptr) PendingCall::Fail(ToStatus(EtcdError::kStopped));
}

bool PendingCall::IsAwaited() const {
  if (call_ != nullptr) return true;
  const bool outlives = (outlives_call_ != nullptr && *outlives_call_) ||
                        (method_ == Method::kLeaseRevoke && COPPICE_MUTANT(kStartCanceledCall));
  return outlives && loop_.now() < arrived_ + kDefaultTimeout;
}

// The call, for its one answer; null if it is over.
rpc::Call* PendingCall::Take() {
  PendingCalls::Remove(*this);
  if (call_ != nullptr) call_->context = nullptr;
  return std::exchange(call_, nullptr);
}

void PendingCall::Count(StatusCode code, const Served* served) {
  const Time now = loop_.now();
  // A call can be failed before its delay at a rate limit has passed.
  Tell(observer_, method_, code, std::max<Micros>(now - arrived_, 0), served, now);
}

Time PendingCall::ExtendDeadline() {
  if (next == this) return 0;  // it is not listed for the default timeout
  PendingCalls::Remove(*this);
  pending_.Push(*this);
  due_ = loop_.now() + FindMethod(method_)->timeout;
  return due_;
}

// A client that does not take its answers gets no more of them for now: a read is done again once
// it does, from what there is then. What a write returns is kept for it.
bool PendingCall::Postpone(std::uint64_t bytes) {
  if (call_ == nullptr || bytes < kSmallAnswer) return false;
  if (!OnlyReads(method_, bytes_) || !call_->Postpone(bytes, shared_ != nullptr)) return false;
  Take();
  return true;
}

COPPICE_FLATTEN void PendingCall::Ok(std::span<const std::string_view> pieces,
                                     const Served& served) {
  std::size_t size = 0;
  for (const std::string_view piece : pieces) size += piece.size();
  if (PendingCall::Postpone(size)) return;
  rpc::Call* const call = Take();
  if (call == nullptr) return;
  Count(StatusCode::kOk, &served);
  if (size > 0) NoteResponse(*call, method_, bytes_, pieces.front(), pieces.size() == 1);
  if (shared_ != nullptr) {
    call->BeginParts(size);
    call->AppendShared(*shared_);
  } else {
    call->Write(pieces);
  }
  FinishServed(*call, served, trailers_, loop_);
}

[[gnu::noinline]] void PendingCall::Fail(const Status& status) {
  COPPICE_CHECK(!status.ok(), "an answer without bytes is an error");
  rpc::Call* const call = Take();
  if (call == nullptr) return;
  Count(status.code(), nullptr);
  call->Finish(status);
}

void PendingCall::FailNotProposed(const Status& status) {
  Fail(status);
}

void PendingCall::Parts(std::uint64_t total, std::unique_ptr<PartSource> source) {
  if (total > kAnswerBytesMax) return Fail(TooLargeToSend());
  if (Postpone(total)) return;
  rpc::Call* const call = Take();
  if (call == nullptr) return;
  // Parts that cannot be peeked at are made from the local store, which has their revision.
  NoteResponse(*call, method_, bytes_, source->Peek());
  const bool gathered = call->NeedsWholeMessages() && total > 0 &&
                        GatherParts(loop_, call->Hold(0).budget(), total, source);
  auto* const sender =
      new PartsSender(std::move(source), *call, trailers_, {observer_, loop_, arrived_, method_});
  call->context = static_cast<CallState*>(sender);
  gathered ? sender->BeginWithFirstPart(total) : call->BeginParts(total);
  sender->Send(*call);
}

// A client that exits often cannot wait for its revocation, and may close its connection just after
// it cancels. One that stays may grant the ID again.
void PendingCall::OnDone() {
  if (method_ == Method::kLeaseRevoke) outlives_call_ = call_->ConnectionClosed();
  PendingCalls::Remove(*this);
  call_ = nullptr;
}

void FinishServed(rpc::Call& call, const Served& served, bool trailers, io::Loop& loop) {
  if (!trailers) return call.Finish(OkStatus());
  char id[16];
  const std::string_view by(id, std::to_chars(id, std::end(id), served.by.value(), 16).ptr);
  const bool timed = served.staleness >= 0;
  const std::string staleness =
      timed ? FormatDuration(served.StalenessAt(loop.Refresh())) : std::string();
  const std::pair<std::string_view, std::string_view> pairs[] = {
      {"coppice-served-by", by},
      {"coppice-served-consistency", NameOf(served.mode)},
      {"coppice-staleness", staleness}};
  // A serializable read has no staleness before the node's first ReadIndex round.
  const std::size_t count = timed ? 3 : served.mode == ReadMode::kSerializable ? 2 : 1;
  call.Finish(OkStatus(), {pairs, count});
}

}  // namespace coppice::api
