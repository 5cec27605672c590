#include "voter/raft_driver.h"

#include <sysexits.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/base/check.h"
#include "common/base/failpoint.h"
#include "common/base/log.h"
#include "common/base/mutant.h"
#include "common/node/tracing/node_tracing.h"

namespace coppice::voter {
namespace {

constexpr Micros kSpaceRetry = 500 * kMillisecond;
constexpr Micros kCommitStall = 6 * kSecond;  // writes time out after 7 s by default
constexpr int kSlowFraction = 10;             // of the election timeout: a shorter pause is ignored
constexpr std::size_t kBacklogSliceBytes = 1U << 20;
constexpr std::size_t kQueuedMax = 1U << 16;
constexpr std::size_t kReservedProposalsMax = 1024;
constexpr std::size_t kQueuedBytesMax = 64U << 20;

bool Differs(const raft::Status& a, const raft::Status& b) {
  return a.role != b.role || a.term != b.term || a.leader != b.leader || a.commit != b.commit;
}

// A step may bring more than one pass over the log.
template <typename T>
void MoveTo(std::vector<T>& from, std::vector<T>& to) {
  if (to.empty()) {
    to.swap(from);
  } else {
    std::move(from.begin(), from.end(), std::back_inserter(to));
    from.clear();
  }
}

}  // namespace

void RaftDriver::Output::Clear() {
  proposed.clear();
  appended.clear();
  committed.clear();
  reads.clear();
  reads_refused.clear();
  fetch_snapshot.reset();
  status_changed = false;
}

RaftDriver::RaftDriver(io::Turns& turns, process::Host& host, RaftSender& sender,
                       const Options& options, std::unique_ptr<raft::Core> core,
                       std::unique_ptr<wal::Wal> wal)
    : turns_(turns),
      host_(host),
      clock_(host.clock()),
      sender_(sender),
      options_(options),
      core_(std::move(core)),
      wal_(std::move(wal)),
      syncer_(host.MakeWorker(turns.loop(), "sync", process::Host::Urgency::kAllWait)),
      sync_times_(raft::DelayStep(options.election_timeout)),
      syncs_(options.syncs),
      dropper_(host.MakeWorker(turns.loop(), "old log", process::Host::Urgency::kOneWaits)) {
  status_ = core_->status();
  saved_ = core_->hard_state();
  backlog_first_ = options.applied + 1;
  backlog_last_ = status_.first_in_window - 1;
}

void RaftDriver::Input(raft::Input input) {
  // A log that waits for space takes nothing that comes again: peers send anew, reads and
  // hand-overs are asked for anew.
  if (stalled_) {
    if (const auto* read = std::get_if<raft::ReadRoundRequest>(&input)) {
      refused_.push_back({read->id});
      return;
    }
    if (std::holds_alternative<raft::Received>(input) ||
        std::holds_alternative<raft::Receiving>(input) ||
        std::holds_alternative<raft::TransferLeadership>(input)) {
      return;
    }
  }
  inputs_.push_back(std::move(input));
}

bool RaftDriver::Propose(raft::Proposal proposal) {
  const std::size_t bytes = proposal.payload.size();
  if (proposals_.proposals.size() >= kQueuedMax || proposal_bytes_ + bytes > kQueuedBytesMax) {
    return false;
  }
  proposal_bytes_ += bytes;
  has_notes_ = has_notes_ || !proposal.note.empty();
  proposals_.proposals.push_back(std::move(proposal));
  return true;
}

bool RaftDriver::HasWork() const {
  if (ended_) return false;
  if (!refused_.empty()) return true;
  return !stalled_ && (!inputs_.empty() || !proposals_.proposals.empty() || sync_ended_);
}

Time RaftDriver::NextDeadline() const {
  if (ended_) return kNever;
  if (backlog_first_ <= backlog_last_) return 0;
  return stalled_ ? retry_at_ : core_->NextDeadline();
}

void RaftDriver::Step(Time now, Output& output) {
  if (backlog_first_ <= backlog_last_) ReadBacklog(output);
  if (ended_) return;
  MoveTo(refused_, output.reads_refused);
  if (stalled_) DropOldLog();  // which may free the space
  if (stalled_ && (now < retry_at_ || !Perform(now, output))) return Stall(now, output);
  if (const Time due = core_->NextDeadline(); now >= due) {
    if (now - due > options_.election_timeout / kSlowFraction)
      inputs_.emplace_back(raft::Resumed{});
    inputs_.emplace_back(raft::Timer{});
  }
  TellHealth(now);
  const bool had_inputs = !inputs_.empty() || !proposals_.proposals.empty();
  const bool sync_ended = std::exchange(sync_ended_, false);
  DropOldLog();
  if (had_inputs) StepCore(now);
  if ((had_inputs || sync_ended) && !Perform(now, output)) return Stall(now, output);
  const raft::Status status = core_->status();
  const bool pending = status.role == raft::Role::kLeader && status.last_index > status.commit;
  commit_stalled_ = commit_timer_.StepStandstill(now, status.commit, pending) >= kCommitStall;
  Report(status, output);
}

// What needs no disk goes out all the same. Who cannot write leads nobody and hears nobody,
// whatever the core, which gets no input, believes: its clients are to find those that can.
void RaftDriver::Stall(Time now, Output& output) {
  if (ended_) return;
  if (now >= retry_at_) retry_at_ = now + kSpaceRetry;
  TakeCommitted(output);
  TakeReads(output);
  raft::Status status = core_->status();
  status.role = raft::Role::kFollower;
  status.leader = NodeId();
  Report(status, output);
}

void RaftDriver::Report(const raft::Status& status, Output& output) {
  if (std::exchange(status_told_, true) && !Differs(status, status_)) return;
  status_ = status;
  output.status_changed = true;
}

void RaftDriver::StepCore(Time now) {
  if (applied_ > applied_told_) inputs_.emplace_back(raft::Applied{applied_told_ = applied_});
  std::vector<raft::Input> inputs;
  inputs.swap(inputs_);
  for (raft::Input& input : inputs) {
    if (std::holds_alternative<raft::ReadRoundRequest>(input)) {
      failpoint::Pass("read_index.received");
    }
    StepCore(now, std::move(input));
  }
  if (!proposals_.proposals.empty()) {
    proposal_bytes_ = 0;
    has_notes_ = false;
    const std::size_t count = proposals_.proposals.size();
    StepCore(now, std::exchange(proposals_, {}));
    proposals_.proposals.reserve(std::min(count, kReservedProposalsMax));
  }
}

// A follower's answers wait for any write that shares their Output, so each input has its own. A
// leader's messages never wait, and are merged within one Output.
void RaftDriver::StepCore(Time now, raft::Input input) {
  if (status_.role == raft::Role::kLeader) return core_->Step(now, std::move(input), out_);
  core_->Step(now, std::move(input), step_);
  out_.Take(step_);
}

// False: nothing more happens until there is space; or ever, as the log failed.
bool RaftDriver::Perform(Time now, Output& output) {
  Send(out_.send_now);
  if (COPPICE_MUTANT(kApplyPastDisk)) TakeCommitted(output);
  if (write_) {
    ReadLog(now);
    TakeRefusals(output);
    TakeCommitted(output);
    TakeReads(output);
    return true;
  }
  if (out_.needs_sync()) {
    if (!WriteLog()) return false;
    SyncLog(now);
  }
  Send(out_.send_after_durable);
  ReadLog(now);
  MoveTo(out_.proposed, output.proposed);
  MoveTo(out_.append, output.appended);
  TakeCommitted(output);
  TakeReads(output);
  if (out_.fetch_snapshot) output.fetch_snapshot = out_.fetch_snapshot;
  out_.Clear();
  return true;
}

void RaftDriver::Send(std::vector<raft::Outbound>& messages) {
  for (raft::Outbound& outbound : messages) {
    if (std::holds_alternative<raft::TimeoutNow>(outbound.message)) {
      COPPICE_LOG(kInfo, "handing leadership over to {:x}", outbound.to.value());
    }
    sender_.Send(outbound.to, std::move(outbound.message));
  }
  messages.clear();
}

void RaftDriver::TellHealth(Time now) {
  const Micros step = raft::DelayStep(options_.election_timeout);
  raft::OwnHealth own{{condition_, sync_times_.RecentMax(now), apply_max_ / step * step},
                      sync_times_.Age(now)};
  own.saves_vote = own.sync_age > 0 && write_ && (write_->hard_state || out_.hard_state);
  own.takes_entries = takes_entries_;
  if (std::exchange(health_told_, own) == own) return;
  // Before the messages and timers that it affects, but behind a snapshot, which must come first.
  const bool snapshot = !inputs_.empty() && std::holds_alternative<raft::SnapshotSaved>(inputs_[0]);
  inputs_.insert(inputs_.begin() + (snapshot ? 1 : 0), own);
  if (own.sync_age < options_.election_timeout || now < warn_at_) return;
  warn_at_ = now + node::WaitTimes::kWarningInterval;
  COPPICE_LOG(kWarn,
              "a Raft log sync exceeded the election timeout: the disk is slow. A leader hands "
              "over if the other voters' disks are faster");
}

void RaftDriver::EndProcess(const coppice::Status& status, const char* access) {
  COPPICE_LOG(kError,
              "the Raft log cannot be {}, so this voter exits: {}. Its peers have the "
              "acknowledged writes; repair the disk and restart",
              access, MessageOf(status));
  ended_ = true;
  host_.EndProcess(EX_IOERR);
}

// False: the disk is full and nothing was written, so the log is as it was; or it failed.
bool RaftDriver::WriteLog() {
  std::optional<wal::HardState> hard_state;
  if (out_.hard_state) {
    hard_state =
        wal::HardState{out_.hard_state->term, out_.hard_state->vote, out_.hard_state->commit};
  } else if (records_commit_) {
    // As in the core's own records, it goes no further than the disk.
    const raft::Status status = core_->status();
    hard_state = wal::HardState{saved_.term, saved_.vote, std::min(status.commit, status.durable)};
  }
  failpoint::Pass("wal.before_write");
  const coppice::Status status = wal_->Append(out_.append, hard_state);
  if (status.code() == StatusCode::kResourceExhausted) {
    if (!std::exchange(stalled_, true)) {
      COPPICE_LOG(kError, "{}. This voter is suspended until there is disk space",
                  MessageOf(status));
    }
    return false;
  }
  if (!status.ok()) {
    EndProcess(status);
    return false;
  }
  if (std::exchange(stalled_, false)) COPPICE_LOG(kInfo, "there is space again: resuming");
  return true;
}

// Of what was just written; takes the messages that wait for it out of out_.
void RaftDriver::SyncLog(Time now) {
  write_.emplace();
  write_->messages.swap(out_.send_after_durable);
  write_->hard_state = out_.hard_state;
  sync_times_.Began(now);
  if (!out_.append.empty()) {
    const EntryPtr& last = out_.append.back();
    write_->appended = raft::Appended{last->term(), last->index()};
    write_->first = out_.append.front()->index();
  }
  if (COPPICE_MUTANT(kAckBeforeFsync)) return OnSynced({});
  auto synced = std::make_shared<Synced>();
  syncer_->Run(
      [this, synced] {
        failpoint::Pass("wal.before_sync");
        synced->began = clock_.Now();
        synced->status = wal_->Sync();
        synced->took = clock_.Now() - synced->began;
      },
      [this, synced] {
        OnSynced(*synced);
        sync_ended_ = true;
        turns_.Now();
      });
}

void RaftDriver::OnSynced(const Synced& synced) {
  Write write = std::move(*std::exchange(write_, std::nullopt));
  if (!synced.status.ok()) return EndProcess(synced.status);
  failpoint::Pass("wal.after_sync");
  sync_times_.Ended(synced.began + synced.took);
  if (syncs_ != nullptr) syncs_->Record(synced.took);
  if (options_.tracing != nullptr && write.appended) {
    options_.tracing->writes.Record(
        node::WriteTimeline::Stage::kSync,
        {write.first, write.appended->index, synced.began, synced.began + synced.took});
  }
  if (write.hard_state) saved_ = *write.hard_state;
  Send(write.messages);
  if (write.appended) inputs_.emplace_back(*write.appended);
  if (COPPICE_MUTANT(kSyncCoversLater) && !out_.append.empty()) {
    const EntryPtr& last = out_.append.back();
    inputs_.emplace_back(raft::Appended{last->term(), last->index()});
  }
}

void RaftDriver::ReadLog(Time now) {
  for (const raft::ReadLog& wanted : std::exchange(out_.read_log, {})) {
    raft::EntriesRead read;
    read.peer = wanted.peer;
    const Status status = wal_->Read(wanted.from, wanted.to, wanted.bytes_max, read.entries);
    // What was dropped, the peer gets with a snapshot.
    const bool dropped = wanted.from < wal_->first_index();
    if (!status.ok() && !dropped) HandOverUnreadable(now, wanted.from, status);
    inputs_.emplace_back(std::move(read));
  }
}

// The peer would never get on with this leader; another may be able to read what it lacks.
void RaftDriver::HandOverUnreadable(Time now, Index from, const coppice::Status& status) {
  if (now < unreadable_resign_at_) return;
  COPPICE_LOG(kError, "cannot read the log for a peer from entry {} on: {}", from.value(),
              MessageOf(status));
  unreadable_resign_at_ = now + options_.election_timeout;
  inputs_.emplace_back(raft::ResignLeadership{});
}

// The log does not change while one of its syncs is out. Its files go beside the loop.
void RaftDriver::DropOldLog() {
  if (write_ || dropping_ || drop_through_ < wal_->first_index()) return;
  const std::vector<std::string> files = wal_->DropThrough(drop_through_, log_bytes_kept_);
  drop_through_ = Index();
  dropped_.insert(dropped_.end(), files.begin(), files.end());
  if (dropped_.empty()) return;
  inputs_.emplace_back(raft::Applied{applied_told_ = applied_});
  inputs_.emplace_back(raft::LogCompacted{wal_->first_index() - 1});
  dropping_ = true;
  dropper_->Run(
      [this] {
        const coppice::Status status = wal_->Remove(dropped_);
        if (status.ok()) return;
        COPPICE_LOG(kWarn, "old files of the Raft log stay: {}", MessageOf(status));
      },
      [this] { dropping_ = false; });
}

node::Log::Takes RaftDriver::TakesSnapshot(Index index, Term term) const {
  if (!core_->WantsSnapshot(index, term) || core_->status().role == raft::Role::kLeader) {
    return node::Log::Takes::kNever;
  }
  const bool busy = write_ || stalled_ || ended_ || dropping_ || out_.needs_sync();
  return busy ? node::Log::Takes::kLater : node::Log::Takes::kNow;
}

void RaftDriver::SnapshotTaken(const raft::SnapshotSaved& snapshot) {
  applied_ = applied_told_ = snapshot.index;
  drop_through_ = backlog_last_ = Index();
  inputs_.insert(inputs_.begin(), snapshot);  // before anything that has come meanwhile
}

void RaftDriver::ReadBacklog(Output& output) {
  std::vector<EntryPtr> entries;
  const Status status = wal_->Read(backlog_first_, backlog_last_, kBacklogSliceBytes, entries);
  if (!status.ok()) return EndProcess(status, "read");
  backlog_first_ = entries.back()->index() + 1;
  MoveTo(entries, output.committed);
}

void RaftDriver::TakeCommitted(Output& output) {
  if (out_.apply.empty()) return;
  if (backlog_first_ > backlog_last_) return MoveTo(out_.apply, output.committed);
  backlog_last_ = out_.apply.back()->index();
  out_.apply.clear();
}

// A refused write can be retried at another voter without waiting for this one's disk.
void RaftDriver::TakeRefusals(Output& output) {
  if (health_told_.sync_age == 0) return;
  std::erase_if(out_.proposed, [&output](const raft::ProposeResult& result) {
    if (std::holds_alternative<raft::Accepted>(result.outcome)) return false;
    output.proposed.push_back(result);
    return true;
  });
}

void RaftDriver::TakeReads(Output& output) {
  if (!out_.reads.empty()) failpoint::Pass("read_index.confirmed");
  MoveTo(out_.reads, output.reads);
  MoveTo(out_.reads_refused, output.reads_refused);
}

}  // namespace coppice::voter
