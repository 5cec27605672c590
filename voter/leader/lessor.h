#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "common/base/due_queue.h"
#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/mvcc/store.h"
#include "common/node/core_requests.h"
#include "voter/leader/lease_ages.h"

namespace coppice::voter {

// Lessor knows until when each lease lives, at the leader. It renews leases, says how much time
// they have left, and has those revoked that have ended. The log has only what must outlive the
// leader: which leases there are, and checkpoints of their remaining time (mvcc::Lease).
//
// What it keeps (docs/internals/adr/0022-leases.md):
// - a lease lasts at least the TTL that its last renewal was answered with, whoever led then. So
//   a new leader gives each lease all the time that the log says it may have, and an election
//   timeout. It proposes nothing until it has applied its predecessors' entries;
// - only a leader that a quorum has just confirmed answers, or revokes. A lease is revoked after a
//   read round that began after its end;
// - a lease that was not renewed for half its ttl has its remaining time logged, and all voters
//   count that down. Its next renewal is answered once the log has taken that back, with an
//   entry that follows every checkpoint. Proposals may be lost, but must not be reordered;
// - after a term too short for that, the next leader writes checkpoints early, at a limited rate.
//   So an abandoned lease expires however many elections there are;
// - after a stall of this leader, queued renewals get an election timeout to be served;
// - nobody hears that a lease is gone before it is.
//
// Pure; thread: the core loop's. It exists for one term.
class Lessor {
 public:
  using Question = node::LeaseQuestion;
  using Answer = node::LeaseAnswer;
  struct Output {
    std::vector<std::string> commands;  // to be proposed; one that is lost comes again
    std::vector<Answer> answers;
  };

  // `ages` must be stepped, and be given the applied changes, before this is.
  Lessor(Time now, const mvcc::Store& store, LeaseAges& ages, Micros election_timeout);

  // A Step must follow, to propose what the question needs.
  void Take(Time now, const Question& question, Output& out);
  // The store has taken these.
  void Applied(Time now, std::span<const mvcc::LeaseChange> changes, Output& out);
  // `confirmed_at`: as in Question, of the newest round.
  void Step(Time now, Time confirmed_at, Output& out);
  // Tells those who wait to ask the next leader. No call may follow.
  void StepDown(Output& out);
  Time NextDeadline() const { return next_; }
  // A lease is revoked, or a new leader writes its first checkpoint, after the next read round.
  bool WaitsForRound() const { return waits_for_round_; }

 private:
  enum class Proposed : std::uint8_t { kNothing, kRevocation, kRenewal };
  struct Held {
    std::int64_t id = 0;
    Index granted;
    std::int64_t ttl = 0;
    Time deadline = 0;
    Time checkpoint_at = 0;   // if it is not renewed before
    bool checkpoint = false;  // one is in the log, or on its way
    bool booked = false;      // checkpoint_at has room for it
    Proposed proposed = Proposed::kNothing;
    // Proposals that clear the checkpoint and were not seen applied, so in flight or lost; and how
    // many of them precede the newest checkpoint.
    std::uint32_t clears = 0;
    std::uint32_t stale_clears = 0;
    std::vector<Question> waiting;  // for what is proposed, or for the revocation
  };
  using Slot = std::uint32_t;

  void LoadSome(Time now);
  Slot Load(Time now, const mvcc::Lease& lease);
  std::optional<Slot> Find(Time now, std::int64_t id);
  void Forget(Slot slot);

  void Cleared(Time now, Slot slot, Output& out);
  void NoteRound(Time now, Time confirmed_at);
  bool Confirms(Time now, Time confirmed_at) const;
  void Renew(Time now, Slot slot);
  void Wait(Slot slot, const Question& question);
  void AnswerWaiting(Time now, Slot slot, Answer::Kind kind, Output& out);
  void LookAt(Time now, Slot slot, Output& out);
  void Checkpoint(Time now, Slot slot);
  void PlanEarlyCheckpoint(Time now, Slot slot, const mvcc::Lease& lease);
  void CheckpointEarly(Time now);
  void RevokeEnded(Time now, Time confirmed_at, Output& out);
  Time BookCheckpoint(Time now);
  void ProposeCheckpoints(Output& out);
  Time From(Time now) const;

  const mvcc::Store& store_;
  const Micros election_timeout_;
  Time stalled_at_ = 0;    // leases that became due since then are left alone...
  Time grace_until_ = 0;   // ...until this time
  const Time since_;       // of this leadership
  Time confirmed_at_ = 0;  // of the newest round
  bool loading_ = true;    // some leases were not looked at yet in this leadership
  bool inherits_leases_ = false;
  std::int64_t load_at_ = 0;  // the id to go on with

  std::map<std::int64_t, Slot> slots_;  // by id
  std::deque<Held> held_;               // by slot
  std::vector<Slot> free_;
  DueQueue due_;            // when to look at each next; renewals do not touch it
  DueQueue ended_;          // by their deadlines; to be revoked, unless they are renewed before
  std::set<Slot> awaited_;  // somebody waits for news of these
  std::size_t revoking_ = 0;
  Time booked_until_ = 0;   // when checkpoints are made that are booked now, and
  std::size_t booked_ = 0;  // how many are made then
  bool waits_for_round_ = false;
  Time next_ = kNever;

  LeaseAges& ages_;
  const Micros previous_term_lasted_;  // as far as this voter saw it
  DueQueue early_;                     // inherited leases, until they are renewed or checkpointed
  Time early_at_;                      // of the next batch of them

  mvcc::LeaseCheckpointOp checkpoints_;
};

}  // namespace coppice::voter
