#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "common/archive/catalog.h"
#include "common/archive/target.h"
#include "common/mvcc/stamps/stamp_reader.h"
#include "common/process/host.h"
#include "common/state/offline_machine.h"

namespace coppice::archive {

// Workspace is what a replay works with.
struct Workspace {
  Target& target;
  process::Storage storage;
  std::string directory;        // for the store; a replay replaces whatever is there
  std::size_t reads_ahead = 0;  // objects that other threads fetch meanwhile
  std::function<void(const Name& next)> on_progress{};  // before each part or segment
};

// Replay rebuilds a store from a base, and applies the segments after it. It checks each object,
// and compares each segment's events with the learner's. Errors: see IsDamage. Thread: one; calls
// block.
class Replay {
 public:
  // `workspace` outlives the replay, and has no other meanwhile.
  static StatusOr<std::unique_ptr<Replay>> Open(const Workspace& workspace, const Name& base);

  // Sees each batch that is applied. If it returns false, the replay ends.
  using Observer = std::function<StatusOr<bool>(const mvcc::ApplyOutput& batch)>;
  // Stops at the goal, if it is a time or a revision, or else after the last of `segments`. Fails
  // with FailedPrecondition if no entry ends at the revision. A later call may go on from there.
  Status Run(std::span<const Name> segments, const Goal& goal, const Observer& observe = {});
  // After a Run to `time`, says whether the store is in that time's state. `doubts` are those of
  // the later log. Returns nothing if the base is already later.
  StatusOr<std::optional<mvcc::TimePosition>> Locate(Micros time, const mvcc::ClockDoubts& doubts);

  // The last object of which all was applied.
  const Name& reached() const { return reached_; }
  const Header& base() const { return base_; }
  mvcc::AppliedMark mark() const { return machine_->mark(); }
  // Of mark().revision; its time is 0 if it has none.
  StatusOr<mvcc::Stamp> LastStamp();
  mvcc::Store& store() { return machine_->store(); }

 private:
  Replay(const Workspace& workspace, Header base)
      : workspace_(workspace), base_(std::move(base)), last_(base_), reached_(base_.name) {}

  Status Download();
  // Returns false if it has stopped before the segment's end.
  StatusOr<bool> Apply(const Object& segment, const Goal& goal, const Observer& observe);
  // Returns the entries before the first stamp that is later than `time`, and notes the evidence.
  std::span<const EntryPtr> CutAt(std::span<const EntryPtr> entries, Micros time);

  const Workspace& workspace_;
  const Header base_;
  Header last_;  // that was read
  Name reached_;
  mvcc::LogEvidence evidence_;  // about the goal's time
  Index trusted_;               // the last stamp entry up to that time that is not clamped
  std::unique_ptr<state::OfflineMachine> machine_;
};

}  // namespace coppice::archive
