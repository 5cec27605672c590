#include "proxy/watch/watch_mux.h"

#include <algorithm>
#include <memory>

#include "common/base/check.h"
#include "common/base/mutant.h"

namespace coppice::proxy {
namespace {

MuxWatcher& Of(mvcc::Watcher& watcher) {
  return static_cast<MuxWatcher&>(watcher);
}

}  // namespace

WatchMux::WatchMux(const WatchMuxOptions& options, WatchBackends& backends)
    : options_(options),
      backends_(backends),
      shared_{.ring_bytes_max = options.ring_bytes, .memory = options.memory},
      nesting_(options.feeding_max) {}

WatchMux::~WatchMux() = default;

// --- WatchSource

mvcc::Watcher* WatchMux::Prepare(const mvcc::WatchSpec& spec, mvcc::WatchSink& sink) {
  auto& subscription = subscriptions_[Key(spec.range, spec.prev_kv)];
  if (subscription == nullptr) {
    subscription = std::make_unique<Subscription>(spec.range, spec.prev_kv, shared_);
  }
  Subscription& s = *subscription;
  Touch(s);
  return s.Add(spec, sink);
}

bool WatchMux::TryOpen(mvcc::Watcher& watcher) {
  Subscription& s = *Of(watcher).subscription;
  if (!s.TryOpen(Of(watcher), shared_.compact_revision)) return false;
  Touch(s);
  return true;
}

std::optional<Revision> WatchMux::OpensAt(const mvcc::Watcher& watcher) {
  const Subscription& s = *static_cast<const MuxWatcher&>(watcher).subscription;
  return s.can_open() ? std::optional(s.complete()) : std::nullopt;
}

void WatchMux::StartAfter(mvcc::Watcher& watcher, Revision at) {
  if (Of(watcher).next != 0) return;
  Of(watcher).next = at + 1;
  Of(watcher).begun = true;
}

void WatchMux::Close(mvcc::Watcher& watcher) {
  Subscription& s = *Of(watcher).subscription;
  s.Remove(Of(watcher));
  Touch(s);
}

void WatchMux::Drained(mvcc::WatchSink& sink) {
  shared_.waiting.OnDrained(sink);
  drained_ = drained_ || queued_bytes_ > 0;
}

const mvcc::KeyRange& WatchMux::RangeOf(const mvcc::Watcher& watcher) const {
  const Subscription& s = *static_cast<const MuxWatcher&>(watcher).subscription;
  if (COPPICE_MUTANT(kCheckWiderRange) && s.fed_by != nullptr && s.fed_by->wider() != nullptr) {
    return s.fed_by->wider()->range;
  }
  return s.range;
}

Revision WatchMux::Complete(const mvcc::Watcher& watcher) const {
  const auto& w = static_cast<const MuxWatcher&>(watcher);
  return w.subscription->Complete(w);
}

Revision WatchMux::CompleteAll(const mvcc::WatchSink& sink) const {
  return sink.behind == 0 ? shared_.marks.Least(sink) : 0;
}

// --- Frames.

Upstream* WatchMux::Find(ConnectionId connection, io::StreamId stream) {
  const auto it = upstreams_.find(stream.slot);
  if (it == upstreams_.end()) return nullptr;
  Subscription& s = *it->second.subscription;
  Upstream& u = it->second.catch_up ? *s.catch_up : s.main;
  return u.stream == stream && u.connection == connection ? &u : nullptr;
}

bool WatchMux::OnFrame(Time now, ConnectionId connection, const io::Frame& frame) {
  now_ = now;
  if (frame.type == io::FrameType::kWatermark) return OnWatermark(connection, frame.payload);
  Upstream* const u = Find(connection, frame.stream);
  if (u == nullptr) return OnSuccessorFrame(connection, frame);
  Subscription& s = *upstreams_.at(frame.stream.slot).subscription;
  Touch(s);
  switch (frame.type) {
    case io::FrameType::kWatchCreated:
      return OnCreated(s, *u, frame.payload);
    case io::FrameType::kWatchEvents:
      return OnEvents(s, *u, frame);
    case io::FrameType::kWatchCanceled: {
      replica::WatchCanceledFrame canceled;
      if (!replica::DecodeWatchCanceled(frame.payload, canceled)) return false;
      OnCanceled(s, *u, canceled, /*tell=*/false);
      return true;
    }
    default:
      return false;
  }
}

bool WatchMux::OnCreated(Subscription& s, Upstream& u, std::string_view payload) {
  replica::WatchCreatedFrame created;
  if (!replica::DecodeWatchCreated(payload, created)) return false;
  if (u.state != Upstream::State::kOpening) return false;
  Learn(created.at, created.compact_revision);
  const bool first = IsMain(s, u) && !s.created();
  if (first && u.start != 0 && created.at + 1 - u.start > options_.near_revisions) {
    // The start only seemed near, because revision_ was old. Maintain opens it again.
    Drop(s, u, /*tell=*/true);
    return true;
  }
  u.state = Upstream::State::kOpen;
  Connection& connection = connections_[u.connection];
  const Micros took = std::max<Micros>(now_ - u.opened_at, 1);
  if (connection.round_trip == 0 || took < connection.round_trip) connection.round_trip = took;
  if (IsMain(s, u)) {
    s.OnCreated(u.start == 0 ? created.at : u.start - 1);
    AdoptInner(s);
  }
  if (first && (u.start == 0 || u.start > created.at)) {
    u.failures = 0;
    // A watermark would say no less: there is nothing else on this connection.
    Revision& complete = connection.mark.complete;
    if (connection.upstreams == 1) complete = std::max(complete, created.at);
    s.Follow(&connection.mark);
  } else {
    // It starts in the past: the watermarks so far do not speak for it.
    u.lagging = true;
    connection.lagging.push_back(u.stream);
  }
  if (first) s.NotifyPrepared();
  return true;
}

bool WatchMux::OnEvents(Subscription& s, Upstream& u, const io::Frame& frame) {
  if (u.state != Upstream::State::kOpen) return false;
  if (!HasMemory(s, u, frame.payload.size())) return true;
  if (u.partial == nullptr) u.partial = std::make_shared<mvcc::EncodedEvents>();
  if (!replica::DecodeWatchEvents(frame.payload, *u.partial)) return false;
  // The first parts of a revision need no credit back: the backend finishes it regardless.
  u.partial_bytes += frame.payload.size();
  partial_bytes_ += frame.payload.size();
  if ((frame.flags & io::kFlagMore) != 0) return true;
  const std::size_t wire_bytes = std::exchange(u.partial_bytes, 0);
  partial_bytes_ -= wire_bytes;
  const mvcc::EncodedEventsPtr events = options_.memory.Intern(std::exchange(u.partial, nullptr));
  revision_ = std::max(revision_, events->revision);
  shared_.more_follows = frame.followed;
  if (IsMain(s, u)) {
    GrantCredit(s, u, wire_bytes);
    nesting_.OnEvents(s, events);
    s.OnEvents(events);
  } else {
    QueueCatchUp(s, events, wire_bytes);
  }
  if (ring_bytes() > options_.rings_bytes) TrimRings();
  return true;
}

void WatchMux::OnCanceled(Subscription& s, Upstream& u, replica::WatchCanceledFrame canceled,
                          bool tell) {
  Learn(0, canceled.compact_revision);
  if (canceled.compact_revision != 0) canceled.compact_revision = shared_.compact_revision;
  const ConnectionId from = u.connection;
  Drop(s, u, tell);
  if (!IsMain(s, u)) {
    const auto gap = s.catch_up_cancellations.Add(canceled, s.catch_up_next());
    gap ? s.FailCatchUp(*gap) : DelayCatchUp(s);
    s.catch_up_avoid = gap ? kNoConnection : from;
    s.EndCatchUp();
  } else if (const auto gap = s.main_cancellations.Add(canceled, s.complete() + 1)) {
    EndCatchUp(s);
    nesting_.Leave(s);  // the ranges inside it may not touch the gap
    s.Reset(*gap);
  } else {
    Fail(u, from);
  }
}

bool WatchMux::OnWatermark(ConnectionId id, std::string_view payload) {
  replica::WatermarkFrame mark;
  if (!replica::DecodeWatermark(payload, mark)) return false;
  Learn(mark.complete, mark.compact_revision);
  Connection& connection = connections_[id];
  ++watermarks_;
  std::vector<io::StreamId> lagging;
  for (const io::StreamId& stream : mark.lagging) {
    Upstream* const u = Find(id, stream);
    if (u == nullptr || u->state != Upstream::State::kOpen) continue;
    lagging.push_back(stream);
    u->lagged_at = watermarks_;
    Subscription& s = *upstreams_.at(stream.slot).subscription;
    // What the earlier watermark said of it still holds; this one says nothing.
    if (IsMain(s, *u)) s.Follow(nullptr);
    u->lagging = true;
  }
  connection.mark.complete = std::max(connection.mark.complete, mark.complete);
  for (const io::StreamId& stream : std::exchange(connection.lagging, std::move(lagging))) {
    Upstream* const u = Find(id, stream);
    if (u == nullptr || u->lagged_at == watermarks_) continue;
    CaughtUp(*upstreams_.at(stream.slot).subscription, *u, connection);
  }
  for (const std::uint32_t slot : catch_ups_) {
    Subscription& s = *upstreams_.at(slot).subscription;
    const Upstream& u = *s.catch_up;
    if (u.connection != id || u.lagging || u.state != Upstream::State::kOpen) continue;
    if (u.queued.empty()) s.OnCatchUpComplete(connection.mark.complete);
    Touch(s);
  }
  return true;
}

void WatchMux::CaughtUp(Subscription& s, Upstream& u, const Connection& connection) {
  u.lagging = false;
  u.failures = 0;
  if (IsMain(s, u)) s.Follow(&connection.mark);
  Touch(s);
}

void WatchMux::Learn(Revision revision, Revision compact_revision) {
  revision_ = std::max(revision_, revision);
  shared_.compact_revision = std::max(shared_.compact_revision, compact_revision);
}

// --- Upstreams.

bool WatchMux::Open(Subscription& s, Upstream& u, Revision start) {
  const bool first = IsMain(s, u) && !s.created();
  const ConnectionId connection =
      backends_.Choose(s.range, u.avoid, first ? Opening::kFirst : Opening::kResumed);
  if (connection == kNoConnection) {
    Fail(u, u.avoid);
    return false;
  }
  u.avoid = kNoConnection;
  OpenAt(connection, s, u, start);
  return true;
}

void WatchMux::OpenAt(ConnectionId connection, Subscription& s, Upstream& u, Revision start) {
  do {
    last_slot_ = (last_slot_ + 1) & ~kSlotBit;
  } while (upstreams_.contains(last_slot_ | kSlotBit));
  Adopt(s, u, SendCreate(connection, s, last_slot_ | kSlotBit, start));
}

void WatchMux::Adopt(Subscription& s, Upstream& u, const Upstream::Request& request) {
  u.state = Upstream::State::kOpening;
  u.stream = request.stream;
  u.connection = request.connection;
  u.start = request.start;
  u.window = ReceiveWindow(options_.credit);
  u.opened_at = request.sent_at;
  u.stuck_at = 0;
  u.lagging = false;
  u.lagged_at = 0;
  upstreams_[u.stream.slot] = {&s, !IsMain(s, u)};
  if (IsMain(s, u)) {
    nesting_.OnStream(s);
  } else {
    catch_ups_.insert(u.stream.slot);
  }
}

Upstream::Request WatchMux::SendCreate(ConnectionId connection, const Subscription& s,
                                       std::uint32_t slot, Revision start) {
  const io::StreamId stream{.slot = slot, .generation = ++generation_};
  ++connections_[connection].upstreams;
  const std::string payload = replica::EncodeWatchCreate(
      {.range = s.range, .prev_kv = s.prev_kv(), .start = start, .credit = options_.credit});
  backends_.Send(connection,
                 {.type = io::FrameType::kWatchCreate, .stream = stream, .payload = payload});
  return {connection, stream, start, now_};
}

// The main upstream of one that has none.
Revision WatchMux::ResumesAt(const Subscription& s) const {
  if (!s.created()) {
    // complete() becomes start - 1, which must be a revision that exists.
    const Revision start = s.FirstStart();
    const Revision lowest =
        std::max({Revision{2}, shared_.compact_revision, revision_ + 1 - options_.near_revisions});
    return start >= lowest && start <= revision_ + 1 ? start : 0;
  }
  const Revision next = s.complete() + 1;
  if (COPPICE_MUTANT(kResumeWatchLate)) return next + 1;
  return COPPICE_MUTANT(kResumeWatchEarly) ? next - 1 : next;
}

void WatchMux::Drop(Subscription& s, Upstream& u, bool tell) {
  if (u.state == Upstream::State::kIdle) return;
  AbortMove(u, /*tell=*/true);
  if (tell) {
    backends_.Send(u.connection,
                   {.type = io::FrameType::kWatchCancel, .stream = u.stream, .payload = {}});
  }
  if (IsMain(s, u)) s.Follow(nullptr);
  --connections_.at(u.connection).upstreams;
  upstreams_.erase(u.stream.slot);
  catch_ups_.erase(u.stream.slot);
  u.state = Upstream::State::kIdle;
  u.connection = kNoConnection;
  u.partial = nullptr;
  partial_bytes_ -= std::exchange(u.partial_bytes, 0);
  for (const Upstream::Queued& each : u.queued) queued_bytes_ -= CostOf(*each.events);
  u.queued.clear();
  u.lagging = false;
  u.leaving = false;
}

void WatchMux::Fail(Upstream& u, ConnectionId avoid) {
  u.avoid = avoid;
  const Micros delay = std::min(options_.retry_max, options_.retry_min << std::min(u.failures, 10));
  ++u.failures;
  u.retry_at = now_ + delay;
}

void WatchMux::RetryAt(Subscription& s, Time at) {
  if (s.retry.first <= at) return;
  retries_.erase(s.retry);
  s.retry = {at, ++turns_};
  retries_[s.retry] = &s;
}

bool WatchMux::HasUpstreams(ConnectionId connection) const {
  const auto it = connections_.find(connection);
  return it != connections_.end() && it->second.upstreams > 0;
}

void WatchMux::OnLost(Time now, ConnectionId connection) {
  now_ = now;
  if (!HasUpstreams(connection)) {
    connections_.erase(connection);
    return;
  }
  for (const auto& [key, s] : subscriptions_) {
    if (s->main.successor.connection == connection) AbortMove(s->main, /*tell=*/false);
    if (s->main.connection == connection) {
      Drop(*s, s->main, /*tell=*/false);
      Touch(*s);
    }
    if (s->catch_up != nullptr && s->catch_up->connection == connection) {
      Drop(*s, *s->catch_up, /*tell=*/false);
      s->EndCatchUp();
      Touch(*s);
    }
  }
  connections_.erase(connection);
}

// --- Turns.

void WatchMux::Poll(Time now) {
  now_ = now;
  while (!retries_.empty() && retries_.begin()->first.first <= now_) {
    Subscription& s = *retries_.begin()->second;
    retries_.erase(retries_.begin());
    s.retry = {kNever, 0};
    Touch(s);
  }
  if (now_ >= stalls_at_) CancelStalled();
  ResumeDrained();
  ResumePaused();
  GiveTurns();
  FeedInner();
  Rebalance();
  JoinWider();
  for (std::size_t i = 0; i < options_.subscriptions_max && !touched_.empty(); ++i) {
    Subscription& s = *touched_.front();
    touched_.pop_front();
    s.touched = false;
    Maintain(s);
  }
  if (ring_bytes() > options_.rings_bytes) TrimRings();
}

void WatchMux::ResumeDrained() {
  for (std::size_t i = 0; i < options_.resumed_max; ++i) {
    mvcc::Watcher* const watcher = shared_.waiting.TakeReady();
    if (watcher == nullptr) return;
    Subscription& s = *Of(*watcher).subscription;
    s.Resume(Of(*watcher));
    Touch(s);
  }
}

void WatchMux::GiveTurns() {
  for (std::size_t i = catch_ups_.size(); i < options_.catch_ups_max; ++i) {
    if (catch_up_turns_.empty()) return;
    Subscription& s = *catch_up_turns_.begin()->second;
    catch_up_turns_.erase(catch_up_turns_.begin());
    s.catch_up_turn = 0;
    Touch(s);
  }
}

Time WatchMux::NextDeadline() const {
  const bool turn = !catch_up_turns_.empty() && catch_ups_.size() < options_.catch_ups_max;
  const bool resumes = shared_.waiting.ready() || drained_;
  if (!touched_.empty() || resumes || turn || nesting_.busy()) return now_;
  const Time retry_at = retries_.empty() ? kNever : retries_.begin()->first.first;
  if (subscriptions_.empty()) return retry_at;
  const Time walk_at = std::min(rebalance_.at, join_.at);
  return std::min({retry_at, stalls_at_, std::max(walk_at, now_)});
}

void WatchMux::CancelStalled() {
  stalls_at_ = now_ + kSecond;
  for (mvcc::Watcher* watcher : shared_.waiting.BlockedSince(now_ - options_.stall_max)) {
    Subscription& s = *Of(*watcher).subscription;
    s.CancelStalled(Of(*watcher), shared_.compact_revision);
    Touch(s);
  }
}

void WatchMux::Maintain(Subscription& s) {
  if (s.watchers() == 0) return End(s);
  Leave(s, s.main);
  if (s.catch_up != nullptr) Leave(s, *s.catch_up);
  const bool idle = s.main.state == Upstream::State::kIdle && s.fed_by == nullptr;
  if (idle && !WaitsForMemory(s, s.main.paused) && !Join(s)) {
    if (now_ >= s.main.retry_at) Open(s, s.main, ResumesAt(s));
    if (s.main.state == Upstream::State::kIdle) RetryAt(s, s.main.retry_at);
  }
  if (s.behind() == 0 && s.catch_up == nullptr) return;
  MaintainCatchUp(s);
  s.Pump();
}

// Nobody watches its range any more.
void WatchMux::End(Subscription& s) {
  EndCatchUp(s);
  Drop(s, s.main, /*tell=*/true);
  nesting_.Remove(s);
  retries_.erase(s.retry);
  catch_up_turns_.erase(s.catch_up_turn);
  subscriptions_.erase(Key(s.range, s.prev_kv()));
}

void WatchMux::MaintainCatchUp(Subscription& s) {
  if (s.catch_up != nullptr) DeliverCatchUp(s);
  if (s.catch_up != nullptr && s.CatchUpDone()) EndCatchUp(s);
  if (s.catch_up == nullptr && now_ < s.catch_up_retry_at) return RetryAt(s, s.catch_up_retry_at);
  if (s.catch_up == nullptr && (WaitsForMemory(s, s.catch_up_paused) || !HasTurn(s))) return;
  const std::optional<Revision> from = s.BeginCatchUp(options_.cohort_revisions);
  if (!from.has_value()) return;
  s.catch_up = std::make_unique<Upstream>();
  s.catch_up->avoid = std::exchange(s.catch_up_avoid, kNoConnection);
  if (Open(s, *s.catch_up, *from)) return;
  s.EndCatchUp();
  DelayCatchUp(s);
}

// Only so many catch up at once; the others follow in the order in which they came.
bool WatchMux::HasTurn(Subscription& s) {
  if (catch_ups_.size() < options_.catch_ups_max) {
    catch_up_turns_.erase(std::exchange(s.catch_up_turn, 0));
    return true;
  }
  if (s.catch_up_turn == 0 && s.NeedsCatchUp()) {
    s.catch_up_turn = ++turns_;
    catch_up_turns_[s.catch_up_turn] = &s;
  }
  return false;
}

void WatchMux::EndCatchUp(Subscription& s) {
  if (s.catch_up == nullptr) return;
  Drop(s, *s.catch_up, /*tell=*/true);
  s.EndCatchUp();
}

void WatchMux::DelayCatchUp(Subscription& s) {
  s.catch_up_retry_at = now_ + options_.retry_min;
  RetryAt(s, s.catch_up_retry_at);
}

void WatchMux::Touch(Subscription& s) {
  if (!std::exchange(s.touched, true)) touched_.push_back(&s);
}

}  // namespace coppice::proxy
