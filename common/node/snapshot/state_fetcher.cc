#include "common/node/snapshot/state_fetcher.h"

#include <utility>

#include "common/base/log.h"
#include "common/base/mutant.h"

namespace coppice::node {
namespace {

constexpr Micros kPatience = 10 * kSecond;  // without an answer, on top of the round trips
constexpr int kPatienceRoundTrips = 8;
constexpr int kWritingMax = 2;             // parts in memory: one is written, one waits
constexpr Micros kPauseMax = 2 * kSecond;  // a source forgets a node that is silent for 5 s
constexpr int kStallsMax = 1000;

static_assert(FetchDepth::kPartsMax <= StateQuestion::kSkipMax);

}  // namespace

// A request for one part, and its answer. Lives at least until the backend has answered it.
class StateFetcher::Question final : public api::OwnAnswers {
 public:
  Question(io::Turns& turns, Time now) : asked_at(now), turns_(turns) {}

  void OnAnswer(const Status& status, std::string_view response) override {
    latency = turns_.loop().now() - asked_at;
    turns_.Now();
    StatePart part;
    if (!status.ok()) {
      answer = status;
    } else if (!DecodeStatePart(response, part)) {
      answer = MakeStatus(StatusCode::kDataLoss, "it sent a malformed part of its state");
    } else {
      answer = std::move(part);
    }
  }

  const Time asked_at;
  Micros latency = 0;
  std::optional<StatusOr<StatePart>> answer;

 private:
  io::Turns& turns_;
};

StateFetcher::StateFetcher(io::Turns& turns, process::Host& host, io::Transport& transport,
                           const mvcc::Store& store, OpenEngine open, Rng rng)
    : turns_(turns),
      transport_(transport),
      store_(store),
      open_(std::move(open)),
      rng_(rng),
      worker_(host.MakeWorker(turns.loop(), "state", process::Host::Urgency::kOneWaits)) {}

StateFetcher::~StateFetcher() = default;

void StateFetcher::Begin(std::vector<api::Url> sources, Index at_least, std::uint64_t bytes_per_s) {
  busy_ = true;
  bytes_per_s_ = bytes_per_s;
  sources_ = std::move(sources);
  at_least_ = at_least;
  refusal_ = MakeStatus(StatusCode::kUnavailable, "no other node is known");
  turns_.Now();
}

void StateFetcher::Step(Time now) {
  if (!busy_) return;
  if (now >= give_up_at_) {
    refusal_ = MakeStatus(StatusCode::kDeadlineExceeded, "it does not answer");
  }
  if (refusal_) {
    if (bytes_ > 0) ++counts_.sources_lost;
    if (backend_) {
      COPPICE_LOG(kInfo, "no state from {}:{}: {}", backend_->host(), backend_->port(),
                  MessageOf(*refusal_));
    }
    if (sources_.empty()) return End(*std::exchange(refusal_, std::nullopt));
    return Connect(now);
  }
  TakeAnswers(now);
  if (paused_until_ && now >= *paused_until_) paused_until_.reset();
  while (MayAsk()) Ask(now);
}

// Begins anew at the next source.
void StateFetcher::Connect(Time now) {
  Abandon();
  refusal_.reset();
  next_ = {};
  head_ = {};
  target_ = std::make_shared<Target>();
  give_up_at_ = now + kPatience;
  links::Link::Options address;
  address.host = sources_.front().host;
  address.port = sources_.front().port;
  address.connection_class = io::ConnectionClass::kSnapshot;
  sources_.erase(sources_.begin());
  links::Backend::Observer& observer = *this;
  backend_.emplace(turns_.loop(), transport_, address, observer, Rng(rng_.Next()));
  backend_->Start();
}

// What was fetched so far goes, before the worker opens another engine in its place.
void StateFetcher::Abandon() {
  resumes_ = false;
  bytes_ = part_bytes_ = 0;
  backend_.reset();
  asked_.clear();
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

Micros StateFetcher::Patience() const {
  return kPatience + kPatienceRoundTrips * backend_->round_trip();
}

bool StateFetcher::MayAsk() const {
  if (refusal_ || paused_until_ || !backend_ || !backend_->up() || head_.last) return false;
  const std::size_t depth = next_.snapshot != 0 && head_.skips ? depth_.parts() : 1;
  const std::size_t held = asked_.size() + static_cast<std::size_t>(writing_);
  return asked_.size() < depth && held < depth + kWritingMax - 1;
}

void StateFetcher::Ask(Time now) {
  next_.skip = asked_.size();
  asked_.push_back(std::make_unique<Question>(turns_, now));
  Pace(now);
  api::Request request;
  request.method = api::Method::kState;
  request.principal = api::kClusterPrincipal;
  request.consistency.mode = ReadMode::kSerializable;
  request.deadline = now + Patience();
  api::MakeOwnRequest(*this, request, EncodeStateQuestion(next_), *asked_.back());
}

void StateFetcher::Serve(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  backend_->Send(request, std::move(replier), links::Backend::Keep::kNo);
}

void StateFetcher::OnUp(links::Backend& /*backend*/) {
  resumes_ = next_.snapshot != 0;
  turns_.Now();
}

void StateFetcher::OnDown(links::Backend& /*backend*/, const Status& reason,
                          std::vector<links::Unanswered> left) {
  for (links::Unanswered& each : left) {
    each.replier->Fail(MakeStatus(StatusCode::kUnavailable, MessageOf(reason)));
  }
  // All have their answers now. The next connection asks again from the first that failed.
  const auto failed = [](const auto& each) { return !each->answer || !each->answer->ok(); };
  asked_.erase(std::find_if(asked_.begin(), asked_.end(), failed), asked_.end());
  depth_ = {};
}

void StateFetcher::OnNotProposed(links::Backend& /*backend*/, links::Unanswered request) {
  request.replier->Fail(request.reason);
}

void StateFetcher::TakeAnswers(Time now) {
  while (!asked_.empty() && asked_.front()->answer && writing_ < kWritingMax && !refusal_ &&
         !head_.last) {
    const std::unique_ptr<Question> question = std::move(asked_.front());
    asked_.pop_front();
    StatusOr<StatePart>& answer = *question->answer;
    if (!answer.ok()) {
      refusal_ = answer.status();
      return turns_.Now();
    }
    depth_.OnPart(question->latency, backend_->round_trip(), bytes_per_s_);
    TakePart(now, question->asked_at, *std::move(answer));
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
  give_up_at_ = now + Patience();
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
  auto written = std::make_shared<StatePart>(std::move(part));
  worker_->Run(
      [this, target = target_, written] {
        if (!target->status.ok()) return;
        if (target->engine == nullptr) {
          auto engine = open_();
          target->status = engine.status();
          if (!engine.ok()) return;
          target->engine = *std::move(engine);
        }
        target->status = WriteRows(*target->engine, written->rows);
        if (!target->status.ok() || !written->last) return;
        if (!COPPICE_MUTANT(kUnflushedState)) target->status = target->engine->Flush();
        if (!target->status.ok()) return;
        auto state = store_.Prepare(std::move(target->engine));
        target->status = state.status();
        if (state.ok()) target->state = *std::move(state);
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
  if (target_->state == nullptr) return;
  End(Fetched{std::move(target_->state), head_.applied, head_.term, bytes_});
}

void StateFetcher::End(StatusOr<Fetched> result) {
  busy_ = false;
  give_up_at_ = kNever;
  sources_.clear();
  result_ = std::move(result);
  Abandon();
  turns_.Now();
}

}  // namespace coppice::node
