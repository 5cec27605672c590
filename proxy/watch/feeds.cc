#include "proxy/watch/feeds.h"

#include <algorithm>

#include "common/base/mutant.h"
#include "common/replica/watch/watch_events.h"

namespace coppice::proxy {
namespace {

// Work other than copying, in bytes that could be copied meanwhile.
constexpr std::size_t kMatchWork = 64;     // an event's key is looked up
constexpr std::size_t kDeliverWork = 256;  // a subscription is given a revision
constexpr std::size_t kWatcherWork = 64;   // ...and one of its watchers

constexpr std::size_t kBacklogKept = 32;  // the capacity that an empty backlog may keep

// With its reference count and its upstream's slot.
constexpr std::size_t kFeedBytes = sizeof(Feed) + 80;

}  // namespace

Feed::Feed(Feeds& all, Subscription& root)
    : Upstream(root, /*live=*/true),
      all_(all),
      charge_(all.shared_.options.watch_memory, kFeedBytes),
      mark_{.follows = &root.mark()} {}

Revision Feed::Start() const {
  if (root()->created()) {
    if (COPPICE_MUTANT(kResumeWatchLate)) return next() + 1;
    return COPPICE_MUTANT(kResumeWatchEarly) ? next() - 1 : next();
  }
  // complete() becomes start - 1, which must be a revision that exists.
  const MuxShared& shared = all_.shared_;
  const Revision start = root()->FirstStart();
  const Revision near = shared.revision + 1 - shared.options.near_revisions;
  const Revision lowest = std::max({Revision{2}, shared.compact_revision, near});
  return start >= lowest && start <= shared.revision + 1 ? start : 0;
}

void Feed::OnCreated(Revision at) {
  root()->OnCreated(at);
  all_.ScheduleJoins(*root());
}

void Feed::OnEvents(mvcc::EncodedEventsPtr events, std::size_t wire_bytes) {
  all_.upstreams_.Consume(*this, wire_bytes);
  // Withholding credit keeps the backlog within the window.
  if (backlog_.empty()) all_.upstreams_.GrantCredit(*this, has_inner());
  if (has_inner() && events->revision >= next()) {  // a stream that has moved repeats some
    if (backlog_.empty()) all_.backlogged_.push_back(this);
    backlog_.push_back(events);
    if (!COPPICE_MUTANT(kInnerMarkAhead)) mark_ = {.complete = mark_.revision()};
  }
  root()->OnEvents(std::move(events));
}

// The inner ranges may not touch the gap, so they try by themselves.
void Feed::OnGap(const Gap& gap) {
  Subscription& s = *root();
  all_.Restart(s);  // may destroy this
  s.Reset(gap);
}

bool Feed::Distribute(std::size_t& work) {
  const auto spend = [&work](std::size_t amount) { work -= std::min(work, amount); };
  for (; head_ < backlog_.size(); ++head_) {
    mvcc::EncodedEventsPtr& events = backlog_[head_];
    for (; matched_ < events->size(); ++matched_) {
      if (work == 0) return false;
      spend(Match(*events, matched_));
    }
    for (; delivered_ < slices_.size(); ++delivered_) {
      if (work == 0) return false;
      if (slices_[delivered_].inner != nullptr) spend(Deliver(slices_[delivered_], events));
    }
    slices_.clear();
    matched_ = delivered_ = 0;
    mark_.complete = std::max(mark_.complete, events->revision);
    events = nullptr;
  }
  backlog_.clear();
  if (std::exchange(head_, 0) > kBacklogKept) backlog_.shrink_to_fit();
  mark_.follows = &root()->mark();
  if (open()) {
    all_.upstreams_.Consume(*this, 0);
    all_.upstreams_.GrantCredit(*this, has_inner());
  }
  return true;
}

// Adds event `i` to the slices of the subscriptions that want it. Returns the work done.
std::size_t Feed::Match(const mvcc::EncodedEvents& events, std::size_t i) {
  std::size_t work = kMatchWork;
  inner_.ForEachMatch(replica::KeyOf(events, i), [&](replica::RangeEntry& entry) {
    auto& inner = static_cast<Subscription&>(entry);
    if (inner.slice == 0) {
      slices_.push_back({.inner = &inner});
      inner.slice = static_cast<std::uint32_t>(slices_.size());
    }
    auto& runs = slices_[inner.slice - 1].runs;
    if (runs.empty() || runs.back().second != i) runs.emplace_back(i, i);
    ++runs.back().second;
    work += kMatchWork;
  });
  return work;
}

std::size_t Feed::Deliver(const Slice& slice, const mvcc::EncodedEventsPtr& events) {
  Subscription& inner = *slice.inner;
  inner.slice = 0;
  const std::size_t work = kDeliverWork + kWatcherWork * inner.watchers();
  if (slice.runs.front().second - slice.runs.front().first == events->size()) {
    inner.OnEvents(events);
    return work;
  }
  const auto part = std::make_shared<mvcc::EncodedEvents>();
  part->revision = events->revision;
  for (const auto& [first, last] : slice.runs) replica::CopyEvents(*events, first, last, *part);
  inner.OnEvents(part);
  return work + part->bytes.size();
}

void Feeds::Remove(Subscription& s) {
  const std::shared_ptr<Feed> feed = std::exchange(s.feed, nullptr);
  if (feed->root() != &s) {
    s.Follow(nullptr);
    feed->inner_.Erase(s);
    if (s.slice != 0) feed->slices_[std::exchange(s.slice, 0) - 1].inner = nullptr;
    --fed_;
    if (feed->has_inner()) return;
    feed->slices_ = std::vector<Feed::Slice>();  // frees them
    CountFeeding(-1);
    return;
  }
  upstreams_.Close(*feed);
  if (feed->indexed_) RootsLike(s).Erase(s);
  if (!feed->backlog_.empty()) std::erase(backlogged_, feed.get());
  feed->backlog_.clear();
  feed->mark_ = {.complete = feed->mark_.revision()};
  feed->subscription_ = nullptr;
  if (feed->has_inner()) ended_.push_back(feed);
}

// A root stays in the index, so that its inner subscriptions can join it again.
void Feeds::Restart(Subscription& s) {
  const bool indexed = s.feed->root() == &s && std::exchange(s.feed->indexed_, false);
  Remove(s);
  Add(s);
  s.feed->indexed_ = indexed;
  s.Touch();
}

void Feeds::Maintain(Subscription& s) {
  if (s.feed->root() != &s) return;
  upstreams_.MoveIfStale(*s.feed);
  if (s.feed->idle() && !upstreams_.WaitsForMemory(*s.feed) && !Join(s)) Open(s, s.feed->Start());
}

void Feeds::Open(Subscription& s, Revision start) {
  if (!upstreams_.Open(*s.feed, start) || s.range.SingleKey()) return;  // no range lies in a key
  if (!std::exchange(s.feed->indexed_, true)) RootsLike(s).Insert(s);
}

// Moves `s` to the widest feed around its range, if that one can take it.
bool Feeds::Join(Subscription& s) {
  Subscription* const old_root = s.feed->root();
  const bool is_root = old_root == &s;
  if (is_root && s.feed->has_inner()) return false;
  const auto* const wider = static_cast<Subscription*>(RootsLike(s).FindAround(s.range));
  if (wider == nullptr || wider == old_root || !wider->created()) return false;
  Feed& feed = *wider->feed;
  if (!feed.has_inner() && feeding_ >= shared_.options.feeding_max) return false;
  // A subscription that gets events does not move to where they are late.
  if ((!is_root || s.feed->current()) && !feed.current()) return false;
  if (!s.AdvanceTo(*wider)) return false;
  Remove(s);
  if (!feed.has_inner()) CountFeeding(1);
  feed.inner_.Insert(s);
  s.feed = wider->feed;
  s.Follow(&feed.mark_);
  ++fed_;
  ++joined_;
  // A root that has lost its last inner subscription may follow it.
  if (!is_root && old_root != nullptr && Join(*old_root)) old_root->Touch();
  return true;
}

// The feed of `root` has a new stream, and may serve the subscriptions that exist inside its range.
void Feeds::ScheduleJoins(const Subscription& root) {
  SubscriptionMap::key_type first;
  first.first.begin = root.range.begin;
  auto it = subscriptions_.lower_bound(first);
  while (it != subscriptions_.end() && it->second.range == root.range) ++it;  // either prev_kv
  if (it != subscriptions_.end() && root.range.Contains(it->second.range.begin)) joins_.Schedule();
}

void Feeds::CountFeeding(int change) {
  feeding_ += change;
  upstreams_.CountQueues(change);
}

void Feeds::Poll() {
  for (std::size_t left = shared_.options.subscriptions_max; left > 0 && !ended_.empty();) {
    // The outermost leaves first, because it may serve the others.
    if (auto* const s = static_cast<Subscription*>(ended_.front()->inner_.Outermost())) {
      Restart(*s);
      if (COPPICE_MUTANT(kResumeInnerNow)) Open(*s, 0);
      --left;
    } else {
      ended_.pop_front();
    }
  }
  shared_.more_follows = true;
  // Without memory for slices, a feed ends, and its subscriptions resume once there is some.
  if (!backlogged_.empty() && shared_.options.memory.exhausted()) {
    shared_.options.memory.CountPause();
    while (!backlogged_.empty()) Restart(*backlogged_.front()->root());
  }
  for (std::size_t work = shared_.options.inner_work_max; work > 0 && !backlogged_.empty();) {
    Feed* const feed = backlogged_.front();
    backlogged_.pop_front();
    if (!feed->Distribute(work)) backlogged_.push_back(feed);
  }
  joins_.Poll([this](Subscription& s) {
    if (Join(s)) s.Touch();
  });
}

}  // namespace coppice::proxy
