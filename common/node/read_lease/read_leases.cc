#include "common/node/read_lease/read_leases.h"

#include <bit>
#include <optional>
#include <utility>

namespace coppice::node {
namespace {

constexpr Micros kCountsPerDuration = 4;
constexpr Micros kWantedDurations = 15;  // after the last leased read of a prefix

}  // namespace

ReadLeases::ReadLeases(NodeId self, int loops, const state::Machine& machine, TailServer& children)
    : loops_(loops), machine_(machine), children_(children), agent_(self) {
  FollowList();
}

void ReadLeases::FollowList() {
  const replica::LeasedPrefixesPtr& list = machine_.leased_prefixes();
  if (board_ != nullptr && board_->list()->version == list->version) return;
  replica::ForEachSlot(std::exchange(shown_, 0),
                       [this](std::size_t slot) { board_->SetUsableUntil(slot, 0); });
  board_ = std::make_shared<ReadLeaseBoard>(list, loops_);
  demand_ = {};
  read_here_ = 0;
  count_at_ = kNever;
  agent_.SetList(list);
  const mvcc::MutexLock lock(mutex_);
  shared_board_ = board_;
}

void ReadLeases::BeginTurn(Time now, std::vector<replica::FromChild> messages) {
  for (replica::FromChild& message : messages) {
    const replica::Registry::Node* const sender = machine_.registry().Find(message.node);
    if (sender != nullptr) message.name = sender->registration.name;
    agent_.Receive(now, std::move(message));
  }
}

void ReadLeases::AfterLog(Time now, Log::Output& output) {
  FollowList();
  for (const replica::ToHolder& message : output.read_leases) agent_.Receive(now, message);
  output.read_leases.clear();
}

void ReadLeases::Step(Time now, Progress progress) {
  if (now >= count_at_ || board_->wanted() != read_here_) CountReads(now);
  agent_.Step(now, {read_here_, progress.confirmed_at}, out_);
  Show(progress.applied);
  for (const replica::ToChild& message : out_.down) children_.SendReadLease(message);
  out_.down.clear();
  if (out_.report) board_->SetReport(*std::exchange(out_.report, std::nullopt));
}

void ReadLeases::CountReads(Time now) {
  const Micros duration = board_->list()->duration;
  const replica::PrefixSet wanted = board_->wanted();
  replica::PrefixSet idle = 0;
  replica::ForEachSlot(wanted, [&](std::size_t slot) {
    Demand& demand = demand_[slot];
    const replica::PrefixUse before = std::exchange(demand.counted, board_->ReadsOf(slot));
    const replica::PrefixUse added{
        .slot = slot,
        .local_reads = demand.counted.local_reads - before.local_reads,
        .fallback_reads = demand.counted.fallback_reads - before.fallback_reads};
    agent_.CountReads(added);
    local_reads_.Add(added.local_reads);
    fallback_reads_.Add(added.fallback_reads);
    const bool is_new = (read_here_ & replica::SlotBit(slot)) == 0;
    if (is_new || added.local_reads + added.fallback_reads > 0) demand.read_at = now;
    if (now - demand.read_at >= kWantedDurations * duration) idle |= replica::SlotBit(slot);
  });
  board_->Unwant(idle);
  read_here_ = wanted & ~idle;
  count_at_ = read_here_ == 0 ? kNever : now + duration / kCountsPerDuration;
}

void ReadLeases::Show(Index applied) {
  replica::ForEachSlot(shown_ | agent_.held(), [&](std::size_t slot) {
    board_->SetUsableUntil(slot, agent_.UsableUntil(slot, applied));
  });
  shown_ = agent_.held();
}

std::shared_ptr<const ReadLeaseBoard> ReadLeases::SharedBoard() const {
  const mvcc::ReaderLock lock(mutex_);
  return shared_board_;
}

void ReadLeases::AddMetrics(metrics::Registry& registry, const Clock& clock) {
  registry.AddGauge("coppice_read_lease_prefixes", "Prefixes that are marked for read leases", {},
                    [this] { return static_cast<double>(SharedBoard()->list()->ranges.size()); });
  registry.AddGauge("coppice_read_leases_held", "Prefixes whose read lease this node may use", {},
                    [this, &clock] {
                      return static_cast<double>(std::popcount(SharedBoard()->Usable(clock.Now())));
                    });
  const auto add_reads = [&registry](const char* labels, const metrics::Counter& counter) {
    registry.AddCounterFunction("coppice_read_lease_reads_total",
                                "Leased reads of marked prefixes, by how they were served", labels,
                                [&counter] { return static_cast<double>(counter.value()); });
  };
  add_reads(R"(served="leased")", local_reads_);
  add_reads(R"(served="linearizable")", fallback_reads_);
  registry.AddGauge("coppice_read_lease_writes_waiting", "Writes that the leader holds back now",
                    {}, [this] { return static_cast<double>(writes_waiting_.load()); });
  write_waits_ = &registry.AddHistogram("coppice_read_lease_write_wait_seconds",
                                        "How long the writes waited that the leader held back");
}

}  // namespace coppice::node
