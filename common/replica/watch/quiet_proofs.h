#pragma once

#include <cstddef>
#include <functional>
#include <map>
#include <optional>
#include <utility>

#include "common/base/ids.h"
#include "common/mvcc_types/key_range.h"

namespace coppice::replica {

// QuietProofs tells a hub whether a range has changed since a compacted revision (ADR 0071).
//
// One proof of the store can take a millisecond. So this remembers, for each range and until the
// next compaction, which starts are known to be quiet and which are not. The watchers of a range
// share one proof if they have one start, and otherwise two for each bit of the revision at most.
// It also limits the work of one step, because ranges may all differ.
//
// Pure. Thread: the hub's.
class QuietProofs {
 public:
  // mvcc::Store::LastChange
  using Prove = std::function<Revision(const mvcc::KeyRange&, Revision from, Revision through)>;
  // An answer takes one unit of work, and a proof for more than one key so many more.
  static constexpr std::size_t kProofWork = 128;

  // Without `prove`, every range may have changed.
  QuietProofs(Prove prove, std::size_t step_work)
      : prove_(std::move(prove)), step_work_(step_work), work_left_(step_work) {}

  void BeginStep() { work_left_ = step_work_; }
  // As Store::LastChange, or nothing if this step's work is used up. The store has applied at least
  // the revision `applied`.
  std::optional<Revision> LastChange(const mvcc::KeyRange& range, Revision from, Revision through,
                                     Revision applied);

 private:
  struct Known {
    Revision changed = 0;  // starts through this one may have missed a change
    Revision quiet = 0;    // starts from this one on have not
    bool bisects = false;  // the next proof halves the starts in between
  };

  Known& KnownOf(const mvcc::KeyRange& range, Revision through);

  const Prove prove_;
  const std::size_t step_work_;
  std::size_t work_left_;
  Revision through_ = 0;  // of all that is known
  std::map<mvcc::KeyRange, Known> known_;
  std::size_t known_bytes_ = 0;
};

}  // namespace coppice::replica
