#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

#include "common/base/clock.h"
#include "common/base/metrics.h"
#include "common/mvcc/mutex.h"
#include "common/node/core/log.h"
#include "common/node/core/tail_server.h"
#include "common/node/read_lease/board.h"
#include "common/replica/read_lease/agent.h"
#include "common/state/machine.h"

namespace coppice::node {

// ReadLeases connects a node's replica::LeaseAgent to its log, its children and its I/O loops.
// While no prefix is listed, it sends nothing. Thread: the core loop's.
class ReadLeases {
 public:
  struct Progress {
    Index applied;
    Time confirmed_at = 0;  // ReadGate::fresh_as_of
  };

  ReadLeases(NodeId self, int loops, const state::Machine& machine, TailServer& children);

  // Starts a new board if the machine has a new list.
  void FollowList();
  void BeginTurn(Time now, std::vector<replica::FromChild> messages);
  void Drain() { agent_.Drain(); }
  // After Drain: whether every lease has been returned, so that the process may exit.
  bool drained() const { return agent_.drained() && out_.up.empty(); }

  // `issuer` is the leader's, and null at the end of its term.
  void SetIssuer(Time now, const replica::LeaseIssuer* issuer) { agent_.SetIssuer(now, issuer); }
  // These two enclose every step of the log.
  void BeforeLog(Log::Input& input) { input.read_leases = std::exchange(out_.up, {}); }
  void AfterLog(Time now, Log::Output& output);
  // After entries were applied or a round was confirmed, and before the leader proposes writes.
  void Step(Time now, Progress progress);
  // Whether the log should be stepped again in this turn.
  bool HasWork() const { return !out_.up.empty(); }
  Time NextDeadline() const { return std::min(agent_.NextDeadline(), count_at_); }

  // Whether this leader needs frequent ReadIndex rounds, to extend leases.
  bool NeedsRounds() const { return agent_.leads() && agent_.wanted() != 0; }
  const std::shared_ptr<ReadLeaseBoard>& board() const { return board_; }
  replica::PrefixSet lent() const { return agent_.lent(); }
  // The metrics of the writes that a leader holds back. Every node exports them.
  void SetWritesWaiting(std::size_t n) { writes_waiting_.store(n, std::memory_order_relaxed); }
  metrics::Histogram* write_waits() { return write_waits_; }
  // The registry and the clock are used for as long as this lives.
  void AddMetrics(metrics::Registry& registry, const Clock& clock);

 private:
  struct Demand {
    replica::PrefixUse counted;
    Time read_at = 0;
  };

  void CountReads(Time now);
  void Show(Index applied);
  std::shared_ptr<const ReadLeaseBoard> SharedBoard() const;

  const int loops_;
  const state::Machine& machine_;
  TailServer& children_;
  replica::LeaseAgent agent_;
  replica::LeaseAgent::Output out_;
  std::shared_ptr<ReadLeaseBoard> board_;
  replica::PrefixSet shown_ = 0;  // the slots of the board that may be set
  std::array<Demand, replica::kLeasedPrefixesMax> demand_{};
  replica::PrefixSet read_here_ = 0;
  Time count_at_ = kNever;
  metrics::Histogram* write_waits_ = nullptr;
  std::atomic<std::size_t> writes_waiting_{0};  // for scrapes
  metrics::Counter local_reads_;
  metrics::Counter fallback_reads_;
  mutable mvcc::Mutex mutex_;
  std::shared_ptr<const ReadLeaseBoard> shared_board_ ABSL_GUARDED_BY(mutex_);  // for scrapes
};

}  // namespace coppice::node
