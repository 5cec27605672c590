#include "common/replica/watch/watch_connection.h"

#include <algorithm>
#include <array>
#include <utility>

#include "common/replica/watch/watch_events.h"

namespace coppice::replica {
namespace {

constexpr std::size_t kNamedPerPause = 1000;   // lagging streams
constexpr std::size_t kStreamEntryBytes = 56;  // in streams_

}  // namespace

// One subscription: a sink of its own, because each has its own credit.
struct WatchConnection::Stream final : mvcc::WatchSink {
  Stream(WatchConnection& the_connection, io::StreamId the_id, std::uint32_t the_credit)
      : connection(the_connection), id(the_id), credit(the_credit) {}

  void OnReady(mvcc::Watcher&) override { connection.ready_ = true; }
  void OnBehind(mvcc::Watcher&) override { connection.NoteLagging(*this); }
  void OnOpened(mvcc::Watcher&, Revision at) override {
    open = true;
    connection.Send(io::FrameType::kWatchCreated, id,
                    EncodeWatchCreated({at, connection.hub_.compact_revision()}));
  }
  void OnEvents(mvcc::Watcher&, const mvcc::EncodedEventsPtr& events) override {
    if (connection.closed_) return;
    rest = events;
    next = 0;
    connection.SendEvents(*this);
  }
  void OnCanceled(mvcc::Watcher& ended, Revision compact_revision,
                  std::string_view reason) override {
    End({compact_revision, reason, compact_revision != 0 ? static_cast<Cursor&>(ended).next : 0});
  }
  void OnUndeliverable(mvcc::Watcher&, Revision last, std::string_view reason) override {
    End({0, reason, last});
  }
  void End(const WatchCanceledFrame& frame) {
    connection.Send(io::FrameType::kWatchCanceled, id, EncodeWatchCanceled(frame));
    watcher = nullptr;
    rest = nullptr;
    connection.ended_.push_back(Key(id));
  }

  WatchConnection& connection;
  const io::StreamId id;
  std::int64_t credit;  // one revision may overdraw it
  mvcc::Watcher* watcher = nullptr;
  bool open = false;
  bool listed = false;  // in lagging_
  bool full = false;    // in full_
  // What is being sent, and its first event that is not; null: all is.
  mvcc::EncodedEventsPtr rest{};
  std::size_t next = 0;
  mvcc::WatchMemory::Charge charge{connection.hub_.watch_memory(),
                                   sizeof(Stream) + kStreamEntryBytes};
};

WatchConnection::WatchConnection(const WatchConnectionOptions& options, WatchHub& hub,
                                 FrameOut& out, Time now)
    : options_(options), hub_(hub), out_(out), now_(now) {}

WatchConnection::~WatchConnection() {
  Close(SIZE_MAX);
}

bool WatchConnection::Close(std::size_t max) {
  closed_ = true;
  for (; max > 0 && !streams_.empty(); --max) {
    const auto it = streams_.begin();
    if (it->second->watcher != nullptr) hub_.Close(*it->second->watcher);
    streams_.erase(it);
  }
  return streams_.empty();
}

void WatchConnection::NoteLagging(Stream& stream) {
  if (!std::exchange(stream.listed, true)) lagging_.push_back(Key(stream.id));
}

bool WatchConnection::OnFrame(Time now, const io::Frame& frame) {
  now_ = now;
  if (frame.type == io::FrameType::kWatchCreate) return Create(frame);
  std::uint32_t bytes = 0;
  if (frame.type == io::FrameType::kCredit && !DecodeCredit(frame.payload, bytes)) return false;
  if (frame.type == io::FrameType::kCredit && bytes == 0) {
    eager_until_ = now + options_.watermark_busy;
  }
  const auto it = streams_.find(Key(frame.stream));
  if (it == streams_.end()) return true;
  if (frame.type == io::FrameType::kCredit) {
    Credit(*it->second, bytes);
    return true;
  }
  if (frame.type != io::FrameType::kWatchCancel) return false;
  if (it->second->watcher != nullptr) hub_.Close(*it->second->watcher);
  streams_.erase(it);
  return true;
}

bool WatchConnection::Create(const io::Frame& frame) {
  WatchCreateFrame create;
  if (!DecodeWatchCreate(frame.payload, create)) return false;
  if (streams_.size() >= options_.streams_max) {
    Send(io::FrameType::kWatchCanceled, frame.stream,
         EncodeWatchCanceled({0, "etcdserver: too many requests"}));
    return true;
  }
  using Claim = mvcc::WatchMemory::Claim;
  Claim claim = create.start != 0 ? Claim::kResumed : Claim::kMany;
  if (streams_.size() < mvcc::WatchMemory::kFewWatchers) claim = Claim::kFew;
  const mvcc::WatchMemory* const memory = hub_.watch_memory();
  if (memory != nullptr && !memory->Admits(mvcc::KeyBytesOf(create.range), claim)) {
    Send(io::FrameType::kWatchCanceled, frame.stream,
         EncodeWatchCanceled({0, mvcc::kNoWatchMemory}));
    return true;
  }
  auto& stream = streams_[Key(frame.stream)];
  if (stream != nullptr) return false;  // the proxy names no two streams alike
  stream = std::make_unique<Stream>(*this, frame.stream, create.credit);
  stream->watcher = hub_.Prepare(
      {.range = create.range, .prev_kv = create.prev_kv, .start = create.start}, *stream);
  opening_.push_back(Key(frame.stream));
  ready_ = true;
  return true;
}

void WatchConnection::Credit(Stream& stream, std::uint32_t bytes) {
  stream.credit += bytes;
  GoOn(stream);
}

bool WatchConnection::HasRoom() const {
  return out_.unsent_bytes() < std::min(options_.unsent_bytes_max, hub_.memory().limits().link);
}

// Takes events again, if it has credit and the connection has room.
void WatchConnection::GoOn(Stream& stream) {
  if (stream.writable) return;
  if (!HasRoom()) {
    if (!std::exchange(stream.full, true)) full_.push_back(Key(stream.id));  // OnDrained comes
    return;
  }
  if (stream.rest != nullptr) return SendEvents(stream);
  if (stream.credit <= 0) return;  // a kCredit comes
  stream.writable = true;
  hub_.Drained(stream);
}

void WatchConnection::OnDrained(Time now) {
  now_ = now;
  for (const std::uint64_t key : std::exchange(full_, {})) {
    const auto it = streams_.find(key);
    if (it == streams_.end()) continue;
    it->second->full = false;
    GoOn(*it->second);
  }
}

void WatchConnection::TryOpenAll() {
  if (!std::exchange(ready_, false)) return;
  std::erase_if(opening_, [this](std::uint64_t key) {
    const auto it = streams_.find(key);
    return it == streams_.end() || hub_.TryOpen(*it->second->watcher);
  });
}

// What is left of a stream's revision, as far as the connection has room.
void WatchConnection::SendEvents(Stream& stream) {
  while (stream.rest != nullptr && HasRoom()) {
    SendPart(stream);
  }
  if (stream.rest != nullptr) NoteLagging(stream);
  const bool room = stream.rest == nullptr && HasRoom();
  if (stream.writable && room && stream.credit > 0) return;
  stream.writable = false;
  GoOn(stream);  // or notes what it waits for
}

void WatchConnection::SendPart(Stream& stream) {
  const mvcc::EncodedEvents& events = *stream.rest;
  const std::size_t first = stream.next;
  std::size_t last = first + 1;
  while (last < events.size() &&
         events.end(last) - events.begin(first) <= options_.frame_bytes_max) {
    ++last;
  }
  const WatchEventsHead part = EncodeWatchEvents(events, first, last);
  const std::array<std::string_view, 2> pieces{part.head, part.bytes};
  const std::uint8_t flags = last < events.size() ? io::kFlagMore : 0;
  out_.Send(
      {.type = io::FrameType::kWatchEvents, .flags = flags, .stream = stream.id, .payload = {}},
      pieces);
  stream.credit -= static_cast<std::int64_t>(part.head.size() + part.bytes.size());
  stream.next = last;
  if (last == events.size()) stream.rest = nullptr;
  sent_events_ = true;
  sent_at_ = now_;
}

void WatchConnection::Send(io::FrameType type, io::StreamId stream, std::string_view payload) {
  if (closed_) return;
  const std::array<std::string_view, 1> pieces{payload};
  out_.Send({.type = type, .stream = stream, .payload = {}}, pieces);
}

// A proxy that does not read must not hold events while memory is short. It opens the streams
// again.
void WatchConnection::ReleaseStalled() {
  if (full_.empty() || now_ - sent_at_ < mvcc::kEventHoldMax || !hub_.memory().is_short()) return;
  sent_at_ = now_;
  for (const std::uint64_t key : full_) {
    const auto it = streams_.find(key);
    if (it == streams_.end() || it->second->rest == nullptr) continue;
    mvcc::Watcher& watcher = *it->second->watcher;
    it->second->OnCanceled(watcher, 0, kWatchTooSlow);
    hub_.Close(watcher);
  }
}

void WatchConnection::OnTurn(Time now, std::uint64_t auth_revision) {
  now_ = now;
  TryOpenAll();
  ReleaseStalled();
  for (const std::uint64_t key : std::exchange(ended_, {})) streams_.erase(key);
  if (WatermarkDue()) SendWatermark(auth_revision);
}

bool WatchConnection::WatermarkDue() const {
  return now_ >= NextDeadline();
}

Time WatchConnection::NextDeadline() const {
  if (streams_.empty()) return kNever;
  // A proxy ends a catch-up, and starts the next, only when a watermark no longer names it.
  const bool caught_up = !lagging_.empty() && hub_.caught_up() != caught_up_;
  Micros interval = options_.watermark_idle;
  if (hub_.revision() > watermark_ || caught_up) interval = options_.watermark_busy;
  if (sent_events_ || (now_ < eager_until_ && hub_.revision() > watermark_)) interval = 0;
  // A watermark names every lagging stream, so long ones are sent less often.
  const auto pause = static_cast<Micros>(named_ / kNamedPerPause) * options_.watermark_busy;
  return watermark_at_ + std::max(interval, std::min(pause, options_.watermark_idle));
}

void WatchConnection::SendWatermark(std::uint64_t auth_revision) {
  WatermarkFrame frame{.complete = hub_.revision(),
                       .compact_revision = hub_.compact_revision(),
                       .auth_revision = auth_revision};
  std::erase_if(lagging_, [&](std::uint64_t key) {
    const auto it = streams_.find(key);
    if (it == streams_.end() || it->second->watcher == nullptr) return true;
    Stream& stream = *it->second;
    if (stream.rest == nullptr && hub_.Complete(*stream.watcher) != 0) {
      stream.listed = false;
      return true;
    }
    if (stream.open) frame.lagging.push_back(stream.id);
    return false;
  });
  Send(io::FrameType::kWatermark, {}, EncodeWatermark(frame));
  sent_events_ = false;
  named_ = frame.lagging.size();
  caught_up_ = hub_.caught_up();
  watermark_ = frame.complete;
  watermark_at_ = now_;
}

}  // namespace coppice::replica
