#include "proxy/watch/inner_ranges.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "common/base/mutant.h"
#include "common/replica/watch/watch_events.h"
#include "proxy/watch/watch_subscription.h"

namespace coppice::proxy {
namespace {

// Work beside the copying of bytes, in bytes that could be copied meanwhile.
constexpr std::size_t kMatchWork = 64;    // an event's key is looked up
constexpr std::size_t kGiveWork = 256;    // a subscription is given a revision
constexpr std::size_t kWatcherWork = 64;  // ...and one of its watchers

}  // namespace

InnerRanges::InnerRanges(Subscription& wider) : wider_(&wider), mark_{.follows = &wider.mark()} {}

void InnerRanges::Add(Subscription& inner) {
  COPPICE_DCHECK(inner.complete() >= wider_->complete());
  ranges_.Insert(inner);
}

void InnerRanges::Remove(Subscription& inner) {
  ranges_.Erase(inner);
  if (inner.cut != 0) cuts_[std::exchange(inner.cut, 0) - 1].inner = nullptr;
}

Subscription* InnerRanges::Outermost() const {
  return static_cast<Subscription*>(ranges_.Outermost());
}

void InnerRanges::OnEvents(const mvcc::EncodedEventsPtr& events) {
  if (events->revision <= wider_->complete()) return;  // the wider one resumed a little early
  waiting_.push_back(events);
  if (COPPICE_MUTANT(kInnerMarkAhead)) return;
  mark_.complete = mark_.revision();
  mark_.follows = nullptr;
}

void InnerRanges::End() {
  mark_.complete = mark_.revision();
  mark_.follows = nullptr;
  waiting_.clear();
  wider_ = nullptr;
}

bool InnerRanges::HandOn(std::size_t& work) {
  const auto done = [&work](std::size_t amount) { work -= std::min(work, amount); };
  while (!waiting_.empty()) {
    const mvcc::EncodedEventsPtr events = waiting_.front();
    for (; event_ < events->size(); ++event_) {
      if (work == 0) return false;
      done(Match(*events, event_));
    }
    for (; given_ < cuts_.size(); ++given_) {
      if (work == 0) return false;
      if (cuts_[given_].inner != nullptr) done(Give(cuts_[given_], events));
    }
    cuts_.clear();
    event_ = given_ = 0;
    waiting_.pop_front();
    mark_.complete = std::max(mark_.complete, events->revision);
  }
  mark_.follows = &wider_->mark();
  return true;
}

// Finds who wants event `i`. Returns how much work that was.
std::size_t InnerRanges::Match(const mvcc::EncodedEvents& events, std::size_t i) {
  std::size_t work = kMatchWork;
  ranges_.ForEachMatch(replica::KeyOf(events, i), [&](replica::RangeEntry& entry) {
    auto& inner = static_cast<Subscription&>(entry);
    if (inner.cut == 0) {
      cuts_.push_back({.inner = &inner});
      inner.cut = static_cast<std::uint32_t>(cuts_.size());
    }
    Cut& cut = cuts_[inner.cut - 1];
    work += kMatchWork;
    if (cut.runs.empty() || cut.runs.back().second != i) cut.runs.emplace_back(i, i);
    ++cut.runs.back().second;
  });
  return work;
}

std::size_t InnerRanges::Give(const Cut& cut, const mvcc::EncodedEventsPtr& events) {
  Subscription& inner = *cut.inner;
  inner.cut = 0;
  std::size_t work = kGiveWork + kWatcherWork * inner.watchers();
  mvcc::EncodedEventsPtr wanted = events;
  if (cut.runs.front().second - cut.runs.front().first != events->size()) {
    auto part = std::make_shared<mvcc::EncodedEvents>();
    part->revision = events->revision;
    for (const auto& [first, last] : cut.runs) replica::CopyEvents(*events, first, last, *part);
    work += part->bytes.size();
    wanted = std::move(part);
  }
  inner.OnEvents(wanted);
  return work;
}

}  // namespace coppice::proxy
