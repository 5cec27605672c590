#include "proxy/pool/pool.h"

#include <algorithm>
#include <utility>

#include "common/api/http/http.h"
#include "common/base/log.h"
#include "common/base/mutant.h"
#include "common/io/transport/figure_frames.h"
#include "common/replica/replica_wire.h"
#include "proxy/routing/write_chooser.h"

namespace coppice::proxy {
namespace {

constexpr Micros kTick = io::Ticker::kInterval;
constexpr Micros kTableKept = 10 * kMillisecond;  // its timeouts need no finer clock
constexpr Micros kTickLate = 500 * kMillisecond;

}  // namespace

Pool::Pool(io::Loop& loop, io::Transport& transport, const Options& options, Rng rng, Owner& owner)
    : loop_(loop),
      owner_(owner),
      on_replaced_(options.on_replaced),
      table_(options.silence_max),
      reads_(table_),
      lineage_(options.lineage ? options.lineage : std::make_shared<links::OwnLineage>()),
      guard_(*lineage_, options.replaced_after / 10),
      lookout_(loop, options.lookout_transport != nullptr ? *options.lookout_transport : transport,
               *lineage_, {options.replaced_after, options.replaced_after / 10}, *this),
      discovery_(options.zone, options.connections.proxies_max, Rng(rng.Next())),
      plan_(options.connections),
      dialer_(loop, transport, table_, *this, rng),
      extras_(loop, transport, owner),
      placement_(dialer_, table_, plan_, options.self) {
  SetUpstreams(options.upstreams);
  if (options.metrics == nullptr) return;
  watch_dials_ = &options.metrics->AddCounter(
      "coppice_proxy_watch_dials_total", "Learners connected to because a range is watched there");
  let_go_ = &options.metrics->AddCounter("coppice_proxy_let_go_total",
                                         "Connections to learners closed as they were not used");
}

void Pool::Start() {
  table_.Update(loop_.Refresh());
  ticker_.Start();
}

void Pool::SetUpstreams(const std::vector<api::Url>& upstreams) {
  upstreams_.clear();
  for (const api::Url& url : upstreams) upstreams_.emplace(Address{url.host, url.port}, NodeId());
}

void Pool::Follow(const links::Affiliation& cluster) {
  lineage_->Add(cluster.lineage);
  lineage_->Join(cluster.cluster_id);
  if (on_replaced_) lookout_.Start(cluster);
  Reconcile();
}

std::size_t Pool::BeginTurn(Time now) {
  if (now >= table_.now() + kTableKept) UpdateTable(now);
  reads_.BeginTurn();
  std::size_t total = 0;
  for (const auto& [address, entry] : dialer_.entries()) {
    Backend& row = table_[entry.id];
    row.requests = entry.backend->outstanding();
    row.reads = entry.backend->reads_outstanding();
    row.costly = entry.backend->costly_outstanding();
    total += row.requests;
  }
  extras_.ForEach({}, [&total](links::Backend& link) { total += link.outstanding(); });
  return total;
}

std::optional<BackendId> Pool::Choose(const Want& want, std::optional<BackendId> avoid) {
  if (want.node != NodeId()) return table_.Find(want.node);
  if (want.leader) return ChooseForWrite(table_, avoid);
  if (want.hash) return ChooseForWatch(table_, {.hash = *want.hash, .avoid = avoid});
  return want.backup ? reads_.ChooseForBackup(avoid) : reads_.Choose(want, avoid);
}

links::Backend& Pool::LinkFor(BackendId id, bool costly) {
  const Entry& entry = dialer_.At(id);
  return costly ? extras_.Choose(entry, table_[id]) : *entry.backend;
}

void Pool::Send(BackendId id, links::Backend& link, const api::Request& request,
                std::unique_ptr<api::Replier> replier, bool costly) {
  if (COPPICE_MUTANT(kSpillWithoutRound) && request.counts_as_read &&
      request.consistency.mode == ReadMode::kLinearizable && table_[id].voter()) {
    api::Request unconfirmed = request;
    unconfirmed.consistency.mode = ReadMode::kSerializable;
    return Send(id, link, unconfirmed, std::move(replier), costly);
  }
  Entry& entry = dialer_.At(id);
  entry.read = entry.read || request.counts_as_read;
  link.Send(request, std::move(replier), links::Backend::Keep::kNo, costly);
  if (&link != entry.backend.get()) return;
  Backend& row = table_[id];
  ++row.requests;
  row.reads += request.counts_as_read ? 1 : 0;
  row.costly += costly ? 1 : 0;
}

void Pool::Withdraw(BackendId id, const std::function<bool(const api::Replier&)>& which) {
  auto left = dialer_.At(id).backend->Withdraw(which);
  extras_.ForEach(dialer_.At(id).connection, [&](links::Backend& link) {
    for (links::Unanswered& request : link.Withdraw(which)) left.push_back(std::move(request));
  });
  if (!left.empty()) owner_.OnLost(std::move(left));
}

bool Pool::Expire(Time now) {
  bool more = false;
  for (auto& [address, entry] : dialer_.entries()) more = entry.backend->Expire(now) || more;
  extras_.ForEach({}, [&](links::Backend& link) { more = link.Expire(now) || more; });
  return more;
}

std::vector<BackendId> Pool::SendingBulk(Time since) const {
  std::vector<BackendId> ids;
  for (const auto& [address, entry] : dialer_.entries()) {
    Time bulk_at = entry.backend->bulk_at();
    extras_.ForEach(entry.connection,
                    [&](links::Backend& link) { bulk_at = std::max(bulk_at, link.bulk_at()); });
    if (bulk_at > since) ids.push_back(entry.id);
  }
  return ids;
}

std::optional<BackendId> Pool::FindBackend(std::uint64_t connection) const {
  return dialer_.FindConnection(connection);
}

io::Connection* Pool::FindConnection(std::uint64_t connection) const {
  const auto id = FindBackend(connection);
  if (id) return ConnectionOf(*id);
  io::Connection* found = nullptr;
  extras_.ForEach({}, [&](links::Backend& link) {
    if (link.up() && link.connection()->id() == connection) found = link.connection();
  });
  return found;
}

bool Pool::AnyMakesProgress() const {
  return table_.First([](const Backend& each) { return each.state.ready && each.knows_leader(); })
      .has_value();
}

bool Pool::AnyReady() const {
  return table_.First([](const Backend& each) { return each.usable() && each.heard_lately(); })
      .has_value();
}

bool Pool::AnyHasData() const {
  const Want want{.mode = ReadMode::kSerializable};
  return table_.First([&](const Backend& each) { return MayServe(each, want); }).has_value();
}

std::uint32_t Pool::alarms() const {
  const auto lag = [](const Backend& each) { return UINT64_MAX - each.state.applied.value(); };
  const auto newest = table_.Least(lag, std::mem_fn(&Backend::heard));
  return newest ? table_[*newest].state.alarms : 0;
}

bool Pool::CommitStalled() const {
  return table_.First([](const Backend& each) { return each.state.ready; }) &&
         !table_.First(
             [](const Backend& each) { return each.state.ready && !each.state.commit_stalled; });
}

std::size_t Pool::up() const {
  std::size_t count = 0;
  for (const auto& [address, entry] : dialer_.entries()) count += entry.backend->up() ? 1 : 0;
  return count;
}

Addresses Pool::Wanted() const {
  Addresses wanted = upstreams_;
  wanted.insert(discovery_.voters().begin(), discovery_.voters().end());
  for (const NodeId learner : plan_.wanted()) discovery_.AddAddresses(learner, wanted);
  return wanted;
}

void Pool::Reconcile() {
  const Addresses wanted = Wanted();
  Dial(wanted);
  for (auto it = dialer_.entries().begin(); it != dialer_.entries().end();) {
    auto& [address, entry] = *it++;
    if (wanted.contains(address)) continue;
    if (!entry.backend->up()) {
      dialer_.Retire(address);
    } else if (MayLetGo(entry)) {
      LetGo(address, entry);
    }
  }
}

void Pool::Dial(const Addresses& addresses) {
  for (const auto& [address, node] : addresses) {
    if (guard_.MayDial(loop_.now(), address)) dialer_.Dial(address, node);
  }
}

// What it still has to answer, and what is watched there, keeps it.
bool Pool::MayLetGo(const Entry& entry) {
  if (!plan_.LetsGo(entry.node)) return false;
  if (entry.backend->outstanding() == 0 && !watches_->HasWatches(entry.connection)) return true;
  plan_.Keep(loop_.now(), entry.node);
  return false;
}

void Pool::LetGo(const Address& address, Entry& entry) {
  COPPICE_LOG(kInfo, "closing the connection to learner {:x} at {}:{}: it is not used",
              entry.node.value(), address.first, address.second);
  if (let_go_ != nullptr) let_go_->Add();
  const std::uint64_t connection = entry.connection;
  Disconnected(entry);
  dialer_.Retire(address);
  owner_.OnConnectionLost(connection);
  watches_->OnConnectionLost(connection);
}

void Pool::OnUp(links::Backend& backend) {
  Entry* const entry = dialer_.Find(backend);
  if (entry == nullptr) return;
  const io::Hello& peer = backend.connection()->peer();
  const Address address{backend.host(), backend.port()};
  if (!guard_.Admit(loop_.now(), address, peer)) {
    backend.connection()->Close(
        MakeStatus(StatusCode::kFailedPrecondition, "belongs to another cluster"));
    return dialer_.Retire(address);
  }
  if (const auto it = upstreams_.find(address); it != upstreams_.end()) {
    it->second = NodeId(peer.node_id);
  }
  if (!dialer_.Connected(*entry)) return dialer_.Retire(address);
  table_[entry->id].round_trip = backend.connection()->round_trip();
  COPPICE_LOG(kInfo, "connected to {} {:x} at {}:{}", NameOf(peer.role), peer.node_id,
              address.first, address.second);
}

bool Pool::OnReplaced(const links::Replacement& replacement) {
  on_replaced_(replacement);
  return true;
}

std::vector<links::Lookout::Place> Pool::Places() const {
  Addresses all = discovery_.voters();
  for (const auto& upstream : upstreams_) all.try_emplace(upstream.first);  // it may be a learner
  std::vector<links::Lookout::Place> places;
  for (const auto& [address, node] : all) {
    places.push_back({{address.first, address.second}, upstreams_.contains(address), {}, node});
  }
  return places;
}

void Pool::OnDown(links::Backend& backend, const Status& reason,
                  std::vector<links::Unanswered> left) {
  Entry* const found = dialer_.Find(backend);
  if (found == nullptr) return;
  Entry& entry = *found;
  const std::uint64_t connection = entry.connection;
  reconcile_ = true;
  if (connection == 0) {  // a dial that failed; one line for each kind of cause
    if (std::exchange(entry.logged_failure, reason.code()) != reason.code()) {
      COPPICE_LOG(kWarn, "cannot use {}:{} yet: {}", backend.host(), backend.port(),
                  MessageOf(reason));
    }
    return;
  }
  Disconnected(entry);
  COPPICE_LOG(kInfo, "lost the connection to {:x} at {}:{}: {}", entry.node.value(), backend.host(),
              backend.port(), MessageOf(reason));
  owner_.OnConnectionLost(connection);
  watches_->OnConnectionLost(connection);
  owner_.OnLost(std::move(left));
  owner_.OnChange();
}

void Pool::Disconnected(Entry& entry) {
  discovery_.Lost(entry.connection);
  placement_.Lost(entry.connection);
  plan_.Lost(loop_.now(), entry.node);
  dialer_.Disconnected(entry);
}

void Pool::OnNotProposed(links::Backend& backend, links::Unanswered request) {
  if (dialer_.Find(backend) != nullptr) request.replier->FailNotProposed(request.reason);
}

void Pool::OnFrame(links::Backend& backend, const io::Frame& frame) {
  Entry* const found = dialer_.Find(backend);
  if (found == nullptr) return;
  Entry& entry = *found;
  if (frame.type == io::kFiguresRequestFrame) {
    if (on_figures_request_) on_figures_request_(entry.connection, frame.payload);
    return;
  }
  switch (frame.type) {
    case io::FrameType::kNodeState: {
      replica::NodeState state;
      if (replica::DecodeNodeState(frame.payload, state)) OnNodeState(entry, state);
      return;
    }
    case io::FrameType::kRegistry:
      if (!discovery_.OnFrame(loop_.now(), entry.connection, frame)) return;
      plan_.SetLearners(discovery_.Learners());
      plan_.SetOwnZone(discovery_.LearnersOfOwnZone());
      plan_.Update(loop_.now());
      Reconcile();
      return owner_.OnChange();
    case io::FrameType::kGoAway:
      table_[entry.id].state.draining = true;
      table_.Update(table_.now());
      return UpdateStatus(entry);
    case io::FrameType::kAuthRules:
      return owner_.OnRules(entry.connection, frame.payload);
    default:
      return watches_->OnWatchFrame(entry.connection, frame);
  }
}

void Pool::OnNodeState(Entry& entry, const replica::NodeState& state) {
  table_[entry.id].other_zone = !discovery_.InOwnZone(entry.node);
  table_.Heard(entry.id, state, loop_.wake_time());
  waits_.Heard(table_[entry.id], /*reported=*/true);
  discovery_.Heard(loop_.now(), entry.connection, state);
  if (!discovery_.informed()) discovery_.Poll(loop_.now(), dialer_);
  term_ = std::max(term_, state.term);
  diverged_ = diverged_ || (state.alarms & api::kDivergedBit) != 0;
  const Micros age = state.role == NodeRole::kVoter ? 0 : state.staleness;
  if (state.leader != NodeId() && age >= 0) {
    leader_seen_at_ = std::max(leader_seen_at_, loop_.now() - age);
  }
  if (table_[entry.id].usable()) served_at_ = loop_.now();
  UpdateStatus(entry);
  if (state.leader == entry.node) HeardLeader(state.term);
  owner_.OnChange();
}

// While this loop did not run, the backends' reports may have arrived and lie unread.
void Pool::UpdateTable(Time now) {
  if (const Micros pause = now - table_.now() - kTick; pause > kTickLate) table_.Excuse(pause, now);
  table_.Update(now);
}

void Pool::UpdateRow(const Entry& entry, io::Connection& connection) {
  Backend& row = table_[entry.id];
  row.round_trip = connection.round_trip();
  row.heard_at = std::max(row.heard_at, entry.backend->received_at());
  row.other_zone = !discovery_.InOwnZone(entry.node);
  if (row.state.idle && !row.silent && entry.backend->outstanding() == 0 &&
      !watches_->HasWatches(entry.connection)) {
    const Time limit = std::min(loop_.now(), row.heard_at + replica::kIdleStatusDelay);
    row.excused_until = std::max(row.excused_until, limit);
  }
  waits_.Heard(row, /*reported=*/false);
}

void Pool::UpdatePlan() {
  const Time now = loop_.now();
  for (auto& [address, entry] : dialer_.entries()) {
    if (std::exchange(entry.read, false) || entry.backend->reads_outstanding() > 0) {
      plan_.Read(now, entry.node);
    }
  }
  plan_.SetNearest(table_.nearest());
  if (reads_.TakeLackOfRoom()) plan_.LackRoom(now);
  if (plan_.Update(now)) reconcile_ = true;
}

Pool::WatchHome Pool::FindWatchHome(std::uint64_t range, std::optional<BackendId> avoid,
                                    bool served) {
  const WatchHome home = placement_.Find(loop_.now(), range, avoid, served);
  if (home.dial == NodeId()) return home;
  if (watch_dials_ != nullptr) watch_dials_->Add();
  Addresses addresses;
  discovery_.AddAddresses(home.dial, addresses);
  Dial(addresses);
  return home;
}

void Pool::UpdateStatus(const Entry& entry) {
  if (entry.connection == 0) return;
  const Backend& row = table_[entry.id];
  if (row.heard && !row.voter()) plan_.Heard(loop_.now(), row);
  placement_.Update(entry, *watches_);
}

// A backend that is silent, unready or stale keeps no request that a healthier one could answer.
void Pool::LeaveUnfit() {
  const std::optional<BackendId> best =
      table_.First([](const Backend& each) { return each.usable() && !each.silent; });
  if (!best) return;
  const bool another_serves = table_[*best].serves();
  for (const auto& [address, entry] : dialer_.entries()) {
    const Backend& row = table_[entry.id];
    if (!row.silent && !(another_serves && row.present() && !row.serves())) continue;
    Withdraw(entry.id, [&](const api::Replier& each) { return owner_.ShouldLeave(each, row); });
  }
}

// The tick that ends the writes at a deposed leader comes at once when a new one speaks.
void Pool::HeardLeader(Term term) {
  if (term <= leader_term_) return;
  const bool first = std::exchange(leader_term_, term) == Term(0);
  if (!first) ticker_.TickNow();
}

// A leader that hangs answers no write, and another one leads by now. What it was sent ends here:
// its outcome is unknown. One that only lost the leadership speaks, and answers by itself.
void Pool::GiveUpDeposed() {
  for (const auto& [address, entry] : dialer_.entries()) {
    if (entry.backend->outstanding() == 0 || !LeftBehind(table_, entry.id)) continue;
    auto left = entry.backend->Withdraw([](const api::Replier&) { return true; });
    for (links::Unanswered& request : left) {
      if (COPPICE_MUTANT(kRepeatAtNewLeader)) request.certainly_not_done = true;
    }
    if (!left.empty()) owner_.OnLost(std::move(left));
  }
}

bool Pool::Calm() const {
  constexpr Micros kQuietMax = BackendTable::kSilenceMax + kTick - io::Ticker::kRestInterval;
  return informed() && !reconcile_ && std::ranges::all_of(dialer_.entries(), [&](const auto& each) {
           const Backend& row = table_[each.second.id];
           return row.serves() && !row.outlier.ejected() && row.quiet_for <= kQuietMax &&
                  each.second.backend->outstanding() == 0;
         });
}

void Pool::Tick(Micros lateness) {
  dialer_.DestroyRetired();
  for (auto& [address, entry] : dialer_.entries()) {
    if (io::Connection* connection = entry.backend->connection()) UpdateRow(entry, *connection);
  }
  waits_.Tick(loop_.now());
  UpdateTable(loop_.now());
  discovery_.Poll(loop_.now(), dialer_);
  UpdatePlan();
  if (std::exchange(reconcile_, false)) Reconcile();
  for (auto& [address, entry] : dialer_.entries()) UpdateStatus(entry);
  if (watches_ != &no_watches_) placement_.Tick(loop_.now(), discovery_, *watches_);
  LeaveUnfit();
  if (lateness <= kTickLate) extras_.Tick(dialer_, table_);
  // After a pause of this process, what others said meanwhile may be unread.
  if (lateness < kTick) GiveUpDeposed();
  // A backend that is not ready may be a learner that was left behind, and never will be.
  if (usable() > 0) served_at_ = loop_.now();
  if (guard_.has_refused()) reconcile_ = true;  // to look at those addresses again
  owner_.OnTick();
  // Silence changes something too.
  if (lateness <= kTickLate) owner_.OnChange();
}

}  // namespace coppice::proxy
