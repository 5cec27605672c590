#include "voter/leader/lessor.h"

#include <algorithm>
#include <utility>

#include "common/base/mutant.h"
#include "common/base/rng.h"
#include "common/mvcc/leases.h"

namespace coppice::voter {
namespace {

using Kind = Lessor::Answer::Kind;

// In one step: some milliseconds of work.
constexpr std::size_t kLoadedMax = 2000;
constexpr std::size_t kLookedAtMax = 4000;
// Revocations that are proposed and not applied: some thousands a second, which leave most of the
// time to clients when 100,000 leases end at once. With a distant quorum the window grows, to keep
// that rate.
constexpr Micros kRevokeEvery = 250;
constexpr std::size_t kRevokingMin = 20;
constexpr std::size_t kRevokingMax = 1000;
constexpr Micros kProposeAgain = 1 * kSecond;  // a proposal may be lost
// Checkpoints take microseconds each on every replica's loop, and 100,000 may be due at once: so
// many are made together, and the others later. An entry has part of them.
constexpr std::size_t kCheckpointsTogether = 1000;
constexpr Micros kTogetherEvery = 100 * kMillisecond;
constexpr std::size_t kEntryCheckpointsMax = 500;
// Leases whose checkpoints are due within so long share an entry.
constexpr Micros kCheckpointEvery = 500 * kMillisecond;
// Per kCheckpointEvery. Each can cost a further entry, if its lease is still being renewed.
constexpr std::size_t kEarlyCheckpointsMax = 100;
constexpr Micros kConfirmedAgain = 10 * kMillisecond;  // between two looks for a newer round

// What a client is told: no more than the TTL, though a new leader may give it more.
std::int64_t Told(Micros left, std::int64_t ttl) {
  return std::min((left + kSecond - 1) / kSecond, ttl);
}

std::int64_t SecondsUp(Micros duration) {
  return (duration + kSecond - 1) / kSecond;
}

// Once half of what remains has passed. At the end of a lease that would be all the time.
Time CheckpointAfter(Time now, std::int64_t remaining, std::int64_t ttl) {
  const Time at = now + std::max({remaining * kSecond / 2, ttl * kSecond / 10, kSecond});
  return (at / kCheckpointEvery + 1) * kCheckpointEvery;
}

}  // namespace

Lessor::Lessor(Time now, const mvcc::Store& store, LeaseAges& ages, Micros election_timeout)
    : store_(store),
      election_timeout_(election_timeout),
      since_(now),
      ages_(ages),
      previous_term_lasted_(ages.TermAge()),
      early_at_(now + election_timeout) {  // renewals that waited for the election come first
  store_.Visit(
      [this](const mvcc::ReadView& view) { inherits_leases_ = mvcc::LeaseCount(view) > 0; });
}

void Lessor::StepDown(Output& out) {
  while (!awaited_.empty()) AnswerWaiting(0, *awaited_.begin(), Kind::kAskAgain, out);
  if (!COPPICE_MUTANT(kRevokeByOldDeadline)) return;
  for (const Held& held : held_) ages_.old_deadlines[held.granted] = held.deadline;
}

// From when on a deadline counts. The leader before this one may have answered a renewal for an
// election timeout after it was last confirmed.
Time Lessor::From(Time now) const {
  return COPPICE_MUTANT(kElectionEndsLeases) ? now : std::max(now, since_ + election_timeout_);
}

void Lessor::LoadSome(Time now) {
  std::vector<mvcc::Lease> leases;
  store_.Visit([&](const mvcc::ReadView& view) {
    load_at_ = mvcc::ListLeases(view, load_at_, kLoadedMax, leases);
  });
  for (const mvcc::Lease& lease : leases) Load(now, lease);
  loading_ = load_at_ != 0;
}

Lessor::Slot Lessor::Load(Time now, const mvcc::Lease& lease) {
  const auto [at, added] = slots_.try_emplace(lease.id, 0);
  if (added && free_.empty()) {
    at->second = static_cast<Slot>(held_.size());
    held_.emplace_back();
  } else if (added) {
    at->second = free_.back();
    free_.pop_back();
  }
  const Slot slot = at->second;
  Held& held = held_[slot];
  if (!added && held.granted == lease.granted) return slot;
  // A view can show the next lease with this ID before the last one's revocation is reported.
  if (!added && held.proposed == Proposed::kRevocation) --revoking_;
  due_.Remove(slot);
  ended_.Remove(slot);
  early_.Remove(slot);
  Micros left = ages_.Remaining(lease);
  if (COPPICE_MUTANT(kElectionEndsLeases)) left /= 2;
  held.id = lease.id;
  held.granted = lease.granted;
  held.ttl = lease.ttl;
  held.deadline = From(now) + left;
  if (COPPICE_MUTANT(kRevokeByOldDeadline) && ages_.old_deadlines.contains(lease.granted)) {
    held.deadline = ages_.old_deadlines[lease.granted];
  }
  held.checkpoint_at = CheckpointAfter(now, SecondsUp(left), lease.ttl);
  held.booked = false;
  held.checkpoint = lease.remaining != 0;
  held.proposed = Proposed::kNothing;
  held.clears = held.stale_clears = 0;
  due_.Add(slot, std::min(held.deadline, held.checkpoint_at));
  PlanEarlyCheckpoint(now, slot, lease);
  return slot;
}

std::optional<Lessor::Slot> Lessor::Find(Time now, std::int64_t id) {
  const auto at = slots_.find(id);
  if (at != slots_.end()) return at->second;
  mvcc::Lease lease;
  bool found = false;
  store_.Visit([&](const mvcc::ReadView& view) { found = mvcc::FindLease(view, id, lease); });
  return found ? std::optional(Load(now, lease)) : std::nullopt;
}

void Lessor::Forget(Slot slot) {
  due_.Remove(slot);
  ended_.Remove(slot);
  early_.Remove(slot);
  slots_.erase(held_[slot].id);
  held_[slot] = Held();
  free_.push_back(slot);
}

// --- What the store has taken.

void Lessor::Applied(Time now, std::span<const mvcc::LeaseChange> changes, Output& out) {
  for (const mvcc::LeaseChange& change : changes) {
    if (change.kind == mvcc::LeaseChange::Kind::kGranted) {
      Load(now, change.lease);
      continue;
    }
    const auto at = slots_.find(change.lease.id);
    if (at == slots_.end()) continue;
    const Slot slot = at->second;
    Held& held = held_[slot];
    if (change.kind == mvcc::LeaseChange::Kind::kRevoked) {
      if (held.proposed == Proposed::kRevocation) --revoking_;
      AnswerWaiting(now, slot, Kind::kGone, out);
      Forget(slot);
    } else if (change.lease.remaining == 0) {
      Cleared(now, slot, out);
    } else {
      held.checkpoint = true;
      held.clears -= std::exchange(held.stale_clears, 0);  // those were lost
    }
  }
}

// A clear is proposed until one is applied, so duplicates may follow it, and precede a newer
// checkpoint. They all look alike, and are told apart by counting.
void Lessor::Cleared(Time now, Slot slot, Output& out) {
  Held& held = held_[slot];
  if (held.clears > 0) --held.clears;  // else an earlier leader proposed it
  if (held.stale_clears > 0) {
    --held.stale_clears;
    if (held.proposed != Proposed::kRenewal) return;
    // The duplicate may have been lost, and this was the clear that the renewal waits for.
    due_.Remove(slot);
    due_.Add(slot, now);
    next_ = now;
    return;
  }
  held.checkpoint = false;
  // A duplicate of an earlier renewal cannot take back a revocation that is on its way.
  if (held.proposed == Proposed::kRevocation) return;
  held.proposed = Proposed::kNothing;
  Renew(now, slot);
  AnswerWaiting(now, slot, Confirms(now, confirmed_at_) ? Kind::kLives : Kind::kAskAgain, out);
}

// --- Questions.

void Lessor::Renew(Time now, Slot slot) {
  early_.Remove(slot);
  Held& lease = held_[slot];
  lease.deadline = From(now) + lease.ttl * kSecond;
  lease.checkpoint_at = CheckpointAfter(now, lease.ttl, lease.ttl);
  lease.booked = false;
}

void Lessor::Wait(Slot slot, const Question& question) {
  held_[slot].waiting.push_back(question);
  awaited_.insert(slot);
}

void Lessor::AnswerWaiting(Time now, Slot slot, Answer::Kind kind, Output& out) {
  awaited_.erase(slot);
  const Held& lease = held_[slot];
  const std::int64_t remaining = kind == Kind::kLives ? Told(lease.deadline - now, lease.ttl) : 0;
  for (const Question& question : std::exchange(held_[slot].waiting, {})) {
    out.answers.push_back({question.call, kind, lease.ttl, remaining});
  }
}

// Whether a round that began then still shows that no other leader's deadlines have started.
bool Lessor::Confirms(Time now, Time confirmed_at) const {
  return confirmed_at >= since_ && now - confirmed_at <= election_timeout_;
}

void Lessor::Take(Time now, const Question& question, Output& out) {
  const bool confirmed = question.confirmed_at >= since_;
  if (!confirmed && !COPPICE_MUTANT(kRenewWithoutQuorum)) {
    out.answers.push_back({question.call, Kind::kAskAgain});
    return;
  }
  const std::optional<Slot> slot = Find(now, question.id);
  if (!slot) {
    out.answers.push_back({question.call, Kind::kGone});
    return;
  }
  Held& lease = held_[*slot];
  const bool ended = lease.deadline <= now && !question.renew;
  if (lease.proposed == Proposed::kRevocation || ended) return Wait(*slot, question);
  if (question.renew && lease.checkpoint) {
    Wait(*slot, question);
    if (std::exchange(lease.proposed, Proposed::kRenewal) == Proposed::kRenewal) return;
    due_.Remove(*slot);
    ended_.Remove(*slot);
    return LookAt(now, *slot, out);
  }
  // On a congested link, every round may be late. Another leader's deadline may then have been
  // running for the excess, so the client is promised that much less.
  const Micros excess =
      COPPICE_MUTANT(kRenewWithoutQuorum) ? 0 : now - question.confirmed_at - election_timeout_;
  const std::int64_t late = SecondsUp(std::max<Micros>(excess, 0));
  if (question.renew) {
    Renew(now, *slot);
    AnswerWaiting(now, *slot, late == 0 ? Kind::kLives : Kind::kAskAgain, out);
  }
  const std::int64_t remaining = Told(lease.deadline - now, lease.ttl) - late;
  out.answers.push_back({question.call, remaining > 0 ? Kind::kLives : Kind::kAskAgain,
                         question.renew ? remaining : lease.ttl, remaining});
}

// --- Time.

// Renewals wait for rounds. So a gap between rounds shows every stall that has kept them out: a
// pause, a slow apply or a congested link. Each gap excuses only the leases that became due within
// it.
void Lessor::NoteRound(Time now, Time confirmed_at) {
  const Time before = std::exchange(confirmed_at_, confirmed_at);
  if (now - std::max(before, since_) <= ages_.RoundGapMax()) return;
  stalled_at_ = before;
  grace_until_ = now + election_timeout_;
}

void Lessor::Step(Time now, Time confirmed_at, Output& out) {
  NoteRound(now, confirmed_at);
  // An earlier leader's renewal may not be applied yet, and a checkpoint would then undo it.
  const bool caught_up = confirmed_at >= since_;
  // Until then, the store can also be ahead of ages_.
  if (loading_ && caught_up) LoadSome(now);
  const Time due_by = now < grace_until_ ? stalled_at_ : now;
  std::size_t left = kLookedAtMax;
  for (; caught_up && left > 0; --left) {
    const std::optional<Slot> slot = due_.TakeDue(due_by);
    if (!slot) break;
    LookAt(now, *slot, out);
  }
  RevokeEnded(now, std::min(confirmed_at, due_by), out);
  if (!loading_ && early_.size() > 0) CheckpointEarly(now);
  ProposeCheckpoints(out);
  const bool postponed = (!caught_up || due_by < now) && due_.next() <= now;
  waits_for_round_ = waits_for_round_ || postponed || (!caught_up && inherits_leases_);
  next_ = postponed ? kNever : due_.next();
  if (!loading_) next_ = std::min(next_, std::max(early_at_, early_.next()));
  if ((loading_ && caught_up) || left == 0) next_ = now;
  if (waits_for_round_) next_ = std::min(next_, now + kConfirmedAgain);
}

// `slot` is in neither queue.
void Lessor::LookAt(Time now, Slot slot, Output& out) {
  Held& lease = held_[slot];
  if (lease.proposed != Proposed::kNothing) {
    // For the first time, or because it may have been lost.
    std::erase_if(lease.waiting, [now](const Question& asked) { return asked.deadline <= now; });
    if (lease.waiting.empty()) awaited_.erase(slot);
    due_.Add(slot, now + std::max(kProposeAgain, 4 * ages_.round_trip()));
    if (lease.proposed == Proposed::kRevocation) {
      out.commands.push_back(mvcc::EncodeCommand(mvcc::LeaseRevokeOp{lease.id, lease.granted}));
    } else {
      checkpoints_.items.push_back({lease.id, lease.granted, 0});
      ++lease.clears;
    }
    return;
  }
  if (lease.deadline <= now) return ended_.Add(slot, lease.deadline);
  if (lease.checkpoint_at <= now && !std::exchange(lease.booked, true)) {
    lease.checkpoint_at = BookCheckpoint(now);
  }
  if (lease.checkpoint_at <= now) Checkpoint(now, slot);
  due_.Add(slot, std::min(lease.deadline, lease.checkpoint_at));
}

void Lessor::Checkpoint(Time now, Slot slot) {
  early_.Remove(slot);
  Held& lease = held_[slot];
  lease.booked = false;
  const std::int64_t remaining = SecondsUp(lease.deadline - now);
  checkpoints_.items.push_back({lease.id, lease.granted, remaining});
  lease.checkpoint = true;
  lease.stale_clears = lease.clears;
  lease.checkpoint_at = CheckpointAfter(now, remaining, lease.ttl);
}

// The leases that have gone longest without an entry come first, so that each gets its turn.
void Lessor::PlanEarlyCheckpoint(Time now, Slot slot, const mvcc::Lease& lease) {
  const Micros ttl = lease.ttl * kSecond;
  const bool had_time = previous_term_lasted_ > ttl / 2 + kCheckpointEvery + ages_.RoundGapMax();
  if (had_time) return;
  const std::optional<Micros> age = ages_.Age(lease);
  if (lease.remaining != 0) {
    // A restart erases a voter's countdown, so its progress is logged too, and soon if this voter
    // has itself started since the checkpoint.
    const Micros advance = age ? ttl / 2 : kSecond;
    early_.Add(slot, held_[slot].deadline - lease.remaining * kSecond + advance);
  } else if (age) {
    early_.Add(slot, now - *age + ttl);
  } else {
    Rng order(static_cast<std::uint64_t>(lease.id ^ since_));  // differs from term to term
    early_.Add(slot, since_ - order.Between(0, ttl));
  }
}

void Lessor::CheckpointEarly(Time now) {
  if (now < early_at_) return;
  for (std::size_t taken = 0; taken < kEarlyCheckpointsMax; ++taken) {
    const std::optional<Slot> slot = early_.TakeDue(now);
    if (!slot) return;
    early_at_ = now + kCheckpointEvery;
    const Held& lease = held_[*slot];
    if (lease.proposed == Proposed::kNothing && lease.deadline > now) Checkpoint(now, *slot);
  }
}

void Lessor::RevokeEnded(Time now, Time confirmed_at, Output& out) {
  const std::size_t window = std::clamp(static_cast<std::size_t>(ages_.round_trip() / kRevokeEvery),
                                        kRevokingMin, kRevokingMax);
  while (revoking_ < window) {
    const std::optional<Slot> slot = ended_.TakeDue(confirmed_at);
    if (!slot) break;
    Held& lease = held_[*slot];
    if (lease.deadline > now) {  // renewed meanwhile
      due_.Add(*slot, std::min(lease.deadline, lease.checkpoint_at));
      continue;
    }
    ++revoking_;
    lease.proposed = Proposed::kRevocation;
    LookAt(now, *slot, out);
  }
  waits_for_round_ = revoking_ < window && ended_.size() > 0;
}

Time Lessor::BookCheckpoint(Time now) {
  if (now >= booked_until_ + kTogetherEvery) {
    booked_until_ = now;
    booked_ = 0;
  }
  if (booked_ == kCheckpointsTogether) {
    booked_until_ += kTogetherEvery;
    booked_ = 0;
  }
  ++booked_;
  return booked_until_;
}

void Lessor::ProposeCheckpoints(Output& out) {
  auto& items = checkpoints_.items;
  while (!items.empty()) {
    const std::size_t rest = items.size() - std::min(items.size(), kEntryCheckpointsMax);
    const auto from = items.begin() + static_cast<std::ptrdiff_t>(rest);
    out.commands.push_back(mvcc::EncodeCommand(mvcc::LeaseCheckpointOp{{from, items.end()}}));
    items.erase(from, items.end());
  }
}

}  // namespace coppice::voter
