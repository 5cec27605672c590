#include "learner/archive/recorder.h"

#include <algorithm>
#include <utility>

#include "common/base/mutant.h"
#include "common/mvcc_types/stamp_entry.h"

namespace coppice::learner {
namespace {

// Returns whether there was any.
bool NoteStamps(std::span<const EntryPtr> entries, archive::Header& header) {
  bool any = false;
  for (const EntryPtr& entry : entries) {
    const mvcc::StampTime stamp = mvcc::StampTimeOf(*entry);
    if (stamp.time == 0) continue;
    header.name.time = std::max(header.name.time, stamp.time);
    header.doubts.Add(stamp);
    any = true;
  }
  return any;
}

}  // namespace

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

replica::LogPosition Recorder::Skip(replica::LogPosition stored, Revision revision) {
  const Index last = std::exchange(next_.name.last, stored.index);
  next_.name.revision = revision;
  next_.name.number = stored.index.value() + 1;
  skipped_ = next_;
  skipped_->name.number = last.value();
  replica::LogPosition after{Index(last.value() - 1), std::exchange(term_, stored.term)};
  for (const replica::TermStart& start : *next_.lineage.terms) {
    if (start.first.index == last) after.term = start.previous;
  }
  return after;
}

Segment Recorder::Fill(std::vector<EntryPtr> entries, const Moment& moment) {
  Segment segment{*std::exchange(skipped_, std::nullopt), std::move(entries)};
  archive::Header& header = segment.header;
  for (const EntryPtr& entry : segment.entries) segment.bytes += entry->record().size();
  NoteStamps(std::span(segment.entries).subspan(1), header);
  header.name.through = header.name.time;
  header.lineage = moment.own.lineage;
  header.lineage.last = {header.name.last, segment.entries.back()->term()};
  header.sealed = moment.wall;
  header.has_base = next_.has_base;
  next_.previous = header.name.ToString();
  next_.name.through = header.name.through;
  next_.name.time = header.name.time;
  next_.doubts = header.doubts;
  NoteStamps(entries_, next_);
  return segment;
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
  for (const EntryPtr& entry : entries) bytes_ += entry->record().size();
  if (NoteStamps(entries, next_)) has_stamp_ = true;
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
  if (skipped_) return std::nullopt;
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
