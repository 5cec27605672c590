#pragma once

#include <cstddef>
#include <optional>
#include <string>

#include "voter/attach/barrier.h"
#include "voter/attach/feed.h"
#include "voter/attach/loader.h"
#include "voter/attach/proposer.h"

namespace coppice::attach {

// Copier copies etcd's revisions and compactions into the log, over one connection. It watches from
// now on, and closes the gap before that with a second watch or, if it is long or compacted, with a
// snapshot. Pure.
class Copier {
 public:
  // The barrier has a mark.
  Copier(Context& context, Calls& calls, const Barrier& barrier, const mvcc::Store& store,
         const Limits& limits);

  // Proposes something only if `log` is idle. Without `may_copy`, that can only be a compaction.
  void Step(Proposer& log, bool may_copy);
  Time NextDeadline() const {
    return live_.has_work() || (gap_ && gap_->has_work()) ? context_.now + 1 : silent_at_;
  }

  bool caught_up() const { return began_ && !gap_ && !loader_ && live_.open(); }
  Revision received() const { return live_.received(); }
  // When the oldest revision arrived that is not applied; kNever if there is none.
  Time waiting_since() const;
  int watchers() const { return (live_.open() ? 1 : 0) + (gap_ && gap_->open() ? 1 : 0); }
  std::string activity() const { return loader_ ? loader_->activity() : std::string(); }

 private:
  void Begin();
  void CheckOverlap();
  void CheckSilence();
  void Copy(Feed& feed, Proposer& log);
  Revision CompactionDue(Revision reached) const;
  void Stage(Feed& feed, Proposer& log);

  Context& context_;
  Calls& calls_;
  const Barrier& barrier_;
  const mvcc::Store& store_;
  const Limits& limits_;
  Feed live_;
  bool began_ = false;
  Revision gap_end_ = 0;
  std::optional<Feed> gap_;
  std::optional<Loader> loader_;
  // The gap's watch repeats the store's last revision, which is to be compared first.
  enum class Overlap : std::uint8_t { kNone, kAwaited, kComparing } overlap_ = Overlap::kNone;
  // Compactions wait for a while once a staged revision is applied.
  enum class Hold : std::uint8_t { kNone, kStaged, kHolding } hold_ = Hold::kNone;
  Time proposed_since_ = kNever;  // the arrival of what is being proposed
  Time behind_since_ = kNever;    // since when the watch has lacked a revision that etcd has
  Time silent_at_ = kNever;
};

}  // namespace coppice::attach
