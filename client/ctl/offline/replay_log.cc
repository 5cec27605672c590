#include "client/ctl/offline/replay_log.h"

#include <fmt/format.h>

#include <utility>

#include "common/state/offline_machine.h"
#include "voter/wal/recovery.h"
#include "voter/wal/sync_mark.h"
#include "voter/wal/wal.h"

namespace coppice::ctl {
namespace {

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
  std::unique_ptr<state::OfflineMachine> machine;
  if (stored.applied < log.last_index) {
    COPPICE_ASSIGN_OR_RETURN(machine, state::OfflineMachine::Open(std::move(engine)));
  }
  Status applied;
  const auto apply = [&](const EntryPtr& entry) {
    if (!applied.ok() || machine == nullptr || entry->index() <= stored.applied) return;
    applied = machine->ApplySome({&entry, 1}).status();
  };
  wal::Recovered recovered;
  COPPICE_RETURN_IF_ERROR(wal::Wal::Inspect(disk, directory, apply, recovered));
  COPPICE_RETURN_IF_ERROR(applied);
  return recovered.hard_state.commit;
}

}  // namespace coppice::ctl
