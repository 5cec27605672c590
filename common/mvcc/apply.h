#pragma once

#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/auth/rules.h"
#include "common/mvcc/deletes/delete_table.h"
#include "common/mvcc/discarded.h"
#include "common/mvcc/lease_index.h"
#include "common/mvcc/rows.h"
#include "common/mvcc/stamps/stamp_writer.h"
#include "common/mvcc/txn.h"

namespace coppice::mvcc {

using AlarmSet = std::set<std::pair<AlarmType, NodeId>>;

// What entries change besides the index.
struct AppliedState {
  Revision revision = 1;
  Revision compact_revision = -1;  // -1: never compacted, as in etcd
  Index applied;
  Term term;
  AlarmSet alarms;
  auth::RulesPtr rules;  // never null once the store is loaded
  AttachmentPtr attachment;
  StampWriter stamps;
  DeleteMark deletes;
};

// The decoded payload of a kCommand entry.
struct Proposed {
  Command command;
  Actor actor;
};

// What a batch works on.
struct BatchTarget {
  Tree& tree;
  LeaseIndex& leases;
  const KvEngine& engine;
  Recalls& recalls;
  RowBuffers& buffers;
};

// Executes the commands of one batch on the index and gathers what the engine must store. The
// caller then commits or rolls back both trees.
// Thread: the writer.
class BatchWriter final : public TxnWriter {
 public:
  // `result_bytes_max`: of what all its commands return.
  BatchWriter(const BatchTarget& target, const AppliedState& before, const Discarded& discarded,
              std::size_t result_bytes_max)
      : tree_(target.tree),
        leases_(target.leases),
        engine_(target.engine),
        recalls_(target.recalls),
        buffers_(target.buffers),
        discarded_(discarded),
        after_(before),
        result_bytes_left_(result_bytes_max) {}

  void Reserve(std::size_t commands);
  // Unless the result is wanted, `out` has the error and the revision only.
  void Execute(const Proposed& proposed, bool wanted, CommandResult& out);
  void Passed(const EntryPtr& entry);  // of any kind; after Execute for a command
  void WriteMeta(std::string key, std::string value);

  const AppliedState& after() const { return after_; }
  std::vector<EventBatchPtr>& events() { return events_; }
  const std::vector<Revision>& compactions() const { return compactions_; }
  std::vector<LeaseChange>& leases() { return lease_changes_; }
  std::vector<std::string>& audit() { return audit_; }
  Revision loaded() const { return loaded_; }      // as in ApplyOutput
  std::size_t rows() const { return row_count_; }  // as ApplyInput::rows_max counts them
  // The keys that the command would walk over now; any number above `max` if there are more.
  std::uint64_t KeysOf(const Command& command, bool wanted, std::uint64_t max) const;
  // Whether the command has to read from the engine.
  bool MustWait(const Command& command, bool wanted) const;
  // Whether it deletes so much that its rows must be written from its events, as a LargeBatch.
  bool large() const { return deleted_bytes_ > kDeletedBytesMax; }
  // Everything for the engine, or only the meta rows if it is large. Call once, at the end.
  std::vector<KvEngine::Write> TakeWrites();

  // TxnWriter:
  void Range(const RangeOp& op, RangeResult& out) override;
  void Put(const PutOp& op, PutResult& out) override;
  void Delete(const DeleteOp& op, DeleteResult& out) override;

 private:
  static constexpr std::size_t kDeletedBytesMax = 1U << 20;

  Error Refusal(const Proposed& proposed) const;
  Error Run(const PutOp& op, CommandResult& out);
  Error Run(const DeleteOp& op, CommandResult& out);
  Error Run(const TxnOp& op, CommandResult& out);
  Error Run(const CompactOp& op, CommandResult& out);
  Error Run(const AlarmOp& op, CommandResult& out);
  Error Run(const LeaseGrantOp& op, CommandResult& out);
  Error Run(const LeaseRevokeOp& op, CommandResult& out);
  Error Run(const LeaseCheckpointOp& op, CommandResult& out);
  Error Run(const AuthOp& op, CommandResult& out);
  static Error Run(const ReadLeaseOp& /*op*/, CommandResult& /*out*/) { return Error::kNone; }
  Error Run(const MirrorOp& op, CommandResult& out);
  Error Run(const AttachOp& op, CommandResult& out);
  void Stage(const AttachOp& op, Attachment& next);
  void EndLoad(Revision revision, Attachment& next);
  void DeleteKeysOf(std::int64_t lease);
  void DeleteKey(std::string_view key);
  ReadState state() const;
  bool Keeps(std::uint64_t bytes);
  RowId NextId() const;
  const Record* Insert(const RecordPtr& record);
  void Add(RecordPtr record);
  void FinishRevision();

  Tree& tree_;
  LeaseIndex& leases_;
  const KvEngine& engine_;
  Recalls& recalls_;
  RowBuffers& buffers_;
  const Discarded& discarded_;
  AppliedState after_;
  std::size_t result_bytes_left_;
  const Proposed* proposed_ = nullptr;  // the running command
  bool wanted_ = false;                 // the running command's result
  bool dropped_ = false;                // it was too much
  std::vector<Event> running_;          // of the revision being made
  std::vector<EventBatchPtr> events_;
  std::vector<Revision> compactions_;
  std::vector<LeaseChange> lease_changes_;
  std::vector<std::string> audit_;
  std::vector<KvEngine::Write> rows_;
  std::size_t row_count_ = 0;
  std::size_t deleted_bytes_ = 0;  // of the rows that DeleteKey would add to rows_
  Revision loaded_ = 0;
  bool made_revision_ = false;  // the last command, until it is passed
  std::vector<KvEngine::Write> meta_;
};

}  // namespace coppice::mvcc
