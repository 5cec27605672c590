#include "common/node/core/applier.h"

#include <algorithm>
#include <tuple>
#include <utility>
#include <variant>

#include "common/auth/change.h"
#include "common/base/check.h"
#include "common/base/log.h"
#include "common/load/slow_log.h"
#include "common/node/core/store_upkeep.h"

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
// Of one batch, unless a quarter of the memory budget is more. The leader admits less, by what the
// index says before: only what grew since can pass this.
constexpr std::size_t kBatchResultBytes = 128U << 20;
// Enough to keep the worker busy through a long turn of the core loop.
constexpr std::size_t kPipelineSlices = 8;
constexpr std::size_t kBytesPerEntryCost = 4096;  // so many cost about as much as one small put

// Returns the entries of a batch that may share the worker with others.
std::span<const EntryPtr> BeforeBarrier(std::span<const EntryPtr> entries) {
  return entries.first(entries.size() - (state::ChangesMoreThanKeys(*entries.back()) ? 1 : 0));
}

std::size_t BytesOf(std::span<const EntryPtr> entries) {
  std::size_t bytes = 0;
  for (const EntryPtr& entry : entries) bytes += entry->record().size();
  return bytes;
}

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
                 const Options& options, std::function<void()> upkeep)
    : turns_(turns),
      host_(host),
      machine_(machine),
      options_(options),
      floor_(options.floor == nullptr ? Index(0) : options.floor->recovered()),
      stage_(turns, host, machine, options, std::move(upkeep)) {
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
  // Without a pipeline, the store's owner gets it for a turn before it is lent again.
  const bool pauses = TakeResults(now, applied) && options_.pipeline_entries == 0;
  turn_entries_ = pauses ? kTurnEntries : 0;
  if (pauses || held_ || now < retry_at_) return;
  if (lent()) {
    if (may_follow_ && handed_ == queued_ && waiting_bytes_ < options_.waiting_bytes_max)
      ReadBack(now, log);
    return FillPipeline(log);
  }
  std::size_t bytes = 0;
  while (bytes < kSliceBytes && (!batches_.empty() || ReadBack(now, log))) {
    bytes += batches_.front().bytes;
    if (!TryFirst(now, log, applied)) break;
  }
}

// Returns true if the worker had any.
bool Applier::TakeResults(Time now, std::vector<Applied>& applied) {
  std::vector<ApplyStage::Result> results = stage_.TakeResults();
  for (ApplyStage::Result& result : results) {
    floor_ = std::max(floor_, result.floor);
    if (!result.status.ok()) may_follow_ = false;
    const StatusCode code = result.status.code();
    if (result.flush_rules && options_.floor != nullptr &&
        (code == StatusCode::kDeadlineExceeded || code == StatusCode::kResourceExhausted)) {
      unflushable_ = applied_ + 1;
    } else {
      Took(now, result.status, result.out, applied);
    }
  }
  return !results.empty();
}

bool Applier::keeps_up() const {
  return caught_up() ||
         (lent() && may_follow_ && given_ - applied_ <= 2 * kPipelineSlices * kTurnEntries);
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
  if (applied > queued_ && given_ > applied) {
    overflow_bytes_ = overflow_bytes_ / (given_ - queued_) * (given_ - applied);
  }
  applied_ = applied;
  queued_ = std::max(queued_, applied);
  given_ = std::max(given_, applied);
  applied_term_ = term;
  retry_at_ = 0;
  stalled_since_.reset();
  stuck_reason_ = OkStatus();
  if (options_.mark != nullptr) options_.mark->Bind();
  stage_.RefreshFloor(floor_);  // the file names the store that was replaced
}

void Applier::Hold(bool hold) {
  held_ = hold;
  if (!hold) return;
  may_follow_ = false;
  stage_.Halt();
}

void Applier::LowerFloor() {
  if (lowering_ == Lowering::kDone) return;
  lowering_ = lent() ? Lowering::kAwaitsStore : Lowering::kDone;
  may_follow_ = false;
  if (lent()) return;
  if (options_.mark != nullptr) options_.mark->Forget();
  if (floor_ != process::RulesFloor::kUnknown) return;
  floor_ = machine_.rules()->index;
  stage_.RefreshFloor(floor_);
}

void Applier::SaveFloor() {
  if (options_.floor != nullptr) options_.floor->Refresh(floor_);
}

std::vector<EntryPtr> Applier::Waiting() const {
  std::vector<EntryPtr> entries;
  for (const Batch& batch : batches_) {
    entries.insert(entries.end(), batch.left().begin(), batch.left().end());
  }
  return entries;
}

Time Applier::NextDeadline() const {
  return waiting() && !lent() && !held_ ? retry_at_ : kNever;
}

void Applier::Apply(Time now, std::span<const EntryPtr> committed, const Log& log,
                    std::vector<Applied>& applied) {
  if (committed.empty()) return;
  if (!overflows()) overflow_bytes_ = 0;
  std::size_t fitting = overflows() ? 0 : Fitting(committed, log);
  given_ = committed.back()->index();
  while (fitting > 0) {
    const bool next = batches_.empty();
    Queue(committed.first(fitting));
    committed = committed.subspan(fitting);
    while (next && !batches_.empty() && TryFirst(now, log, applied)) {
    }
    fitting = Fitting(committed, log);
  }
  overflow_bytes_ += BytesOf(committed);
  if (lent()) FillPipeline(log);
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
    // Small commits that wait for the worker become one batch.
    const bool merges = lent() && batches_.back().entries.front()->index() > handed_ &&
                        batches_.back().entries.size() < kTurnEntries &&
                        !state::ChangesMoreThanKeys(*batches_.back().entries.back());
    Batch& batch = merges ? batches_.back() : batches_.emplace_back();
    const std::span<const EntryPtr> added = entries.first(count);
    batch.entries.insert(batch.entries.end(), added.begin(), added.end());
    const std::size_t bytes = BytesOf(added);
    batch.bytes += bytes;
    waiting_bytes_ += bytes;
    entries = entries.subspan(count);
  }
}

// The next of the entries that were left in the log. False: there is none, or it cannot be read.
bool Applier::ReadBack(Time now, const Log& log) {
  if (!overflows()) return false;
  const StatusOr<std::vector<EntryPtr>> entries =
      log.Read(queued_ + 1, given_, std::min(kSliceBytes, options_.waiting_bytes_max));
  if (!entries.ok()) {
    CannotApply(now, queued_ + 1, entries.status());
    return false;
  }
  COPPICE_CHECK(!entries->empty(), "the log has what is committed");
  overflow_bytes_ -= std::min(overflow_bytes_, BytesOf(*entries));
  Queue(*entries);
  return true;
}

// Of what waits in memory. False: nothing more is applied for now.
bool Applier::TryFirst(Time now, const Log& log, std::vector<Applied>& applied) {
  if (lent() || held_ || turn_entries_ >= kTurnEntries) return false;
  const Batch& batch = batches_.front();
  // A batch is executed before the backend is asked: not in vain every few milliseconds.
  if (stalled_since_ && machine_.store().engine()->Stalled()) {
    state::Machine::Output out;
    return Took(now, MakeStatus(StatusCode::kUnavailable, "the store still stalls"), out, applied);
  }
  if (StartsPipeline(batch)) {
    handed_ = applied_;
    may_follow_ = true;
    FillPipeline(log);
    return false;
  }
  turns_.loop().Doing({"applying entries", batch.bytes});
  mvcc::ApplyInput input = InputOf(batch.left(), log);
  if (state::ChangesRules(*input.entries.front()) && ApplyRulesBeside(input, log)) return false;
  ApplyStage::Result result = stage_.ApplyShort(input);
  if (!result.out.store.too_long) return Took(now, result.status, result.out, applied);
  if (input.entries.size() > 1) input.entries = BeforeBarrier(input.entries);
  HandOver({input, /*is_long=*/true});
  return false;
}

bool Applier::StartsPipeline(const Batch& batch) const {
  if (options_.pipeline_entries == 0 || lowering_ == Lowering::kAwaitsStore) return false;
  // Queued rows would make a retry look like a success.
  if (stuck() || stalled_since_) return false;
  const std::size_t count = BeforeBarrier(batch.left()).size();
  return count > 0 && count + batch.bytes / kBytesPerEntryCost >= options_.pipeline_entries;
}

// Hands over the entries after handed_, until the stage is full or a barrier is next.
void Applier::FillPipeline(const Log& log) {
  for (const Batch& batch : batches_) {
    const std::span<const EntryPtr> all = batch.entries;
    while (handed_ < all.back()->index()) {
      if (!may_follow_ || stage_.slices() >= kPipelineSlices) return;
      const auto next = BeforeBarrier(all.subspan(handed_ + 1 - all.front()->index()));
      if (next.empty()) return;
      HandOver({InputOf(next, log)});
    }
  }
}

void Applier::HandOver(const ApplyStage::Slice& slice) {
  handed_ = slice.input.entries.back()->index();
  may_follow_ = !slice.is_long;
  stage_.HandOver(slice);
}

mvcc::ApplyInput Applier::InputOf(std::span<const EntryPtr> entries, const Log& log) const {
  mvcc::ApplyInput input;
  input.entries = entries.first(std::min(entries.size(), kTurnEntries));
  if (input.entries.size() > 1 && state::ChangesRules(*input.entries.back())) {
    input.entries = input.entries.first(input.entries.size() - 1);  // that one is applied alone
  }
  std::tie(input.wanted_first, input.wanted_last) = log.Awaited();
  input.result_bytes_max = std::max(kBatchResultBytes, options_.client_bytes / 4);
  input.rows_max = kBatchRows;
  input.keeps_memory_limit = keeps_memory_limit_;
  return input;
}

// Of the entries that wait in memory, which must include one. It is the last of its batch.
const Entry& Applier::LastRulesChange() const {
  const auto last = std::find_if(batches_.rbegin(), batches_.rend(), [](const Batch& batch) {
    return state::ChangesRules(*batch.entries.back());
  });
  return *last->entries.back();
}

// `input` is one change to the rules. Returns false if it needs no disk access first.
//
// A flush holds up the entries that follow, so it is not done for the periodic ticks, nor for each
// change of a backlog, nor on a slow or full disk, nor where a restart finds the entry in the log.
// One write of the floor covers those, and the store is flushed afterwards.
bool Applier::ApplyRulesBeside(mvcc::ApplyInput input, const Log& log) {
  const Entry& entry = *input.entries.front();
  const Entry& last = LastRulesChange();
  input.flush_rules = log.first_index() == Index(0) && entry.index() == last.index() &&
                      last.index() != unflushable_ && !IsSessionTick(entry);
  const bool raises = !input.flush_rules && options_.floor != nullptr && entry.index() > floor_;
  if (!input.flush_rules && !raises) return false;
  ApplyStage::Slice slice{input, /*is_long=*/true};
  if (raises) slice.floor = {last.index(), last.term()};
  HandOver(slice);
  return true;
}

// What the store said to the first batch. True if all of it is applied.
bool Applier::Took(Time now, const Status& status, state::Machine::Output& out,
                   std::vector<Applied>& applied) {
  Batch& batch = batches_.front();
  const std::span<const EntryPtr> left = batch.left();
  if (!status.ok()) {
    EndProcessIfInDoubt(host_, status);
    // The next start must not wait for an entry that does not fit.
    if (options_.mark != nullptr) options_.mark->Set({applied_, applied_term_});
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
  applied.push_back({{}, std::move(out.store), std::move(registry)});
  turn_entries_ += count;
  batch.done += count;
  if (count == batch.entries.size()) {
    applied.back().entries.swap(batch.entries);
  } else {
    applied.back().entries.assign(left.begin(), left.begin() + static_cast<std::ptrdiff_t>(count));
    if (batch.done < batch.entries.size()) return false;
  }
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
