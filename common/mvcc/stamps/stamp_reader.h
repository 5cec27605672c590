#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/mvcc/stamps/clock_doubts.h"
#include "common/mvcc/stamps/stamp_row.h"
#include "common/mvcc/store.h"

namespace coppice::mvcc {

// TimePosition says where a time lies in the history.
struct TimePosition {
  enum class Kind : std::uint8_t {
    kFinal,      // the store was at `revision`, and no later entry can change that
    kOpen,       // the log does not show yet that the time has passed
    kCompacted,  // the time is before the compaction revision
    kUnstamped,  // it may be at a revision without a stamp
    kClamped,    // a stamp next to it is clamped
    kAhead,      // the next stamp may be too late (ClockDoubts)
  };
  Kind kind = Kind::kOpen;
  // In every case, the changes after the time that are not compacted follow this revision.
  Revision revision = 0;
  // If the answer is unknown: the last revision that it may be, as far as the store goes, and the
  // latest stamp that such a revision can have.
  Revision revision_max = 0;
  Micros stamp_max = 0;
  // The stamp entry after the store's last revision has a later clock, which is not in doubt.
  bool passed = false;
};
// Says why the position is kUnstamped, kClamped or kAhead, and gives the range of revisions.
std::string WhyUnknown(const TimePosition& position);

// LogEvidence is what the log tells about a time beyond the store's rows. A replay has it, whose
// store ends before the first stamp entry after the time.
struct LogEvidence {
  Revision dated = 0;  // the revisions up to it precede a trusted stamp entry up to the time
  StampTime next{};    // that first entry; its time is 0 if there is none
  ClockDoubts doubts{};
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
  // The one rule that turns a time into a revision, for a cluster and for an archive (ADR 0063).
  // Takes a few seeks for each bit of the history's length.
  StatusOr<TimePosition> Locate(Micros time, const LogEvidence& log = {});
  const StampTime& newest() const { return newest_; }

 private:
  struct Neighbors {
    Stamp before;  // each has the time 0 if there is none
    Stamp after;
  };

  StampReader() = default;
  // Finds a stamp among the revisions that `holds` is true of, and the next one, which it is not.
  StatusOr<Neighbors> Bisect(Revision low, Revision high,
                             const std::function<bool(const Stamp&)>& holds);
  // Returns a revision shortly before a clamped one whose own stamp is not clamped, or 0.
  StatusOr<Revision> TrustedBefore(Revision clamped);

  std::unique_ptr<KvSnapshot> rows_;
  Revision revision_ = 1;
  Revision compacted_ = 0;
  StampTime newest_;
  ClockDoubts doubts_;
  std::vector<Stamp> head_;
  std::vector<Stamp> cached_;  // the row that was read last
};

// Returns the newest time that the store has applied, or 0. Thread: any.
Micros NewestStampTime(const Store& store);

// Whether `revision` put or deleted `key`, as far as the index still knows. Thread: any.
bool ChangedAt(const ReadView& view, std::string_view key, Revision revision);

}  // namespace coppice::mvcc
