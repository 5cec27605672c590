#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>
#include <variant>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::replica {

constexpr int kGateLoopsMax = 64;
constexpr int kGateRoundsMax = 48;  // in flight

struct ReadGateConfig {
  std::uint64_t boot_nonce = 0;  // random per process start: ids of two boots never meet
  Micros gap_max = 500;          // longest pause between rounds under load; 0 on two cores or fewer
  Micros refresh_interval = 100 * kMillisecond;  // of an idle gate; 0 = no round unless asked
  Micros merge_window = 25 * kMillisecond;       // idle rounds of children wait for each other
  // Idle rounds wait besides for the leader's next heartbeat. One without an answer after so long
  // is lost.
  Micros relaxed_patience = 500 * kMillisecond;
  Micros retry_min = 20 * kMillisecond;
  Micros election_timeout = 1000 * kMillisecond;
};

// The read gate: one per process, between the io loops' queued reads and children below, and the
// upstream above (the leader's raft core, the leader's connection, or a relay). Reads and children
// that wait leave together as one read round, so the leader pays per round, not per read.
//
// What it keeps:
// - a round takes all that waits; what comes later is never attached to it
// (docs/internals/architecture.md);
// - ids are never reused (etcd 20418). An answer also serves all earlier rounds, whose members
//   arrived before it was asked for. So a retry is just another round, and a slow upstream's answer
//   to the first one still counts;
// - a local batch is released only once applied >= the round's index, after fresh_as_of is out;
// - fresh_as_of is the local time before the round left, never a relay's stamp, and only rises;
// - a round that only keeps this node fresh is in no hurry, and holds up none that somebody
//   waits for;
// - the gap between rounds never holds a read beyond kReadPauseMax, earlier hops included;
// - the gap is longer only while all that waits are local reads with slack, so no two hops
//   lengthen it for one read;
// - a round has a witness only if all that is in it came from that voter. Such a round says nothing
//   about this node's freshness or other rounds, as the witness spoke before the round left.
//
// Pure: inputs and `now` in, effects out. Thread: the core loop. Applied{i} is input only after the
// view that has i is published.
class ReadGate {
 public:
  // A follower that asks for a round, and its term when it asked (raft::ReadRoundRequest).
  struct Witness {
    NodeId voter;  // 0 = none
    Term term;
    bool operator==(const Witness&) const = default;
  };
  struct LocalWaiting {  // `loop` moved what waited into asked[slot]; until its ServeLoop it keeps
    int loop = 0;        // that list closed
    int slot = 0;
    Micros paused = 0;  // of kReadPauseMax
    Micros slack = 0;   // for how much longer all of them may wait for other reads (ReadSlack)
  };
  struct ChildRound {
    std::uint64_t child = 0;     // connection
    std::uint64_t child_id = 0;  // the child's own id of its round, echoed in the answer
    bool relaxed = false;        // an idle refresh: may wait for `merge_window`
    Witness witness{};
    Micros paused = 0;  // of kReadPauseMax
  };
  struct ChildGone {
    std::uint64_t child = 0;
  };
  struct UpstreamAnswer {
    std::uint64_t id = 0;
    Index index;
  };
  struct UpstreamRefused {  // not the leader, or has no upstream itself: asked anew a little later
    std::uint64_t id = 0;
  };
  struct UpstreamUp {};
  struct UpstreamDown {};  // also before a switch: whatever is out is asked anew of the next one
  struct Applied {
    Index index;
  };
  struct SetRefresh {  // a voter's: oftener while it has children
    Micros interval = 0;
  };
  struct Timer {};
  using Input = std::variant<Timer, LocalWaiting, ChildRound, ChildGone, UpstreamAnswer,
                             UpstreamRefused, UpstreamUp, UpstreamDown, Applied, SetRefresh>;

  struct SendRound {
    std::uint64_t id = 0;
    bool relaxed = false;  // nobody waits: only refreshes
    Witness witness{};
    bool repeated = false;      // only for the members of unanswered rounds
    Micros paused = 0;          // the longest that one of its reads has been held
    std::string_view traces{};  // for ReadRound::traces; set by the gate's owner
  };
  struct ServeLoop {
    int loop = 0;
    int slot = 0;
    Time fresh_as_of = 0;
    Index index;  // the round's; the view has applied at least this
  };
  struct AnswerChild {
    std::uint64_t child = 0;
    std::uint64_t child_id = 0;
    Index index;
  };
  struct RefuseChild {
    std::uint64_t child = 0;
    std::uint64_t child_id = 0;
  };
  // To be carried out in this order. Inputs of one turn share one Output.
  struct Output {
    std::optional<Time> publish_fresh;
    std::vector<ServeLoop> serve;
    std::vector<AnswerChild> answer;
    std::vector<RefuseChild> refuse;
    std::vector<SendRound> send;
    std::optional<bool> confirmed;  // changed: a round was confirmed within 3 election timeouts
  };

  explicit ReadGate(const ReadGateConfig& config);

  // All inputs of a turn in one call: what waits is looked at once, after the last of them.
  void Step(Time now, std::span<const Input> inputs, Output& out);
  void Step(Time now, const Input& input, Output& out) { Step(now, {&input, 1}, out); }
  Time NextDeadline() const;

  Time fresh_as_of() const { return fresh_; }  // 0 = no round has completed
  bool confirmed() const { return confirmed_; }
  Time last_confirmed() const { return last_confirmed_; }  // when its answer came; 0 = never
  int rounds_out() const { return static_cast<int>(rounds_.size()); }
  // What local reads wait for.
  bool AwaitsRound() const;
  bool AwaitsApply() const;

 private:
  struct Child {
    std::uint64_t child;
    std::uint64_t child_id;
    bool relaxed;
    Witness witness;
  };
  struct Members {
    std::vector<LocalWaiting> loops;
    std::vector<Child> children;
    bool urgent = false;  // someone in it must not wait for `merge_window`
    bool empty() const { return loops.empty() && children.empty(); }
    Witness CommonWitness() const;
  };
  struct Round {
    std::uint64_t id = 0;
    Time sent_at = 0;
    bool relaxed = false;
    bool witnessed = false;  // so it says nothing about freshness
    Time retry_at = kNever;  // kNever: a later round is its retry
    Members members;
  };
  struct Answered {
    Index index;
    Time sent_at = 0;  // 0 = not stamped
    std::vector<LocalWaiting> loops;
  };

  void On(Time now, const Timer&, Output& out);
  void On(Time now, const LocalWaiting& in, Output& out);
  void On(Time now, const ChildRound& in, Output& out);
  void On(Time now, const ChildGone& in, Output& out);
  void On(Time now, const UpstreamAnswer& in, Output& out);
  void On(Time now, const UpstreamRefused& in, Output& out);
  void On(Time now, const UpstreamUp&, Output& out);
  void On(Time now, const UpstreamDown&, Output& out);
  void On(Time now, const Applied& in, Output& out);
  void On(Time now, const SetRefresh& in, Output& out);

  std::uint64_t FreshId();
  void Requeue(Time now, std::ptrdiff_t count);
  void DropOldest(std::uint64_t child, Output& out);
  void LearnRoundTrip(Micros sample);
  void Remember(Answered answered);
  void ServeApplied(Output& out);
  void Send(Time now, Output& out);
  Time SendDue() const;
  Time SlackEndsAt() const;
  Time RefreshDue() const;
  Time LostAt() const;

  const ReadGateConfig config_;
  Micros refresh_interval_;
  std::uint64_t next_id_;
  bool up_ = false;
  Members waiting_;
  Time relaxed_since_ = kNever;
  Time paused_since_ = kNever;      // of the urgent members that wait, for PausedFor
  Time slack_until_ = kNever;       // of the local reads that wait
  std::vector<Round> rounds_;       // in flight, oldest first
  std::vector<Answered> answered_;  // local batches that wait for apply
  Index applied_;
  Time last_sent_ = 0;       // of the newest round; 0 = none yet
  Time last_refresh_ = 0;    // the same of rounds without a witness
  Time hold_until_ = 0;      // after a refusal
  bool refresh_now_ = true;  // the first round goes unasked
  Micros gap_ = 0;
  Micros srtt_ = 0;
  std::size_t lost_in_a_row_ = 0;
  Time fresh_ = 0;
  Time last_confirmed_ = 0;
  bool confirmed_ = false;
};

}  // namespace coppice::replica
