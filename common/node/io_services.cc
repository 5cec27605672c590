#include "common/node/io_services.h"

#include <algorithm>
#include <utility>

#include "common/api/watch/watch_metrics.h"
#include "common/node/condition_views.h"
#include "common/node/core/wait_tracker.h"
#include "common/node/tracing/node_tracing.h"
#include "common/replica/replica_wire.h"

namespace coppice::node {
namespace {

constexpr Micros kDrainCheck = 30 * kMillisecond;
constexpr Micros kStateInterval = links::RequestServer::kStatusTick;
static_assert(io::Ticker::kInterval == kStateInterval);
static_assert(io::Ticker::kRestInterval == replica::kStatusInterval);
constexpr std::size_t kRenewalsHeldMax = 1024;
// Long enough for all proxies to hear of it, and for what they open elsewhere to stay there.
constexpr Micros kOverloadedFor = 10 * kSecond;

IoNode::Options NodeOptions(int index, const IoSettings& settings) {
  IoNode::Options options;
  options.index = index;
  options.limits = settings.frontend.edge.limits;
  options.cluster_id = settings.cluster_id;
  options.host = settings.host;
  options.memory = settings.frontend.server.memory;
  options.tuning = settings.tuning;
  options.auth = settings.auth;
  options.authenticates_peers = settings.authenticates_peers;
  options.tracing = settings.tracing;
  options.marks = settings.marks;
  options.requests_per_second = [rate = settings.requests_per_second] {
    return static_cast<double>(rate->load());
  };
  options.seed = settings.host->RandomId();
  return options;
}

WatchService::Options WatchOptions(int index, const IoSettings& settings, links::RulesSender& rules,
                                   api::Meter& meter, metrics::Registry& metrics) {
  const auto history = [lineage = settings.lineage] {
    return replica::HistoryName(lineage->Get());
  };
  return {.index = index,
          .edge = {.cluster_id = settings.cluster_id,
                   .member_id = settings.transport.hello.node_id,
                   .listener_defaults = settings.frontend.edge.listener_defaults,
                   .progress_interval = settings.watch_progress_interval,
                   .memory = settings.frontend.server.memory,
                   .rate_limits = settings.frontend.load.limits,
                   .meter = &meter,
                   .events = settings.events,
                   .watch_memory = settings.watch_memory,
                   .history = history},
          .tuning = settings.tuning,
          .host = settings.host,
          .rules = &rules,
          .on_compacted = api::CountCompactedWatches(metrics),
          .feed = settings.event_feed};
}

// Of the time, what reads must leave. Writes come first at a voter, and all rounds of the cluster
// go through the leader.
double ReserveOf(const Facts& facts) {
  if (facts.learner) return 0.05;
  return facts.is_leader ? 0.5 : 0.2;
}

}  // namespace

IoServices::IoServices(io::Loop& loop, int index, const IoSettings& settings, mvcc::Store& store,
                       CorePort& core, metrics::Registry& metrics)
    : loop_(loop),
      host_(*settings.host),
      index_(index),
      loops_(settings.loops),
      crowd_(settings.tuning.crowd_connections),
      store_(store),
      waits_(*settings.waits),
      metrics_(metrics),
      rules_([this, none = std::make_shared<const auth::Rules>()]() -> const auth::RulesPtr& {
        return facts_->condition.withholds_data() ? none : store_.View(index_).rules;
      }),
      requests_(loop, node_, &watches_, settings.frontend.server.memory),
      transport_(
          loop, *settings.lineage, settings.transport.hello.role,
          [&](io::Accept accept) {
            return settings.host->MakeTransport(loop, settings.transport, std::move(accept));
          },
          [this](const io::Hello&) { return &requests_; }),
      forwarder_(loop, transport_, Rng(settings.host->RandomId()),
                 [&core, index](Time since) { core.ForwardingDown(index, since); }),
      node_(loop, NodeOptions(index, settings), store, core, forwarder_),
      meter_(loop, node_.authenticator(), settings.frontend.load, metrics),
      watches_(loop, WatchOptions(index, settings, rules_, meter_, metrics), store, core,
               node_.state()),
      frontend_(settings.frontend,
                {{loop, node_, watches_.source(), [this] { watches_.Wake(); }},
                 watches_.edge(),
                 metrics_,
                 meter_,
                 [this] {
                   const Condition& condition = facts_->condition;
                   return condition.ready() && !condition.stopping && host_.hang().empty();
                 },
                 settings.host->MakeOffload(loop, "json"),
                 settings.host->NewcomerWorkers(loop, "handshakes")},
                metrics),
      grant_(settings.tuning.read_grant),
      quota_time_(loop, *settings.host, settings.cpu_quota, index == 0),
      all_per_second_(settings.requests_per_second) {
  node_.state().reads().workers().SetMeter(meter_);
  node_.passwords().AddMetrics(metrics);
  meter_.SetDelaySource(*this);
  requests_.SetRegistry(&registry_);
  requests_.SetRules(&rules_);
  if (settings.tracing != nullptr) requests_.SetTracer(&settings.tracing->tracer);
  requests_.SetGreeting([this](io::Connection& connection) { Greet(connection); });
  requests_.SetRenewals(
      [this](const io::Hello& from, std::string_view payload) { OnRenewals(from, payload); });
  // The first loop keeps the node's gauges current.
  if (index_ > 0) ticker_.RestWhile([this] { return MayRest(); });
  loop_.SetQuiescence([this](bool blocking) {
    ticker_.AfterTurn();
    store_.Quiesce(index_, blocking);
  });
}

IoServices::~IoServices() {
  requests_.Forget();
}

void IoServices::Start() {
  counted_at_ = granted_at_ = loop_.now();
  idle_before_ = loop_.idle_time();
  ticker_.Start();
}

void IoServices::Drain(Micros grace, std::function<void()> done) {
  const Time until = loop_.now() + grace;
  auto drain_peers = [this, until, done = std::move(done)] {
    requests_.GoAway();
    WaitIdle(until, done);
  };
  if (frontend_.server() == nullptr) return drain_peers();
  frontend_.server()->Drain(grace, std::move(drain_peers));
}

void IoServices::WaitIdle(Time until, std::function<void()> done) {
  node_.state().reads().DropAbandoned();  // on a node that is cut off, their round never ends
  if (loop_.now() >= until || (requests_.outstanding() == 0 && node_.idle())) return done();
  loop_.RunAt(loop_.now() + kDrainCheck,
              [this, until, done = std::move(done)]() mutable { WaitIdle(until, done); });
}

void IoServices::ViewPublished(Revision revision, const std::vector<mvcc::EventBatchPtr>& events) {
  // If apply has blocked this loop, proxies must learn why it was silent before they get answers.
  if (waits_.unblocked_at() > reported_at_ + 2 * kStateInterval) {
    reported_at_ = waits_.unblocked_at();
    SendStatus(links::RequestServer::To::kInUse);
  }
  node_.state().ViewPublished();
  watches_.OnEvents(revision, events);
}

void IoServices::FactsChanged(const FactsPtr& facts) {
  const bool news = replica::EncodeNodeState(NodeStateOf(*facts)) !=
                    replica::EncodeNodeState(NodeStateOf(*facts_));
  facts_ = facts;
  // What a node replays before it is ready did not happen now.
  if (index_ == 0 && !facts->learner && facts->condition.ready() && facts->members != nullptr) {
    event_log_.Observe(loop_.now(),
                       {facts->leader, facts->term.value(), AlarmBitsOf(*facts), facts->members});
  }
  node_.FactsChanged(facts);
  watches_.SetFacts(facts);
  UpdateHealth();
  UpdateFigures();  // whoever sees that it is ready finds them
  if (news) SendStatus(links::RequestServer::To::kAll);
}

void IoServices::SendStatus(links::RequestServer::To to) {
  if (requests_.connections() > 0) requests_.SendStatus(State(), to, Crowded());
}

// The heartbeats of many proxies share one turn of the core loop.
void IoServices::OnRenewals(const io::Hello& from, std::string_view payload) {
  replica::RenewBundle bundle;
  if (!replica::DecodeRenewBundle(payload, bundle)) return;
  bundle.SetSenderVersion(NodeId(from.node_id), from.version, from.unverified);
  if (!Crowded() || !bundle.joins.empty()) return node_.state().core().Send(std::move(bundle));
  std::vector<replica::Renewal>& held = renewals_.renewals;
  held.insert(held.end(), bundle.renewals.begin(), bundle.renewals.end());
  if (held.size() >= kRenewalsHeldMax) FlushRenewals();
}

void IoServices::FlushRenewals() {
  if (!renewals_.empty()) node_.state().core().Send(std::exchange(renewals_, {}));
}

void IoServices::UpdateFigures() {
  const mvcc::ReadView& view = store_.View(index_);
  figures_.applied.store(view.applied.value(), std::memory_order_relaxed);
  figures_.revision.store(view.revision, std::memory_order_relaxed);
  figures_.fresh_as_of.store(view.fresh_as_of, std::memory_order_relaxed);
  figures_.received.store(requests_.received(), std::memory_order_relaxed);
  figures_.granted.store(ReadsMax(), std::memory_order_relaxed);
  figures_.busy.store(grant_.busy(), std::memory_order_relaxed);
  figures_.watchers.store(watches_.hub().watchers(), std::memory_order_relaxed);
  figures_.slow_watchers.store(watches_.hub().behind(), std::memory_order_relaxed);
  if (facts_->condition.ready()) figures_.ready.store(true, std::memory_order_release);
}

// The hung thread may be the core loop, so the facts cannot tell of a hang.
void IoServices::UpdateHealth() {
  const Condition& condition = facts_->condition;
  // etcd's clients require a leader for keep-alives, which a detour can still deliver.
  const bool lost_leader = !condition.confirmed && !facts_->learner && figures_.ready.load();
  // They also reach an attached etcd during a load, when no ReadIndex round completes.
  const bool awaits_etcd = !condition.confirmed && facts_->attached && facts_->parent != NodeId() &&
                           facts_->leader != NodeId();
  const bool detour = awaits_etcd || (lost_leader && forwarder_.FindDetour(0));
  // A learner reports the loss only after three election timeouts without a ReadIndex round.
  frontend_.leader().Update(condition.confirmed || detour, facts_->learner ? 0 : kNever,
                            detour || condition.stalled() || !host_.hang().empty());
  frontend_.health().Update();
}

// All that a tick then has to do is to report to unused connections.
bool IoServices::MayRest() {
  const bool has_clients = frontend_.server() != nullptr && frontend_.server()->connections() > 0;
  return !has_clients && !Crowded() && !requests_.InUse() && rules_.settled() &&
         facts_->condition.ready() && facts_->condition.confirmed;
}

void IoServices::Tick() {
  UpdateGrant();
  UpdateHealth();
  reported_at_ = loop_.now();
  pauses_.Seen(loop_.now());
  registry_.SendChanges();
  SendStatus(links::RequestServer::To::kDue);
  FlushRenewals();
  rules_.UpdateAll();
  UpdateFigures();
  const Micros since = loop_.now() - counted_at_;
  if (since < kSecond) return;
  const std::uint64_t count = metrics_.requests() + requests_.received();
  const auto rate = (static_cast<std::int64_t>(count - counted_) * kSecond + since / 2) / since;
  *all_per_second_ += rate - std::exchange(per_second_, rate);
  counted_ = count;
  counted_at_ = loop_.now();
}

// Of the last `length`. The loop cannot tell a wait for work from a wait for a processor once the
// work is there: under a CPU quota that is half of its time.
Micros IoServices::TakeIdle(Micros length) {
  const Micros waited = loop_.idle_time() - idle_before_;
  idle_before_ += waited;
  if (loop_.watch()->thread() == 0) return waited;
  if (!runnable_) runnable_.emplace();
  return std::min(waited, std::max<Micros>(length - runnable_->Take(), 0));
}

void IoServices::UpdateGrant() {
  const Time now = loop_.now();
  const Micros length = now - std::exchange(granted_at_, now);
  const std::uint64_t answered = requests_.answered();
  Reads& reads = node_.state().reads();
  // Reads on workers count as busy time, but not against the grant: small reads would queue
  // behind them at the proxies.
  const std::size_t most = requests_.TakeMostOutstanding();
  const Micros idle = TakeIdle(length);
  const Micros worker = reads.workers().TakeBusyTime();
  grant_.Observe({length, idle, most - std::min(most, reads.workers().jobs()),
                  answered - std::exchange(answered_before_, answered), reads.TakeShortestRound(),
                  worker, quota_time_.Take()},
                 ReserveOf(*facts_));
  figures_.busy_us.Add(static_cast<std::uint64_t>(std::max(length - idle, worker)));
  if (grant_.overloaded()) overloaded_until_ = now + kOverloadedFor;
}

std::uint32_t IoServices::ReadsMax() {
  constexpr std::size_t kBesideMax = 1000;
  return grant_.reads() +
         static_cast<std::uint32_t>(std::min(node_.state().reads().workers().jobs(), kBesideMax));
}

std::string IoServices::StateBytes() {
  return replica::EncodeNodeState(State());
}

replica::NodeState IoServices::State() {
  const mvcc::ReadView& view = store_.View(index_);
  replica::NodeState state = NodeStateOf(*facts_);
  state.applied = view.applied;
  state.revision = view.revision;
  state.staleness = view.fresh_as_of == 0 ? -1 : loop_.Refresh() - view.fresh_as_of;
  registry_.Describe(state);
  state.reads_max = ReadsMax();
  state.busy = grant_.busy();
  state.overloaded = loop_.now() < overloaded_until_;
  state.waits = waits_.Report(loop_.now());
  state.loop = static_cast<std::uint32_t>(index_);
  state.loops = static_cast<std::uint32_t>(loops_);
  return state;
}

load::Delays IoServices::Explain(WaitPath path, std::uint64_t /*group*/, Time from,
                                 Time now) const {
  load::Delays delays = waits_.Explain(pauses_, path, from, now);
  if (path != WaitPath::kWrites || facts_->is_leader) return delays;
  Micros forwarded = now - from;
  for (const load::Delay& delay : delays) forwarded -= delay.time;
  load::AddDelay(delays, {WaitStage::kBackend, facts_->leader, forwarded});
  return delays;
}

std::string_view IoServices::NodeName(NodeId node) const {
  if (facts_->members == nullptr) return {};
  const auto it = std::ranges::find(*facts_->members, node, &replica::Registration::id);
  return it == facts_->members->end() ? std::string_view() : it->name;
}

void IoServices::Greet(io::Connection& connection) {
  connection.Send(io::FrameType::kNodeState, StateBytes());
}

}  // namespace coppice::node
