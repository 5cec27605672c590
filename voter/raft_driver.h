#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/base/metrics.h"
#include "common/io/turns.h"
#include "common/node/core/log.h"
#include "common/node/core/wait_times.h"
#include "common/process/host.h"
#include "voter/raft/core.h"
#include "voter/wal/wal.h"

namespace coppice::voter {

// The driver's way to the other voters. A message may be lost: Raft sends again.
class RaftSender {
 public:
  virtual ~RaftSender() = default;
  virtual void Send(NodeId to, raft::Message message) = 0;
};

// RaftDriver runs the Raft core against the log on disk. It gathers inputs. A step hands them to
// the core, writes what the core wants written in one go, syncs it once (group commit), and gives
// out what has become of it. A log that cannot be written or synced ends the process: what was
// promised may not be on disk.
//
// The sync runs on a worker thread, one at a time. The next write, and the messages that need it,
// gather until it has ended. What needs no disk goes on: the leader's messages, confirmed reads,
// and entries that are committed and durable. The core is told when syncs or apply are slow.
//
// A disk without space stops it until there is some; status() then tells of no leader.
// Thread: the core loop's.
class RaftDriver {
 public:
  struct Options {
    Micros election_timeout = kSecond;
    metrics::Histogram* syncs = nullptr;  // how long they took; outlives the driver
    node::NodeTracing* tracing = nullptr;
    Index applied{};  // by the store, at the start
  };
  // What a step has brought, in the order in which it is to be looked at.
  struct Output {
    std::vector<raft::ProposeResult> proposed;
    // Entries that went into the log, in place of all that it held from the first one's index on.
    std::vector<EntryPtr> appended;
    std::vector<EntryPtr> committed;  // and durable here; in order, each once
    std::vector<raft::ReadReady> reads;
    std::vector<raft::ReadRefused> reads_refused;
    // The leader does not have the entries that this voter needs next.
    std::optional<raft::FetchSnapshot> fetch_snapshot;
    bool status_changed = false;  // role, term, leader or commit
    void Clear();
  };

  // `turns` are those of whoever steps the driver.
  RaftDriver(io::Turns& turns, process::Host& host, RaftSender& sender, const Options& options,
             std::unique_ptr<raft::Core> core, std::unique_ptr<wal::Wal> wal);

  // For the next step.
  void Input(raft::Input input);
  // The same. False, and nothing is kept, if too much waits already: a log without space takes
  // nothing.
  [[nodiscard]] bool Propose(raft::Proposal proposal);
  // Whether a proposal with a note waits for the next step, which then needs a preface.
  bool has_notes() const { return has_notes_; }
  void SetPreface(std::optional<raft::Preface> preface) { proposals_.preface = std::move(preface); }
  // A leader in a bad condition hands over to a voter in a better one, if there is any.
  void SetCondition(raft::Condition condition, Micros apply_max) {
    condition_ = condition;
    apply_max_ = apply_max;
  }
  void SetTakesEntries(bool takes) { takes_entries_ = takes; }  // as in raft::OwnHealth
  // While set, each write to the log records the commit index. A restart leaves the entries up to
  // there on disk until their turn, instead of loading all that are not applied.
  void SetRecordsCommit(bool records) { records_commit_ = records; }
  // The state store has taken every entry up to `index`.
  void Applied(Index index) { applied_ = index; }
  // Entries up to `index` are not needed here any more: their files go, but for `bytes_kept` of the
  // log. Some of them, when no write is under way.
  void DropLog(Index index, std::uint64_t bytes_kept) {
    drop_through_ = index;
    log_bytes_kept_ = bytes_kept;
  }
  void TrimWindow(std::size_t bytes_max) { core_->TrimWindow(bytes_max); }
  // Whether a snapshot of that entry is wanted, and may take the place of the log now.
  node::Log::Takes TakesSnapshot(Index index, Term term) const;
  coppice::Status DiscardLog(Index index) { return wal_->Restart(index); }  // as Log::Discard
  // It has taken the state's: kNow was the answer, and only DiscardLog has happened since.
  void SnapshotTaken(const raft::SnapshotSaved& snapshot);

  void Step(Time now, Output& output);
  // Steps bring inputs of their own, such as "this entry is durable": there is more to do at once.
  bool HasWork() const;
  Time NextDeadline() const;

  const raft::Core& core() const { return *core_; }
  const raft::Status& status() const { return status_; }
  bool stalled() const { return stalled_; }  // the log waits for disk space
  // This voter leads, and has committed none of its pending entries for several seconds.
  bool commit_stalled() const { return commit_stalled_; }
  bool AwaitsSync() const {  // as in node::Log
    return stalled_ || (write_ && (!write_->appended || write_->first <= status_.commit + 1));
  }
  const wal::Wal& wal() const { return *wal_; }
  // Of the core's term and vote, what the syncs that have ended cover.
  const raft::HardState& saved() const { return saved_; }

 private:
  struct Synced {  // how a sync ended, and how long it took
    coppice::Status status;
    Micros took = 0;
    Time began = 0;
  };
  // A write whose sync has not ended.
  struct Write {
    std::vector<raft::Outbound> messages;  // leave once it is durable
    std::optional<raft::Appended> appended;
    std::optional<raft::HardState> hard_state;
    Index first;  // with `appended`: the first of its entries
  };

  void StepCore(Time now);
  void StepCore(Time now, raft::Input input);
  bool Perform(Time now, Output& output);
  void Stall(Time now, Output& output);
  void Report(const raft::Status& status, Output& output);
  void Send(std::vector<raft::Outbound>& messages);
  bool WriteLog();
  void SyncLog(Time now);
  void OnSynced(const Synced& synced);
  void TellHealth(Time now);
  void EndProcess(const coppice::Status& status, const char* access = "written");
  void ReadLog(Time now);
  void HandOverUnreadable(Time now, Index from, const coppice::Status& status);
  void DropOldLog();
  void ReadBacklog(Output& output);
  void TakeCommitted(Output& output);
  void TakeRefusals(Output& output);
  void TakeReads(Output& output);

  io::Turns& turns_;
  process::Host& host_;
  const Clock& clock_;
  RaftSender& sender_;
  const Options options_;
  std::unique_ptr<raft::Core> core_;
  std::unique_ptr<wal::Wal> wal_;
  std::unique_ptr<process::Host::Worker> syncer_;  // dies before the log
  std::vector<raft::Input> inputs_;
  std::vector<raft::ReadRefused> refused_;  // before they reached the core
  Index applied_;
  Index applied_told_;  // to the core
  raft::Propose proposals_;
  std::size_t proposal_bytes_ = 0;
  bool has_notes_ = false;
  raft::Output out_;
  raft::Output step_;  // of one input; empty between
  raft::Status status_;
  bool status_told_ = false;
  std::optional<Write> write_;
  raft::HardState saved_;
  // Committed entries that are to be given out from the log on disk, after a start.
  Index backlog_first_;
  Index backlog_last_;
  bool records_commit_ = false;
  bool takes_entries_ = true;
  node::WaitTimes sync_times_;
  Micros apply_max_ = 0;
  node::GoalTimer commit_timer_;
  bool commit_stalled_ = false;
  raft::Condition condition_ = raft::Condition::kHealthy;
  raft::OwnHealth health_told_;  // to the core
  Time warn_at_ = 0;             // of a slow sync, at the earliest
  metrics::Histogram* const syncs_;
  bool sync_ended_ = false;  // since the last step: what gathered may be written
  bool stalled_ = false;     // out_ waits for space on the disk
  Time retry_at_ = 0;        // while it does
  bool ended_ = false;       // the log failed
  Time unreadable_resign_at_ = 0;
  Index drop_through_;
  std::uint64_t log_bytes_kept_ = UINT64_MAX;
  std::vector<std::string> dropped_;  // files that are to be removed
  bool dropping_ = false;             // the worker has them
  std::unique_ptr<process::Host::Worker> dropper_;
};

}  // namespace coppice::voter
