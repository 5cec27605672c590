#include "common/node/snapshot/state_fetcher.h"

#include <utility>

#include "common/base/log.h"
#include "common/base/mutant.h"

namespace coppice::node {
namespace {

constexpr int kWritingMax = 2;             // parts in memory: one is written, one waits
constexpr Micros kPauseMax = 2 * kSecond;  // a source forgets a node that is silent for 5 s
constexpr int kStallsMax = 1000;

static_assert(FetchDepth::kPartsMax <= StateQuestion::kSkipMax);

}  // namespace

StateFetcher::StateFetcher(io::Turns& turns, process::Host& host, io::Transport& transport,
                           const mvcc::Store& store, Directory directory, Rng rng)
    : turns_(turns),
      store_(store),
      directory_(std::move(directory)),
      race_(turns, transport, rng),
      worker_(host.MakeWorker(turns.loop(), "state", process::Host::Urgency::kOneWaits)) {}

StateFetcher::~StateFetcher() = default;

void StateFetcher::Begin(const std::vector<api::Url>& sources, Index at_least,
                         std::uint64_t bytes_per_s, SnapshotRoom room) {
  busy_ = true;
  bytes_per_s_ = bytes_per_s;
  race_.Reset(sources, room);
  at_least_ = at_least;
  turns_.Now();
}

void StateFetcher::Step(Time now) {
  if (!busy_) return;
  if (now >= give_up_at_) {
    refusal_ = MakeStatus(StatusCode::kDeadlineExceeded, "it does not answer");
  }
  // The parts that have arrived may be all that is needed.
  if (source_ && !source_->failure().ok() && !head_.last && source_->asked() == 0)
    refusal_ = source_->failure();
  if (refusal_) {
    if (bytes_ > 0) ++counts_.sources_lost;
    race_.NoteFailure(source_->url(), MessageOf(*refusal_));
    Abandon();
  }
  if (!source_) ChooseSource(now);
  if (!source_) return;
  if (losses_ != source_->losses()) {
    losses_ = source_->losses();
    depth_ = {};
    resumes_ = next_.snapshot != 0;
  }
  TakeAnswers(now);
  if (paused_until_ && now >= *paused_until_) paused_until_.reset();
  while (MayAsk()) Ask(now);
}

void StateFetcher::ChooseSource(Time now) {
  source_ = race_.Step(now);
  if (!source_) {
    if (!race_.exhausted()) return;
    const std::string failures = race_.TakeFailures();
    return End(MakeStatus(StatusCode::kUnavailable,
                          failures.empty() ? "no other node is known" : failures));
  }
  next_ = {};
  head_ = {};
  target_ = std::make_shared<Target>();
  give_up_at_ = now + source_->Patience();
}

// What was fetched so far goes, before the worker opens another engine in its place.
void StateFetcher::Abandon() {
  resumes_ = false;
  bytes_ = part_bytes_ = 0;
  source_.reset();
  losses_ = 0;
  refusal_.reset();
  give_up_at_ = kNever;
  depth_ = {};
  paused_until_.reset();
  writing_ = 0;
  if (target_ == nullptr) return;
  worker_->Run(
      [target = std::exchange(target_, nullptr)] {
        target->engine = nullptr;
        target->state = nullptr;
      },
      [] {});
}

bool StateFetcher::MayAsk() const {
  if (refusal_ || paused_until_ || !source_->up() || head_.last) return false;
  const std::size_t depth = next_.snapshot != 0 && head_.skips ? depth_.parts() : 1;
  const std::size_t held = source_->asked() + static_cast<std::size_t>(writing_);
  return source_->asked() < depth && held < depth + kWritingMax - 1;
}

void StateFetcher::Ask(Time now) {
  next_.skip = source_->asked();
  Pace(now);
  source_->Ask(now, next_);
}

void StateFetcher::TakeAnswers(Time now) {
  while (writing_ < kWritingMax && !refusal_ && !head_.last) {
    std::optional<SourceLink::Answer> answer = source_->Take();
    if (!answer) return;
    if (!answer->part.ok()) {
      refusal_ = answer->part.status();
      return turns_.Now();
    }
    depth_.OnPart(answer->latency, source_->round_trip(), bytes_per_s_);
    TakePart(now, answer->asked_at, *std::move(answer->part));
  }
}

void StateFetcher::TakePart(Time now, Time asked_at, StatePart part) {
  if (part.snapshot == 0 && COPPICE_MUTANT(kHalfState)) {
    part = head_;
    part.last = true;
  }
  if (part.snapshot == 0 && COPPICE_MUTANT(kMixedStates)) {
    next_.snapshot = 0;
    return turns_.Now();
  }
  if (part.snapshot == 0) {
    refusal_ = MakeStatus(StatusCode::kNotFound, "it has forgotten the state that it was sending");
    return turns_.Now();
  }
  if (part.applied < at_least_) {
    refusal_ = MakeStatus(StatusCode::kFailedPrecondition, "it is too far behind itself");
    return turns_.Now();
  }
  if (const std::string failures = race_.TakeFailures(); !failures.empty()) {
    COPPICE_LOG(kInfo, "skipped snapshot sources: {}", failures);
  }
  give_up_at_ = now + source_->Patience();
  if (std::exchange(resumes_, false)) ++counts_.resumed;
  next_.snapshot = part.snapshot;
  if (!part.rows.empty()) {
    next_.family = part.rows.back().family;
    next_.from = part.rows.back().key + '\0';
  }
  head_ = {part.snapshot, part.applied, part.term, part.last, {}, part.skips};
  if (COPPICE_MUTANT(kLoseStateRow) && !part.rows.empty()) part.rows.pop_back();
  if (part.last) give_up_at_ = kNever;  // the rest is this node's own work
  const std::size_t before = bytes_;
  for (const mvcc::KvEngine::Write& row : part.rows) bytes_ += row.key.size() + row.value.size();
  part_bytes_ = bytes_ - before;
  Pace(asked_at);
  Write(std::move(part));
}

// A part that has not arrived yet is taken to be as large as the latest one.
void StateFetcher::Pace(Time asked_at) {
  const auto takes = static_cast<Micros>(part_bytes_ * kSecond / bytes_per_s_);
  if (takes == 0) return;
  paused_until_ = std::max(paused_until_.value_or(0), asked_at + std::min(takes, kPauseMax));
}

void StateFetcher::Write(StatePart part) {
  ++writing_;
  wrote_ = true;
  auto written = std::make_shared<StatePart>(std::move(part));
  worker_->Run(
      [this, target = target_, written] {
        if (!target->status.ok()) return;
        if (target->engine == nullptr) {
          auto engine = directory_.open_empty();
          target->status = engine.status();
          if (!engine.ok()) return;
          target->engine = *std::move(engine);
        }
        target->status = WriteRows(*target->engine, written->rows);
        if (!target->status.ok() || !written->last) return;
        if (!COPPICE_MUTANT(kUnflushedState)) target->status = target->engine->Flush();
        if (!target->status.ok()) return;
        auto state = store_.snapshots().Prepare(std::move(target->engine));
        if (state.status().code() != mvcc::kIndexTooLarge) target->status = state.status();
        if (state.ok()) target->state = *std::move(state);
        target->complete = target->status.ok();
      },
      [this, target = target_] {
        if (target == target_) Written();
      });
}

// An engine that stalls takes more once it has flushed.
Status StateFetcher::WriteRows(mvcc::KvEngine& engine,
                               const std::vector<mvcc::KvEngine::Write>& rows) {
  Status status = engine.Apply(rows);
  for (int i = 0; status.code() == StatusCode::kUnavailable && i < kStallsMax; ++i) {
    COPPICE_RETURN_IF_ERROR(engine.Flush());
    status = engine.Apply(rows);
  }
  return status;
}

void StateFetcher::Written() {
  --writing_;
  turns_.Now();
  if (!busy_) return;
  if (!target_->status.ok()) {
    if (target_->status.code() == StatusCode::kResourceExhausted) ++counts_.disks_full;
    return End(target_->status);
  }
  if (!target_->complete) return;
  End(Fetched{std::move(target_->state), head_.applied, head_.term, bytes_});
}

void StateFetcher::End(StatusOr<Fetched> result) {
  busy_ = false;
  race_.Reset({});
  result_ = std::move(result);
  Abandon();
  if (std::exchange(wrote_, false) && !result_->ok()) Discard(nullptr);
  turns_.Now();
}

void StateFetcher::Discard(std::shared_ptr<mvcc::Generation> state) {
  worker_->Run(
      [this, state = std::move(state)]() mutable {
        state = nullptr;
        directory_.remove();
      },
      [] {});
}

}  // namespace coppice::node
