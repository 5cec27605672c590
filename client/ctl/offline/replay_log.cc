#include "client/ctl/offline/replay_log.h"

#include <fmt/format.h>

#include <utility>

#include "common/state/machine.h"
#include "common/wal/recovery.h"
#include "common/wal/sync_mark.h"
#include "common/wal/wal.h"

namespace coppice::ctl {
namespace {

constexpr std::uint64_t kReplayValueBytes = 16U << 20;
constexpr std::size_t kReplayEventBytes = 1U << 20;

// LazyMachine is a state machine that loads its store when the first entry arrives.
class LazyMachine {
 public:
  explicit LazyMachine(std::unique_ptr<mvcc::KvEngine> engine) : engine_(std::move(engine)) {}

  Status Apply(const EntryPtr& entry) {
    if (machine_ == nullptr) COPPICE_RETURN_IF_ERROR(Load());
    state::Machine::Output out;
    COPPICE_RETURN_IF_ERROR(
        machine_->Apply({.entries = {&entry, 1}, .wanted_last = Index(0)}, out));
    machine_->Took(out);
    while (store_->upkeep().TrimValues() || store_->upkeep().CollectGarbage()) {
    }
    return OkStatus();
  }

 private:
  Status Load() {
    mvcc::StoreOptions options;
    options.ring_bytes = kReplayEventBytes;
    options.values.bytes = kReplayValueBytes;
    COPPICE_ASSIGN_OR_RETURN(store_, mvcc::Store::Open(std::move(engine_), options));
    store_->Quiesce(0, /*blocking=*/true);
    machine_ = std::make_unique<state::Machine>(*store_);
    return machine_->Load();
  }

  std::unique_ptr<mvcc::KvEngine> engine_;
  std::unique_ptr<mvcc::Store> store_;
  std::unique_ptr<state::Machine> machine_;
};

// Wal::Inspect alone would take the loss of synced records for a torn write.
StatusOr<wal::Log> ReadWholeLog(io::Disk& disk, const std::string& directory) {
  COPPICE_ASSIGN_OR_RETURN(const wal::Owner owner, wal::ReadOwner(disk, directory));
  wal::Log log;
  wal::TornTail tail;
  std::vector<std::string> unfinished;
  COPPICE_RETURN_IF_ERROR(wal::ReadLog(disk, directory, owner, log, tail, unfinished));
  COPPICE_RETURN_IF_ERROR(
      wal::SyncMark(disk, directory, owner).Check(log.segments.back()).status());
  return log;
}

}  // namespace

StatusOr<Index> ReplayLog(io::Disk& disk, const std::string& directory, Index taken_at,
                          const mvcc::AppliedMark& stored, std::unique_ptr<mvcc::KvEngine> engine) {
  COPPICE_ASSIGN_OR_RETURN(const wal::Log log, ReadWholeLog(disk, directory));
  // The voter stopped after it had installed a snapshot, and would discard this log at its start.
  if (log.first_index <= taken_at && stored.applied >= taken_at) return stored.applied;
  if (stored.applied > log.last_index || stored.applied + 1 < log.first_index) {
    return MakeStatus(
        StatusCode::kDataLoss,
        fmt::format("the store has applied entry {}, but the log has entries {} to {}",
                    stored.applied.value(), log.first_index.value(), log.last_index.value()));
  }
  LazyMachine machine(std::move(engine));
  Status applied;
  const auto apply = [&](const EntryPtr& entry) {
    if (applied.ok() && entry->index() > stored.applied) applied = machine.Apply(entry);
  };
  wal::Recovered recovered;
  COPPICE_RETURN_IF_ERROR(wal::Wal::Inspect(disk, directory, apply, recovered));
  COPPICE_RETURN_IF_ERROR(applied);
  return recovered.hard_state.commit;
}

}  // namespace coppice::ctl
