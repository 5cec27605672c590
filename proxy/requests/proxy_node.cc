#include "proxy/requests/proxy_node.h"

#include <algorithm>
#include <utility>

#include "common/api/errors.h"
#include "common/api/methods.h"
#include "common/api/relayed.h"
#include "common/api/wire/parse.h"
#include "common/base/coding.h"
#include "common/base/flatten.h"
#include "common/base/log.h"
#include "common/base/mutant.h"
#include "proxy/requests/group_replier.h"
#include "proxy/requests/member_list.h"
#include "proxy/requests/wants.h"

namespace coppice::proxy {
namespace {

constexpr Micros kExpireInterval = 50 * kMillisecond;
// After a refusal that another backend could not mend: news of a leader takes about as long.
constexpr Micros kRefusedPause = 20 * kMillisecond;
constexpr std::size_t kHedgedAtOnceMax = 1000;  // late reads that one turn looks at
constexpr std::size_t kRequestsMax = 1U << 18;
constexpr int kHurriedTries = 2;
constexpr Micros kExtendInterval = kSecond;
constexpr int kExtendedTriesMax = 2;  // a read that backends keep refusing must time out

// What kRewriteHeader does to an answer: a header that comes twice is merged, so its revision
// becomes what the leader last said.
bool ShowLeadersRevision(std::span<const std::string_view> pieces, const BackendTable& table,
                         std::string& out) {
  const std::optional<BackendId> leader = table.leader();
  if (!leader) return false;
  for (const std::string_view piece : pieces) out += piece;
  std::string header;
  PutIntField(header, 3, static_cast<std::uint64_t>(table[*leader].state.revision));
  PutBytesField(out, 1, header);
  return true;
}

}  // namespace

ProxyNode::ProxyNode(io::Loop& loop, io::Transport& transport, const Options& options)
    : loop_(loop),
      term_floor_(options.term_floor != nullptr ? *options.term_floor : own_term_floor_),
      check_(authenticator_),
      authenticator_(
          loop, {options.auth, [this] { return check_.rules(); },
                 [this] { return pool_.cluster_id(); }, options.clock, this, options.jwt_worker}),
      gate_(pool_, *this, waiting_, turns_),
      coalescer_(options.coalescer),
      hedger_(options.hedging, pool_),
      shared_(coalescer_, options.memory),
      turns_(loop, *this),
      pool_(loop, transport, options.pool, Rng(options.seed), *this) {
  if (options.metrics == nullptr) return;
  counters_.AddTo(*options.metrics);
  hedger_.AddMetrics(*options.metrics);
}

ProxyNode::~ProxyNode() {
  closing_ = true;
}

void ProxyNode::Count(metrics::Counter* counter) {
  if (counter != nullptr) counter->Add();
}

void ProxyNode::Serve(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  if (authenticator_.Intercept(request, replier)) return;
  if (request.method == api::Method::kSessionsUsed)
    return Send(NodeId(), request, std::move(replier));
  const api::MethodInfo* info = api::FindMethod(request.method);
  if (info == nullptr) {
    return replier->Fail(MakeStatus(StatusCode::kUnimplemented, "unknown method"));
  }
  if (coalescer_.requests() >= kRequestsMax) {
    return replier->FailNotProposed(api::ToStatus(api::EtcdError::kRequestTooManyRequests));
  }
  api::Request asked = request;
  if (asked.deadline == kNever && info->timeout > 0) {
    asked.deadline = loop_.now() + info->timeout;
  }
  if (IsMemberCall(request.method)) return ServeMemberCall(*this, asked, std::move(replier));
  if (Enqueue(asked, std::move(replier), IsRead(*info, request), info->retry_safe)) {
    Count(counters_.coalesced);
  }
}

bool ProxyNode::Enqueue(api::Request& request, std::unique_ptr<api::Replier> replier, bool read,
                        bool retry_safe) {
  const std::size_t groups = coalescer_.groups();
  request.counts_as_read = read;
  request.own_reached = gate_.Reached(request.own);
  // The refusal of a caller without a login would send all who share its read back to the start.
  const bool shares =
      read &&
      authenticator_.AccessOf(check_.rules(), request.principal).CheckUser() == mvcc::Error::kNone;
  const GroupId id = coalescer_.Add(loop_.now(), request, std::move(replier), shares);
  turns_.Now();  // also for one that joins a group: it may complete a batch
  if (coalescer_.groups() == groups) return true;
  BeginTrip(id, request, read, retry_safe);
  return false;
}

void ProxyNode::Send(NodeId voter, const api::Request& request,
                     std::unique_ptr<api::Replier> replier) {
  const GroupId id = coalescer_.Add(loop_.now(), request, std::move(replier), /*shareable=*/false);
  BeginTrip(id, request, /*read=*/false, /*retry_safe=*/true);
  Trip& trip = TripOf(id);
  trip.want.node = voter;
  trip.hurried = trip.hurried || voter != NodeId();
  turns_.Now();
}

std::vector<const replica::Registration*> ProxyNode::Unreachable() const {
  std::vector<const replica::Registration*> voters;
  for (const auto& [id, node] : pool_.registry().nodes()) {
    if (node.registration.role == NodeRole::kVoter && !pool_.table().Find(id)) {
      voters.push_back(&node.registration);
    }
  }
  return voters;
}

void ProxyNode::BeginTrip(GroupId id, const api::Request& request, bool read, bool retry_safe) {
  static constexpr api::MethodInfo kInternal;  // calls between nodes are not in the table
  const api::MethodInfo* const found = api::FindMethod(request.method);
  const api::MethodInfo& info = found != nullptr ? *found : kInternal;
  Trip& trip = ClaimSlot(id);
  trip = {};
  trip.may_repeat = read || retry_safe;
  trip.path = api::WaitPathOf(!read && info.writes, request.consistency.mode);
  trip.want = WantOf(info.route, request, read);
  if (read || info.hedging != api::Hedging::kAsRead) trip.hedging = info.hedging;
  trip.reads_keys = read && info.reads_keys;
  if (trip.reads_keys) {
    trip.shape = request.method == api::Method::kRange ? ReadCosts::OfRange(request.bytes)
                                                       : ReadCosts::OfTxn(request.bytes);
    trip.want.costly = costs_.Costly(trip.shape);
  }
  // A backup has no default deadline, and would wait for ever.
  trip.hurried = request.consistency.require_leader || trip.want.backup;
}

void ProxyNode::OnTurn(Time now) {
  const std::size_t outstanding = pool_.BeginTurn(now);
  const std::uint64_t spilled = pool_.reads().spilled();
  const std::uint64_t came_back = pool_.reads().came_back();
  waiting_.RouteDue(now, [this, now](std::uint32_t slot) { Route(coalescer_.InSlot(slot), now); });
  waiting_.RouteHeld([this, now](std::uint32_t slot) {
    return COPPICE_MUTANT(kDropHeldRead) || Route(coalescer_.InSlot(slot), now) == Routed::kDone;
  });
  to_send_.clear();
  coalescer_.pacer().SetLatency(hedger_.UsualLatency(ReadMode::kLinearizable));
  coalescer_.pacer().SetWallOffset(turns_.loop().wall_offset());
  coalescer_.SetLeaderBusy(pool_.table().leader_busy());
  coalescer_.Take(now, outstanding, to_send_);
  for (const GroupId id : to_send_) Route(id, now);
  HedgeLate(now);
  if (shared_.delivering()) shared_.OnTurn();
  if (counters_.spilled != nullptr) {
    counters_.spilled->Add(pool_.reads().spilled() - spilled);
    counters_.came_back->Add(pool_.reads().came_back() - came_back);
  }
  if (now >= expire_at_) Expire(now);
  // The losing copy of a hedged read outlives its clients, and Expire must still cancel it.
  turns_.At(std::min(NextTurn(now), outstanding > 0 ? expire_at_ : kNever));
}

ProxyNode::Routed ProxyNode::Route(GroupId id, Time now) {
  const api::Request* request = coalescer_.Find(id);
  if (request == nullptr) return Routed::kDone;
  if (!coalescer_.IsAwaited(id)) {
    coalescer_.Fail(id, MakeStatus(StatusCode::kCancelled, "canceled by its client"));
    return Routed::kDone;
  }
  Trip& trip = TripOf(id);
  trip.want.own_revision = 0;
  trip.want.seen_revision = std::max(request->seen.revision, request->own.revision);
  std::optional<BackendId> backend = pool_.Choose(trip.want, trip.avoid);
  // An attached cluster serves logins while it loads, as it does writes.
  if (!backend && trip.want.hash) backend = pool_.Choose({.leader = true}, trip.avoid);
  if (ListsProxies(*request) && !pool_.NeedAllProxies()) backend.reset();
  if (!backend) {
    if (!trip.leg.stranded()) delays_.Move(trip, now, {NodeId(), now});
    const Time give_up_at = trip.hurried ? trip.leg.since + HurriedWait(trip.want) : kNever;
    if (now >= give_up_at) {
      coalescer_.Fail(id, NoBackendFor(trip.want), true);
    } else {
      waiting_.Strand(id.slot, give_up_at);
    }
    return Routed::kDone;
  }
  delays_.Move(trip, now, {});
  if (request->own.revision != 0) {
    waiting_.Remove(id.slot);
    backend = gate_.Pass(id.slot, request->own, *backend, trip.want);
    if (!backend) return Routed::kDone;
  }
  if (!trip.want.leader && !pool_.table()[*backend].has_room()) {
    backend = pool_.reads().ChooseFar(trip.want, trip.place == 0 ? 0 : now - trip.held_at);
  }
  if (!backend) {
    Hold(id);
    return Routed::kHeld;
  }
  // It queues at the backend, which knows its cost and serves clients fairly.
  if (trip.want.costly && trip.place == 0 && pool_.reads().overflowed()) Count(counters_.held);
  if (std::exchange(trip.place, 0) != 0) coalescer_.Sent(id);
  trip.sent = {.backend = *backend, .sent_at = now};
  trip.leg = {pool_.table()[*backend].state.id, now};
  if (++trip.tries > 1) Count(counters_.retried);
  if (trip.hedging == api::Hedging::kAsRead) hedger_.Sent(now, id.slot, trip.want);
  if (trip.hedging == api::Hedging::kAsKeepAlive) hedger_.SentKeepAlive(now, id.slot, *backend);
  SendCopy(id, *request, *backend, /*hedge=*/false);
  return Routed::kDone;
}

void ProxyNode::SendCopy(GroupId id, const api::Request& request, BackendId backend, bool hedge) {
  const bool costly = TripOf(id).want.costly;
  links::Backend& link = pool_.LinkFor(backend, costly);
  auto replier = std::make_unique<GroupReplier>(*this, id, backend, link, hedge);
  pool_.Send(backend, link, request, std::move(replier), costly);
}

void ProxyNode::EndAttempt(GroupId id) {
  ++TripOf(id).attempt;
  hedger_.Remove(id.slot);
}

// Each client's in the order in which they came; identical ones that come meanwhile join it.
void ProxyNode::Hold(GroupId id) {
  Trip& trip = TripOf(id);
  if (trip.place == 0) {
    trip.place = waiting_.NewPlace(coalescer_.Find(id)->origin);
    trip.held_at = loop_.now();
    Count(counters_.held);
  }
  waiting_.Hold(id.slot, trip.place);
  coalescer_.Hold(id);
}

// The slot's last group may have ended while it was waiting or in flight.
COPPICE_FLATTEN Trip& ProxyNode::ClaimSlot(GroupId id) {
  waiting_.Remove(id.slot);
  hedger_.Remove(id.slot);
  return TripOf(id);
}

// A hedged group stays written, so no client joins it, and both copies are sent after all of its
// clients arrived. Either answer therefore has the consistency that they asked for.
void ProxyNode::HedgeLate(Time now) {
  for (std::size_t left = kHedgedAtOnceMax; left > 0 && hedger_.NextDeadline() <= now; --left) {
    const std::uint32_t slot = *hedger_.TakeLate(now);
    const GroupId id = coalescer_.InSlot(slot);
    Trip& trip = TripOf(id);
    const api::Request* const request = coalescer_.Find(id);
    if (request == nullptr) continue;
    if (const auto second = hedger_.Hedge(now, slot, trip.want, trip.sent)) {
      SendCopy(id, *request, *second, /*hedge=*/true);
    }
  }
}

// The reads of an ejected backend move instead of waiting for the hedge budget. Each moves twice
// at most, so that a long one is not started again and again.
void ProxyNode::NoteAnswer(GroupId id, BackendId backend, std::uint64_t bytes,
                           const api::Served& served) {
  Trip& trip = TripOf(id);
  if (trip.hedging != api::Hedging::kAsRead) return;
  if (backend != trip.sent.backend) {
    const Time hedged_at = trip.sent.HedgeTo(backend).sent_at;
    delays_.Move(trip, hedged_at, {pool_.table()[backend].state.id, hedged_at});
  }
  costs_.Answered(trip.shape, bytes, served);
  const bool by_lease = served.mode == ReadMode::kLeased;
  if (!hedger_.Answered(loop_.now(), trip.want, trip.sent, backend, by_lease)) return;
  pool_.Withdraw(trip.sent.backend, [this](const api::Replier& replier) {
    const auto& other = static_cast<const GroupReplier&>(replier);
    if (!other.IsAwaited()) return true;
    const Trip& its = TripOf(other.id());
    return its.hedging == api::Hedging::kAsRead && its.tries <= 2 && !its.sent.racing;
  });
}

// A backend that was cut off or down must not give a client what this proxy has refused it before.
bool ProxyNode::PassesNewestRules(GroupId id, const links::Backend& link) {
  if (!check_.enabled() || check_.HasNewestRules(link.connection())) return true;
  const Status status = check_.Recheck(*coalescer_.Find(id), TripOf(id).reads_keys);
  if (!status.ok()) Refused(id, status, /*not_proposed=*/false);
  return status.ok();
}

// A read that missed its connection's write is repeated with that minimum revision. Any other waits
// for its revision in the gate, and is repeated only once.
bool ProxyNode::RepeatIfOlder(GroupId id, BackendId backend, std::string_view response) {
  if (!TripOf(id).reads_keys || COPPICE_MUTANT(kKeepOlderAnswer)) return true;
  const api::Request& request = *coalescer_.Find(id);
  api::ResponseHeader header;
  if (api::ReadResponseHeader(request.method, response, header) == 0) return true;
  const Revision needed = std::max(request.seen.revision, request.last_write);
  if (!gate_.Missed(backend, header.revision, needed)) return true;
  const auto ahead = [&](const OwnRevision& seen, Revision last_write) {
    return last_write > header.revision ||
           (seen.revision > header.revision && gate_.MayReach(seen));
  };
  coalescer_.TakeAhead(id, ahead, [&](api::Request& again, std::unique_ptr<api::Replier> to) {
    if (again.last_write > header.revision) {
      again.consistency.min_revision = again.last_write;
      again.own = {};
    } else {
      again.own = std::exchange(again.seen, {});
    }
    Enqueue(again, std::move(to), /*read=*/true, /*retry_safe=*/true);
    Count(counters_.reread);
  });
  return coalescer_.Find(id) != nullptr;
}

void ProxyNode::DetachUnauthorized(GroupId id) {
  if (!check_.enabled() || COPPICE_MUTANT(kShareUnchecked)) return;
  ContinueTrip(TripOf(id), check_.DetachUnauthorized(loop_.now(), coalescer_, id));
}

void ProxyNode::Answered(GroupId id, std::span<const std::string_view> pieces,
                         const api::Served& served, const SharedBytes* gathered) {
  DetachUnauthorized(id);
  const api::Request* request = coalescer_.Find(id);
  if (request == nullptr) return;
  api::MarkSuccess(request->method, request->bytes, loop_, marks());
  std::string corrected;
  std::string_view whole;
  if (term_floor_.Correct(request->method, pieces, corrected)) {
    whole = corrected;
    pieces = {&whole, 1};
    gathered = nullptr;
  }
  std::string shown;
  if ((ListsProxies(*request) && ShowProxies(*request, pieces, pool_.registry(), shown)) ||
      (COPPICE_MUTANT(kRewriteHeader) && ShowLeadersRevision(pieces, pool_.table(), shown))) {
    const std::string_view piece = shown;
    return coalescer_.Ok(id, {&piece, 1}, served);
  }
  if (pieces.size() == 1 && pieces[0].size() >= SharedAnswers::kBytesMin &&
      coalescer_.waiters(id) > 1) {
    if (SharedBytes answer = gathered != nullptr ? *gathered : shared_.Copy(pieces[0]);
        !answer.empty()) {
      TripOf(id).answered = true;
      shared_.Deliver(id, std::move(answer), served);
      return turns_.Now();
    }
  }
  coalescer_.Ok(id, pieces, served);
  if (coalescer_.gathering()) turns_.Now();
}

// An answer that is too large for one frame passes through at its client's pace, unless it is
// shared.
void ProxyNode::AnsweredInParts(GroupId id, std::uint64_t total,
                                std::unique_ptr<api::PartSource> source) {
  DetachUnauthorized(id);
  const api::Request* request = coalescer_.Find(id);
  if (request == nullptr) return;
  term_floor_.Correct(request->method, total, source);
  const auto done = [this, id](const SharedBytes& answer, const api::PartSource& from) {
    if (!from.status().ok()) return Refused(id, from.status(), false);
    const std::string_view piece = answer.view();
    Answered(id, {&piece, 1}, from.served(), &answer);
  };
  const bool rewritten = request->method == api::Method::kMemberList;
  const bool shared = TripOf(id).reads_keys && coalescer_.waiters(id) > 1;
  if ((shared || rewritten) && shared_.Gather(total, rewritten, source, done)) return;
  ContinueTrip(TripOf(id), coalescer_.Scatter(loop_.now(), id, total));
  coalescer_.Parts(id, total, std::move(source));
}

void ProxyNode::ContinueTrip(Trip from, const std::vector<GroupId>& groups) {
  from.tries = 0;
  for (const GroupId other : groups) ClaimSlot(other) = from;
  if (!groups.empty()) turns_.Now();
}

// What another backend, or the same a little later, might still do.
bool ProxyNode::TryElsewhere(GroupId id, Trip& trip, const Status& status) {
  if (closing_ || status.code() != StatusCode::kUnavailable) return false;
  if (trip.hurried && trip.tries >= kHurriedTries) return false;
  const Time now = loop_.now();
  if (coalescer_.Find(id)->deadline <= now) return false;
  trip.avoid = trip.sent.backend;
  waiting_.Pause(id.slot, trip.tries > 1 ? now + kRefusedPause : now);
  turns_.Now();
  return true;
}

void ProxyNode::Refused(GroupId id, const Status& status, bool not_proposed) {
  if (coalescer_.Find(id) == nullptr) return;
  if (api::IsAuthRefusal(status)) {
    ContinueTrip(TripOf(id), coalescer_.Detach(loop_.now(), id, [](const auto&) { return false; }));
  }
  Trip& trip = TripOf(id);
  if ((trip.may_repeat || not_proposed) && TryElsewhere(id, trip, status)) return;
  coalescer_.Fail(id, status, not_proposed);
}

void ProxyNode::OnLost(std::vector<links::Unanswered> left) {
  for (links::Unanswered& request : left) {
    auto& replier = static_cast<GroupReplier&>(*request.replier);
    if (!replier.TakeFailure()) continue;
    const GroupId group = replier.id();
    Trip& trip = TripOf(group);
    trip.avoid = trip.sent.backend;
    if (trip.want.backup && !request.certainly_not_done) {
      // The backup may have taken the backend down. etcd's client would retry after Unavailable.
      coalescer_.Fail(group, MakeStatus(StatusCode::kAborted,
                                        "coppice-proxy: lost the node that made the backup"));
    } else if (trip.may_repeat || request.certainly_not_done || COPPICE_MUTANT(kSendTwice)) {
      waiting_.Pause(group.slot, 0);
    } else {
      Count(counters_.unknown);
      coalescer_.Fail(group, api::ToStatus(api::EtcdError::kTimeoutDueToConnectionLost));
    }
  }
  turns_.Now();
}

// A backend that still speaks answers all but what needs a ReadIndex round. Hedging moves most of
// that, but not a login, for example.
bool ProxyNode::ShouldLeave(const api::Replier& replier, const Backend& backend) const {
  const GroupId group = static_cast<const GroupReplier&>(replier).id();
  if (coalescer_.Find(group) == nullptr) return false;
  const Trip& trip = TripOf(group);
  if (!trip.may_repeat || trip.want.backup) return false;
  return backend.silent ||
         (trip.hedging == api::Hedging::kNever && !trip.want.leader && trip.want.node == NodeId() &&
          trip.want.mode == ReadMode::kLinearizable);
}

void ProxyNode::OnRoom() {
  if (waiting_.has_held()) turns_.Now();
}

void ProxyNode::OnChange() {
  term_floor_.Raise(pool_.term().value());
  if (on_change_) on_change_();
  OnRoom();
  if (waiting_.BackendsChanged()) turns_.Now();
}

void ProxyNode::OnRules(std::uint64_t connection, std::string_view update) {
  if (check_.TakeRules(connection, update)) return;
  COPPICE_LOG(kError, "a malformed update of users and roles: closing the connection");
  if (io::Connection* const link = pool_.FindConnection(connection)) {
    link->Close(MakeStatus(StatusCode::kDataLoss, "malformed update of users and roles"));
  }
}

// The default timeout is meant for a cluster that does not answer, not for a busy link.
void ProxyNode::ExtendDeadlines(Time now) {
  const std::vector<BackendId> busy = pool_.SendingBulk(std::exchange(extended_at_, now));
  if (busy.empty() && !shared_.delivering()) return;
  for (std::uint32_t slot = 0; slot < coalescer_.slots(); ++slot) {
    const GroupId id = coalescer_.InSlot(slot);
    const Trip& trip = TripOf(id);
    if (!trip.reads_keys || trip.leg.stranded() || trip.tries > kExtendedTriesMax) continue;
    if (trip.answered || trip.place != 0 ||
        std::find(busy.begin(), busy.end(), trip.sent.backend) != busy.end()) {
      coalescer_.ExtendDeadlines(id);
    }
  }
}

void ProxyNode::Expire(Time now) {
  if (now - extended_at_ >= kExtendInterval) ExtendDeadlines(now);
  // The backends first: they time out writes, and answers in parts.
  const bool more = pool_.Expire(now);
  const std::size_t groups = coalescer_.groups();
  const bool more_waiters = coalescer_.Expire(now, [this](GroupId id) {
    const Trip& trip = TripOf(id);
    const bool no_leader = trip.leg.stranded() && !pool_.HasLeader();
    return api::ToStatus(no_leader ? api::EtcdError::kNoLeader : api::EtcdError::kTimeout);
  });
  expire_at_ = more || more_waiters ? now : now + kExpireInterval;
  if (coalescer_.groups() < groups) pool_.Expire(now);  // cancels what they had sent
}

Time ProxyNode::NextTurn(Time now) const {
  if (waiting_.has_more() || shared_.delivering()) return now;
  Time next = coalescer_.NextDeadline();
  if (coalescer_.requests() > 0) next = std::min(next, std::max(expire_at_, now));
  return std::min({next, waiting_.NextDeadline(now), std::max(hedger_.NextDeadline(), now)});
}

}  // namespace coppice::proxy
