#pragma once

#include <string>
#include <utility>
#include <vector>

#include "common/archive/restore.h"
#include "common/archive/targets/directory.h"
#include "common/base/coding.h"
#include "common/io/testing/memory_disk.h"
#include "common/mvcc_types/stamp_entry.h"
#include "common/node/testing/memory_files.h"

namespace coppice::archive {

struct TestArchive {
  TestArchive() { COPPICE_CHECK(disk.CreateDirectories("a").ok()); }

  std::vector<History> Histories() { return ReadHistories(target).value(); }
  Restoration Export(const Goal& goal, std::size_t history = 0) {
    return Restore(workspace, Histories().at(history), goal).value();
  }
  // The revision of the export; 0 if there is none.
  Revision RevisionAt(const Goal& goal, std::size_t history = 0) {
    const Restoration restored = Export(goal, history);
    return restored.replay == nullptr ? 0 : restored.replay->mark().revision;
  }
  bool Has(const Name& name) { return target.Get(name).ok(); }

  io::MemoryDisk disk;
  DirectoryTarget target{disk, "a"};
  Workspace workspace{target, node::MemoryStorage(disk), "scratch"};
};

// TestLearner applies commands to a store, and writes the objects that a learner would.
class TestLearner {
 public:
  TestLearner(TestArchive& archive, std::string name, std::uint64_t term_id = 1)
      : target_(archive.target), name_(std::move(name)) {
    Elect(term_id);
    BeginChain();
  }

  void Elect(std::uint64_t term_id) {
    replica::TermStarts terms = *own_.lineage.terms;
    terms.push_back({{last_ + 1, term_ + 1}, term_, term_id});
    own_.lineage.terms = std::make_shared<const replica::TermStarts>(terms);
    ++term_;
    Apply(RecordKind::kNoop, "");
  }
  // Without a stamp if `time` is 0.
  void Write(const mvcc::Command& command, Micros time) { WriteStamped(command, {time}); }
  // Logs a time and no revision, as the leader does for an idle archive.
  void Confirm(Micros time) { Write(mvcc::TxnOp(), time); }
  void WriteStamped(const mvcc::Command& command, const mvcc::StampTime& time) {
    if (time.time != 0) {
      std::string stamp = mvcc::BeginStampEntry(time);
      PutMessageField(stamp, mvcc::kStampSourceField, mvcc::kSourceUnknown);
      Apply(RecordKind::kControl, stamp);
      time_ = time.time;
      own_.doubts.Add(time);
    }
    Apply(RecordKind::kCommand, mvcc::EncodeCommand(command));
  }
  void Put(Micros time) { Write(mvcc::PutOp{.key = "k" + std::to_string(time)}, time); }

  void BeginChain() {
    chain_ = ChainName(name_, ++chains_);
    entries_.clear();
    own_.previous.clear();
    own_.has_base = false;
    own_.digest = 0;
  }
  // `through` is the learner's clock; by default it is that of the last write.
  Name Seal(Micros through = 0) {
    own_.sealed = through == 0 ? time_ + 1 : through;
    own_.name = NameOf(Kind::kSegment, through == 0 ? time_ : through);
    own_.name.number = last_.value() + 1 - entries_.size();
    COPPICE_CHECK(target_.Put(own_.name, EncodeObject(own_, std::exchange(entries_, {}))).ok());
    own_.previous = own_.name.ToString();
    own_.digest = 0;
    return own_.name;
  }
  Name PutAndSeal(Micros time) {
    Put(time);
    return Seal();
  }
  Name Base(const std::string& gap = "") {
    const auto checkpoint = machine_->store().engine()->TakeCheckpoint().value();
    Header base{NameOf(Kind::kBase, time_ + 1), own_.cluster_id, own_.lineage};
    base.gap = gap;
    base.file_format = "memory";
    base.files = checkpoint->files();
    machine_->store().HashKv({}, nullptr, base.hash.emplace());
    for (std::size_t file = 0; file < base.files.size(); ++file) {
      std::string bytes;
      COPPICE_CHECK(checkpoint->Read(file, 0, base.files[file].size, bytes).ok());
      const Name part = base.name.Part(base.name.number++);
      COPPICE_CHECK(
          target_.Put(part, EncodeObject({part, own_.cluster_id, own_.lineage}, bytes)).ok());
    }
    COPPICE_CHECK(target_.Put(base.name, EncodeObject(base)).ok());
    own_.has_base = true;
    return base.name;
  }

 private:
  Name NameOf(Kind kind, Micros through) const {
    return {kind, chain_, last_, through, 0, machine_->mark().revision, time_};
  }
  void Apply(RecordKind kind, const std::string& payload) {
    entries_.push_back(Entry::Make(term_, ++last_, kind, payload));
    own_.lineage.last = {last_, term_};
    const mvcc::ApplyOutput out = machine_->ApplySome({&entries_.back(), 1}).value();
    for (const auto& batch : out.events) own_.digest = ExtendDigest(own_.digest, *batch);
  }

  Target& target_;
  const std::string name_;
  const std::unique_ptr<state::OfflineMachine> machine_ =
      state::OfflineMachine::Open(std::make_unique<mvcc::MemoryEngine>()).value();
  Header own_{.name = {}, .cluster_id = 7};
  std::string chain_;
  std::uint64_t chains_ = 0;
  std::vector<EntryPtr> entries_;
  Index last_;
  Term term_;
  Micros time_ = 0;
};

}  // namespace coppice::archive
