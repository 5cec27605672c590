#include "common/node/core/applier.h"

#include <algorithm>
#include <tuple>
#include <utility>
#include <variant>

#include "common/auth/change.h"
#include "common/base/check.h"
#include "common/base/failpoint.h"
#include "common/base/log.h"
#include "common/load/slow_log.h"
#include "common/node/core/store_upkeep.h"
#include "common/node/tracing/node_tracing.h"

namespace coppice::node {
namespace {

constexpr Micros kRetryInterval = 500 * kMillisecond;
constexpr Micros kStallRetryInterval = 5 * kMillisecond;
constexpr std::size_t kSliceBytes = 1U << 20;  // of what waits, in one turn
// Of one batch: some 10 ms. What is left of what was committed follows in the next turn.
constexpr std::size_t kBatchRows = 4096;
// No batch has more, and none begins once a turn has had as many: some 3 ms of puts. Heartbeats and
// read rounds leave between two turns.
constexpr std::size_t kTurnEntries = 512;
// Of one batch. The leader admits half as much, by what the index says before: only what grew since
// can pass this.
constexpr std::size_t kBatchResultBytes = 128U << 20;

bool IsSessionTick(const Entry& entry) {
  mvcc::Command command;
  mvcc::Actor actor;
  auth::Change change;
  return mvcc::DecodeCommand(entry.payload(), command, &actor) &&
         auth::DecodeChange(std::get<mvcc::AuthOp>(command), change) &&
         change.kind == auth::Change::Kind::kTick;
}

}  // namespace

Applier::Applier(io::Turns& turns, process::Host& host, state::Machine& machine,
                 const Options& options)
    : turns_(turns),
      host_(host),
      machine_(machine),
      options_(options),
      floor_(options.floor == nullptr ? Index(0) : options.floor->recovered()),
      worker_(host.MakeWorker(turns.loop(), "apply", process::Host::Urgency::kAllWait)) {
  mvcc::Store& store = machine.store();
  const mvcc::ReadView& view = store.View(0);
  applied_ = queued_ = given_ = view.applied;
  applied_term_ = view.term;
  store.Quiesce(0, true);
  if (floor() == process::RulesFloor::kUnknown && applied() != Index(0)) {
    COPPICE_LOG(kInfo,
                "the data directory may have been last written by an older release: this node "
                "serves clients once it has reached a leader");
  }
  if (applied() < served_before()) {
    COPPICE_LOG(kInfo, "recovering from a crash: reads wait for entries {} to {}",
                applied().value() + 1, served_before().value());
  }
}

void Applier::Resume(Time now, const Log& log, std::vector<Applied>& applied) {
  turn_entries_ = 0;
  if (work_ != nullptr && work_->ended) {
    const std::shared_ptr<Work> work = std::exchange(work_, nullptr);
    floor_ = std::max(floor_, work->floor);
    const StatusCode code = work->status.code();
    if (work->input.flush_rules && options_.floor != nullptr &&
        (code == StatusCode::kDeadlineExceeded || code == StatusCode::kResourceExhausted)) {
      unflushable_ = work->input.entries.front()->index();
    } else {
      Took(now, work->status, work->out, applied);
    }
    // The store's owner does what else it has to (StoreUpkeep, PublishFresh) before it is lent
    // again.
    turn_entries_ = kTurnEntries;
    return;
  }
  if (lent() || now < retry_at_) return;
  std::size_t bytes = 0;
  while (bytes < kSliceBytes && (!batches_.empty() || ReadBack(now, log))) {
    bytes += batches_.front().bytes;
    if (!TryFirst(now, log, applied)) break;
  }
}

void Applier::Restart(Index applied, Term term) {
  COPPICE_CHECK(!lent() && applied >= applied_, "nothing is taken back");
  while (!batches_.empty() && batches_.front().entries.back()->index() <= applied) {
    waiting_bytes_ -= batches_.front().bytes;
    batches_.pop_front();
  }
  if (!batches_.empty()) {
    batches_.front().done = applied + 1 - batches_.front().entries.front()->index();
  }
  applied_ = applied;
  queued_ = std::max(queued_, applied);
  given_ = std::max(given_, applied);
  applied_term_ = term;
  retry_at_ = 0;
  stalled_since_.reset();
  stuck_reason_ = OkStatus();
  if (options_.mark != nullptr) options_.mark->Bind();
  RefreshFloor();  // the file names the store that was replaced
}

void Applier::LowerFloor() {
  if (options_.mark != nullptr && !lent()) options_.mark->Forget();
  if (floor_ != process::RulesFloor::kUnknown || lent()) return;
  floor_ = machine_.rules()->index;
  RefreshFloor();
}

// The worker takes its jobs in order, so this cannot undo a higher floor that is saved later.
void Applier::RefreshFloor() {
  if (options_.floor == nullptr) return;
  worker_->Run([file = options_.floor, floor = floor_] { file->Refresh(floor); }, [] {});
}

void Applier::SaveFloor() {
  if (options_.floor != nullptr) options_.floor->Refresh(floor_);
}

Time Applier::NextDeadline() const {
  return waiting() && !lent() ? retry_at_ : kNever;
}

void Applier::Apply(Time now, std::span<const EntryPtr> committed, const Log& log,
                    std::vector<Applied>& applied) {
  if (committed.empty()) return;
  std::size_t fitting = behind() ? 0 : Fitting(committed, log);
  given_ = committed.back()->index();
  while (fitting > 0) {
    const bool next = batches_.empty();
    Queue(committed.first(fitting));
    committed = committed.subspan(fitting);
    while (next && !batches_.empty() && TryFirst(now, log, applied)) {
    }
    fitting = Fitting(committed, log);
  }
}

// How many of them may wait in memory. Where no log is kept, whoever gives them out bounds them.
std::size_t Applier::Fitting(std::span<const EntryPtr> entries, const Log& log) const {
  if (log.first_index() == Index(0)) return entries.size();
  std::size_t bytes = waiting_bytes_;
  std::size_t count = 0;
  for (const EntryPtr& entry : entries) {
    bytes += entry->record().size();
    const bool first = batches_.empty() && count == 0;
    if (bytes > options_.waiting_bytes_max && !first) break;
    ++count;
  }
  return count;
}

void Applier::Queue(std::span<const EntryPtr> entries) {
  queued_ = entries.back()->index();
  while (!entries.empty()) {
    const std::size_t count = state::Machine::BatchSize(entries);
    Batch& batch = batches_.emplace_back();
    batch.entries.assign(entries.begin(), entries.begin() + static_cast<std::ptrdiff_t>(count));
    for (const EntryPtr& entry : batch.entries) batch.bytes += entry->record().size();
    waiting_bytes_ += batch.bytes;
    entries = entries.subspan(count);
  }
}

// The next of the entries that were left in the log. False: there is none, or it cannot be read.
bool Applier::ReadBack(Time now, const Log& log) {
  if (!behind()) return false;
  const StatusOr<std::vector<EntryPtr>> entries =
      log.Read(queued_ + 1, given_, std::min(kSliceBytes, options_.waiting_bytes_max));
  if (!entries.ok()) {
    CannotApply(now, queued_ + 1, entries.status());
    return false;
  }
  COPPICE_CHECK(!entries->empty(), "the log has what is committed");
  Queue(*entries);
  return true;
}

// Of what waits in memory. False: nothing more is applied for now.
bool Applier::TryFirst(Time now, const Log& log, std::vector<Applied>& applied) {
  if (lent() || turn_entries_ >= kTurnEntries) return false;
  const Batch& batch = batches_.front();
  state::Machine::Output out;
  // A batch is executed before the backend is asked: not in vain every few milliseconds.
  if (stalled_since_ && machine_.store().engine()->Stalled()) {
    return Took(now, MakeStatus(StatusCode::kUnavailable, "the store still stalls"), out, applied);
  }
  turns_.loop().Doing({"applying entries", batch.bytes});
  mvcc::ApplyInput input = InputOf(batch, log);
  if (state::ChangesRules(*input.entries.front()) && ApplyRulesBeside(input)) return false;
  input.entries = input.entries.first(std::min(input.entries.size(), kTurnEntries));
  input.keys_max = options_.keys_max;
  input.may_wait = false;
  const Status status = Write(input, out);
  if (!status.ok() || !out.store.too_long) return Took(now, status, out, applied);
  ApplyBeside(InputOf(batch, log));
  return false;
}

mvcc::ApplyInput Applier::InputOf(const Batch& batch, const Log& log) const {
  mvcc::ApplyInput input;
  input.entries = batch.left();
  if (input.entries.size() > 1 && state::ChangesRules(*input.entries.back())) {
    input.entries = input.entries.first(input.entries.size() - 1);  // that one is applied alone
  }
  std::tie(input.wanted_first, input.wanted_last) = log.Awaited();
  input.result_bytes_max = kBatchResultBytes;
  input.rows_max = kBatchRows;
  input.keeps_memory_limit = keeps_memory_limit_;
  return input;
}

// On the loop, or on the worker's thread.
Status Applier::Write(const mvcc::ApplyInput& input, state::Machine::Output& out) {
  failpoint::Pass("apply.before");
  const Time began = host_.clock().Now();
  Mark(input.entries.back()->index(), input.entries.back()->term());
  Status status = machine_.Apply(input, out);
  const Time ended = host_.clock().Now();
  busy_us_.Add(static_cast<std::uint64_t>(ended - began));
  if (!status.ok() || out.store.too_long) return status;
  if (options_.tracing != nullptr) {
    options_.tracing->writes.Record(
        WriteTimeline::Stage::kApply,
        {input.entries.front()->index(), out.store.applied, began, ended});
  }
  failpoint::Pass("apply.after");
  return status;
}

void Applier::Mark(Index index, Term term) const {
  if (options_.mark != nullptr) options_.mark->Set({index, term});
}

// Of the entries that wait in memory. Such an entry is the last of its batch.
Index Applier::LastRulesChange() const {
  const auto last = std::find_if(batches_.rbegin(), batches_.rend(), [](const Batch& batch) {
    return state::ChangesRules(*batch.entries.back());
  });
  return last == batches_.rend() ? Index(0) : last->entries.back()->index();
}

// `input` is one change to the rules. Returns false if it needs no disk access first.
//
// A flush holds up the entries that follow, so it is not done for the periodic ticks, nor for each
// change of a backlog, nor on a slow or full disk. One write of the floor covers those, and the
// store is flushed afterwards.
bool Applier::ApplyRulesBeside(mvcc::ApplyInput input) {
  const Entry& entry = *input.entries.front();
  const Index last = LastRulesChange();
  input.flush_rules = entry.index() == last && last != unflushable_ && !IsSessionTick(entry);
  const bool raises = !input.flush_rules && options_.floor != nullptr && entry.index() > floor_;
  if (!input.flush_rules && !raises) return false;
  ApplyBeside(input, raises ? last : Index(0));
  return true;
}

// Lends the store's writing side to the worker until the first batch's command is applied. The
// batch stays where it is, and as it is.
void Applier::ApplyBeside(const mvcc::ApplyInput& input, Index floor) {
  work_ = std::make_shared<Work>();
  work_->input = input;
  work_->floor = floor;
  const auto apply = [this, work = work_] {
    if (work->floor != Index(0)) work->status = options_.floor->Save(work->floor);
    if (work->status.ok()) {
      work->status = Write(work->input, work->out);
    } else {
      work->floor = Index(0);
    }
  };
  worker_->Run(apply, [this, work = work_, began = turns_.loop().now()] {
    work->out.store.worker_us = turns_.loop().now() - began;
    work->ended = true;
    turns_.Now();
  });
}

// What the store said to the first batch. True if all of it is applied.
bool Applier::Took(Time now, const Status& status, state::Machine::Output& out,
                   std::vector<Applied>& applied) {
  Batch& batch = batches_.front();
  const std::span<const EntryPtr> left = batch.left();
  if (!status.ok()) {
    EndProcessIfInDoubt(host_, status);
    Mark(applied_, applied_term_);  // the next start must not wait for an entry that does not fit
    CannotApply(now, left.front()->index(), status);
    return false;
  }
  if (!stuck_reason_.ok()) {
    COPPICE_LOG(kInfo, "apply has resumed at entry {}", left.front()->index().value());
  }
  stuck_reason_ = OkStatus();
  stalled_since_.reset();
  retry_at_ = 0;
  const std::size_t count = out.store.applied.value() - left.front()->index().value() + 1;
  applied_ = left[count - 1]->index();
  applied_term_ = left[count - 1]->term();
  replica::RegistryChangesPtr registry = machine_.Took(out);
  for (const mvcc::EventBatchPtr& events : out.store.events) LogLargeDelete(now, *events);
  applied.push_back({{left.begin(), left.begin() + static_cast<std::ptrdiff_t>(count)},
                     std::move(out.store),
                     std::move(registry)});
  turn_entries_ += count;
  batch.done += count;
  if (batch.done < batch.entries.size()) return false;
  waiting_bytes_ -= batch.bytes;
  batches_.pop_front();
  return true;
}

// api::Meter names the client, but sees neither a lease's keys nor an attached etcd's own clients.
void Applier::LogLargeDelete(Time now, const mvcc::EventBatch& batch) {
  const std::vector<mvcc::Event>& events = batch.events;
  if (events.size() < load::DeleteLog::kKeysMin) return;
  const auto deletes = [](const mvcc::Event& event) { return event.record->tombstone(); };
  const auto keys =
      static_cast<std::uint64_t>(std::count_if(events.begin(), events.end(), deletes));
  if (keys < load::DeleteLog::kKeysMin) return;
  const mvcc::Event& first = *std::find_if(events.begin(), events.end(), deletes);
  const mvcc::Event& last = *std::find_if(events.rbegin(), events.rend(), deletes);
  const std::int64_t lease = first.prev == nullptr ? 0 : first.prev->lease();
  const std::string details = fmt::format(
      "first {}{}, last {}", load::InQuotes(first.record->key()),
      lease == 0 ? "" : fmt::format(" of lease {:x}", lease), load::InQuotes(last.record->key()));
  if (const auto line = delete_log_.Add(now, batch.revision, keys, details))
    COPPICE_LOG(kInfo, "{}", *line);
}

void Applier::CannotApply(Time now, Index index, const Status& status) {
  if (status.code() == StatusCode::kUnavailable) {
    if (!stalled_since_) stalled_since_ = now;
    retry_at_ = now + kStallRetryInterval;
    if (now - *stalled_since_ < options_.stall_max) return;
  } else {
    stalled_since_.reset();
    retry_at_ = now + kRetryInterval;
  }
  if (stuck_reason_.ok()) {
    COPPICE_LOG(kError, "cannot apply entry {}: {}. This node serves what it has and is not ready",
                index.value(), MessageOf(status));
  }
  stuck_reason_ = status;
}

}  // namespace coppice::node
