#include "voter/proposals.h"

#include <algorithm>

#include "common/base/check.h"

namespace coppice::voter {

using node::WriteOutcome;

namespace {

// Of all commands that are not applied yet. What they return is in memory at once, as one batch
// may have them all; and a write waits for those before it.
constexpr std::uint64_t kBytesMax = 64U << 20;
constexpr std::uint64_t kKeysMax = 4 * mvcc::kCommandKeysMax;
constexpr std::uint64_t kFewKeys = 1000;

}  // namespace

void Proposals::AddMetrics(metrics::Registry& registry) const {
  registry.AddGauge("etcd_server_proposals_pending",
                    "Writes that this voter has proposed and not applied", {}, [this] {
                      const std::uint64_t ended = ended_.value();
                      return static_cast<double>(std::max(added_.value(), ended) - ended);
                    });
  registry.AddCounterFunction("etcd_server_proposals_failed_total",
                              "Writes that the log had no room for, or whose outcome is unknown",
                              {}, [this] { return static_cast<double>(failed_.value()); });
}

bool Proposals::HasRoom(const mvcc::CommandCost& cost) const {
  // A large response counts as half of the limit, so that a stream of small ones cannot starve it.
  const std::uint64_t bytes_max = std::min(kBytesMax, budget_bytes_ / 2);
  if (cost.bytes > 0 && cost_.bytes + std::min(cost.bytes, bytes_max / 2) > bytes_max) return false;
  // One that walks over the whole index has its turn too.
  return cost.keys <= kFewKeys || cost_.keys <= kKeysMax;
}

std::uint64_t Proposals::Add(int loop, std::uint64_t io_token, const mvcc::CommandCost& cost) {
  added_.Add();
  cost_.bytes += cost.bytes;
  cost_.keys += cost.keys;
  cost_.growth += cost.growth;
  std::uint64_t token = askers_.size();
  if (free_.empty()) {
    askers_.emplace_back();
  } else {
    token = free_.back();
    free_.pop_back();
  }
  askers_[token] = {loop, io_token, cost};
  return token;
}

// Returns the queued outcome, for the caller to complete.
WriteOutcome& Proposals::Tell(const Asker& asker, WriteOutcome::Kind kind) {
  ended_.Add();
  cost_.bytes -= asker.cost.bytes;
  cost_.keys -= asker.cost.keys;
  cost_.growth -= asker.cost.growth;
  // One that was not proposed goes to the next leader.
  if (kind == WriteOutcome::Kind::kBusy || kind == WriteOutcome::Kind::kUnknown) failed_.Add();
  WriteOutcome& outcome = outcomes_[static_cast<std::size_t>(asker.loop)].emplace_back();
  outcome.token = asker.io_token;
  outcome.kind = kind;
  return outcome;
}

std::pair<Index, Index> Proposals::Awaited() const {
  if (pending_.empty()) return {Index(1), Index(0)};
  return {pending_.front().index, pending_.back().index};
}

void Proposals::Proposed(const raft::ProposeResult& result) {
  if (result.token >= askers_.size()) return;  // a registry change: nobody waits for it
  const Asker asker = askers_[result.token];
  free_.push_back(result.token);
  if (const auto* accepted = std::get_if<raft::Accepted>(&result.outcome)) {
    // What an earlier leadership of ours left at this index or after it.
    Overwritten(accepted->index, accepted->term);
    pending_.push_back({accepted->index, accepted->term, asker});
  } else if (std::holds_alternative<raft::Busy>(result.outcome)) {
    Tell(asker, WriteOutcome::Kind::kBusy);
  } else {
    Tell(asker, WriteOutcome::Kind::kNotProposed);
  }
}

void Proposals::Appended(std::span<const EntryPtr> entries) {
  for (const EntryPtr& entry : entries) {
    if (pending_.empty()) return;
    Overwritten(entry->index(), entry->term());
  }
}

void Proposals::Overwritten(Index from, Term by) {
  while (!pending_.empty() && pending_.back().index >= from && pending_.back().term < by) {
    Tell(pending_.back().asker, WriteOutcome::Kind::kUnknown);
    pending_.pop_back();
  }
}

void Proposals::Applied(std::span<const EntryPtr> entries, mvcc::ApplyOutput& out) {
  if (pending_.empty()) return;
  std::size_t next_result = 0;
  for (const EntryPtr& entry : entries) {
    mvcc::CommandResult* result = nullptr;
    if (next_result < out.results.size() && out.results[next_result].first == entry->index()) {
      result = &out.results[next_result++].second;
    }
    if (pending_.empty() || pending_.front().index > entry->index()) continue;
    const Pending pending = pending_.front();
    pending_.pop_front();
    COPPICE_CHECK(pending.index == entry->index(), "entries are applied in order, each once");
    if (pending.term != entry->term() || result == nullptr) {
      Tell(pending.asker, WriteOutcome::Kind::kUnknown);
      continue;
    }
    std::vector<WriteOutcome>& outcomes = outcomes_[static_cast<std::size_t>(pending.asker.loop)];
    if (outcomes.empty()) outcomes.reserve(out.results.size() / outcomes_.size());
    WriteOutcome& outcome = Tell(pending.asker, WriteOutcome::Kind::kApplied);
    outcome.term = entry->term();
    outcome.index = entry->index();
    outcome.keys = pending.asker.cost.keys;
    if (entry == entries.front()) outcome.work = out.worker_us;
    outcome.result = std::move(*result);
  }
}

}  // namespace coppice::voter
