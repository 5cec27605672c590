#include "common/links/backend.h"

#include <algorithm>
#include <utility>

#include "common/api/authenticator.h"
#include "common/api/errors.h"
#include "common/api/methods.h"
#include "common/base/coding.h"
#include "common/base/flatten.h"
#include "common/base/free_memory.h"
#include "common/base/log.h"
#include "common/base/receive_window.h"
#include "common/io/transport/envelope.h"
#include "common/links/part_queue.h"
#include "common/trace/active_span.h"

namespace coppice::links {
namespace {

// Of a slot's buffers between requests; those that only a burst uses keep nothing.
constexpr std::size_t kKeptBytesMax = 4096;
constexpr std::uint32_t kKeepingSlots = 1024;
// An answer that has begun is lost once its connection has been silent for this long, plus some
// round trips. On a narrow link its parts can queue behind other answers for much longer, and a
// sender that is alive ends a stalled answer itself (api::Pace).
constexpr Micros kPartTimeout = 7 * kSecond;
constexpr int kPartTimeoutRoundTrips = 4;
// Windows grow until their client holds one in so many bytes of what it may. That leaves room for
// its other calls, which wait beyond a half.
constexpr std::size_t kWindowsShare = 3;
constexpr std::size_t kBulkFrameBytes = 4U << 10;
constexpr int kExpiredAtOnceMax = 1000;
constexpr std::size_t kLookedAtOnceMax = 4096;

// Tells the clients of this process apart, for those who serve them by turns.
std::uint64_t TagOf(const io::Origin& origin) {
  if (origin.port == 0) return origin.high;  // another node's client
  return Mix64(Mix64(origin.high + origin.port) + origin.low);
}

void SetClientAddress(const api::Request& request, io::Envelope& envelope) {
  const api::MethodInfo* const info = api::FindMethod(request.method);
  if (info == nullptr || !info->writes) return;
  envelope.address_high = request.client().high;
  envelope.address_low = request.client().low;
  envelope.port = request.client().port;
}

// False if malformed: what reads the consistency relies on its being one.
bool ReadServed(std::string_view last24, Time sent_at, api::Served& served) {
  const io::ReplyTail tail = io::ReadReplyTail(last24);
  if (tail.mode > static_cast<std::uint8_t>(ReadMode::kLeased)) return false;
  if (tail.compact_revision < 0) return false;
  served.compact_revision = tail.compact_revision;
  served.by = NodeId(tail.served_by);
  served.mode = static_cast<ReadMode>(tail.mode);
  served.staleness =
      tail.staleness_ms_x8 == UINT32_MAX ? -1 : static_cast<Micros>(tail.staleness_ms_x8) * 125;
  served.at = sent_at;
  served.keys = tail.keys;
  served.work = static_cast<Micros>(tail.work_ms) * kMillisecond;
  return true;
}

}  // namespace

// An answer between its frames and whoever takes it: both hold it.
struct Backend::Incoming {
  Backend* backend = nullptr;  // null once nothing more comes
  std::uint32_t index = 0;     // of the slot
  PartQueue arrived;           // and not taken
  ReceiveWindow window{io::kStreamCreditBytes};
  std::uint64_t left = 0;  // announced, not arrived
  Time waiting_since = 0;  // for more
  bool ended = false;
  Status lost;
  api::Served served;
  std::function<void()> ready;

  // Calls what may destroy the taking end.
  static void Tell(const std::shared_ptr<Incoming>& incoming) {
    const auto ready = incoming->ready;
    if (ready) ready();
  }
};

class Backend::IncomingParts final : public api::PartSource {
 public:
  explicit IncomingParts(std::shared_ptr<Incoming> incoming) : incoming_(std::move(incoming)) {}
  ~IncomingParts() override {
    incoming_->ready = nullptr;
    if (incoming_->backend == nullptr) return;
    incoming_->backend->SendCancel(incoming_->index);
    incoming_->backend->Free(incoming_->index);
  }

  Next Take(std::string& out) override {
    if (!incoming_->lost.ok()) return Next::kLost;
    PartQueue& arrived = incoming_->arrived;
    if (arrived.size() > 0) {
      if (!paced_ && !out.empty()) ReserveRest(out);
      const std::size_t taken = arrived.Pop(out);
      if (!incoming_->ended) incoming_->backend->Grant(*incoming_, taken, WindowMax());
      const std::size_t held = incoming_->ended ? arrived.size() : incoming_->window.open();
      charge_.Resize(held - std::min(held, io::kStreamCreditBytes));
    }
    if (arrived.size() > 0) return Next::kMore;
    return incoming_->ended ? Next::kEnd : Next::kWait;
  }
  std::string_view Peek() const override { return incoming_->arrived.front(); }
  void ChargeTo(Charge&& charge) override {
    charge_ = std::move(charge);
    paced_ = true;
  }
  void SetReady(std::function<void()> ready) override { incoming_->ready = std::move(ready); }
  api::Served served() const override { return incoming_->served; }
  Status status() const override { return incoming_->lost; }

 private:
  // The consumer gathers the whole answer, which would be copied each time that `out` doubles. The
  // announced size is only the peer's word, so it is believed up to a window's worth.
  void ReserveRest(std::string& out) const {
    const std::uint64_t rest = incoming_->arrived.size() + incoming_->left;
    if (rest <= ReceiveWindow::kBytesMax && out.size() + rest > out.capacity()) {
      out.reserve(out.size() + rest);
    }
  }

  std::size_t WindowMax() const {
    const Account* const account = charge_.account();
    if (account == nullptr) return ReceiveWindow::kBytesMax;
    const std::size_t allowed = account->max() / kWindowsShare;
    const std::size_t others = account->held() - charge_.bytes();
    return io::kStreamCreditBytes + allowed - std::min(allowed, others);
  }

  const std::shared_ptr<Incoming> incoming_;
  Charge charge_;       // for the window beyond the initial credit, which the consumer accounts for
  bool paced_ = false;  // ChargeTo was called
};

Backend::Backend(io::Loop& loop, io::Transport& transport, Link::Options address,
                 Observer& observer, Rng rng)
    : loop_(loop), observer_(observer), link_(loop, transport, std::move(address), *this, rng) {}

Backend::~Backend() {
  const Status gone = MakeStatus(StatusCode::kUnavailable, "the connection was given up");
  for (std::uint32_t index = 0; index < slots_.size(); ++index) {
    if (!slots_[index].used) continue;
    if (slots_[index].incoming != nullptr) {
      Lose(index, gone);
    } else {
      slots_[index].replier->Fail(gone);
    }
  }
}

COPPICE_FLATTEN void Backend::Send(const api::Request& request,
                                   std::unique_ptr<api::Replier> replier, Keep keep, bool costly) {
  std::uint32_t index = 0;
  if (free_.empty()) {
    index = static_cast<std::uint32_t>(slots_.size());
    slots_.emplace_back();
  } else {
    index = free_.back();
    free_.pop_back();
  }
  Slot& slot = slots_[index];
  slot.used = true;
  slot.method = request.method;
  slot.read = request.counts_as_read;
  reads_ += request.counts_as_read ? 1 : 0;
  slot.costly = costly;
  costly_ += costly ? 1 : 0;
  if (keep == Keep::kYes) slot.request.emplace(request).CopyTo(slot.kept);
  slot.replier = std::move(replier);
  slot.sent_at = loop_.now();
  // A proxy keeps its reads' deadlines, which it may extend. It then stops awaiting the answer.
  if (!slot.read) due_.Add(index, request.deadline);
  io::Envelope envelope;
  envelope.principal = request.principal.name;
  envelope.authenticated_by = request.principal.by;
  envelope.token = request.principal.token;
  envelope.epoch = request.principal.epoch;
  envelope.consistency = request.consistency;
  envelope.hops = request.hops;
  envelope.pacing = request.pacing;
  envelope.client = TagOf(request.origin);
  if (!request.counts_as_read) SetClientAddress(request, envelope);
  if (request.span) {
    envelope.trace_high = request.span->context().trace_high;
    envelope.trace_low = request.span->context().trace_low;
    envelope.span = request.span->context().span;
  }
  if (request.deadline != kNever) {
    envelope.deadline_left = std::max<Micros>(request.deadline - loop_.now(), 1);
  }
  head_.clear();
  io::PutEnvelope(head_, envelope);
  io::Frame frame;
  frame.type = io::FrameType::kRequest;
  frame.method = static_cast<std::uint16_t>(request.method);
  frame.stream = {index, slot.generation};
  link_.connection()
      ->BeginFrame(frame, head_.size() + request.bytes.size())
      .append(head_)
      .append(request.bytes);
}

void Backend::OnFrame(Link& /*link*/, const io::Frame& frame) {
  // A loop that has slept reads its clock only after its first event. Latencies and windows need
  // the time of arrival, which is read once for each packet.
  if (!std::exchange(in_packet_, frame.followed)) received_at_ = loop_.Refresh();
  if (frame.payload.size() > kBulkFrameBytes) bulk_at_ = received_at_;
  if (frame.type == io::FrameType::kReply) return OnReply(frame);
  if (frame.type == io::FrameType::kHeld) return OnHeld(frame.stream);
  if (frame.type == io::FrameType::kNodeState) phase_ = std::max(phase_, Phase::kAccepting);
  if (frame.type == io::FrameType::kGoAway && phase_ != Phase::kGoingAway) {
    phase_ = Phase::kGoingAway;
    EchoGoAway();
  }
  observer_.OnFrame(*this, frame);
}

void Backend::EchoGoAway() {
  if (phase_ != Phase::kGoingAway || outstanding() > 0) return;
  link_.connection()->Send(io::FrameType::kGoAway, {});
}

void Backend::OnHeld(io::StreamId stream) {
  if (stream.slot >= slots_.size()) return;
  const Slot& slot = slots_[stream.slot];
  if (!slot.used || slot.read) bulk_at_ = received_at_;  // it waits for memory
  if (slot.generation == stream.generation && slot.replier != nullptr) slot.replier->OnHeld();
}

[[gnu::always_inline]] inline void Backend::OnReply(const io::Frame& frame) {
  const std::uint32_t index = frame.stream.slot;
  if (index >= slots_.size() || !slots_[index].used ||
      slots_[index].generation != frame.stream.generation) {
    // Of a request that was given up here: what it still has to send waits for credit there.
    if ((frame.flags & io::kFlagMore) != 0) SendCancel(frame.stream);
    return;
  }
  const bool more = (frame.flags & io::kFlagMore) != 0;
  std::string_view payload = frame.payload;
  if ((frame.flags & io::kFlagError) != 0) return OnError(index, payload);
  if (slots_[index].incoming != nullptr) return OnPart(index, payload, !more);
  const bool total = (frame.flags & io::kFlagTotal) != 0;
  if (more) return total ? OnFirstPart(index, payload) : Malformed();
  if (total && payload.size() < 8) return Malformed();
  OnWhole(index, total ? payload.substr(8) : payload);
}

void Backend::Malformed() {
  link_.Close(MakeStatus(StatusCode::kDataLoss, "malformed reply"));
}

COPPICE_FLATTEN void Backend::OnWhole(std::uint32_t index, std::string_view payload) {
  if (payload.size() < io::kReplyTailSize) return Malformed();
  const std::string_view body = payload.substr(0, payload.size() - io::kReplyTailSize);
  api::Served served;
  if (!ReadServed(payload.substr(body.size()), slots_[index].sent_at, served)) return Malformed();
  const auto replier = std::move(slots_[index].replier);
  const Micros latency = MeasureLatency(index);
  Free(index);
  replier->Ok({&body, 1}, served);
  observer_.OnAnswered(*this, latency);
}

void Backend::OnFirstPart(std::uint32_t index, std::string_view payload) {
  if (payload.size() < 8) return Malformed();
  Slot& slot = slots_[index];
  const auto total = GetLe<std::uint64_t>(payload.data());
  const auto replier = std::move(slot.replier);
  const Micros latency = MeasureLatency(index);
  const auto incoming = std::make_shared<Incoming>();
  incoming->backend = this;
  incoming->index = index;
  incoming->left = total;
  slot.incoming = incoming;
  due_.Remove(index);
  due_.Add(index, loop_.now() + PartTimeout());
  FreeMemory(slot.kept);
  OnPart(index, payload.substr(8), false);
  replier->Parts(total, std::make_unique<IncomingParts>(incoming));
  observer_.OnAnswered(*this, latency);
}

void Backend::OnPart(std::uint32_t index, std::string_view payload, bool last) {
  const std::shared_ptr<Incoming> incoming = slots_[index].incoming;
  if (last && payload.size() < io::kReplyTailSize) return Malformed();
  const std::string_view body = payload.substr(0, payload.size() - (last ? io::kReplyTailSize : 0));
  if (body.size() > incoming->left || (last && body.size() < incoming->left)) return Malformed();
  if (last && !ReadServed(payload.substr(body.size()), slots_[index].sent_at, incoming->served)) {
    return Malformed();
  }
  incoming->arrived.Push(body);
  incoming->left -= body.size();
  incoming->waiting_since = loop_.now();
  if (incoming->arrived.size() > incoming->window.open()) return Malformed();
  if (last) {
    incoming->ended = true;
    incoming->backend = nullptr;
    Free(index);
  }
  Incoming::Tell(incoming);
}

void Backend::OnError(std::uint32_t index, std::string_view payload) {
  if (payload.size() < 2) return Malformed();
  const auto code = static_cast<StatusCode>(payload[0]);
  if (code <= StatusCode::kOk || code > StatusCode::kUnauthenticated) return Malformed();
  const Status status = MakeStatus(code, payload.substr(2));
  const bool not_proposed = payload[1] != 0;
  if (slots_[index].incoming != nullptr) return Lose(index, status);
  // Whoever hears of it may send, which moves the slots: all is taken out before.
  const Micros latency = MeasureLatency(index);
  Unanswered refused = Take(index);
  if (not_proposed && status.code() == StatusCode::kUnavailable) {
    refused.certainly_not_done = true;
    refused.reason = status;
    observer_.OnNotProposed(*this, std::move(refused));
  } else {
    not_proposed ? refused.replier->FailNotProposed(status) : refused.replier->Fail(status);
  }
  observer_.OnAnswered(*this, latency);
}

// Ends an answer that has begun and will not be completed.
void Backend::Lose(std::uint32_t index, const Status& why) {
  const std::shared_ptr<Incoming> incoming = slots_[index].incoming;
  incoming->lost = why;
  incoming->backend = nullptr;
  Free(index);
  Incoming::Tell(incoming);
}

Micros Backend::MeasureLatency(std::uint32_t index) {
  const Micros latency = loop_.now() - slots_[index].sent_at;
  if (round_trip_ == 0 || latency < round_trip_) round_trip_ = std::max<Micros>(latency, 1);
  return latency;
}

Micros Backend::PartTimeout() const {
  return kPartTimeout + kPartTimeoutRoundTrips * round_trip_;
}

void Backend::Grant(Incoming& incoming, std::size_t taken, std::size_t window_max) {
  incoming.waiting_since = loop_.now();
  due_.Remove(incoming.index);
  due_.Add(incoming.index, incoming.waiting_since + PartTimeout());
  incoming.window.Consume(loop_.now(), round_trip_, taken);
  // One byte more, because a sender without credit does not send even an empty last frame.
  const std::uint64_t needed = incoming.arrived.size() + incoming.left + 1;
  const std::uint32_t bytes = incoming.window.Grant(loop_.now(), window_max, needed);
  if (bytes == 0 || link_.connection() == nullptr) return;
  std::string grant;
  PutLe(grant, bytes);
  io::Frame credit;
  credit.type = io::FrameType::kCredit;
  credit.stream = {incoming.index, slots_[incoming.index].generation};
  credit.payload = grant;
  link_.connection()->Send(credit);
}

void Backend::Down(const Status& reason) {
  phase_ = Phase::kConnecting;
  round_trip_ = 0;
  in_packet_ = false;
  std::vector<Unanswered> left;
  std::vector<std::uint32_t> begun;
  for (std::uint32_t index = 0; index < slots_.size(); ++index) {
    if (!slots_[index].used) continue;
    if (slots_[index].incoming != nullptr) {
      begun.push_back(index);
      continue;
    }
    left.push_back(Take(index));
    left.back().reason = reason;
  }
  for (const std::uint32_t index : begun) {
    Lose(index, MakeStatus(StatusCode::kUnavailable,
                           "etcdserver: the connection was lost in the middle of the answer: " +
                               std::string(MessageOf(reason))));
  }
  observer_.OnDown(*this, reason, std::move(left));
}

// Some of them each time, so that it does not take long.
void Backend::CancelUnawaited() {
  for (std::size_t i = std::min(slots_.size(), kLookedAtOnceMax); i > 0; --i) {
    if (looked_ >= slots_.size()) looked_ = 0;
    const std::uint32_t index = looked_++;
    const Slot& slot = slots_[index];
    if (!slot.used || slot.incoming != nullptr || slot.replier->IsAwaited()) continue;
    SendCancel(index);
    Free(index);
  }
}

bool Backend::Expire(Time now) {
  CancelUnawaited();
  for (int i = 0; i < kExpiredAtOnceMax; ++i) {
    const auto index = due_.TakeDue(now);
    if (!index) return false;
    ExpireSlot(*index, now);
  }
  return due_.next() <= now;
}

void Backend::ExpireSlot(std::uint32_t index, Time now) {
  Slot& slot = slots_[index];
  if (slot.incoming != nullptr) {
    // One that nobody takes may wait for ever: its client's deadline ends it. Grant comes next.
    const Incoming& incoming = *slot.incoming;
    if (incoming.arrived.size() > 0) return;
    const Time due = std::max(incoming.waiting_since, received_at_) + PartTimeout();
    if (due > now) return due_.Add(index, due);
    SendCancel(index);
    return Lose(index, api::ToStatus(api::EtcdError::kTimeout));
  }
  const auto replier = std::move(slot.replier);
  SendCancel(index);
  Free(index);
  replier->Fail(api::ToStatus(api::EtcdError::kTimeout));
}

std::vector<Unanswered> Backend::Withdraw(const std::function<bool(const api::Replier&)>& which) {
  return WithdrawSlots([&which](const Slot& slot) { return which(*slot.replier); });
}

std::vector<Unanswered> Backend::WithdrawAll(api::Method method) {
  return WithdrawSlots([method](const Slot& slot) { return slot.method == method; });
}

std::vector<Unanswered> Backend::WithdrawSlots(const std::function<bool(const Slot&)>& which) {
  std::vector<Unanswered> taken;
  for (std::uint32_t index = 0; index < slots_.size(); ++index) {
    const Slot& slot = slots_[index];
    if (!slot.used || slot.incoming != nullptr || !which(slot)) continue;
    SendCancel(index);
    taken.push_back(Take(index));
    taken.back().reason = MakeStatus(StatusCode::kUnavailable, "withdrawn");
  }
  return taken;
}

void Backend::SendCancel(std::uint32_t index) {
  SendCancel(io::StreamId{index, slots_[index].generation});
}

void Backend::SendCancel(io::StreamId stream) {
  if (link_.connection() == nullptr) return;
  io::Frame cancel;
  cancel.type = io::FrameType::kCancel;
  cancel.stream = stream;
  link_.connection()->Send(cancel);
}

Unanswered Backend::Take(std::uint32_t index) {
  Slot& slot = slots_[index];
  Unanswered out;
  if (slot.request) out.request = *slot.request;
  out.kept = std::move(slot.kept);
  out.replier = std::move(slot.replier);
  Free(index);
  return out;
}

void Backend::Free(std::uint32_t index) {
  due_.Remove(index);
  Slot& slot = slots_[index];
  slot.used = false;
  reads_ -= slot.read ? 1 : 0;
  costly_ -= slot.costly ? 1 : 0;
  ++slot.generation;
  slot.replier.reset();
  slot.incoming.reset();
  slot.request.reset();
  if (slot.kept.capacity() > kKeptBytesMax || index >= kKeepingSlots) FreeMemory(slot.kept);
  free_.push_back(index);
  EchoGoAway();
}

}  // namespace coppice::links
