#pragma once

#include <cstddef>
#include <optional>
#include <string>

#include "voter/attach/barrier.h"
#include "voter/attach/connections.h"
#include "voter/attach/feed.h"
#include "voter/attach/loader.h"
#include "voter/attach/proposer.h"

namespace coppice::attach {

// Copier copies etcd's revisions and compactions into the log, over one connection. It watches from
// now on, and closes the gap before that with a second watch or, if it is long or compacted, with a
// snapshot.
//
// Unless the connection is continuous, it first compares the store with a snapshot. That makes the
// connection continuous, or ends the session as diverged. Pure.
class Copier {
 public:
  // All of it outlives the copier. The barrier has a mark.
  struct Environment {
    Context& context;
    Connection& connection;
    Calls& calls;
    const Barrier& barrier;
    const mvcc::Store& store;
    const Limits& limits;
  };

  explicit Copier(const Environment& environment);

  // Proposes something only if `log` is idle. Without `may_copy`, that can only be a compaction.
  void Step(Proposer& log, bool may_copy);
  Time NextDeadline() const {
    return live_.has_work() || (gap_ && gap_->has_work()) ? context_.now + 1 : silent_at_;
  }

  bool caught_up() const {
    return began_ && connection_.continuous && !gap_ && !loads_ && live_.open();
  }
  // Whether it has asked etcd for a snapshot, and has not caught up since.
  bool uses_snapshot() const { return download_ != 0 && !caught_up(); }
  // Whether it has to compare a store that could otherwise be read.
  bool compares() const {
    return !connection_.continuous && context_.replica.mode() != mvcc::AttachMode::kLoading;
  }
  Revision received() const { return live_.received(); }
  // When the oldest revision arrived that is not applied; kNever if there is none.
  Time waiting_since() const;
  int watchers() const { return (live_.open() ? 1 : 0) + (gap_ && gap_->open() ? 1 : 0); }
  std::string activity() const { return loader_ ? loader_->activity() : activity_; }

 private:
  void Begin();
  void Download();
  bool Compare();
  bool Load(Proposer& log);
  void CheckSilence();
  void Copy(Feed& feed, Proposer& log);
  Revision CompactionDue(Revision reached) const;
  void Stage(Feed& feed, Proposer& log);

  Context& context_;
  Connection& connection_;
  Calls& calls_;
  const Barrier& barrier_;
  const mvcc::Store& store_;
  const Limits& limits_;
  Feed live_;
  bool began_ = false;
  Revision gap_end_ = 0;
  std::optional<Feed> gap_;
  bool loads_ = false;  // the gap is closed from the snapshot, and that has not ended
  CallId download_ = 0;
  Snapshot::Ptr snapshot_;  // until it is compared and loaded
  std::string activity_;
  bool comparing_ = false;  // on the worker thread
  Revision compared_ = 0;   // the store's revision at the last comparison that found no difference
  std::optional<Loader> loader_;
  // Compactions wait for a while once a staged revision is applied.
  enum class Hold : std::uint8_t { kNone, kStaged, kHolding } hold_ = Hold::kNone;
  Time proposed_since_ = kNever;  // the arrival of what is being proposed
  Time behind_since_ = kNever;    // since when the watch has lacked a revision that etcd has
  Time silent_at_ = kNever;
};

}  // namespace coppice::attach
