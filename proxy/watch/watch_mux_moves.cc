// How subscriptions of a WatchMux move: to a fresher backend, to where new ones would go, or to a
// wider subscription that feeds them.

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/base/mutant.h"
#include "proxy/watch/watch_mux.h"

namespace coppice::proxy {

// They move in Poll, each to a backend chosen anew, so that they spread.
void WatchMux::OnStale(Time now, ConnectionId connection) {
  now_ = now;
  const auto it = connections_.find(connection);
  if (it == connections_.end() || it->second.upstreams == 0) return;
  if (backends_.ChooseFresher({}, connection) == kNoConnection) return;
  for (const auto& [slot, entry] : upstreams_) {
    Subscription& s = *entry.subscription;
    Upstream& u = entry.catch_up ? *s.catch_up : s.main;
    if (u.connection != connection) continue;
    u.leaving = true;
    Touch(s);
  }
}

// Its backend is not fresh any more: goes on at a fresher one, if there still is one.
void WatchMux::Leave(Subscription& s, Upstream& u) {
  if (!std::exchange(u.leaving, false)) return;
  const ConnectionId fresher = backends_.ChooseFresher(s.range, u.connection);
  if (fresher == kNoConnection) return;
  if (IsMain(s, u) && u.state == Upstream::State::kOpen) {
    if (std::exchange(u.stuck_at, ResumesAt(s)) != ResumesAt(s)) u.stuck_since = now_;
    if (now_ - u.stuck_since < options_.stale_wait_max) return BeginMove(s, fresher);
  }
  Drop(s, u, /*tell=*/true);
  OpenAt(fresher, s, u, IsMain(s, u) ? ResumesAt(s) : s.catch_up_next());
}

void WatchMux::BeginMove(Subscription& s, ConnectionId to) {
  if (s.main.successor.connection == to) return;
  if (ResumesAt(s) < shared_.compact_revision) return ScheduleRebalance();
  AbortMove(s.main, /*tell=*/true);
  s.main.successor = SendCreate(to, s, s.main.stream.slot, ResumesAt(s));
}

void WatchMux::AbortMove(Upstream& u, bool tell) {
  const Upstream::Request request = std::exchange(u.successor, {});
  if (request.connection == kNoConnection) return;
  --connections_.at(request.connection).upstreams;
  if (!tell) return;
  backends_.Send(request.connection,
                 {.type = io::FrameType::kWatchCancel, .stream = request.stream, .payload = {}});
}

// A backend creates a stream even if it has compacted the start, and cancels it right afterwards.
bool WatchMux::OnSuccessorFrame(ConnectionId connection, const io::Frame& frame) {
  const auto it = upstreams_.find(frame.stream.slot);
  if (it == upstreams_.end()) return true;
  Subscription& s = *it->second.subscription;
  const Upstream::Request request = s.main.successor;
  if (request.connection != connection || request.stream != frame.stream) return true;
  const bool opened = frame.type == io::FrameType::kWatchCreated;
  replica::WatchCreatedFrame created;
  if (opened && !replica::DecodeWatchCreated(frame.payload, created)) return false;
  Learn(created.at, created.compact_revision);
  if (!opened || request.start < shared_.compact_revision) {
    AbortMove(s.main, /*tell=*/true);
    ScheduleRebalance();
    return true;
  }
  s.main.successor = {};
  Drop(s, s.main, /*tell=*/true);
  Adopt(s, s.main, request);
  Touch(s);
  return OnCreated(s, s.main, frame.payload);
}

void WatchMux::OnBackendUp(Time now) {
  now_ = now;
  for (const auto& [at, s] : retries_) Touch(*s);
  for (Subscription* s : touched_) s->main.retry_at = now;
  ScheduleRebalance();
}

// A backend that keeps coming and going must not postpone the walk for ever.
void WatchMux::ScheduleRebalance() {
  rebalance_.again = rebalance_.at != kNever;
  if (!rebalance_.again) rebalance_.at = now_ + options_.rebalance_after;
}

template <typename Visit>
void WatchMux::GoOn(Walk& walk, const Visit& visit) {
  if (now_ < walk.at) return;
  auto it = walk.last ? subscriptions_.upper_bound(*walk.last) : subscriptions_.begin();
  for (std::size_t i = 0; i < options_.subscriptions_max && it != subscriptions_.end(); ++i, ++it) {
    visit(*it->second);
  }
  if (it != subscriptions_.end()) {
    walk.last = std::prev(it)->first;
  } else {
    walk = {.at = walk.again ? now_ + options_.rebalance_after : kNever};
  }
}

// Subscriptions that a new one of the same range would not join on their backend move there.
void WatchMux::Rebalance() {
  GoOn(rebalance_, [this](Subscription& s) {
    if (s.main.state != Upstream::State::kOpen || s.main.lagging) return;
    const ConnectionId best = backends_.Choose(s.range, kNoConnection, Opening::kMoved);
    if (best != kNoConnection && best != s.main.connection) BeginMove(s, best);
  });
}

// --- Wider subscriptions.

// `s` has a stream again, or for the first time, and may feed those inside its range that have
// their own. They join it a little later: one that comes and goes moves nobody.
void WatchMux::AdoptInner(const Subscription& s) {
  Key first;
  first.first.begin = s.range.begin;
  auto it = subscriptions_.lower_bound(first);
  while (it != subscriptions_.end() && it->first.first == s.range) ++it;  // with prev_kv, without
  if (it == subscriptions_.end() || !s.range.Contains(it->first.first.begin)) return;
  if (join_.last) {
    join_.again = true;  // it has passed some of them
  } else {
    join_.at = std::min(join_.at, now_ + options_.rebalance_after);
  }
}

void WatchMux::JoinWider() {
  GoOn(join_, [this](Subscription& s) {
    if (Join(s)) Touch(s);
  });
}

// From now on a wider subscription feeds `s`, if there is one that can.
bool WatchMux::Join(Subscription& s) {
  Subscription* const wider = nesting_.FindWider(s);
  if (wider == nullptr) return false;
  const auto flows = [](const Upstream& u) {
    return u.state == Upstream::State::kOpen && !u.lagging;
  };
  // Who gets events does not go where they are late.
  if ((s.fed_by != nullptr || flows(s.main)) && !flows(wider->main)) return false;
  const bool first = !s.created();
  Subscription* const before = s.fed_by == nullptr ? nullptr : s.fed_by->wider();
  if (!wider->BringUp(s)) return false;
  Drop(s, s.main, /*tell=*/true);
  s.main.failures = 0;
  s.main.retry_at = now_;
  nesting_.Join(s, *wider);
  if (first) s.NotifyPrepared();
  // Who feeds nobody any more may be fed itself.
  if (before != nullptr && before->inner == nullptr && Join(*before)) Touch(*before);
  return true;
}

void WatchMux::FeedInner() {
  for (std::size_t i = 0; i < options_.subscriptions_max; ++i) {
    Subscription* const left = nesting_.TakeLeft();
    if (left == nullptr) break;
    Touch(*left);  // and so another one feeds it, or it opens a stream that resumes
    if (COPPICE_MUTANT(kResumeInnerNow)) Open(*left, left->main, 0);
  }
  if (options_.memory.exhausted()) nesting_.StopHandingOn();
  shared_.more_follows = true;
  std::size_t work = options_.inner_work_max;
  while (Subscription* const wider = nesting_.HandOn(work)) {
    if (wider->main.state == Upstream::State::kOpen) GrantCredit(*wider, wider->main, 0);
  }
}

}  // namespace coppice::proxy
