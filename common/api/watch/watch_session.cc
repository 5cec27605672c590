#include "common/api/watch/watch_session.h"

#include <algorithm>
#include <array>
#include <utility>

#include "absl/container/inlined_vector.h"
#include "common/base/check.h"
#include "common/base/coding.h"
#include "common/base/mutant.h"

namespace coppice::api {
namespace {

// WatchResponse's field numbers.
constexpr std::uint32_t kWatchIdField = 2;
constexpr std::uint32_t kCreatedField = 3;
constexpr std::uint32_t kCanceledField = 4;
constexpr std::uint32_t kCompactRevisionField = 5;
constexpr std::uint32_t kCancelReasonField = 6;
constexpr std::uint32_t kFragmentField = 7;

constexpr std::size_t kPartBytes = 64U << 10;

// Begins a message in which `bytes` follow `head`.
void BeginResponse(WatchOut& out, std::initializer_list<std::string_view> head, std::size_t bytes) {
  for (const std::string_view piece : head) bytes += piece.size();
  out.BeginParts(bytes);
  for (const std::string_view piece : head) out.AppendPart(piece);
}

}  // namespace

WatchSession::WatchSession(const WatchSessionOptions& options, mvcc::WatchSource& source,
                           WatchHeader& header, WatchOut& out, Time now)
    : options_(options),
      source_(source),
      header_(header),
      out_(out),
      rng_(options.seed),
      now_(now) {}

WatchSession::~WatchSession() {
  Close(SIZE_MAX);
}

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
      Enqueue(std::move(request), message.size());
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

void WatchSession::OnProgressRequest(Revision least) {
  if (!std::exchange(progress_asked_, true)) progress_first_ = least;
  progress_last_ = least;
  out_.WantPoll();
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
  const Revision complete = revoked_.contains(id) ? 0 : source_.Complete(watcher);
  const Revision told = std::max(std::min(watcher.floor, floor), complete);
  Forget(watcher);
  source_.Close(watcher);
  Send(told, {.watch_id = id, .canceled = true});
}

void WatchSession::OnCanceled(mvcc::Watcher& watcher, Revision compact_revision,
                              std::string_view reason) {
  const Revision told = std::min(watcher.floor, floor);
  Forget(watcher);
  if (closed_) return;
  header_.marks().compaction.Raise(compact_revision);
  Send(told, {.watch_id = watcher.id,
              .canceled = true,
              .compact_revision = compact_revision,
              .cancel_reason = reason});
}

void WatchSession::Forget(mvcc::Watcher& watcher) {
  watchers_.erase(watcher.id);
  revoked_.erase(watcher.id);
  if ((watcher.flags & kNotify) != 0) --notified_;
  if ((watcher.flags & kFuture) != 0) Started(watcher);
  held_bytes_ -= kWatcherBytes;
  const auto range = long_ranges_.find(watcher.id);
  if (range == long_ranges_.end()) return;
  held_bytes_ -= range->second;
  long_ranges_.erase(range);
}

std::string_view WatchSession::HeaderOf(Revision revision) {
  floor = std::max(floor, revision);
  return header_.Encode(COPPICE_MUTANT(kHeaderOfStream) ? floor : revision);
}

// For headers that promise nothing about events.
Revision WatchSession::NewestKnown() const {
  const Revision returned = COPPICE_MUTANT(kForgetReturned) ? 0 : header_.marks().revision.get();
  return std::max({floor, source_.revision(), returned});
}

void WatchSession::Send(Revision revision, const Response& response) {
  SendGathered();
  std::string body;
  PutIntField(body, kWatchIdField, static_cast<std::uint64_t>(response.watch_id));
  PutIntField(body, kCreatedField, response.created ? 1 : 0);
  PutIntField(body, kCanceledField, response.canceled ? 1 : 0);
  PutIntField(body, kCompactRevisionField, static_cast<std::uint64_t>(response.compact_revision));
  PutBytesField(body, kCancelReasonField, response.cancel_reason);
  const std::array<std::string_view, 2> pieces{HeaderOf(revision), body};
  if (large_.has_value()) {
    after_large_.emplace_back(pieces[0]).append(pieces[1]);
    return;
  }
  out_.Write(pieces);
  CheckUnsent();
}

void WatchSession::OnEvents(mvcc::Watcher& watcher, const mvcc::EncodedEventsPtr& events) {
  if (closed_ || !MayDeliver(watcher)) return;
  out_.Count(source_.RangeOf(watcher), *events);
  watcher.flags &= static_cast<std::uint8_t>(~kQuiet);
  if ((watcher.flags & kFuture) != 0) Started(watcher);
  const bool fragments =
      (watcher.flags & kFragment) != 0 && events->bytes.size() >= options_.response_bytes_max / 2;
  if (fragments || events->bytes.size() > options_.unsent_bytes_max) {
    SendGathered();
    return BeginLarge(watcher, events);
  }
  watcher.floor = events->revision;
  if (gathered_.watch_id != watcher.id ||
      gathered_.bytes + events->bytes.size() > options_.unsent_bytes_max) {
    SendGathered();
  }
  if (source_.MoreFollows() || !gathered_.revisions.empty()) {
    floor = std::max(floor, events->revision);
    gathered_.watch_id = watcher.id;
    gathered_.bytes += events->bytes.size();
    gathered_.revisions.push_back(events);
    return out_.WantPoll();
  }
  SendEvents(watcher.id, {&events, 1}, events->bytes.size());
}

void WatchSession::SendGathered() {
  if (gathered_.revisions.empty()) return;
  const Gathered gathered = std::exchange(gathered_, {});
  SendEvents(gathered.watch_id, gathered.revisions, gathered.bytes);
}

void WatchSession::SendEvents(std::int64_t watch_id,
                              std::span<const mvcc::EncodedEventsPtr> revisions,
                              std::size_t bytes) {
  const WatchIdField id(watch_id);
  const std::string_view header = HeaderOf(revisions.back()->revision);
  if (bytes < options_.shared_bytes_min * revisions.size()) {
    absl::InlinedVector<std::string_view, 4> pieces{header, id.bytes()};
    for (const mvcc::EncodedEventsPtr& events : revisions) pieces.emplace_back(events->bytes);
    out_.Write({pieces.data(), pieces.size()});
  } else {
    BeginResponse(out_, {header, id.bytes()}, bytes);
    for (const mvcc::EncodedEventsPtr& events : revisions)
      out_.AppendShared({events, events->bytes});
  }
  CheckUnsent();
}

void WatchSession::BeginLarge(const mvcc::Watcher& watcher, const mvcc::EncodedEventsPtr& events) {
  large_ = {
      .watch_id = watcher.id, .fragments = (watcher.flags & kFragment) != 0, .events = events};
  if (!large_->fragments) {
    const WatchIdField id(watcher.id);
    BeginResponse(out_, {HeaderOf(events->revision), id.bytes()}, events->bytes.size());
  }
  if (ContinueLarge()) EndLarge();
  CheckUnsent();
}

// False: the client has to take some of it first.
bool WatchSession::ContinueLarge() {
  Large& large = *large_;
  const std::size_t end = large.fragments ? large.events->size() : large.events->bytes.size();
  while (large.next < end) {
    if (out_.unsent_bytes() >= options_.unsent_bytes_max) return false;
    if (large.fragments) {
      SendFragment(large);
      continue;
    }
    const std::string_view part =
        std::string_view(large.events->bytes).substr(large.next, kPartBytes);
    out_.AppendShared({large.events, part});
    large.next += part.size();
  }
  return true;
}

SharedBytes WatchSession::RestOfMessage() const {
  if (!large_ || large_->fragments) return {};
  return {large_->events, std::string_view(large_->events->bytes).substr(large_->next)};
}

// As etcd's sendFragments: as many events as stay below the limit, one at least; every response but
// the last says `fragment`, and that only the revision before is complete.
void WatchSession::SendFragment(Large& large) {
  constexpr std::array<char, 2> kFlag{static_cast<char>(WireTag(kFragmentField, WireType::kVarint)),
                                      1};
  const mvcc::EncodedEvents& events = *large.events;
  const WatchIdField id(large.watch_id);
  const std::size_t head_size = HeaderOf(events.revision).size() + id.bytes().size() + kFlag.size();
  const std::size_t begin = events.begin(large.next);
  std::size_t last = large.next;
  while (last + 1 < events.size() &&
         head_size + events.end(last + 1) - begin < options_.response_bytes_max) {
    ++last;
  }
  const bool more = last + 1 < events.size();
  const std::string_view header = HeaderOf(more ? events.revision - 1 : events.revision);
  const std::size_t size = events.end(last) - begin;
  BeginResponse(out_, {header, id.bytes(), {kFlag.data(), more ? kFlag.size() : 0}}, size);
  out_.AppendShared({large.events, std::string_view(events.bytes).substr(begin, size)});
  large.next = last + 1;
}

void WatchSession::EndLarge() {
  const auto watcher = watchers_.find(large_->watch_id);  // it may be gone
  if (watcher != watchers_.end()) watcher->second->floor = large_->events->revision;
  large_.reset();
  for (const std::string& response : std::exchange(after_large_, {})) {
    const std::array<std::string_view, 1> pieces{response};
    out_.Write(pieces);
  }
}

void WatchSession::CheckUnsent() {
  if (writable && out_.unsent_bytes() >= options_.unsent_bytes_max) Block();
}

void WatchSession::Block() {
  writable = false;
  blocked_since = now_;
}

void WatchSession::Pause(Time now) {
  now_ = now;
  paused_ = true;
  Block();
}

void WatchSession::OnDrained(Time now) {
  now_ = now;
  if (writable || finish_.has_value()) return;
  if (large_.has_value() || paused_) {
    blocked_since = now_;  // it reads
    source_.StillReading(*this);
  }
  if (large_.has_value()) {
    if (!ContinueLarge()) return;
    EndLarge();
    if (out_.unsent_bytes() >= options_.unsent_bytes_max) return;
  }
  if (paused_) return;
  writable = true;
  source_.Drained(*this);
  Pump();
}

void WatchSession::Poll(Time now) {
  now_ = now;
  if (finish_.has_value() || !SweepRights()) return;
  SendGathered();
  Pump();
  TryStreamProgress();
  if (notified_ != 0 && now_ >= progress_at_) NotifySome();
}

Time WatchSession::NextDeadline() const {
  if (sweep_from_.has_value()) return now_;
  return std::min(writable ? open_by_ : kNever, notified_ == 0 ? kNever : progress_at_);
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
    return Send(complete, {.watch_id = watcher->id});
  }
  if (!progress_asked_ || !pending_.empty() || !writable || complete < ProgressNeeded()) return;
  progress_first_ = progress_last_;
  progress_asked_ = complete < progress_last_;
  Send(complete, {.watch_id = kNoWatchId});
}

// A watcher that has lost its right may have been denied events.
void WatchSession::OnProgress(mvcc::Watcher* watcher, Revision complete) {
  if (!closed_ && !finish_.has_value() && revoked_.empty()) SendProgress(watcher, complete);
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

bool WatchSession::Close(std::size_t max) {
  closed_ = true;
  for (; max > 0 && !pending_.empty(); --max) {
    if (pending_.front().prepared != nullptr) source_.Close(*pending_.front().prepared);
    pending_.pop_front();
  }
  auto it = watchers_.begin();
  for (; max > 0 && it != watchers_.end(); --max, ++it) source_.Close(*it->second);
  watchers_.erase(watchers_.begin(), it);
  return pending_.empty() && watchers_.empty();
}

}  // namespace coppice::api
