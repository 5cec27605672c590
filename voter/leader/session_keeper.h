#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>

#include "absl/container/btree_set.h"
#include "common/auth/change.h"
#include "common/auth/rules.h"
#include "common/base/time.h"

namespace coppice::voter {

// SessionTick tracks when the next tick of the sessions is due. Every voter has one, so that a new
// leader ticks when its predecessor would have.
struct SessionTick {
  void Observe(Time now, const auth::Rules& rules) {
    if (sessions == rules.sessions) return;
    sessions = rules.sessions;
    due = rules.TokenKeyFor(cluster).empty() ? now : now + sessions->step * kSecond;
  }

  std::uint64_t cluster = 0;
  std::shared_ptr<const auth::Sessions> sessions{};
  Time due = 0;
};

// SessionKeeper makes the leader's own changes to the rules: the ticks that expire simple tokens
// (auth/sessions.h), and a token key for a cluster that has none. It exists for one term.
// Pure. Thread: the core loop's.
class SessionKeeper {
 public:
  SessionKeeper(SessionTick& tick, Micros ttl, std::function<std::string()> draw_key)
      : tick_(tick), ttl_(ttl), draw_key_(std::move(draw_key)), sessions_(tick.sessions) {}

  // A node reports these sessions in use. It repeats that until a tick has renewed them.
  void Used(std::span<const std::uint64_t> sessions);
  // Called when the SessionTick has observed new entries.
  void FollowTick();
  // Returns the change to propose, if one is due. A change that is not applied comes again.
  std::optional<auth::Change> Step(Time now, const auth::Rules& rules);
  Time NextDeadline(const auth::Rules& rules) const { return rules.enabled ? tick_.due : kNever; }

 private:
  SessionTick& tick_;
  const Micros ttl_;
  const std::function<std::string()> draw_key_;
  std::shared_ptr<const auth::Sessions> sessions_;  // as of the last FollowTick
  absl::btree_set<std::uint64_t> used_;
};

}  // namespace coppice::voter
