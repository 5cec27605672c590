#include "common/replica/read/read_gate.h"

#include <algorithm>
#include <utility>

#include "common/base/backoff.h"
#include "common/base/check.h"
#include "common/base/mutant.h"
#include "common/base/rng.h"
#include "common/replica/read/overlap.h"

namespace coppice::replica {
namespace {

// An idle round is in flight for a heartbeat, and a merge window for each hop above.
constexpr int kUnpacedIdleRounds = 6;
constexpr int kChildRoundsMax = kUnpacedIdleRounds + kUnpacedRounds;  // that wait to be sent
constexpr std::size_t kAnsweredMax = 64;
constexpr Micros kRetryMax = 1 * kSecond;
constexpr Micros kFirstRoundInterval = 100 * kMillisecond;
// Rounds overlap only now and then. The first step of the gap lets reads use all of kReadSlackMax.
constexpr int kSlackGaps = 32;
constexpr int kLostElectionTimeouts = 3;

}  // namespace

ReadGate::Witness ReadGate::Members::CommonWitness() const {
  if (!urgent || children.empty() || !loops.empty()) return {};
  const Witness first = children.front().witness;
  const bool same = std::all_of(children.begin(), children.end(),
                                [&first](const Child& child) { return child.witness == first; });
  return same ? first : Witness();
}

ReadGate::ReadGate(const ReadGateConfig& config)
    : config_(config),
      refresh_interval_(config.refresh_interval),
      next_id_(Mix64(config.boot_nonce)) {}

void ReadGate::Step(Time now, std::span<const Input> inputs, Output& out) {
  for (const Input& input : inputs) {
    std::visit([&](const auto& in) { On(now, in, out); }, input);
  }
  if (LostAt() <= now) out.confirmed = confirmed_ = false;
  if (SendDue() <= now) Send(now, out);
}

void ReadGate::On(Time /*now*/, const Timer& /*in*/, Output& /*out*/) {}

void ReadGate::On(Time now, const LocalWaiting& in, Output& /*out*/) {
  COPPICE_CHECK(in.loop >= 0 && in.loop < kGateLoopsMax);
  waiting_.loops.push_back(in);
  waiting_.urgent = true;
  paused_since_ = std::min(paused_since_, now - in.paused);
  // The little slack of closed-loop clients is not worth a timer.
  slack_until_ = std::min(slack_until_, in.slack < config_.gap_max ? 0 : now + in.slack);
}

void ReadGate::On(Time now, const ChildRound& in, Output& out) {
  if (!up_) {
    out.refuse.push_back({in.child, in.child_id});
    return;
  }
  if (COPPICE_MUTANT(kTakeRelaysStamp) && fresh_ != 0) {
    out.answer.push_back({in.child, in.child_id, applied_});
    return;
  }
  DropOldest(in.child, out);
  waiting_.children.push_back({in.child, in.child_id, in.relaxed, in.witness});
  if (in.relaxed) {
    relaxed_since_ = std::min(relaxed_since_, now);
  } else {
    waiting_.urgent = true;
    slack_until_ = 0;
    paused_since_ = std::min(paused_since_, now - in.paused);
  }
}

// A child that retries while its upstream's upstream is slow must not pile up here.
void ReadGate::DropOldest(std::uint64_t child, Output& out) {
  const auto is_same = [&](const Child& c) { return c.child == child; };
  if (std::count_if(waiting_.children.begin(), waiting_.children.end(), is_same) <
      kChildRoundsMax) {
    return;
  }
  const auto oldest = std::find_if(waiting_.children.begin(), waiting_.children.end(), is_same);
  out.refuse.push_back({oldest->child, oldest->child_id});
  waiting_.children.erase(oldest);
}

void ReadGate::On(Time /*now*/, const ChildGone& in, Output& /*out*/) {
  const auto is_gone = [&](const Child& c) { return c.child == in.child; };
  std::erase_if(waiting_.children, is_gone);
  for (Round& round : rounds_) std::erase_if(round.members.children, is_gone);
}

void ReadGate::On(Time now, const UpstreamAnswer& in, Output& out) {
  const auto round = std::ranges::find(rounds_, in.id, &Round::id);
  if (round == rounds_.end()) return;
  if (!round->relaxed) LearnRoundTrip(now - round->sent_at);
  lost_in_a_row_ = 0;
  last_confirmed_ = now;
  if (!confirmed_) out.confirmed = confirmed_ = true;
  const auto first = round->witnessed ? round : rounds_.begin();
  for (auto served = first; served <= round; ++served) {
    for (const Child& child : served->members.children) {
      out.answer.push_back({child.child, child.child_id, in.index});
    }
    const Time stamp = COPPICE_MUTANT(kStampAfterProbe) ? now : served->sent_at;
    Remember({in.index, served->witnessed ? 0 : stamp, std::move(served->members.loops)});
  }
  rounds_.erase(first, round + 1);
  // Someone already waiting shows that rounds follow each other closely: gather a little more. The
  // gap shrinks slowly, since under load a big batch and a small one take turns.
  gap_ = waiting_.urgent ? std::min(config_.gap_max, std::max(gap_ * 2, config_.gap_max / 8))
                         : std::max<Micros>(0, gap_ - gap_ / 8 - 1);
  ServeApplied(out);
}

bool ReadGate::AwaitsApply() const {
  return std::ranges::any_of(answered_, [](const Answered& each) { return !each.loops.empty(); });
}

bool ReadGate::AwaitsRound() const {
  const auto has_reads = [](const Round& round) { return !round.members.loops.empty(); };
  return !waiting_.loops.empty() || std::ranges::any_of(rounds_, has_reads);
}

// Rounds without local readers matter for freshness only, so a long list of them may lose one.
void ReadGate::Remember(Answered answered) {
  if (answered_.size() >= kAnsweredMax && answered_.back().loops.empty()) answered_.pop_back();
  answered_.push_back(std::move(answered));
}

void ReadGate::On(Time now, const UpstreamRefused& in, Output& /*out*/) {
  const auto round = std::ranges::find(rounds_, in.id, &Round::id);
  // An upstream refuses older ones of a child that asks too often.
  if (round == rounds_.end() || round->retry_at == kNever) return;
  Requeue(now, round - rounds_.begin() + 1);
  hold_until_ = now + config_.retry_min;
}

void ReadGate::On(Time now, const UpstreamUp& /*in*/, Output& /*out*/) {
  Requeue(now, rounds_out());
  up_ = true;
  hold_until_ = 0;
  lost_in_a_row_ = 0;
  srtt_ = 0;
  refresh_now_ = true;
}

void ReadGate::On(Time now, const UpstreamDown& /*in*/, Output& out) {
  up_ = false;
  Requeue(now, rounds_out());
  for (const Child& child : waiting_.children) out.refuse.push_back({child.child, child.child_id});
  waiting_.children.clear();
  relaxed_since_ = kNever;
}

void ReadGate::On(Time /*now*/, const Applied& in, Output& out) {
  applied_ = std::max(applied_, in.index);
  ServeApplied(out);
}

void ReadGate::On(Time /*now*/, const SetRefresh& in, Output& /*out*/) {
  refresh_interval_ = in.interval;
}

// Gives up the oldest `count` rounds. Their members wait for the next one.
void ReadGate::Requeue(Time now, std::ptrdiff_t count) {
  const auto end = rounds_.begin() + count;
  for (auto round = rounds_.begin(); round != end; ++round) {
    const Members& members = round->members;
    waiting_.loops.insert(waiting_.loops.end(), members.loops.begin(), members.loops.end());
    for (const Child& child : members.children) {
      waiting_.children.push_back(child);
      if (child.relaxed) relaxed_since_ = std::min(relaxed_since_, now);
    }
    waiting_.urgent |= members.urgent;
    if (members.urgent) paused_since_ = now - kReadPauseMax;
    refresh_now_ |= members.empty();
  }
  rounds_.erase(rounds_.begin(), end);
}

void ReadGate::LearnRoundTrip(Micros sample) {
  srtt_ = srtt_ == 0 ? sample : srtt_ + (sample - srtt_) / 8;
}

void ReadGate::ServeApplied(Output& out) {
  Time fresh = fresh_;
  for (const Answered& a : answered_) {
    if (a.index <= applied_) fresh = std::max(fresh, a.sent_at);
  }
  if (fresh > fresh_) out.publish_fresh = fresh_ = fresh;
  std::erase_if(answered_, [&](const Answered& a) {
    if (a.index > applied_ && !COPPICE_MUTANT(kServeBeforeApplied)) return false;
    for (const LocalWaiting& reads : a.loops) {
      out.serve.push_back({reads.loop, reads.slot, fresh_, a.index});
    }
    return true;
  });
}

Time ReadGate::LostAt() const {
  return confirmed_ && refresh_interval_ > 0
             ? last_confirmed_ + kLostElectionTimeouts * config_.election_timeout
             : kNever;
}

Time ReadGate::SendDue() const {
  if (!up_) return kNever;
  Time due = RefreshDue();
  if (waiting_.urgent) {
    due = std::min({due, std::max(last_sent_ + gap_, SlackEndsAt()), PausesEndAt(paused_since_)});
  } else if (!waiting_.children.empty()) {
    due = std::min(due, relaxed_since_ + config_.merge_window);
  }
  const auto urgent = std::ranges::count_if(rounds_, &Members::urgent, &Round::members);
  if (waiting_.urgent ? urgent >= kUnpacedRounds : rounds_out() >= kUnpacedIdleRounds) {
    due = std::max(due, NextOverlapAt(rounds_.front().sent_at, last_sent_));
  }
  for (const Round& round : rounds_) due = std::min(due, round.retry_at);
  return std::max(due, hold_until_);
}

// The gap grows only while rounds overlap, so a lone reader keeps its slack.
Time ReadGate::SlackEndsAt() const {
  return std::min(slack_until_, last_sent_ + kSlackGaps * gap_);
}

Time ReadGate::RefreshDue() const {
  if (refresh_now_ && rounds_out() == 0) return 0;
  const Micros interval =
      refresh_interval_ == 0 && fresh_ == 0 ? kFirstRoundInterval : refresh_interval_;
  return interval > 0 ? last_refresh_ + interval : kNever;
}

std::uint64_t ReadGate::FreshId() {
  if (++next_id_ == 0) ++next_id_;
  return next_id_;
}

void ReadGate::Send(Time now, Output& out) {
  if (rounds_out() == kGateRoundsMax) {
    // Children keep asking, so theirs would pile up during an outage.
    for (const Child& child : std::exchange(rounds_.front().members.children, {})) {
      out.refuse.push_back({child.child, child.child_id});
    }
    Requeue(now, 1);
  }
  bool retries = false;
  bool relaxed = !waiting_.urgent;
  for (const Round& round : rounds_) {
    if (round.retry_at > now) continue;
    retries = true;
    relaxed = relaxed && round.relaxed;
  }
  if (retries) ++lost_in_a_row_;
  if (COPPICE_MUTANT(kReuseReadId) && retries) {
    next_id_ = rounds_.front().id - 1;
    Requeue(now, rounds_out());
  }
  const bool for_all = retries || refresh_now_ || RefreshDue() <= now;
  const Witness witness = for_all ? Witness() : waiting_.CommonWitness();
  const bool witnessed = witness.voter != NodeId();
  if (!witnessed) {
    last_refresh_ = now;
    refresh_now_ = false;
    for (Round& round : rounds_) {
      if (round.relaxed || !relaxed) round.retry_at = kNever;
    }
  }
  const Micros patience =
      (relaxed ? config_.relaxed_patience : 0) +
      Backoff(std::max(2 * srtt_, config_.retry_min), kRetryMax).After(lost_in_a_row_);
  out.send.push_back({FreshId(), relaxed, witness, retries && waiting_.empty(),
                      PausedFor(std::exchange(paused_since_, kNever), now)});
  rounds_.push_back({.id = out.send.back().id,
                     .sent_at = now,
                     .relaxed = relaxed,
                     .witnessed = witnessed,
                     .retry_at = now + patience,
                     .members = std::exchange(waiting_, Members())});
  relaxed_since_ = slack_until_ = kNever;
  last_sent_ = now;
}

Time ReadGate::NextDeadline() const {
  return std::min(SendDue(), LostAt());
}

}  // namespace coppice::replica
