// The part of WatchSession that admits, opens and refuses watches, in the order of their requests.
#include <algorithm>
#include <utility>

#include "common/api/watch/watch_session.h"
#include "common/base/check.h"

namespace coppice::api {
namespace {

// etcd's strings, which clients compare.
constexpr std::string_view kCompacted = "etcdserver: mvcc: required revision has been compacted";
constexpr std::string_view kEmptyRange = "mvcc: watcher range is empty";
constexpr std::string_view kTooMany =
    "etcdserver: too many watches on one stream: use another, or fewer over ranges";
constexpr std::string_view kOpenTimedOut = "etcdserver: request timed out";
constexpr std::string_view kDuplicateId = "mvcc: duplicate watch ID provided on the WatchStream";

constexpr std::size_t kShortRange = 128;  // counted as part of kWatcherBytes

// Nothing is wrong with such a request, only with the moment: the stream ends, so that clients try
// again by themselves. Others are refused one by one.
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

void WatchSession::Enqueue(WatchRequest request, std::size_t bytes) {
  Pending pending{.request = std::move(request), .ticket = ++tickets_};
  pending.bytes = sizeof(Pending) + bytes;
  if (pending_.size() >= options_.requests_max || held_bytes_ + pending.bytes > held_max_) {
    finish_ = MakeStatus(StatusCode::kResourceExhausted, "etcdserver: too many requests");
    return;
  }
  if (pending.request.kind == WatchRequest::Kind::kCreate) {
    pending.refused = Refusal(pending.request.create);
  }
  held_bytes_ += pending.bytes;
  pending_.push_back(std::move(pending));
  Pump();
}

std::string_view WatchSession::Refusal(const WatchCreate& create) const {
  if (create.start < 0) return kCompacted;
  return create.range.Empty() ? kEmptyRange : std::string_view();
}

std::string_view WatchSession::LimitRefusal(const WatchCreate& create) const {
  if (create.watch_id != 0 && watchers_.contains(create.watch_id)) return kDuplicateId;
  const bool full = watchers_.size() >= options_.watchers_max ||
                    held_bytes_ > held_max_ / 2;  // the rest is for requests
  return full ? kTooMany : std::string_view();
}

std::int64_t WatchSession::NextId(const WatchCreate& create) {
  if (create.watch_id != 0) return create.watch_id;
  while (watchers_.contains(next_id_)) ++next_id_;
  return next_id_;
}

// For those next in line. The others wait, so that not all are answered in one turn.
void WatchSession::AskAdmissions() {
  while (asked_ < tickets_ && admitting_ < options_.admissions_max) {
    ++asked_;
    if (pending_.empty() || asked_ < pending_.front().ticket) continue;
    Pending& pending = pending_[asked_ - pending_.front().ticket];
    const bool asks = pending.request.kind == WatchRequest::Kind::kCreate;
    if (!asks || !pending.refused.empty()) continue;
    const WatchCreate& create = pending.request.create;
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
}

std::vector<WatchSession::Admission> WatchSession::TakeAdmissions() {
  return std::exchange(admissions_, {});
}

void WatchSession::OnAdmitted(Time now, std::uint64_t ticket, const Status& status,
                              Revision revision) {
  now_ = now;
  if (finish_.has_value()) return;
  const auto it = std::lower_bound(pending_.begin(), pending_.end(), ticket,
                                   [](const Pending& p, std::uint64_t t) { return p.ticket < t; });
  COPPICE_CHECK(it != pending_.end() && it->ticket == ticket && !it->admitted,
                "a ticket is answered once");
  if (status.ok()) {
    it->admitted = true;
    it->prepared->floor = std::max(revision, options_.min_revision);
  } else if (Temporary(status.code())) {
    finish_ = status;
    return;
  } else {
    it->refused = ReasonOf(status);
    source_.Close(*std::exchange(it->prepared, nullptr));
  }
  Pump();
}

void WatchSession::Pump() {
  while (writable && !pending_.empty() && Answer(pending_.front())) {
    held_bytes_ -= pending_.front().bytes;
    admitting_ -= pending_.front().asked ? 1 : 0;
    pending_.pop_front();
    open_by_ = kNever;
  }
  AskAdmissions();
}

bool WatchSession::Answer(Pending& pending) {
  if (pending.request.kind == WatchRequest::Kind::kCancel) {
    Cancel(pending.request.cancel_id);
    return true;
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
  std::string refusal = RightsRefusal(create.range);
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
    open_by_ = std::min(open_by_, now_ + options_.open_timeout);
    if (now_ >= open_by_) finish_ = MakeStatus(StatusCode::kUnavailable, kOpenTimedOut);
    return false;
  }
  if (create.watch_id == 0) ++next_id_;
  return true;
}

void WatchSession::Refuse(std::string_view reason) {
  // No watch has begun: its header promises nothing, and tells where the process is, as in etcd.
  Send(NewestKnown(),
       {.watch_id = kNoWatchId, .created = true, .canceled = true, .cancel_reason = reason});
}

void WatchSession::OnReady(mvcc::Watcher& /*watcher*/) {
  out_.WantPoll();
}

void WatchSession::OnOpened(mvcc::Watcher& watcher, Revision at) {
  watchers_.emplace(watcher.id, &watcher);
  if ((watcher.flags & kNotify) != 0 && ++notified_ == 1) ScheduleProgress();
  const WatchCreate& create = opening_->request.create;
  const Revision start = create.start;
  COPPICE_CHECK(start != 0 || at >= floor, "a watch does not start below what its stream was told");
  watcher.floor = start == 0 ? at : start - 1;
  if (watcher.floor > at) {
    watcher.flags |= kFuture;
    future_.emplace(start, watcher.id);
  }
  held_bytes_ += kWatcherBytes;
  const std::size_t range = create.range.begin.size() + create.range.end.size();
  if (range > kShortRange) held_bytes_ += long_ranges_[watcher.id] = range;
  Send(start == 0 ? at : std::max(at, NewestKnown()), {.watch_id = watcher.id, .created = true});
}

}  // namespace coppice::api
