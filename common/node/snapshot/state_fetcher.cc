#include "common/node/snapshot/state_fetcher.h"

#include <utility>

#include "common/base/log.h"
#include "common/base/mutant.h"
#include "common/node/snapshot/snapshot_writer.h"

namespace coppice::node {
namespace {

constexpr int kWritingMax = 4;             // parts in memory; the others wait while one is synced
constexpr Micros kPauseMax = 2 * kSecond;  // a source may drop a node that is silent for 5 s
constexpr Micros kMadeUpMax = 100 * kMillisecond;  // of time that was lost, such as to a sync

static_assert(FetchDepth::kPartsMax <= StateQuestion::kSkipMax);

}  // namespace

// The worker thread's side of a transfer. The loop reads `state` once the last part is written.
struct StateFetcher::Target {
  Status Write(const StatePart& part, mvcc::Store& store) {
    COPPICE_RETURN_IF_ERROR(writer->Write(part));
    if (!part.last) return OkStatus();
    COPPICE_ASSIGN_OR_RETURN(auto engine, writer->Finish(part));
    auto prepared = store.snapshots().Prepare(std::move(engine), &indexed);
    if (prepared.status().code() == mvcc::kIndexTooLarge) return OkStatus();
    COPPICE_ASSIGN_OR_RETURN(state, std::move(prepared));
    return OkStatus();
  }

  std::unique_ptr<SnapshotWriter> writer;
  Status status;  // of the first write that failed
  std::unique_ptr<mvcc::Generation> state;
  mvcc::LoadProgress indexed;  // any thread
};

StateFetcher::StateFetcher(io::Turns& turns, process::Host& host, io::Transport& transport,
                           mvcc::Store& store, const process::Storage& storage)
    : turns_(turns),
      store_(store),
      storage_(storage),
      race_(turns, transport, Rng(host.RandomId())),
      worker_(host.MakeWorker(turns.loop(), "state", process::Host::Urgency::kOneWaits)) {}

void StateFetcher::Stop() {
  if (transfer_.target != nullptr) transfer_.target->indexed.canceled = true;
  worker_.reset();
}

void StateFetcher::Begin(Request request) {
  request_ = std::move(request);
  busy_ = true;
  patience_ = {};
  StateQuestion::Files files;
  if (!std::exchange(files_failed_, false)) files.format = store_.engine()->FileFormat();
  files.bytes_max = request_.free_bytes - std::min(request_.free_bytes, kLeftFreeBytes);
  race_.Reset(request_.sources, request_.room, std::move(files));
  turns_.Now();
}

void StateFetcher::Step(Time now) {
  if (!busy_) return;
  if (source_) Watch(now);
  if (!source_ || patience_.stalled()) {
    if (auto winner = race_.Step(now)) Adopt(now, std::move(winner));
  }
  if (!source_) {
    if (!race_.exhausted()) return;
    const std::string failures = race_.TakeFailures();
    return End(MakeStatus(StatusCode::kUnavailable,
                          failures.empty() ? "no other node is known" : failures));
  }
  if (std::exchange(transfer_.losses, source_->losses()) != source_->losses()) {
    transfer_.depth = {};
    transfer_.resumes = transfer_.bytes > 0;
  }
  TakeAnswers(now);
  if (now >= transfer_.paused_until.value_or(kNever)) transfer_.paused_until.reset();
  while (MayAsk()) {
    transfer_.next.skip = source_->asked();
    Pace(now, transfer_.part_bytes);  // the next part is taken to be as large as the latest
    source_->Ask(now, transfer_.next);
  }
}

Time StateFetcher::NextDeadline() const {
  return std::min({race_.NextDeadline(), source_ ? patience_.NextDeadline() : kNever,
                   transfer_.paused_until.value_or(kNever)});
}

void StateFetcher::Watch(Time now) {
  const Micros silent_before = patience_.silent_for();
  patience_.Step(now, /*waiting=*/transfer_.writing == 0);
  if (transfer_.refusal) return GiveUp(std::string(MessageOf(*transfer_.refusal)));
  if (patience_.exhausted()) return GiveUp("it does not answer");
  // The parts that have arrived may be all that is needed.
  if (!source_->failure().ok() && !transfer_.head.last && source_->asked() == 0) {
    return GiveUp(std::string(MessageOf(source_->failure())));
  }
  // Sources that failed earlier may be back. They are tried once a second.
  if (patience_.stalled() && race_.exhausted() &&
      silent_before / kSecond != patience_.silent_for() / kSecond) {
    std::vector<api::Url> others = request_.sources;
    std::erase(others, source_->url());
    race_.Retry(others);
  }
}

void StateFetcher::Adopt(Time now, std::unique_ptr<SourceLink> source) {
  if (source_) {
    if (!source->Offers(request_.at_least)) return turns_.Now();
    GiveUp("it does not answer");
  }
  source_ = std::move(source);
  patience_.NewSource(now);
  transfer_.due = now;
  transfer_.next = race_.first_question();
  transfer_.target = std::make_shared<Target>();
  transfer_.target->writer = std::make_unique<SnapshotWriter>(storage_, request_.path);
}

void StateFetcher::GiveUp(const std::string& why) {
  if (transfer_.bytes > 0) ++counts_.sources_lost;
  race_.NoteFailure(source_->url(), why);
  Abandon();
}

// What was fetched so far is closed, before the worker opens another engine in its place.
void StateFetcher::Abandon() {
  source_.reset();
  std::shared_ptr<Target> target = std::exchange(transfer_, {}).target;
  if (target == nullptr) return;
  worker_->Run(
      [target = std::move(target)] {
        target->writer = nullptr;
        target->state = nullptr;
      },
      [] {});
}

void StateFetcher::Refuse(Status why) {
  transfer_.refusal = std::move(why);
  turns_.Now();
}

bool StateFetcher::MayAsk() const {
  const Transfer& t = transfer_;
  if (t.refusal || t.paused_until || !source_->up() || t.head.last) return false;
  const std::size_t depth = t.next.snapshot != 0 && t.bytes > 0 ? t.depth.parts() : 1;
  const std::size_t held = source_->asked() + static_cast<std::size_t>(t.writing);
  return source_->asked() < depth && held < depth + kWritingMax - 1;
}

void StateFetcher::TakeAnswers(Time now) {
  while (transfer_.writing < kWritingMax && !transfer_.refusal && !transfer_.head.last) {
    std::optional<SourceLink::Answer> answer = source_->Take();
    if (!answer) return;
    if (answer->part.ok()) {
      transfer_.depth.OnPart(answer->latency, source_->round_trip(), request_.bytes_per_s);
      TakePart(answer->asked_at, *std::move(answer->part));
    } else if (const StatusCode code = answer->part.status().code();
               transfer_.files &&
               (code == StatusCode::kUnavailable || code == StatusCode::kResourceExhausted)) {
      // The source gave up this reply, as it does if nobody reads it, but still has the files.
      transfer_.paused_until = now + kSecond;
      return source_->Reconnect();
    } else {
      return Refuse(answer->part.status());
    }
  }
}

void StateFetcher::TakePart(Time asked_at, StatePart part) {
  if (part.snapshot == 0 && COPPICE_MUTANT(kHalfState)) {
    part = transfer_.head;
    part.last = true;
  }
  if (part.snapshot == 0 && COPPICE_MUTANT(kMixedStates)) {
    transfer_.next.snapshot = 0;
    return turns_.Now();
  }
  if (part.snapshot == 0) {
    return Refuse(
        MakeStatus(StatusCode::kNotFound, "it has forgotten the state that it was sending"));
  }
  if (part.applied < request_.at_least) {
    return Refuse(MakeStatus(StatusCode::kFailedPrecondition, "it is too far behind itself"));
  }
  if (const std::string failures = race_.TakeFailures(); !failures.empty()) {
    COPPICE_LOG(kInfo, "skipped snapshot sources: {}", failures);
  }
  if (patience_.stalled()) race_.Suspend();
  patience_.Heard();
  if (std::exchange(transfer_.resumes, false)) ++counts_.resumed;
  const std::uint64_t expected = transfer_.part_bytes;
  Advance(part);
  if (COPPICE_MUTANT(kLoseStateRow) && !part.rows.empty()) part.rows.pop_back();
  if (transfer_.part_bytes > expected) Pace(asked_at, transfer_.part_bytes - expected);
  if (transfer_.part_bytes > 0 || part.last) Write(std::move(part));
}

void StateFetcher::Advance(const StatePart& part) {
  Transfer& t = transfer_;
  t.head = {part.snapshot, part.applied, part.term, part.last, {}, false, part.history_bytes};
  t.next.snapshot = part.snapshot;
  if (t.bytes == 0) {
    t.files = part.chunk.has_value();
    t.total = part.chunk ? TotalSize(part.chunk->files) : part.history_bytes;
  }
  t.part_bytes = part.chunk ? part.chunk->bytes.size() : 0;
  for (const mvcc::KvEngine::Write& row : part.rows) {
    t.part_bytes += row.key.size() + row.value.size();
  }
  t.bytes += t.part_bytes;
  if (t.files) t.next.files.received = t.bytes;
  if (part.rows.empty()) return;
  t.next.family = part.rows.back().family;
  t.next.from = part.rows.back().key + '\0';
}

void StateFetcher::Pace(Time now, std::uint64_t bytes) {
  const auto takes = static_cast<Micros>(bytes * kSecond / request_.bytes_per_s);
  if (takes == 0) return;
  transfer_.due = std::max(transfer_.due, now - kMadeUpMax) + std::min(takes, kPauseMax);
  transfer_.paused_until = transfer_.due;
}

void StateFetcher::Write(StatePart part) {
  ++transfer_.writing;
  wrote_ = true;
  const bool last = part.last;
  const auto status = std::make_shared<Status>();
  worker_->Run(
      [this, target = transfer_.target, part = std::move(part), status] {
        if (target->status.ok()) target->status = target->Write(part, store_);
        *status = target->status;
      },
      [this, target = std::weak_ptr(transfer_.target), status, last] {
        if (source_ && target.lock() == transfer_.target) Written(*status, last);
      });
}

void StateFetcher::Written(const Status& status, bool last) {
  --transfer_.writing;
  turns_.Now();
  if (status.code() == StatusCode::kDataLoss) {
    files_failed_ = files_failed_ || transfer_.files;
    return Refuse(status);
  }
  if (!status.ok()) {
    if (status.code() == StatusCode::kResourceExhausted) ++counts_.disks_full;
    return End(status);
  }
  if (!last) return;
  if (transfer_.files) ++counts_.as_files;
  files_failed_ = false;
  const StatePart& head = transfer_.head;
  End(Fetched{std::move(transfer_.target->state), head.applied, head.term, transfer_.bytes,
              transfer_.files});
}

void StateFetcher::End(StatusOr<Fetched> result) {
  busy_ = false;
  race_.Retry({});
  result_ = std::move(result);
  Abandon();
  if (std::exchange(wrote_, false) && !result_->ok()) Discard(nullptr);
  turns_.Now();
}

void StateFetcher::Discard(std::shared_ptr<mvcc::Generation> state) {
  worker_->Run(
      [this, state = std::move(state), path = request_.path]() mutable {
        state = nullptr;
        if (const Status removed = storage_.remove_engine(path); !removed.ok()) {
          COPPICE_LOG(kWarn, "cannot remove an unused snapshot: {}", MessageOf(removed));
        }
      },
      [] {});
}

void StateFetcher::Reject(const Status& why) {
  if (why.code() == StatusCode::kResourceExhausted) ++counts_.disks_full;
  Discard(nullptr);
}

std::optional<StateFetcher::Head> StateFetcher::head() const {
  if (transfer_.bytes == 0) return std::nullopt;
  return Head{source_->url(), transfer_.head.applied, transfer_.head.term};
}

SnapshotProgress StateFetcher::progress() const {
  using enum SnapshotProgress::Phase;
  if (!source_) return {busy_ ? kChoosingSource : kNone};
  const bool indexing = transfer_.head.last;
  SnapshotProgress progress{indexing ? kIndexing : kReceiving, source_->url().Address().ToString()};
  progress.done = indexing ? transfer_.target->indexed.bytes.load() : transfer_.bytes;
  progress.total = indexing ? transfer_.head.history_bytes : transfer_.total;
  if (progress.total != 0) progress.total = std::max(progress.total, progress.done);
  if (patience_.stalled()) progress.problem = "the source does not answer";
  return progress;
}

}  // namespace coppice::node
