#include "common/api/watch/watch_session.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/api/namespace/rewrite.h"
#include "common/base/check.h"
#include "common/base/mutant.h"

namespace coppice::api {
namespace {

// etcd's strings, which clients compare.
constexpr std::string_view kCompacted = "etcdserver: mvcc: required revision has been compacted";
constexpr std::string_view kEmptyRange = "mvcc: watcher range is empty";
constexpr std::string_view kTooMany = "etcdserver: too many watches on one stream: use another";
constexpr std::string_view kOpenTimedOut = "etcdserver: request timed out";
constexpr std::string_view kDuplicateId = "mvcc: duplicate watch ID provided on the WatchStream";

// Nothing is wrong with such a request, only with the moment. Others are refused one by one.
bool Temporary(StatusCode code) {
  return code == StatusCode::kUnavailable || code == StatusCode::kDeadlineExceeded ||
         code == StatusCode::kResourceExhausted || code == StatusCode::kInternal ||
         code == StatusCode::kAborted || code == StatusCode::kUnknown;
}

// Never empty: that would be no refusal.
std::string_view ReasonOf(const Status& status) {
  const std::string_view message = MessageOf(status);
  return message.empty() ? "etcdserver: the watch is refused" : message;
}

}  // namespace

WatchSession::WatchSession(const WatchSessionOptions& options, mvcc::WatchSource& source,
                           WatchHeader& header, WatchOut& out, Time now)
    : options_(options),
      source_(source),
      header_(header),
      out_(out),
      rng_(options.seed),
      now_(now),
      writer_({options.response_bytes_max, options.unsent_bytes_max, options.shared_bytes_min,
               options.key_namespace, options.stripped},
              header, out, *this) {}

void WatchSession::OnMessage(Time now, std::string_view message) {
  now_ = now;
  if (finish_.has_value()) return;
  WatchRequest request;
  if (!ParseWatchRequest(message, request)) {
    finish_ = MakeStatus(StatusCode::kInternal, "grpc: failed to unmarshal the received message");
    return;
  }
  switch (request.kind) {
    case WatchRequest::Kind::kCreate:
      if (!options_.key_namespace.empty()) {
        request.create.range = AddNamespace(options_.key_namespace, request.create.range);
      }
      Enqueue(std::move(request), message.size() + 2 * options_.key_namespace.size());
      break;
    case WatchRequest::Kind::kCancel:
      if (pending_.empty() && writable) {
        Cancel(request.cancel_id);
      } else {
        Enqueue(std::move(request), message.size());
      }
      break;
    case WatchRequest::Kind::kProgress:
      if (!out_.ProbeRevision()) OnProgressRequest(0);
      break;
    case WatchRequest::Kind::kNone:
      break;
  }
}

// --- The request queue: admits, opens and refuses watches in order.

void WatchSession::Enqueue(WatchRequest request, std::size_t bytes) {
  Pending pending{.request = std::move(request), .ticket = ++tickets_, .arrived_at = now_};
  pending.bytes = sizeof(Pending) + bytes;
  if (pending_.size() >= options_.requests_max || held_bytes_ + pending.bytes > held_max_) {
    finish_ = MakeStatus(StatusCode::kResourceExhausted, "etcdserver: too many requests");
    return;
  }
  if (pending.request.kind == WatchRequest::Kind::kCreate) {
    if (pending.request.create.range.Empty()) pending.refused = kEmptyRange;
    if (pending.request.create.start < 0) pending.refused = kCompacted;
    if (pending.request.create.watch_id == 0) unnamed_create_at_ = now_;
    if (!pending_.empty() && SeemsAbandoned(pending_.front())) return EndUnavailable(kOpenTimedOut);
  }
  held_bytes_ += pending.bytes;
  pending_.push_back(std::move(pending));
  Pump();
}

std::string_view WatchSession::LimitRefusal(const WatchCreate& create) const {
  if (create.watch_id != 0 && watchers_.contains(create.watch_id)) return kDuplicateId;
  return watchers_.size() >= watchers_max_ ? kTooMany : std::string_view();
}

bool WatchSession::HasMemory(const WatchCreate& create) const {
  using Claim = mvcc::WatchMemory::Claim;
  const bool few = watchers_.size() + admitting_ < mvcc::WatchMemory::kFewWatchers;
  return options_.memory == nullptr ||
         options_.memory->Admits(mvcc::KeyBytesOf(create.range), few ? Claim::kFew : Claim::kMany);
}

std::int64_t WatchSession::NextId(const WatchCreate& create) {
  if (create.watch_id != 0) return create.watch_id;
  while (watchers_.contains(next_id_)) ++next_id_;
  return next_id_;
}

// For those next in line. The others wait, so that not all are answered in one turn. A watcher
// takes its memory when it is prepared, so that is checked here. Returns true if it refused any.
bool WatchSession::AskAdmissions() {
  bool refused = false;
  while (asked_ < tickets_ && admitting_ < options_.admissions_max) {
    ++asked_;
    if (pending_.empty() || asked_ < pending_.front().ticket) continue;
    Pending& pending = pending_[asked_ - pending_.front().ticket];
    const bool asks = pending.request.kind == WatchRequest::Kind::kCreate;
    if (!asks || !pending.refused.empty()) continue;
    const WatchCreate& create = pending.request.create;
    if (!HasMemory(create)) {
      pending.refused = mvcc::kNoWatchMemory;
      refused = true;
      continue;
    }
    pending.prepared = source_.Prepare({.range = create.range,
                                        .filters = create.filters,
                                        .prev_kv = create.prev_kv,
                                        .start = create.start,
                                        .min_revision = options_.min_revision},
                                       *this);
    admissions_.push_back({pending.ticket, create.range, create.start != 0});
    pending.asked = true;
    ++admitting_;
  }
  return refused;
}

void WatchSession::OnAdmitted(Time now, std::uint64_t ticket, const Status& status,
                              Revision revision) {
  now_ = now;
  if (finish_.has_value()) return;
  const auto it = std::ranges::lower_bound(pending_, ticket, {}, &Pending::ticket);
  COPPICE_CHECK(it != pending_.end() && it->ticket == ticket && !it->admitted,
                "a ticket is answered once");
  if (status.ok()) {
    it->admitted = true;
    it->prepared->floor = std::max(revision, options_.min_revision);
  } else if (Temporary(status.code())) {
    if (!Postpone(*it)) return EndUnavailable(ReasonOf(status));
    const WatchCreate& create = it->request.create;
    postponed_.push_back({ticket, create.range, create.start != 0, /*repeated=*/true});
    admit_at_ = std::min(admit_at_, now_ + options_.admit_again);
    return;
  } else {
    it->refused = ReasonOf(status);
    source_.Close(*std::exchange(it->prepared, nullptr));
  }
  Pump();
}

// Returns false if the stream must end instead.
bool WatchSession::Postpone(Pending& pending) {
  pending.postponed = true;
  return !watchers_.empty() && !SeemsAbandoned(pending);
}

// Python's clients send one create at a time, and take any `created` for the latest one. Once they
// have given one up, answering it would hand its events to the next watch. Creates that arrive
// together come from a client that pairs them in order.
bool WatchSession::SeemsAbandoned(const Pending& pending) const {
  constexpr Micros kTogether = 250 * kMillisecond;
  return pending.postponed && unnamed_create_at_ > pending.arrived_at + kTogether;
}

void WatchSession::Pump() {
  do {
    while (writable && !finish_.has_value() && !pending_.empty() && Answer(pending_.front())) {
      held_bytes_ -= pending_.front().bytes;
      admitting_ -= pending_.front().asked ? 1 : 0;
      pending_.pop_front();
      open_by_ = kNever;
    }
  } while (AskAdmissions());
}

bool WatchSession::Answer(Pending& pending) {
  if (pending.request.kind == WatchRequest::Kind::kCancel) {
    Cancel(pending.request.cancel_id);
    return true;
  }
  if (pending.refused == mvcc::kNoWatchMemory && watchers_.empty()) {
    EndUnavailable(pending.refused);
    return false;
  }
  if (!pending.refused.empty()) {
    Refuse(pending.refused);
    return true;
  }
  return pending.admitted && Open(pending);
}

bool WatchSession::Open(Pending& pending) {
  const WatchCreate& create = pending.request.create;
  mvcc::Watcher& watcher = *pending.prepared;
  std::string refusal = guard_.Refusal(create.range);
  if (refusal.empty()) refusal = LimitRefusal(create);
  if (!refusal.empty()) {
    source_.Close(watcher);
    Refuse(refusal);
    return true;
  }
  watcher.id = NextId(create);
  watcher.flags = static_cast<std::uint8_t>((create.fragment ? kFragment : 0) |
                                            (create.progress_notify ? kNotify | kQuiet : 0));
  opening_ = &pending;
  const bool open = source_.TryOpen(watcher);  // after true it may be gone already
  opening_ = nullptr;
  if (!open) {
    // A proxy that reaches no backend must let its client try another endpoint.
    if (now_ >= open_by_ && !Postpone(pending)) EndUnavailable(kOpenTimedOut);
    if (now_ >= open_by_ || open_by_ == kNever) open_by_ = now_ + options_.open_timeout;
    return false;
  }
  if (create.watch_id == 0) ++next_id_;
  return true;
}

void WatchSession::Refuse(std::string_view reason) {
  // No watch has begun: its header promises nothing, and tells where the process is, as in etcd.
  writer_.Send(
      NewestKnown(),
      {.watch_id = kNoWatchId, .created = true, .canceled = true, .cancel_reason = reason});
}

// --- Open watchers.

void WatchSession::OnOpened(mvcc::Watcher& watcher, Revision at) {
  watchers_.emplace(watcher.id, &watcher);
  UpdateSum();
  if ((watcher.flags & kNotify) != 0 && ++notified_ == 1) ScheduleProgress();
  const WatchCreate& create = opening_->request.create;
  const Revision start = create.start;
  COPPICE_CHECK(start != 0 || at >= floor, "a watch does not start below what its stream was told");
  watcher.floor = start == 0 ? at : start - 1;
  if (watcher.floor > at) {
    watcher.flags |= kFuture;
    future_.emplace(start, watcher.id);
  }
  writer_.Send(start == 0 ? at : std::max(at, NewestKnown()),
               {.watch_id = watcher.id, .created = true});
}

// The first event after a start in the future, or its end.
void WatchSession::Started(mvcc::Watcher& watcher) {
  future_.erase({watcher.floor + 1, watcher.id});
  watcher.flags &= static_cast<std::uint8_t>(~kFuture);
}

void WatchSession::Cancel(std::int64_t id) {
  const auto it = watchers_.find(id);
  if (it == watchers_.end()) return;  // as etcd: no answer
  mvcc::Watcher& watcher = *it->second;
  // Nobody was told of more than `floor`, whatever the start.
  const Revision complete = guard_.revoked().contains(id) ? 0 : source_.Complete(watcher);
  const Revision told = std::max(std::min(watcher.floor, floor), complete);
  Forget(watcher);
  source_.Close(watcher);
  writer_.Send(told, {.watch_id = id, .canceled = true});
}

void WatchSession::OnCanceled(mvcc::Watcher& watcher, Revision compact_revision,
                              std::string_view reason) {
  if (compact_revision == 0) {
    Forget(watcher);
    return EndUnavailable(reason);
  }
  if (!closed_) header_.marks().compaction.Raise(compact_revision);
  SendCanceled(watcher, compact_revision, reason);
}

// Nothing was compacted, so only the client may see this compaction revision.
void WatchSession::OnUndeliverable(mvcc::Watcher& watcher, Revision last, std::string_view reason) {
  SendCanceled(watcher, last + 1, reason);
}

// etcd's Go client resumes after Unavailable, but gives up after ResourceExhausted and others.
void WatchSession::EndUnavailable(std::string_view reason) {
  if (closed_ || finish_.has_value()) return;
  finish_ = MakeStatus(StatusCode::kUnavailable, reason);
  out_.WantPoll();
}

void WatchSession::SendCanceled(mvcc::Watcher& watcher, Revision compact_revision,
                                std::string_view reason) {
  const Revision told = std::min(watcher.floor, floor);
  Forget(watcher);
  if (closed_) return;
  writer_.Send(told, {.watch_id = watcher.id,
                      .canceled = true,
                      .compact_revision = compact_revision,
                      .cancel_reason = reason});
}

void WatchSession::UpdateSum() {
  if (options_.watchers_sum == nullptr) return;
  *options_.watchers_sum += watchers_.size() - std::exchange(summed_, watchers_.size());
}

void WatchSession::Forget(mvcc::Watcher& watcher) {
  watchers_.erase(watcher.id);
  UpdateSum();
  guard_.Forget(watcher.id);
  writer_.Forget(watcher);
  if ((watcher.flags & kNotify) != 0) --notified_;
  if ((watcher.flags & kFuture) != 0) Started(watcher);
}

// For headers that promise nothing about events.
Revision WatchSession::NewestKnown() const {
  const Revision returned = COPPICE_MUTANT(kForgetReturned) ? 0 : header_.marks().revision.get();
  return std::max({floor, source_.revision(), returned});
}

void WatchSession::OnEvents(mvcc::Watcher& watcher, const mvcc::EncodedEventsPtr& events) {
  if (closed_ || !guard_.MayDeliver(watcher)) return;
  out_.Count(source_.RangeOf(watcher), *events);
  watcher.flags &= static_cast<std::uint8_t>(~kQuiet);
  if ((watcher.flags & kFuture) != 0) Started(watcher);
  writer_.AddEvents(watcher, events, (watcher.flags & kFragment) != 0, source_.MoreFollows());
}

void WatchSession::Pause() {
  paused_ = true;
  writer_.Block();
}

void WatchSession::OnDrained(Time now) {
  now_ = now;
  if (writable || finish_.has_value()) return;
  if (writer_.sends_large() && !writer_.ContinueLarge()) return;
  if (paused_) return;
  writable = true;
  source_.Drained(*this);
  Pump();
}

void WatchSession::Poll(Time now) {
  now_ = now;
  if (finish_.has_value()) return;
  guard_.Sweep();
  while (!guard_.revoked().empty()) {
    mvcc::Watcher& watcher = *watchers_.at(*guard_.revoked().begin());
    SendCanceled(watcher, 0, guard_.Refuse(mvcc::Error::kPermissionDenied));
    source_.Close(watcher);
  }
  if (finish_.has_value()) return;
  writer_.Flush();
  Pump();
  // Progress for the stream would make the client skip the events of a watch that was given up.
  if (finish_.has_value()) return;
  if (now_ >= admit_at_) {
    std::ranges::move(postponed_, std::back_inserter(admissions_));
    postponed_.clear();
    admit_at_ = kNever;
  }
  TryStreamProgress();
  if (notified_ != 0 && now_ >= progress_at_) NotifySome();
}

Time WatchSession::NextDeadline() const {
  if (guard_.sweeping()) return now_;
  return std::min(
      {writable ? open_by_ : kNever, admit_at_, notified_ == 0 ? kNever : progress_at_});
}

bool WatchSession::Close(std::size_t max) {
  closed_ = true;
  for (; max > 0 && !pending_.empty(); --max) {
    if (pending_.front().prepared != nullptr) source_.Close(*pending_.front().prepared);
    pending_.pop_front();
  }
  auto it = watchers_.begin();
  for (; max > 0 && it != watchers_.end(); --max, ++it) {
    writer_.Forget(*it->second);
    source_.Close(*it->second);
  }
  watchers_.erase(watchers_.begin(), it);
  UpdateSum();
  return pending_.empty() && watchers_.empty();
}

// --- Progress.

void WatchSession::OnProgressRequest(Revision least) {
  if (!std::exchange(progress_asked_, true)) progress_first_ = least;
  progress_last_ = least;
  out_.WantPoll();
}

// Answered once every watcher has been given everything up to one revision, and none starts beyond
// the next one; until then it waits, and requests that come meanwhile are answered with it. A watch
// from the next revision is in `future_` if it opened while the source lagged.
void WatchSession::TryStreamProgress() {
  if (!progress_asked_) return;
  if (pending_.empty() && watchers_.empty()) {
    progress_asked_ = false;  // etcd does not answer either
    return;
  }
  const bool ahead = COPPICE_MUTANT(kProgressAhead);
  SendProgress(nullptr, ahead ? source_.revision() : source_.CompleteAll(*this));
  if (!progress_asked_) return;
  if (pending_.empty() && writable) source_.AskProgress(*this, ProgressNeeded());
  out_.WantPoll();
}

Revision WatchSession::ProgressNeeded() const {
  const Revision begun = future_.empty() ? 0 : future_.rbegin()->first - 1;
  return std::max({Revision{1}, floor, begun, progress_first_});
}

// For one watcher, or for the stream if that answers a request.
void WatchSession::SendProgress(mvcc::Watcher* watcher, Revision complete) {
  if (watcher != nullptr) {
    if ((watcher->flags & kFuture) != 0) Started(*watcher);
    watcher->floor = complete;
    return writer_.Send(complete, {.watch_id = watcher->id});
  }
  if (!progress_asked_ || !pending_.empty() || !writable || complete < ProgressNeeded()) return;
  progress_first_ = progress_last_;
  progress_asked_ = complete < progress_last_;
  writer_.Send(complete, {.watch_id = kNoWatchId});
}

// A watcher that has lost its right may have been denied events.
void WatchSession::OnProgress(mvcc::Watcher* watcher, Revision complete) {
  if (!closed_ && !finish_.has_value() && guard_.revoked().empty()) SendProgress(watcher, complete);
}

void WatchSession::ScheduleProgress() {
  const auto jitter = static_cast<std::uint64_t>(options_.progress_interval) / 10;
  progress_at_ =
      now_ + options_.progress_interval + static_cast<Micros>(jitter == 0 ? 0 : rng_.Below(jitter));
}

// progress_notify, as etcd: whoever had no event since the last round is told how far it is, unless
// it is behind. Some at a time.
void WatchSession::NotifySome() {
  auto it = watchers_.lower_bound(notify_from_);
  for (std::size_t n = 0; n < options_.notified_max && writable && it != watchers_.end();
       ++n, ++it) {
    mvcc::Watcher& watcher = *it->second;
    notify_from_ = it->first + 1;
    if ((watcher.flags & kNotify) == 0) continue;
    const bool quiet = (watcher.flags & kQuiet) != 0;
    watcher.flags |= kQuiet;
    if (!quiet) continue;
    const Revision complete = source_.Complete(watcher);
    complete == 0 ? source_.AskProgress(watcher) : SendProgress(&watcher, complete);
  }
  if (it != watchers_.end()) return;
  notify_from_ = INT64_MIN;
  ScheduleProgress();
}

}  // namespace coppice::api
