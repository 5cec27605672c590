#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/entry.h"
#include "common/base/ids.h"

namespace coppice::raft {

// What must be on disk before a vote or an acknowledgement leaves (thesis section 3.8).
struct HardState {
  Term term;
  NodeId vote;
  Index commit;  // a hint for restarts; at most what is committed
  bool operator==(const HardState&) const = default;
};

// Who votes and who only follows. A joint configuration (thesis section 4.3) has both halves;
// `voters_old` is empty otherwise. A Raft learner catches up before promotion and never counts.
// Each list is sorted and without repeats.
struct Configuration {
  std::vector<NodeId> voters;
  std::vector<NodeId> voters_old;
  std::vector<NodeId> learners;
  // What the caller keeps with it, such as names and addresses. Raft does not look at it.
  std::string members{};
  bool joint() const { return !voters_old.empty(); }
  bool operator==(const Configuration&) const = default;
};

// The payload of a kConfiguration entry.
std::string EncodeConfiguration(const Configuration& configuration);
bool DecodeConfiguration(std::string_view bytes, Configuration& out);

// Terms of a log as runs: entries from `first` on have `term`, until the next run begins.
struct TermRun {
  Index first;
  Term term;
};

// What a node knows when it starts.
struct BootState {
  HardState hard_state;
  Configuration configuration;  // as of `applied`; later ones are among UnappliedEntries
  Index snapshot_index;         // entries up to here are in the state only; 0 = the log begins at 1
  Term snapshot_term;
  Index last_index;            // of the durable log
  std::vector<TermRun> terms;  // of (snapshot_index, last_index]
  // The newest entries, contiguous up to last_index. It must include those that are neither applied
  // nor committed. If it leaves out others that are not applied, the driver gives them to the
  // store.
  std::vector<EntryPtr> window;
  // Of those that it leaves out, the ones that count before they are applied, in order.
  std::vector<EntryPtr> landmarks;
  Index applied;  // of the state store; at most last_index, else the node must not start
};

// Returns the landmarks, and the window's entries after `applied`.
std::vector<EntryPtr> UnappliedEntries(const BootState& boot);

}  // namespace coppice::raft
