#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "proxy/routing/watch_chooser.h"

namespace coppice::proxy {

struct ConnectionPlanOptions {
  std::size_t all_max = 8;               // while there are no more learners, all are connected to
  std::size_t first = 3;                 // of more, the first of the common order, for reads
  std::size_t spare = 2;                 // beside those that reads use
  Micros unused_for = 60 * kSecond;      // then a connection is let go
  Micros reach_within = 1 * kSecond;     // else a learner is passed over
  Micros wait_max = 100 * kMillisecond;  // that a watch waits for its learner's connection
  std::size_t surveyed_at_once = 16;     // learners that are dialed only to measure the round trip
  std::size_t added_at_once = 4;         // when reads need more learners
  std::size_t proxies_max = 64;  // of more, Discovery gets the others' records only on demand
};

// ConnectionPlan decides to which learners one loop of a proxy is connected. A few learners are all
// connected to. Of many, as there may be a thousand, and as many proxies:
//
// - For reads, the first few by their ids. All proxies use the same ones, so few learners serve
//   while there is little to do, and their read rounds are full. When these are loaded or full, the
//   next few in order are added.
// - For watches, those that PlaceWatch picks among its candidates.
// - A learner that is not reached within a second is passed over: the next in the same order takes
//   its place, and it is dialed on while the registry lists it. So is one that is connected and
//   does not serve, while others do; if none does, as there is no leader, more connections are no
//   help.
// - What was not needed for a minute is let go, but for two spare ones. The minute begins anew with
//   each need, so that nothing is dialed and let go in turn.
//
// Far learners (distance.h) get no watches, and are added for reads only when all near ones are
// full. Only a connection shows how far a learner is. So once any learner is known to be outside
// the proxy's region, the plan surveys the others: it wants each, a few at a time, until it is
// measured. A cluster in one region is never surveyed.
//
// While a learner of the proxy's own zone serves, all outside the zone count as far, unmeasured.
//
// Pure: reports and `now` in, a choice out. Thread: its loop's.
class ConnectionPlan {
 public:
  struct Dialing {
    bool added = false;  // to wanted(): it is to be dialed
    bool wait = false;   // that was just now: a new watch better waits than goes elsewhere
  };

  explicit ConnectionPlan(const ConnectionPlanOptions& options) : options_(options) {}

  // The registry's learners, ascending by id.
  void SetLearners(std::vector<NodeId> learners);
  // Those of them that are in the proxy's zone, ascending by id.
  void SetOwnZone(const std::vector<NodeId>& learners);
  // Takes a connected learner's row of the table. The plan remembers its distance beyond that.
  void Heard(Time now, const Backend& learner);
  void SetNearest(Micros round_trip) { nearest_connected_ = round_trip; }  // BackendTable::nearest
  void Lost(Time now, NodeId learner);
  void Read(Time now, NodeId learner);  // it was sent a read
  void Keep(Time now, NodeId learner);  // it is needed: its connection has subscriptions
  void LackRoom(Time now);              // ReadChooser::TakeLackOfRoom
  // The near learners that are not passed over. `served`: the watch is open somewhere and only
  // moves to where it is to stay, so overloaded ones are not skipped.
  std::vector<WatchCandidate> WatchCandidates(NodeId except, bool served) const;
  Dialing WantForWatch(Time now, NodeId learner);

  // Decides anew. True if wanted() is another set than after the last call.
  bool Update(Time now);
  // Those to be connected to.
  const std::set<NodeId>& wanted() const { return wanted_; }
  // It is registered and not wanted: its connection may be closed.
  bool LetsGo(NodeId learner) const { return IsRegistered(learner) && !wanted_.contains(learner); }
  // Every learner is connected to, and so chosen by what the connections say.
  bool all() const { return learners_.size() <= options_.all_max; }
  // True once after the set of WatchCandidates has changed.
  bool TakeWatchesMoved();

 private:
  struct Learner {
    NodeId id;
    bool passed = false;  // over
    bool overloaded = false;
    bool own_zone = false;
    bool far = false;
    Micros round_trip = kNever;  // until it is measured
    Time survey_at = 0;          // when it is to be measured again
  };
  // What is known of a learner that is, or is to be, connected to.
  struct Link {
    bool up = false;
    bool serves = false;
    Time down_since = 0;  // while it is not up
    Time read_until = 0;  // by then, its last read is unused_for ago
    Time kept_until = 0;  // likewise, whatever needed it; 0: it is only surveyed
  };

  std::vector<Learner>::iterator Find(NodeId id);
  bool IsRegistered(NodeId id) const;
  void Want(Time now, NodeId id);
  bool Unreached(Time now, const Link& link) const;
  void PassOverSome(Time now);
  void MarkFar();
  void ForgetLinks();
  void Survey(Time now);
  void WantFirst(Time now);
  void WantNeeded(Time now);
  void WantSpare(Time now);

  const ConnectionPlanOptions options_;
  std::vector<Learner> learners_;
  std::map<NodeId, Link> links_;
  std::set<NodeId> wanted_;
  std::set<NodeId> told_;  // wanted_ as Update last left it
  Micros nearest_connected_ = kNever;
  bool zone_serves_ = false;  // a near learner of the proxy's zone is not passed over
  bool watches_moved_ = false;
};

}  // namespace coppice::proxy
