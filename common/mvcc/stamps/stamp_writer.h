#pragma once

#include <cstdint>
#include <memory>
#include <string_view>
#include <vector>

#include "common/base/entry.h"
#include "common/base/status.h"
#include "common/mvcc/kv_engine.h"
#include "common/mvcc/stamps/clock_doubts.h"
#include "common/mvcc/stamps/stamp_row.h"

namespace coppice::mvcc {

// StampWriter turns stamp entries, and the revisions that follow them, into rows. It is a part of
// the applied state: a batch works on a copy, and writes the rows together with its revisions.
// Thread: the store's writer.
class StampWriter {
 public:
  using Writes = std::vector<KvEngine::Write>;

  Status Load(const KvEngine& engine);

  // Takes a stamp entry. One that is malformed, or whose time falls, stamps nothing.
  void Open(const EntryPtr& entry);
  // The command in `entry` has made `revision`.
  void Add(const Entry& entry, Revision revision, std::string_view user, Writes& writes);
  // Ends a batch whose last entry is `applied`.
  void Finish(Index applied, Writes& writes);

  // Returns erasures for some of the rows whose revisions are all below `compacted`.
  Writes Released(Revision compacted) const;
  void Erased(std::size_t rows) { first_row_ += static_cast<std::int64_t>(rows); }

 private:
  struct Batch {
    EntryPtr entry;
    StampEntry stamps;
  };

  StampTime newest_;
  ClockDoubts doubts_;
  std::shared_ptr<const Batch> open_;
  StampRow row_;                // the newest, which is stored with `newest_`
  std::int64_t first_row_ = 0;  // no row below it is stored
  bool opened_ = false;         // in this batch
  bool changed_ = false;        // likewise
  bool doubted_ = false;        // likewise
};

}  // namespace coppice::mvcc
