#include "proxy/watch/upstreams.h"

#include <algorithm>
#include <string>
#include <utility>

#include "common/base/backoff.h"

namespace coppice::proxy {
namespace {

// Set in the slots of watch streams. Requests on the same connection leave it clear.
constexpr std::uint32_t kSlotBit = 1U << 31;
constexpr Micros kMemoryRetry = 50 * kMillisecond;

}  // namespace

// --- Opening and closing.

bool Upstreams::Open(Upstream& u, Revision start) {
  Subscription& s = *u.subscription_;
  if (shared_.now >= u.retry_at_) {
    const Opening opening = u.live_ && !s.created() ? Opening::kFirst : Opening::kResumed;
    if (const ConnectionId to = backends_.Choose(s.range, u.avoid_, opening); to != kNoConnection) {
      u.avoid_ = kNoConnection;
      OpenAt(to, u, start);
      return true;
    }
    BackOff(u);
  }
  s.TouchAt(u.retry_at_);
  return false;
}

void Upstreams::OpenAt(ConnectionId connection, Upstream& u, Revision start) {
  do {
    last_slot_ = (last_slot_ + 1) | kSlotBit;
  } while (slots_.contains(last_slot_));
  Adopt(u, SendCreate(connection, u, last_slot_, start));
}

Upstream::Request Upstreams::SendCreate(ConnectionId to, Upstream& u, std::uint32_t slot,
                                        Revision start) {
  const Subscription& s = *u.subscription_;
  const io::StreamId id{.slot = slot, .generation = ++generation_};
  ++connections_[to].streams;
  const std::string payload = replica::EncodeWatchCreate(
      {.range = s.range, .prev_kv = s.prev_kv(), .start = start, .credit = shared_.options.credit});
  backends_.Send(to, {.type = io::FrameType::kWatchCreate, .stream = id, .payload = payload});
  return {to, id, start, shared_.now};
}

void Upstreams::Adopt(Upstream& u, const Upstream::Request& request) {
  u.stream_.request = request;
  u.stream_.window = ReceiveWindow(shared_.options.credit);
  slots_[request.id.slot] = &u;
}

void Upstreams::Close(Upstream& u, bool tell) {
  if (u.idle()) return;
  slots_.erase(u.stream_.request.id.slot);
  Withdraw(u.stream_.successor, /*tell=*/true);
  Withdraw(u.stream_.request, tell);
  partial_bytes_ -= u.stream_.partial_bytes;
  u.stream_ = {};
  u.OnClosed();
}

void Upstreams::Withdraw(Upstream::Request& request, bool tell) {
  const ConnectionId from = std::exchange(request.connection, kNoConnection);
  if (from == kNoConnection) return;
  --connections_.at(from).streams;
  if (!tell) return;
  backends_.Send(from, {.type = io::FrameType::kWatchCancel, .stream = request.id, .payload = {}});
}

void Upstreams::BackOff(Upstream& u) {
  const Backoff backoff(shared_.options.retry_min, shared_.options.retry_max);
  u.retry_at_ = shared_.now + backoff.After(u.failures_);
  if (u.live_) ++u.failures_;
}

bool Upstreams::Uses(ConnectionId connection) const {
  const auto it = connections_.find(connection);
  return it != connections_.end() && it->second.streams > 0;
}

void Upstreams::OnLost(ConnectionId connection) {
  for (auto it = Uses(connection) ? slots_.begin() : slots_.end(); it != slots_.end();) {
    Upstream& u = *(it++)->second;  // Close erases it
    if (u.stream_.successor.connection == connection) Withdraw(u.stream_.successor, /*tell=*/false);
    if (u.connection() != connection) continue;
    Close(u, /*tell=*/false);
    u.subscription_->Touch();
  }
  connections_.erase(connection);
}

// --- Moves.

void Upstreams::OnStale(ConnectionId connection) {
  if (!Uses(connection) || backends_.ChooseFresher({}, connection) == kNoConnection) return;
  for (const auto& [slot, u] : slots_) {
    if (u->connection() != connection) continue;
    u->stream_.stale = true;
    u->subscription_->Touch();
  }
}

void Upstreams::MoveIfStale(Upstream& u) {
  Upstream::Stream& stream = u.stream_;
  if (!std::exchange(stream.stale, false)) return;
  const ConnectionId to = backends_.ChooseFresher(u.subscription_->range, u.connection());
  if (to == kNoConnection) return;
  if (u.live_ && stream.open) {
    if (std::exchange(stream.stuck_at, u.next()) != u.next()) stream.stuck_since = shared_.now;
    if (shared_.now - stream.stuck_since < shared_.options.stale_wait_max) return BeginMove(u, to);
  }
  Close(u);
  OpenAt(to, u, u.Start());
}

void Upstreams::Poll() {
  rebalance_.Poll([this](Upstream* u) {
    if (!u->live_ || !u->current()) return;
    const auto best = backends_.Choose(u->subscription_->range, kNoConnection, Opening::kMoved);
    if (best != kNoConnection && best != u->connection()) BeginMove(*u, best);
  });
}

void Upstreams::BeginMove(Upstream& u, ConnectionId to) {
  if (u.stream_.successor.connection == to) return;
  if (u.Start() < shared_.compact_revision) return ScheduleRebalance();
  Withdraw(u.stream_.successor, /*tell=*/true);
  u.stream_.successor = SendCreate(to, u, u.stream_.request.id.slot, u.Start());
}

// A backend creates a stream even if it has compacted the start, and cancels it right afterwards.
bool Upstreams::OnSuccessorFrame(ConnectionId connection, const io::Frame& frame) {
  const auto it = slots_.find(frame.stream.slot);
  if (it == slots_.end()) return true;
  Upstream& u = *it->second;
  const Upstream::Request request = u.stream_.successor;
  if (request.connection != connection || request.id != frame.stream) return true;
  const bool opened = frame.type == io::FrameType::kWatchCreated;
  replica::WatchCreatedFrame created;
  if (opened && !replica::DecodeWatchCreated(frame.payload, created)) return false;
  shared_.Learn(created.at, created.compact_revision);
  if (!opened || request.start < shared_.compact_revision) {
    Withdraw(u.stream_.successor, /*tell=*/true);
    ScheduleRebalance();
    return true;
  }
  u.stream_.successor = {};
  Close(u);
  Adopt(u, request);
  u.subscription_->Touch();
  return OnCreated(u, frame.payload);
}

// --- Frames.

Upstream* Upstreams::Find(ConnectionId connection, io::StreamId id) const {
  const auto it = slots_.find(id.slot);
  if (it == slots_.end()) return nullptr;
  const Upstream::Request& request = it->second->stream_.request;
  return request.id == id && request.connection == connection ? it->second : nullptr;
}

bool Upstreams::OnFrame(ConnectionId connection, const io::Frame& frame) {
  if (frame.type == io::FrameType::kWatermark) return OnWatermark(connection, frame.payload);
  Upstream* const u = Find(connection, frame.stream);
  if (u == nullptr) return OnSuccessorFrame(connection, frame);
  u->subscription_->Touch();
  if (frame.type == io::FrameType::kWatchEvents) return OnEvents(*u, frame);
  if (frame.type == io::FrameType::kWatchCreated) return OnCreated(*u, frame.payload);
  if (frame.type != io::FrameType::kWatchCanceled) return false;
  replica::WatchCanceledFrame canceled;
  if (!replica::DecodeWatchCanceled(frame.payload, canceled)) return false;
  OnCanceled(*u, canceled, /*tell=*/false);
  return true;
}

bool Upstreams::OnCreated(Upstream& u, std::string_view payload) {
  replica::WatchCreatedFrame created;
  if (!replica::DecodeWatchCreated(payload, created) || u.stream_.open) return false;
  shared_.Learn(created.at, created.compact_revision);
  const Upstream::Request& request = u.stream_.request;
  const Revision after = request.start == 0 ? created.at : request.start - 1;
  const bool first = u.live_ && !u.subscription_->created();
  if (first && created.at - after > shared_.options.near_revisions) {
    Close(u);  // The start only seemed near, because our revision was old. It is opened again.
    return true;
  }
  u.stream_.open = true;
  Connection& connection = connections_[request.connection];
  const Micros took = std::max<Micros>(shared_.now - request.sent_at, 1);
  if (connection.round_trip == 0 || took < connection.round_trip) connection.round_trip = took;
  u.OnCreated(after);
  if (first && after >= created.at) {
    u.failures_ = 0;
    // A watermark would say no less: there is nothing else on this connection.
    Revision& complete = connection.mark.complete;
    if (connection.streams == 1) complete = std::max(complete, created.at);
    u.OnMark(&connection.mark);
  } else {
    // It starts in the past: the watermarks so far do not cover it.
    u.stream_.lagging = true;
    connection.lagging.push_back(request.id);
  }
  return true;
}

bool Upstreams::OnEvents(Upstream& u, const io::Frame& frame) {
  Upstream::Stream& stream = u.stream_;
  if (!stream.open) return false;
  if (!HasMemory(u, frame.payload.size())) return true;
  if (stream.partial == nullptr) stream.partial = std::make_shared<mvcc::EncodedEvents>();
  if (!replica::DecodeWatchEvents(frame.payload, *stream.partial)) return false;
  // The first parts of a revision need no credit back: the backend finishes it regardless.
  stream.partial_bytes += frame.payload.size();
  partial_bytes_ += frame.payload.size();
  if ((frame.flags & io::kFlagMore) != 0) return true;
  const std::size_t wire_bytes = std::exchange(stream.partial_bytes, 0);
  partial_bytes_ -= wire_bytes;
  shared_.Learn(stream.partial->revision, 0);
  shared_.more_follows = frame.followed;
  auto events = shared_.options.memory.Intern(std::exchange(stream.partial, nullptr));
  u.OnEvents(std::move(events), wire_bytes);
  return true;
}

void Upstreams::OnCanceled(Upstream& u, replica::WatchCanceledFrame canceled, bool tell) {
  shared_.Learn(0, canceled.compact_revision);
  if (canceled.compact_revision != 0) canceled.compact_revision = shared_.compact_revision;
  const ConnectionId from = u.connection();
  Close(u, tell);
  if (const auto gap = u.cancellations_.Add(canceled, u.next())) return u.OnGap(*gap);
  u.avoid_ = from;
  BackOff(u);
}

bool Upstreams::OnWatermark(ConnectionId id, std::string_view payload) {
  replica::WatermarkFrame mark;
  if (!replica::DecodeWatermark(payload, mark)) return false;
  shared_.Learn(mark.complete, mark.compact_revision);
  Connection& connection = connections_[id];
  ++watermarks_;
  const std::vector<io::StreamId> lagged = std::exchange(connection.lagging, {});
  for (const io::StreamId& stream : mark.lagging) {
    Upstream* const u = Find(id, stream);
    if (u == nullptr || !u->stream_.open) continue;
    connection.lagging.push_back(stream);
    u->stream_.lagged_at = watermarks_;
    u->stream_.lagging = true;
    u->OnMark(nullptr);  // What the earlier watermark said of it still holds.
  }
  connection.mark.complete = std::max(connection.mark.complete, mark.complete);
  for (const io::StreamId& stream : lagged) {
    Upstream* const u = Find(id, stream);
    if (u == nullptr || u->stream_.lagged_at == watermarks_) continue;
    u->stream_.lagging = false;
    u->failures_ = 0;
    u->OnMark(&connection.mark);
    u->subscription_->Touch();
  }
  return true;
}

void Upstreams::HastenWatermarks() {
  const std::string none = replica::EncodeCredit(0);
  for (const auto& [id, connection] : connections_) {
    if (connection.streams == 0) continue;
    backends_.Send(id,
                   {.type = io::FrameType::kCredit, .stream = {.slot = kSlotBit}, .payload = none});
  }
}

// --- Flow control.

void Upstreams::Consume(Upstream& u, std::size_t wire_bytes) {
  u.stream_.window.Consume(shared_.now, round_trip(u.connection()), wire_bytes);
}

void Upstreams::GrantCredit(Upstream& u, bool queues) {
  // Other events go straight into a ring, whatever the window.
  const std::size_t size_max = queues ? queue_bytes_max() / queues_ : ReceiveWindow::kBytesMax;
  const std::uint32_t credit = u.stream_.window.Grant(shared_.now, size_max);
  if (credit == 0) return;
  const std::string payload = replica::EncodeCredit(credit);
  const io::StreamId id = u.stream_.request.id;
  backends_.Send(u.connection(),
                 {.type = io::FrameType::kCredit, .stream = id, .payload = payload});
}

// Returns false, and has closed the stream, if `bytes` more of its revision do not fit. Withholding
// credit would not bound memory, because every stream may overdraw it by a whole revision.
bool Upstreams::HasMemory(Upstream& u, std::size_t bytes) {
  const mvcc::EventMemory& memory = shared_.options.memory;
  if (const mvcc::EncodedEvents* const partial = u.stream_.partial.get()) {
    if (partial->bytes.size() > memory.limits().revision) {
      OnCanceled(u, {0, replica::kWatchTooLarge, partial->revision}, /*tell=*/true);
      return false;
    }
    // Of the revisions that arrive in parts at the same time, the furthest is the last to yield.
    if (partial_bytes_ - u.stream_.partial_bytes <= memory.limits().revision / 2) return true;
  } else if (!memory.is_short() || (!memory.exhausted() && bytes <= memory.Allowance())) {
    return true;
  }
  memory.CountPause();
  u.paused_ = true;
  Close(u);
  return false;
}

bool Upstreams::WaitsForMemory(Upstream& u) {
  const mvcc::EventMemory& memory = shared_.options.memory;
  u.paused_ = u.paused_ ? memory.is_short() || partial_bytes_ > memory.limits().revision / 4
                        : u.subscription_->created() && memory.exhausted();
  if (u.paused_) u.subscription_->TouchAt(shared_.now + kMemoryRetry);
  return u.paused_;
}

}  // namespace coppice::proxy
