#include "learner/archive/recorder.h"

#include <algorithm>
#include <utility>

#include "common/base/mutant.h"
#include "common/mvcc_types/stamp_entry.h"

namespace coppice::learner {

Recorder::Recorder(std::string chain, const Moment& moment, Revision revision)
    : next_(moment.own), term_(moment.own.lineage.last.term) {
  const Index last = moment.own.lineage.last.index;
  next_.name = {archive::Kind::kSegment, std::move(chain), last, 0, last.value() + 1, revision};
}

Recorder::Recorder(const archive::Header& last)
    : next_(last), term_(last.lineage.last.term), resuming_(true) {
  next_.previous = last.name.ToString();
  next_.name.number = last.name.last.value() + 1;
  next_.digest = 0;
}

bool Recorder::Add(std::span<const EntryPtr> entries, const mvcc::ApplyOutput& out) {
  archive::Name& name = next_.name;
  if (entries.front()->index() > name.last + 1) return false;
  if (entries.back()->index() <= name.last) return true;
  entries = entries.subspan(name.last + 1 - entries.front()->index());
  const Revision recorded = std::exchange(resuming_, false) ? name.revision : 0;
  for (const mvcc::EventBatchPtr& batch : out.events) {
    if (batch->revision <= recorded) continue;
    next_.digest = archive::ExtendDigest(next_.digest, *batch);
    name.revision = batch->revision;
  }
  name.revision = std::max(name.revision, out.loaded);
  for (const EntryPtr& entry : entries) {
    bytes_ += entry->record().size();
    const mvcc::StampTime stamp = mvcc::StampTimeOf(*entry);
    if (stamp.time == 0) continue;
    name.time = std::max(name.time, stamp.time);
    next_.doubts.Add(stamp);
    has_stamp_ = true;
  }
  entries_.insert(entries_.end(), entries.begin(), entries.end());
  name.last = entries.back()->index();
  term_ = entries.back()->term();
  return true;
}

bool Recorder::Contradicts(const archive::Header& own) const {
  return archive::Contradict(next_, own) && !COPPICE_MUTANT(kResumeAnyChain);
}

void Recorder::BaseWritten() {
  if (!std::exchange(next_.has_base, true)) empty_due_ = 0;
}

std::optional<Segment> Recorder::Seal(const Moment& moment) {
  archive::Name& name = next_.name;
  const bool confirmed = moment.fresh_as_of != 0 && moment.own.lineage.last.index == name.last;
  const Micros confirmed_wall = confirmed ? moment.wall - (moment.now - moment.fresh_as_of) : 0;
  const Micros through = std::clamp(confirmed_wall, name.time, mvcc::kStampTimeMax);
  if (empty()) {
    if (!confirmed || moment.fresh_as_of < empty_due_ || name.through == mvcc::kStampTimeMax) {
      return std::nullopt;
    }
    name.through = std::max(through, name.through + 1);  // names are unique, whatever the clock
  } else {
    name.through = has_stamp_ ? name.time : through;  // a stamp is better than the own clock
  }
  empty_due_ = moment.now + kIdleInterval;
  next_.lineage = moment.own.lineage;
  next_.lineage.last = {name.last, term_};
  next_.sealed = moment.wall;
  Segment segment{next_, std::exchange(entries_, {}), std::exchange(bytes_, 0), moment.fresh_as_of};
  next_.previous = name.ToString();
  name.number = name.last.value() + 1;
  next_.digest = 0;
  has_stamp_ = false;
  return segment;
}

}  // namespace coppice::learner
