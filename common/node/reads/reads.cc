#include "common/node/reads/reads.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/api/errors.h"
#include "common/api/methods.h"
#include "common/base/mutant.h"
#include "common/mvcc/leases.h"
#include "common/node/read_lease/board.h"
#include "common/node/reads/pending_read.h"
#include "common/node/tracing/node_tracing.h"
#include "common/replica/read_lease/footprint.h"
#include "common/trace/active_span.h"

namespace coppice::node {
namespace {

// As mvcc::Effort counts.
constexpr std::int64_t kAnswerSteps = 20;    // of sending an answer
constexpr std::int64_t kStepsPerLook = 800;  // at the clock: about 50 us
constexpr std::int64_t kOneKeySteps = 100;   // to find it, and for a value of up to some 80 KiB
constexpr std::int64_t kStepsOfRow = 40;     // of a value that may not be in memory

// Proxies learn of the leader's load at different times, and pacing itself lowers it.
constexpr Micros kSpareLeaderFor = 2 * kSecond;

// A session of the attached etcd is refused too: a client that ignores the headers of other
// clusters would miss its own writes here. Clients parse the advice for that case, so its wording
// is fixed.
Status OtherCluster(std::uint64_t session, std::uint64_t own,
                    const mvcc::AttachmentPtr& attachment) {
  std::string advice = "this cluster was restored or is another one; start a new session";
  if (attachment != nullptr && attachment->etcd_cluster == session &&
      attachment->mode != mvcc::AttachMode::kDiverged) {
    advice = fmt::format(
        "cluster {:x} is the attached etcd; continue the session with cluster {:x}", session, own);
  }
  return MakeStatus(StatusCode::kFailedPrecondition,
                    "coppice-min-revision names another cluster's id: " + advice);
}

// Members and alarms are the cluster's own, whatever the state of the attached etcd's keys.
mvcc::Error Unreadable(api::Method method, const mvcc::ReadView& view) {
  if (mvcc::IsReadable(view.attachment) || method == api::Method::kMemberList ||
      method == api::Method::kAlarm) {
    return mvcc::Error::kNone;
  }
  const bool loading = view.attachment->mode == mvcc::AttachMode::kLoading;
  return loading ? mvcc::Error::kLoading : mvcc::Error::kDiverged;
}

[[gnu::noinline]] Status StatusOf(replica::ReadVerdict verdict, const replica::ReadNode& read,
                                  std::uint64_t cluster_id, const mvcc::ReadView& view) {
  switch (verdict) {
    case replica::ReadVerdict::kOtherCluster:
      return OtherCluster(read.consistency.session_cluster, cluster_id, view.attachment);
    case replica::ReadVerdict::kFutureRevision:
      if (mvcc::IsReadable(view.attachment)) return api::ToStatus(api::EtcdError::kFutureRev);
      return api::ToStatus(Unreadable(api::Method::kRange, view));
    default:
      return api::ToStatus(api::EtcdError::kTimeout);
  }
}

std::unique_ptr<process::Host::Worker> WorkerOf(const Reads::Options& options, io::Loop& loop,
                                                const char* name) {
  if (options.host == nullptr) return nullptr;
  return options.host->MakeWorker(loop, name, process::Host::Urgency::kOneWaits);
}

}  // namespace

Reads::Reads(io::Loop& io_loop, const Options& options, mvcc::Store& store, CorePort& core)
    : io_loop_(io_loop),
      options_(options),
      store_(store),
      core_(core),
      queue_(options.cluster_id),
      side_(io_loop, WorkerOf(options, io_loop, "reads")),
      long_side_(io_loop, WorkerOf(options, io_loop, "long-reads")) {}

Reads::~Reads() {
  queue_.Expire(kNever, [](replica::ReadNode& node, replica::ReadVerdict) {
    delete static_cast<Pending*>(&node);
  });
}

void Reads::SetFacts(FactsPtr facts) {
  const FactsPtr old = std::exchange(facts_, std::move(facts));
  // Serializable reads may be waiting for the data, or only while there is a leader.
  if (old != nullptr && old->condition != facts_->condition) ViewPublished(io_loop_.now());
}

bool Reads::idle() const {
  return arrived_.empty() && queue_.empty() && ready_.empty() && reserving_.empty() &&
         side_.idle() && long_side_.idle();
}

Reads::PendingPtr Reads::MakePending(const api::Request& request, ReadBody&& body,
                                     std::unique_ptr<api::Replier> replier) {
  auto read = std::make_unique<Pending>(std::move(body));
  read->consistency = request.consistency;
  read->deadline = request.deadline;
  read->replier = std::move(replier);
  read->principal = request.principal;
  read->method = request.method;
  read->pacing = request.pacing;
  read->activity = api::ActivityOf(request);
  if (request.span) read->span = request.span;
  return read;
}

void Reads::Add(const api::Request& request, Revision revision, ReadBody&& body,
                std::unique_ptr<api::Replier> replier) {
  arrived_.push_back(MakePending(request, std::move(body), std::move(replier)));
  arrived_.back()->revision = revision;
  if (request.own.revision != 0) AwaitOwn(request, *arrived_.back());
}

void Reads::AwaitOwn(const api::Request& request, Pending& read) {
  const Revision applied = store_.View(options_.loop).revision;
  const bool lacks_write = request.last_write > applied;
  const Time until = lacks_write ? kNever : request.own.WaitUntil(shortest_round_);
  if (request.own.revision <= applied || until <= io_loop_.now()) return;
  read.requested = Pending::Bounds{read.consistency.min_revision, read.deadline};
  read.consistency.min_revision = request.own.revision;
  read.deadline = std::min(read.deadline, until);
}

void Reads::AddSurvey(const api::Request& request, Survey survey,
                      std::unique_ptr<api::Replier> replier) {
  PendingPtr read = MakePending(request, std::move(survey), std::move(replier));
  read->admitted = io_loop_.now();
  read->consistency.mode = ReadMode::kLinearizable;  // its service has had the round
  ServeBeside(std::move(read), kLongSteps);
}

replica::ViewFacts Reads::FactsOf(const mvcc::ReadView& view) const {
  return {view.revision + (COPPICE_MUTANT(kAdmitByAnotherView) ? 1 : 0), view.fresh_as_of,
          facts_->condition.has_data(), facts_->condition.has_leader};
}

void Reads::OnTurn(Time now) {
  if (!arrived_.empty()) {
    const mvcc::ReadView& view = store_.View(options_.loop);
    const replica::ViewFacts facts = FactsOf(view);
    // An answer may bring the next read of a watch's client at once: it is for the next turn.
    std::swap(arrived_, admitting_);
    for (const PendingPtr& read : admitting_) {
      ReadMode& mode = read->consistency.mode;
      // A response of unknown staleness has no trailer to say that a lease served it.
      // Only a permitted read may make this node ask for a lease.
      if (mode == ReadMode::kLeased &&
          (view.fresh_as_of == 0 || Check(*read, view) != mvcc::Error::kNone ||
           !HoldsLeasesFor(now, *read))) {
        mode = ReadMode::kLinearizable;
      }
      if (mode != ReadMode::kLinearizable) Note(*read);
    }
    Warm(view);
    for (PendingPtr& read : admitting_) {
      Pending& pending = *read.release();  // the queue's, or Answer's
      pending.admitted = now;
      if (COPPICE_MUTANT(kCheckBeforeRound) && Check(pending, view) == mvcc::Error::kNone) {
        pending.principal = api::kClusterPrincipal;
      }
      const replica::ReadVerdict verdict = queue_.Admit(now, facts, pending);
      if (verdict != replica::ReadVerdict::kQueued) {
        Answer(pending, verdict);
        continue;
      }
      Pace(now, pending);
      if (pending.span) {
        pending.span->BeginPhase("read_index_wait");
        traced_waits_ = true;
      }
    }
    admitting_.clear();
  }
  queue_.Expire(
      now, [&](replica::ReadNode& node, replica::ReadVerdict verdict) { Answer(node, verdict); });
  AskForRound(now);
}

// If so, the newest view from now on has every write to the read's keys that preceded it.
bool Reads::HoldsLeasesFor(Time now, const Pending& read) {
  ReadLeaseBoard* const board = facts_->read_leases.get();
  if (board == nullptr) return false;
  replica::PrefixSet needed = 0;
  if (const auto* range = std::get_if<mvcc::RangeOp>(&read.body)) {
    needed = replica::PrefixesRead(*board->list(), *range);
  } else if (const auto* txn = std::get_if<mvcc::TxnOp>(&read.body)) {
    needed = replica::PrefixesRead(*board->list(), *txn);
  }
  if (needed == 0) return false;
  const ReadLeaseBoard::Admission admission = board->Admit(options_.loop, now, needed);
  if (admission.newly_wanted) core_.ReadLeaseWanted();
  return admission.held;
}

// Forwarded reads have no port. Their proxies have paced them, so they count as one connection, and
// wait here only to spare a busy leader rounds.
void Reads::Pace(Time now, Pending& read) {
  const io::Origin& client = read.activity.origin;
  const bool forwarded = client.port == 0;
  if (read.pacing.leader_busy) spare_leader_until_ = now + kSpareLeaderFor;
  const bool spares_leader = now < spare_leader_until_ && !facts_->is_leader;
  read.paced = read.consistency.mode == ReadMode::kLinearizable &&
               !std::holds_alternative<Question>(read.body);
  const std::uint64_t id = forwarded ? 0 : client.high ^ client.low ^ client.port;
  if (read.paced) pacer_.Arrived(now, id);
  slack_until_ = std::min(slack_until_, read.paced && !forwarded ? now + slack_.Take(now, id) : 0);
  pacer_.PacePipelines(spares_leader);
  urgent_ = urgent_ || !read.paced || (forwarded && !spares_leader);
  paused_since_ = std::min(paused_since_, now - read.pacing.paused);
}

Time Reads::NextDeadline() const {
  return std::min(queue_.NextDeadline(), paced_until_ == kNever ? queue_.CloseDue() : paced_until_);
}

void Reads::AskForRound(Time now) {
  if (!queue_.waiting()) paused_since_ = slack_until_ = kNever;
  const bool paces = queue_.waiting() && !urgent_;
  const Time due = paces ? std::min(pacer_.Due(), replica::PausesEndAt(paused_since_)) : 0;
  paced_until_ = now < due ? due : kNever;
  const int slot = now < due ? -1 : queue_.Close(now);
  if (slot < 0) return;
  pacer_.Sent(now);
  pacer_.SetWallOffset(io_loop_.wall_offset());
  urgent_ = false;
  if (std::exchange(traced_waits_, false)) TraceRound(slot);
  core_.ReadsWait(options_.loop, slot,
                  replica::PausedFor(std::exchange(paused_since_, kNever), now),
                  std::max<Micros>(std::exchange(slack_until_, kNever) - now, 0));
}

void Reads::TraceRound(int slot) {
  std::vector<trace::Context> contexts;
  queue_.ForEachAsked(slot, [&contexts](const replica::ReadNode& node) {
    const trace::SpanRef& span = static_cast<const Pending&>(node).span;
    if (span) contexts.push_back(span->phase_context());
  });
  options_.tracing->rounds.AddLocal(options_.loop, slot, std::move(contexts));
}

void Reads::ServeAsked(Time now, int slot) {
  const Micros round = std::max<Micros>(now - queue_.closed_at(slot), 1);
  shortest_round_ = shortest_round_ == 0 ? round : std::min(shortest_round_, round);
  usual_round_ += (std::min(round, replica::kReadPauseMax) - usual_round_) / 8;
  pacer_.SetLatency(usual_round_);
  const mvcc::ReadView& view = store_.View(options_.loop);
  queue_.ForEachAsked(
      slot, [&](const replica::ReadNode& node) { Note(static_cast<const Pending&>(node)); });
  Warm(view);
  queue_.Done(slot, FactsOf(view), [&](replica::ReadNode& node, replica::ReadVerdict verdict) {
    Answer(node, verdict);
  });
  AskForRound(now);
}

void Reads::Note(const Pending& read) {
  const auto* range = std::get_if<mvcc::RangeOp>(&read.body);
  if (range != nullptr && range->range.SingleKey()) warm_.push_back(range->range.begin);
}

void Reads::Warm(const mvcc::ReadView& view) {
  store_.Warm(view, warm_);
  warm_.clear();
}

void Reads::ViewPublished(Time now) {
  if (queue_.empty()) return;
  queue_.OnView(
      now, FactsOf(store_.View(options_.loop)),
      [&](replica::ReadNode& node, replica::ReadVerdict verdict) { Answer(node, verdict); });
}

void Reads::DropAbandoned() {
  queue_.ExpireIf(
      [](const replica::ReadNode& node) {
        return !static_cast<const Pending&>(node).replier->IsAwaited();
      },
      [&](replica::ReadNode& node, replica::ReadVerdict verdict) { Answer(node, verdict); });
}

void Reads::Answer(replica::ReadNode& node, replica::ReadVerdict verdict) {
  PendingPtr read(static_cast<Pending*>(&node));
  if (std::exchange(read->paced, false)) pacer_.Ended();
  if (read->span) read->span->EndPhase();
  if (verdict != replica::ReadVerdict::kServe && read->requested) {
    read->consistency.min_revision = read->requested->min_revision;
    read->deadline = read->requested->deadline;  // It has passed if a write was awaited in vain.
    read->requested.reset();
    arrived_.push_back(std::move(read));
    return options_.wake();
  }
  if (verdict != replica::ReadVerdict::kServe) {
    return read->replier->Fail(
        StatusOf(verdict, *read, options_.cluster_id, store_.View(options_.loop)));
  }
  if (ready_.empty() && !TurnIsOver()) return Serve(std::move(read));
  // A later view serves it as well: it has all that this one has.
  ready_.push_back(std::move(read));
  if (!std::exchange(going_on_, true)) io_loop_.Post([this] { GoOn(); });
}

// Whether reads have had their part of the loop's turn.
bool Reads::TurnIsOver() {
  if (io_loop_.wake_time() != turn_) {
    turn_ = io_loop_.wake_time();
    turn_ends_ = io_loop_.now() + options_.tuning.reads_per_turn;
    steps_ = 0;
  }
  if (steps_ < std::min(kStepsPerLook, options_.tuning.read_steps)) return false;
  if (io_loop_.Refresh() >= turn_ends_) return true;
  steps_ = 0;
  return false;
}

void Reads::GoOn() {
  going_on_ = false;
  while (!ready_.empty() && !TurnIsOver()) {
    PendingPtr read = std::move(ready_.front());
    ready_.pop_front();
    Serve(std::move(read));
  }
  if (ready_.empty()) return;
  going_on_ = true;
  io_loop_.Post([this] { GoOn(); });
}

api::Served Reads::ServedFrom(const mvcc::ReadView& view, const Pending& read) const {
  api::Served served;
  served.by = facts_->node;
  served.mode = read.consistency.mode;
  served.at = read.admitted;
  if (view.fresh_as_of != 0) {
    served.staleness = std::max<Micros>(read.admitted - view.fresh_as_of, 0);
  } else if (served.mode == ReadMode::kLinearizable) {
    served.staleness = 0;  // the first round's stamp waits while a worker applies entries
  }
  served.compact_revision = view.compact_revision;
  served.keys = static_cast<std::uint64_t>(read.keys);
  return served;
}

api::ResponseHeader Reads::HeaderOf(Revision revision, Term term) const {
  return {facts_->cluster_id, facts_->node, revision, term};
}

void Reads::Serve(PendingPtr read) {
  if (!read->replier->IsAwaited()) {
    ++steps_;
    return;
  }
  io_loop_.Doing(read->activity);
  const mvcc::ReadView& view = store_.View(options_.loop);
  if (!Allows(read, view)) return;
  if (std::holds_alternative<mvcc::RangeOp>(read->body)) {
    if (read->span) read->span->BeginPhase("range");
    ServeRange(std::move(read), view);
  } else if (std::holds_alternative<mvcc::TxnOp>(read->body)) {
    if (read->span) read->span->BeginPhase("txn");
    ServeTxn(std::move(read), view);
  } else {
    const api::Served served = ServedFrom(view, *read);
    std::get<Question>(read->body)(view, std::move(read->replier), served);
  }
  steps_ += kAnswerSteps;
}

mvcc::Error Reads::Check(const Pending& read, const mvcc::ReadView& view) {
  if (const mvcc::Error error = Unreadable(read.method, view); error != mvcc::Error::kNone) {
    return error;
  }
  if (!auth::IsEnabled(view.rules.get())) return mvcc::Error::kNone;
  const auth::Access& access = options_.authenticator->AccessOf(view.rules.get(), read.principal);
  if (const auto* range = std::get_if<mvcc::RangeOp>(&read.body)) {
    return access.CheckRange(auth::Right::kRead, range->range);
  }
  if (const auto* txn = std::get_if<mvcc::TxnOp>(&read.body)) {
    return access.CheckTxn(*txn, mvcc::LeaseKeysOf(view));
  }
  return api::CheckClearance(access, api::ClearanceOf(read.method));
}

bool Reads::Allows(PendingPtr& read, const mvcc::ReadView& view) {
  if (const mvcc::Error error = Unreadable(read->method, view); error != mvcc::Error::kNone) {
    // The leader completes no round until the load has ended.
    error == mvcc::Error::kLoading ? AddLinearizable(std::move(read))
                                   : read->replier->Fail(api::ToStatus(error));
    steps_ += kAnswerSteps;
    return false;
  }
  if (!auth::IsEnabled(view.rules.get())) return true;
  if (read->consistency.mode != ReadMode::kLinearizable &&
      RulesAreStale(view, options_.authenticator->settings(), read->admitted)) {
    AddLinearizable(std::move(read));
  } else if (const mvcc::Error error = Check(*read, view); error != mvcc::Error::kNone) {
    Refuse(std::move(read), error);
  } else {
    return true;
  }
  steps_ += kAnswerSteps;
  return false;
}

void Reads::Refuse(PendingPtr read, mvcc::Error error) {
  if (read->consistency.mode != ReadMode::kLinearizable && ShouldConfirm(error, *facts_)) {
    return AddLinearizable(std::move(read));
  }
  read->replier->Fail(options_.authenticator->Refuse(error, read->principal, read->activity));
}

void Reads::AddLinearizable(PendingPtr read) {
  read->consistency.mode = ReadMode::kLinearizable;
  arrived_.push_back(std::move(read));
  options_.wake();
}

void Reads::ServeRange(PendingPtr read, const mvcc::ReadView& view) {
  const auto& op = std::get<mvcc::RangeOp>(read->body);
  if (!op.count_only && !op.range.SingleKey()) {
    const mvcc::RangeCost cost = store_.Estimate(view, op);
    read->keys = cost.keys;
    const bool large = cost.bytes > options_.tuning.read_part_bytes;
    if (large && cost.plain) {
      const mvcc::ViewPtr pinned = store_.Pin(options_.loop);  // it may be newer
      if (pinned.get() != &view && !store_.Estimate(*pinned, op).plain) {
        return ServeBeside(std::move(read), cost.keys);
      }
      if (!Allows(read, *pinned)) return;
      RangeParts::Answer answer{.cursor = store_.NewCursor(pinned, op, nullptr),
                                .served = ServedFrom(*pinned, *read)};
      answer.beside = !pinned->all_values;
      return SendParts(*read, HeaderOf(pinned->revision, pinned->term), std::move(answer));
    }
    if (cost.keys > options_.tuning.read_steps || (large && !op.keys_only)) {
      const std::int64_t steps_of_key = view.all_values ? 1 : kStepsOfRow;
      return ServeBeside(std::move(read),
                         cost.keys * steps_of_key + static_cast<std::int64_t>(cost.bytes / 1024));
    }
  }
  // The first try of one key stops before it copies a large value: its client may have no room.
  const std::int64_t steps = options_.tuning.read_steps;
  const bool tries = op.range.SingleKey() && steps > kOneKeySteps;
  mvcc::Error error = ReadRange(view, op, tries ? kOneKeySteps : steps);
  if (tries && effort_.over()) {
    if (effort_.bytes() > 0 && read->replier->Postpone(effort_.bytes())) return;
    error = ReadRange(view, op, steps);
  }
  if (error != mvcc::Error::kNone) return read->replier->Fail(api::ToStatus(error));
  if (effort_.over()) return ServeBeside(std::move(read), options_.tuning.read_steps);
  const api::RangeResponse response(HeaderOf(view.revision, view.term), result_.kvs, result_.more,
                                    result_.count);
  read->replier->Ok(response.pieces(), ServedFrom(view, *read));
}

mvcc::Error Reads::ReadRange(const mvcc::ReadView& view, const mvcc::RangeOp& op,
                             std::int64_t steps) {
  result_.kvs.clear();
  effort_.Reset(steps);
  const mvcc::Error error = store_.Range(view, op, result_, &effort_);
  steps_ += steps - effort_.left();
  return error;
}

void Reads::SendParts(Pending& read, const api::ResponseHeader& header, RangeParts::Answer answer) {
  const mvcc::RangeCursor& cursor = *answer.cursor;
  const api::RangeResponse response(header, {}, cursor.more(), cursor.count());
  const std::size_t total = response.prefix().size() + cursor.bytes() + response.suffix().size();
  answer.prefix = response.prefix();
  answer.suffix = response.suffix();
  answer.client = read.activity.origin;
  read.replier->Parts(
      total, std::make_unique<RangeParts>(io_loop_, side_, std::move(answer), options_.tuning));
}

void Reads::ServeTxn(PendingPtr read, const mvcc::ReadView& view) {
  mvcc::TxnResult result;
  effort_.Reset(options_.tuning.read_steps);
  const mvcc::Error error =
      store_.ReadTxn(view, std::get<mvcc::TxnOp>(read->body), result, &effort_);
  steps_ += options_.tuning.read_steps - effort_.left();
  if (effort_.over()) return ServeBeside(std::move(read), options_.tuning.read_steps);
  if (error != mvcc::Error::kNone) return read->replier->Fail(api::ToStatus(error));
  std::string bytes;
  if (!api::EncodeTxn(HeaderOf(view.revision, view.term), result, bytes)) {
    return read->replier->Fail(api::TooLargeToSend());
  }
  const std::string_view piece = bytes;
  read->replier->Ok({&piece, 1}, ServedFrom(view, *read));
}

}  // namespace coppice::node
