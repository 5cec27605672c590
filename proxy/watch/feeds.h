#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <memory>
#include <utility>
#include <vector>

#include "absl/container/inlined_vector.h"
#include "common/replica/watch/range_index.h"
#include "proxy/watch/upstreams.h"

namespace coppice::proxy {

class Feeds;

// Feed is one upstream and the subscriptions that it serves, which own it together. The *root* has
// the upstream's range, and gets each revision at once. The *inner* ones lie inside that range, and
// each gets the slice of a revision that has its keys.
//
// A revision may have 100,000 events, and 100,000 inner ranges may want one. It therefore waits in
// a backlog and is distributed in steps. The mark that the inner subscriptions follow stays below a
// revision until all of them have it.
class Feed final : public Upstream {
 public:
  Feed(Feeds& all, Subscription& root);

  Subscription* root() const { return subscription_; }  // null once the feed has ended

 private:
  friend Feeds;
  struct Slice {
    Subscription* inner = nullptr;                                       // null: it has left
    absl::InlinedVector<std::pair<std::size_t, std::size_t>, 1> runs{};  // events [first, second)
  };

  Revision next() const override { return root()->complete() + 1; }
  Revision Start() const override;
  void OnCreated(Revision at) override;
  void OnEvents(mvcc::EncodedEventsPtr events, std::size_t wire_bytes) override;
  void OnMark(const Mark* mark) override { root()->Follow(mark); }
  void OnClosed() override { root()->Follow(nullptr); }
  void OnGap(const Gap& gap) override;

  bool has_inner() const { return inner_.size() != 0; }
  // Works off the backlog, and subtracts the bytes copied, or as much effort, from `work`. Returns
  // false if that runs out first.
  bool Distribute(std::size_t& work);
  std::size_t Match(const mvcc::EncodedEvents& events, std::size_t i);
  static std::size_t Deliver(const Slice& slice, const mvcc::EncodedEventsPtr& events);

  Feeds& all_;
  mvcc::WatchMemory::Charge charge_;
  Mark mark_;
  bool indexed_ = false;  // its root is in Feeds::roots_
  replica::RangeIndex inner_;
  std::vector<mvcc::EncodedEventsPtr> backlog_;
  std::vector<Slice> slices_;  // of backlog_[head_]
  std::size_t head_ = 0;
  std::size_t matched_ = 0;    // events of that revision
  std::size_t delivered_ = 0;  // slices
};

// Feeds keeps each subscription of a mux in exactly one feed. A subscription begins as the root of
// its own, and joins a wider one if it can. When that one ends, it begins again at complete() + 1.
// A root with inner subscriptions joins no other feed, so there are no chains.
//
// At most `feeding_max` feeds have inner subscriptions, because a client's progress request looks
// at each one that serves its stream. Pure. Thread: the mux's loop.
class Feeds {
 public:
  Feeds(MuxShared& shared, Upstreams& upstreams, SubscriptionMap& subscriptions)
      : shared_(shared), upstreams_(upstreams), subscriptions_(subscriptions) {}

  // Makes `s` the root of a new, idle feed.
  void Add(Subscription& s) { s.feed = std::make_shared<Feed>(*this, s); }
  // Takes `s` out of its feed, which ends if `s` is the root.
  void Remove(Subscription& s);
  // If `s` is the root of an idle feed, joins a wider one or opens the upstream.
  void Maintain(Subscription& s);
  void Poll();

  bool busy() const { return !backlogged_.empty() || !ended_.empty(); }
  Time sweep_at() const { return joins_.at(); }
  std::size_t fed() const { return fed_; }          // inner subscriptions
  std::uint64_t joined() const { return joined_; }  // how often a subscription has become one

 private:
  friend Feed;
  replica::RangeIndex& RootsLike(const Subscription& s) { return roots_[s.prev_kv() ? 1 : 0]; }
  void Open(Subscription& s, Revision start);
  void Restart(Subscription& s);
  bool Join(Subscription& s);
  void ScheduleJoins(const Subscription& root);
  void CountFeeding(int change);

  MuxShared& shared_;
  Upstreams& upstreams_;
  SubscriptionMap& subscriptions_;
  Sweep<SubscriptionMap> joins_{shared_, subscriptions_};
  std::array<replica::RangeIndex, 2> roots_;  // of feeds that have opened; without and with prev_kv
  std::deque<Feed*> backlogged_;
  std::deque<std::shared_ptr<Feed>> ended_;  // whose inner subscriptions have yet to leave
  std::size_t feeding_ = 0;                  // feeds with inner subscriptions
  std::size_t fed_ = 0;
  std::uint64_t joined_ = 0;
};

}  // namespace coppice::proxy
