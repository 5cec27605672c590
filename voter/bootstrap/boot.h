#pragma once

#include <cstdint>
#include <vector>

#include "common/base/entry.h"
#include "common/base/ids.h"
#include "voter/raft/types.h"
#include "voter/wal/wal.h"

namespace coppice::voter {

// Gathers what a Raft core needs of its log while the log is replayed: the newest entries in
// memory, everything that may be uncommitted included, and the terms of all.
class BootLog {
 public:
  // `term` is that of the entry `applied`. `commit` is that of the log's hard state.
  BootLog(Index applied, Term term, std::size_t window_bytes, Index commit = {})
      : applied_(applied), applied_term_(term), commit_(commit), window_bytes_(window_bytes) {}

  Index applied() const { return applied_; }
  void Replay(const EntryPtr& entry);
  // `configuration` is that of the state store, or the initial cluster.
  raft::BootState Finish(const wal::Recovered& recovered, raft::Configuration configuration);

 private:
  void NoteLandmark(const EntryPtr& entry);
  // Where the log began later than with its first entry.
  void BeginAt(Index first_index, raft::BootState& boot) const;

  const Index applied_;
  const Term applied_term_;
  const Index commit_;
  const std::size_t window_bytes_;
  std::vector<EntryPtr> landmarks_;
  std::vector<EntryPtr> window_;
  std::size_t begin_ = 0;  // of what the window keeps
  std::size_t bytes_ = 0;
  std::vector<raft::TermRun> terms_;
};

// Raises the commit index to an entry that is known to be committed. Returns false, and changes
// nothing, unless the log has that entry and the store has yet to apply it.
bool CommitThrough(Index index, Term term, raft::BootState& boot);

}  // namespace coppice::voter
