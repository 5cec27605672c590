#pragma once

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "common/archive/object.h"
#include "common/mvcc/store.h"

namespace coppice::learner {

// Segment is a segment of the archive that is not encoded yet.
struct Segment {
  archive::Header header;
  std::vector<EntryPtr> entries{};
  std::size_t bytes = 0;  // of their records
  Time fresh_as_of = 0;   // the chain up to it has each write that was acknowledged before
};

// Recorder cuts the entries that a learner applies into the segments of one chain (ADR 0064). Pure.
class Recorder {
 public:
  static constexpr std::size_t kSegmentBytes = 4U << 20;
  static constexpr Micros kIdleInterval = 90 * kSecond;  // longer than TimeConfirmer's

  // Moment is what the learner knows now.
  struct Moment {
    Time now = 0;
    Micros wall = 0;
    Time fresh_as_of = 0;  // of the entries that were given to Add; 0: unknown
    archive::Header own;   // only the cluster ID and lineage; its last entry is the last applied
  };

  // Begins a chain after the last applied entry. `revision` may be that of a later one, which the
  // chain's first base will have.
  Recorder(std::string chain, const Moment& moment, Revision revision);
  // Continues the chain of an earlier process. The learner may still have to apply up to `last`.
  explicit Recorder(const archive::Header& last);

  // While resuming: goes on after `stored`, the last entry of a store that is ahead of the chain.
  // Nothing is sealed until Fill. Returns the position after which Fill's entries begin.
  replica::LogPosition Skip(replica::LogPosition stored, Revision revision);
  // Returns the segment of the skipped entries. Their events are gone, so it has no digest. It
  // therefore begins with the last entry of the segment before: a replay compares the digest only
  // of a segment that it applies whole.
  Segment Fill(std::vector<EntryPtr> entries, const Moment& moment);

  // Takes a batch that was applied. Returns false if entries before it are missing.
  bool Add(std::span<const EntryPtr> entries, const mvcc::ApplyOutput& out);
  // Whether the learner now follows another history. While resuming, ask this before each Add.
  bool Contradicts(const archive::Header& own) const;
  // Notes that a base of this chain is complete, so that readers can tell if it is lost.
  void BaseWritten();
  // Returns a segment if there are entries. Otherwise it returns an empty one, as a heartbeat: at
  // first, after the chain's first base, and after kIdleInterval without a segment.
  std::optional<Segment> Seal(const Moment& moment);

  const std::string& chain() const { return next_.name.chain; }
  Index last() const { return next_.name.last; }
  Revision revision() const { return next_.name.revision; }
  // No entry was added to the earlier process's.
  bool resuming() const { return resuming_; }
  bool empty() const { return entries_.empty() && !skipped_; }
  std::size_t bytes() const { return bytes_; }
  bool full() const { return bytes_ >= kSegmentBytes; }

 private:
  archive::Header next_;  // describes `entries_`; `through` and the lineage are the last segment's
  std::optional<archive::Header> skipped_;  // describes the entries that Fill will get
  Term term_;                               // of the last entry
  std::vector<EntryPtr> entries_;
  std::size_t bytes_ = 0;
  bool has_stamp_ = false;  // among `entries_`
  bool resuming_ = false;
  Time empty_due_ = 0;  // for Moment::fresh_as_of
};

}  // namespace coppice::learner
