#pragma once

#include <cstdint>
#include <memory>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/mvcc/stamps/stamp_row.h"
#include "common/mvcc/store.h"

namespace coppice::mvcc {

// TimePosition says where a time lies in the history.
struct TimePosition {
  enum class Kind : std::uint8_t {
    kFinal,      // the store was at `revision`, and no later entry can change that
    kOpen,       // the log has no later time yet
    kCompacted,  // the time is before the compaction revision
    kUnstamped,  // it may be at a revision without a stamp
    kAhead,      // the next stamp is later than the voters' clock, so it may be too late
  };
  Kind kind = Kind::kOpen;
  // In every case, the changes after the time that are not compacted follow this revision.
  Revision revision = 0;
};

// StampReader reads the stamps of a view, and perhaps of later revisions. It reads the disk.
// Thread: any one. The view or engine must outlive it.
class StampReader {
 public:
  static StatusOr<StampReader> Open(const ReadView& view) {
    return Open(*view.rows, view.compact_revision);
  }
  // Without `compacted`, it also finds the stamps that are not erased yet.
  static StatusOr<StampReader> Open(const KvEngine& engine, Revision compacted = 0);

  // Returns the first stamp from `revision` on that is not compacted. Its time is 0 if there is
  // none.
  StatusOr<Stamp> From(Revision revision);
  // Takes one seek for each bit of the history's length.
  StatusOr<TimePosition> Locate(Micros time);
  const StampTime& newest() const { return newest_; }

 private:
  StampReader() = default;

  std::unique_ptr<KvSnapshot> rows_;
  Revision revision_ = 1;
  Revision compacted_ = 0;
  StampTime newest_;
  std::vector<Stamp> head_;
  std::vector<Stamp> cached_;  // the row that was read last
};

// Returns the newest time that the store has applied, or 0. Thread: any.
Micros NewestStampTime(const Store& store);

// Whether `revision` put or deleted `key`, as far as the index still knows. Thread: any.
bool ChangedAt(const ReadView& view, std::string_view key, Revision revision);

}  // namespace coppice::mvcc
