#pragma once

#include <cstdint>
#include <deque>
#include <span>
#include <utility>
#include <vector>

#include "common/base/entry.h"
#include "common/base/metrics.h"
#include "common/mvcc/store.h"
#include "common/node/ports.h"
#include "voter/raft/core.h"

namespace coppice::voter {

// Proposals follows commands from an io loop's turn into the log and back: which loop asked, at
// which (term, index) the command stands, and what applying that entry said. If another
// entry takes its place in the log, the outcome is unknown. Thread: the core loop's.
class Proposals {
 public:
  // `budget_bytes` is the memory budget for clients.
  explicit Proposals(int loops, std::uint64_t budget_bytes = UINT64_MAX)
      : budget_bytes_(budget_bytes), outcomes_(static_cast<std::size_t>(loops)) {}
  void set_budget_bytes(std::uint64_t bytes) { budget_bytes_ = bytes; }

  // Whether there is room for one more that costs so much, beside all that is not applied yet.
  bool HasRoom(const mvcc::CommandCost& cost) const;
  // A token for raft::Proposal.
  std::uint64_t Add(int loop, std::uint64_t io_token, const mvcc::CommandCost& cost = {});
  void Proposed(const raft::ProposeResult& result);
  // What entries of a later term overwrite is gone from this log, and may still be in another's:
  // its outcome is unknown.
  void Appended(std::span<const EntryPtr> entries);
  void Applied(std::span<const EntryPtr> entries, mvcc::ApplyOutput& out);
  // A snapshot has taken the place of the log: nobody can say what became of the commands.
  void Overtaken() { Overwritten(Index(0), Term(UINT64_MAX)); }
  // What became of the commands of that loop, since the last call.
  std::vector<node::WriteOutcome> Take(int loop) {
    return std::exchange(outcomes_[static_cast<std::size_t>(loop)], {});
  }
  std::size_t pending() const { return pending_.size(); }
  const mvcc::CommandCost& pending_cost() const { return cost_; }
  // From the first to the last entry whose result somebody waits for; the last is below the first
  // if nobody does.
  std::pair<Index, Index> Awaited() const;
  // Has `registry` show etcd's counts of proposals, for as long as this lives.
  void AddMetrics(metrics::Registry& registry) const;

 private:
  struct Asker {
    int loop = -1;
    std::uint64_t io_token = 0;
    mvcc::CommandCost cost;
  };
  struct Pending {
    Index index;
    Term term;
    Asker asker;
  };

  node::WriteOutcome& Tell(const Asker& asker, node::WriteOutcome::Kind kind);
  void Overwritten(Index from, Term by);

  std::vector<Asker> askers_;  // by token
  std::vector<std::uint64_t> free_;
  mvcc::CommandCost cost_;       // of all askers
  std::deque<Pending> pending_;  // by index
  std::uint64_t budget_bytes_;
  std::vector<std::vector<node::WriteOutcome>> outcomes_;  // by loop
  metrics::Counter added_;
  metrics::Counter ended_;
  metrics::Counter failed_;  // of those ended
};

}  // namespace coppice::voter
