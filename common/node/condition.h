#pragma once

#include <cstdint>
#include <string_view>

#include "common/base/time.h"
#include "common/node/lag.h"

// How a voter or learner decides what it can serve. docs/reference/health.md shows the result
// as a table, and condition_views.h turns it into health checks and status reports. Every
// `const char*` here is a string literal or null. Pure.
namespace coppice::node {

// Contact is how a node stands with the leader, the only part of its condition that depends on its
// role. voter::LeaderContact and learner::UpstreamContact derive it from ContactEvidence.
struct Contact {
  bool has_leader = false;
  bool has_route = false;         // it has a node to forward writes to, if it knows the leader
  bool current = false;           // it is close enough to the leader to be ready
  const char* cut_off = nullptr;  // why it cannot use the leader
  Time changes_at = kNever;       // unless the evidence changes first
};

struct ContactEvidence {
  Time now = 0;
  bool knows_leader = false;
  bool leads = false;
  bool has_upstream = false;  // it follows another node's log tail
  bool connected = false;     // Log::HasWay
  bool confirmed = false;     // these three are the read gate's
  Time confirmed_at = 0;
  Time fresh_as_of = 0;
  Time forwarding_down_since = kNever;  // on any I/O loop
  bool caught_up = false;               // it had caught up, or has applied what it was given
  std::string_view refusal{};           // why the registry refuses it
};

// Condition is what a node can serve, and why not more.
struct Condition {
  enum class State : std::uint8_t {
    kStalled,  // it makes no progress
    kNoLeader,
    kCutOff,      // it knows the leader, but cannot use it
    kCatchingUp,  // it is behind, too stale, or not in the registry
    kSlow,        // it would be ready, but applies too slowly for linearizable reads
    kReady,
  };
  // What the store is good for. Before a restart the node may have enforced newer rules (ADR 0040)
  // or served newer data (ADR 0054) than it has now. In the first three cases reads wait for them.
  enum class Data : std::uint8_t {
    kRulesInDoubt,
    kBelowMark,
    kJoiningBelowMark,  // as kBelowMark, but it never had all of the cluster's data
    kJoining,           // it is new, and has no snapshot or log up to when it joined
    kPresent,           // it has the cluster's data, though perhaps not the newest
  };
  static constexpr const char* kNoLeader = "no leader";

  State state = State::kNoLeader;
  Trouble trouble = Trouble::kNone;
  const char* fault = kNoLeader;  // why a linearizable read would not be answered
  Data data = Data::kRulesInDoubt;
  bool applies_slowly = false;  // it is slow, even if that is not its state
  bool confirmed = true;        // it has heard from a leader lately
  bool has_leader = false;      // it also knows which, and is not stalled
  bool relays_to_etcd = false;  // writes may reach an attached etcd without a ReadIndex round
  bool loading = false;         // from an attached etcd
  bool commit_stalled = false;  // the leader has entries that it cannot commit; reads still work
  bool low_on_disk = false;
  bool stopping = false;

  bool ready() const { return state == State::kReady; }
  bool slow() const { return state == State::kSlow; }
  bool stalled() const { return state == State::kStalled; }
  bool serves_hasleader() const { return confirmed && !stalled(); }
  bool has_data() const { return data == Data::kPresent; }
  bool has_readable_data() const { return has_data() && !loading; }
  bool withholds_data() const { return data < Data::kJoining; }
  bool rules_in_doubt() const { return data == Data::kRulesInDoubt; }
  bool below_mark() const { return data == Data::kBelowMark; }
  bool operator==(const Condition&) const = default;
};

struct Evidence {
  Contact contact{};
  bool knows_leader = false;
  bool had_round = false;  // a ReadIndex round has completed since the start
  bool registered = false;
  bool had_data = false;  // at some time, also before a restart
  bool below_rules_floor = false;
  bool below_served_mark = false;
  Trouble trouble = Trouble::kNone;  // DecideLag's verdict
  bool apply_blocked = false;        // the store takes no entries, or the node needs a snapshot
  bool has_backlog = false;          // it has been ready, and holds committed entries to apply
  bool attached = false;
  bool recent_round = false;  // within the time that a slow etcd may delay one
  // As in Condition:
  bool loading = false;
  bool commit_stalled = false;
  bool low_on_disk = false;
  bool stopping = false;
};

Condition DecideCondition(const Evidence& evidence);

}  // namespace coppice::node
