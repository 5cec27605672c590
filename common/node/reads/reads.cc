#include "common/node/reads/reads.h"

#include <fmt/format.h>

#include "common/api/errors.h"
#include "common/base/mutant.h"
#include "common/node/read_lease/board.h"
#include "common/node/tracing/node_tracing.h"
#include "common/replica/read_lease/footprint.h"
#include "common/trace/active_span.h"

namespace coppice::node {
namespace {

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

[[gnu::noinline]] Status StatusOf(replica::ReadVerdict verdict, const replica::ReadNode& read,
                                  std::uint64_t cluster_id, const mvcc::ReadView& view) {
  switch (verdict) {
    case replica::ReadVerdict::kOtherCluster:
      return OtherCluster(read.consistency.session_cluster, cluster_id, view.attachment);
    case replica::ReadVerdict::kFutureRevision:
      if (mvcc::IsReadable(view.attachment)) return api::ToStatus(api::EtcdError::kFutureRev);
      return api::ToStatus(CheckReadable(api::Method::kRange, view));
    default:
      return api::ToStatus(api::EtcdError::kTimeout);
  }
}

const PendingRead& ReadOf(const replica::ReadNode& node) {
  return static_cast<const PendingRead&>(node);
}

}  // namespace

Reads::Reads(io::Loop& loop, const Options& options, mvcc::Store& store, CorePort& core)
    : loop_(loop),
      options_(options),
      core_(core),
      source_{store, options.loop},
      queue_(options.cluster_id),
      guard_(source_, options.authenticator, std::bind_front(&Reads::Readmit, this)),
      workers_(loop, {options_.tuning, options.host, options.memory}, source_, guard_),
      executor_(loop, options_.tuning, source_, guard_, workers_) {}

Reads::~Reads() {
  queue_.Expire(kNever, [](replica::ReadNode& node, auto) { delete &ReadOf(node); });
}

void Reads::Add(const api::Request& request, Revision revision, ReadBody&& body,
                std::unique_ptr<api::Replier> replier) {
  arrived_.push_back(std::make_unique<PendingRead>(request, std::move(body), std::move(replier)));
  arrived_.back()->revision = revision;
  if (request.own.revision != 0) AwaitOwnRevision(request, *arrived_.back());
}

// A weak read first waits for the newest revision that its connection has seen (ADR 0055). It gives
// up after a short time, unless the connection's own write is missing.
void Reads::AwaitOwnRevision(const api::Request& request, PendingRead& read) {
  const Revision applied = source_.View().revision;
  const bool lacks_write = request.last_write > applied;
  const Time until = lacks_write ? kNever : request.own.WaitUntil(pacer_.shortest_round());
  if (request.own.revision <= applied || until <= loop_.now()) return;
  read.requested = PendingRead::Bounds{read.consistency.min_revision, read.deadline};
  read.consistency.min_revision = request.own.revision;
  read.deadline = std::min(read.deadline, until);
}

void Reads::AddSurvey(const api::Request& request, Survey survey,
                      std::unique_ptr<api::Replier> replier) {
  auto read = std::make_unique<PendingRead>(request, std::move(survey), std::move(replier));
  read->admitted = loop_.now();
  read->consistency.mode = ReadMode::kLinearizable;  // its service has had the round
  workers_.Add(std::move(read), ReadWorkers::kLongSteps);
}

void Reads::OnTurn(Time now) {
  if (!arrived_.empty()) AdmitArrivals(now);
  queue_.Expire(now, std::bind_front(&Reads::Dispatch, this));
  RequestRound(now);
}

Time Reads::NextDeadline() const {
  const Time held_until = pacer_.held_until();
  return std::min(queue_.NextDeadline(), held_until == kNever ? queue_.CloseDue() : held_until);
}

// --- Step 2: admission.

void Reads::AdmitArrivals(Time now) {
  const mvcc::ReadView& view = source_.View();
  const replica::ViewFacts facts = FactsOf(view);
  // A response may cause another read at once, as for a watch. That one waits for the next turn.
  std::swap(arrived_, admitting_);
  for (const PendingReadPtr& read : admitting_) {
    ReadMode& mode = read->consistency.mode;
    if (mode == ReadMode::kLeased && !IsCoveredByLeases(now, *read, view)) {
      mode = ReadMode::kLinearizable;
    }
    if (mode != ReadMode::kLinearizable) executor_.Expect(*read);
  }
  executor_.Prefetch(view);
  for (PendingReadPtr& read : admitting_) {
    if (COPPICE_MUTANT(kCheckBeforeRound) && guard_.Check(*read, view) == mvcc::Error::kNone) {
      read->principal = api::kClusterPrincipal;
    }
    Admit(now, facts, *read.release());
  }
  admitting_.clear();
}

// If so, the latest view from now on has every write to the read's keys that preceded the read.
bool Reads::IsCoveredByLeases(Time now, const PendingRead& read, const mvcc::ReadView& view) {
  // A response of unknown staleness has no trailer to say that a lease served it.
  if (view.fresh_as_of == 0) return false;
  // Only a permitted read may make this node ask for a lease.
  if (guard_.Check(read, view) != mvcc::Error::kNone) return false;
  ReadLeaseBoard* const board = source_.facts->read_leases.get();
  if (board == nullptr) return false;
  replica::PrefixSet needed = 0;
  if (const auto* range = read.range()) needed = replica::PrefixesRead(*board->list(), *range);
  if (const auto* txn = read.txn()) needed = replica::PrefixesRead(*board->list(), *txn);
  if (needed == 0) return false;
  const ReadLeaseBoard::Admission admission = board->Admit(options_.loop, now, needed);
  if (admission.newly_wanted) core_.ReadLeaseWanted();
  return admission.held;
}

void Reads::Admit(Time now, const replica::ViewFacts& view, PendingRead& read) {
  read.admitted = now;
  const replica::ReadVerdict verdict = queue_.Admit(now, view, read);
  if (verdict != replica::ReadVerdict::kQueued) return Dispatch(read, verdict);
  pacer_.Add(now, read, source_.facts->is_leader);
  if (read.span) {
    read.span->BeginPhase("read_index_wait");
    next_round_traced_ = true;
  }
}

replica::ViewFacts Reads::FactsOf(const mvcc::ReadView& view) const {
  const Condition& condition = source_.facts->condition;
  return {view.revision + (COPPICE_MUTANT(kAdmitByAnotherView) ? 1 : 0), view.fresh_as_of,
          condition.has_data(), condition.has_leader};
}

// --- Step 3: one round for all queued reads.

void Reads::RequestRound(Time now) {
  if (pacer_.Hold(now, queue_.waiting())) return;
  const int slot = queue_.Close(now);
  if (slot < 0) return;
  const RoundPacer::Delays delays = pacer_.BeginRound(now, loop_.wall_offset());
  if (std::exchange(next_round_traced_, false)) TraceRound(slot);
  core_.ReadsWait(options_.loop, slot, delays.paused, delays.slack);
}

void Reads::TraceRound(int slot) {
  std::vector<trace::Context> contexts;
  queue_.ForEachAsked(slot, [&contexts](const replica::ReadNode& node) {
    if (const trace::SpanRef& span = ReadOf(node).span) contexts.push_back(span->phase_context());
  });
  options_.tracing->rounds.AddLocal(options_.loop, slot, std::move(contexts));
}

// --- Step 5: reads leave the queue.

void Reads::ServeAsked(Time now, int slot) {
  pacer_.EndRound(std::max<Micros>(now - queue_.closed_at(slot), 1));
  const mvcc::ReadView& view = source_.View();
  queue_.ForEachAsked(slot, [this](const auto& node) { executor_.Expect(ReadOf(node)); });
  executor_.Prefetch(view);
  queue_.Done(slot, FactsOf(view), std::bind_front(&Reads::Dispatch, this));
  RequestRound(now);
}

void Reads::ViewPublished(Time now) {
  if (queue_.empty()) return;
  queue_.OnView(now, FactsOf(source_.View()), std::bind_front(&Reads::Dispatch, this));
}

void Reads::SetFacts(FactsPtr facts) {
  const FactsPtr old = std::exchange(source_.facts, std::move(facts));
  // Serializable reads may be waiting for the data, or only while there is a leader.
  if (old != nullptr && old->condition != source_.facts->condition) ViewPublished(loop_.now());
}

void Reads::DropAbandoned() {
  queue_.ExpireIf([](const replica::ReadNode& node) { return !ReadOf(node).replier->IsAwaited(); },
                  std::bind_front(&Reads::Dispatch, this));
}

void Reads::Dispatch(replica::ReadNode& node, replica::ReadVerdict verdict) {
  PendingReadPtr read(static_cast<PendingRead*>(&node));
  pacer_.Remove(*read);
  if (read->span) read->span->EndPhase();
  if (verdict == replica::ReadVerdict::kServe) return executor_.Add(std::move(read));
  if (!read->requested) {
    return read->replier->Fail(StatusOf(verdict, *read, options_.cluster_id, source_.View()));
  }
  // The connection's own revision did not arrive, so the read starts again without it.
  read->consistency.min_revision = read->requested->min_revision;
  read->deadline = read->requested->deadline;  // It has passed if a write was awaited in vain.
  read->requested.reset();
  Readmit(std::move(read));
}

void Reads::Readmit(PendingReadPtr read) {
  arrived_.push_back(std::move(read));
  options_.wake();
}

bool Reads::idle() const {
  return arrived_.empty() && queue_.empty() && executor_.idle() && workers_.idle();
}

}  // namespace coppice::node
