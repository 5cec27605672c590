#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "absl/container/btree_set.h"
#include "common/auth/change.h"
#include "common/auth/rules.h"
#include "common/base/time.h"

namespace coppice::auth {

// SessionKeeper makes the leader's own changes to the rules: the ticks that expire simple tokens
// (sessions.h), and a token key for a cluster that has none. It runs on followers too, so that a
// new leader knows when the next tick is due. Pure. Thread: the core loop's.
class SessionKeeper {
 public:
  struct Options {
    std::uint64_t cluster = 0;
    Micros ttl = 300 * kSecond;
    std::function<std::string()> draw_key{};
  };
  explicit SessionKeeper(Options options) : options_(std::move(options)) {}

  // A node reports these sessions in use. It repeats that until a tick has renewed them.
  void Used(std::span<const std::uint64_t> sessions);
  // Returns the change to propose, if one is due. A change that is not applied comes again.
  std::optional<Change> Step(Time now, bool leads, const Rules& rules);
  Time NextDeadline() const { return deadline_; }

 private:
  const Options options_;
  std::shared_ptr<const Sessions> sessions_;  // as of the last step
  Time due_ = 0;
  Time deadline_ = kNever;
  absl::btree_set<std::uint64_t> used_;
};

}  // namespace coppice::auth
