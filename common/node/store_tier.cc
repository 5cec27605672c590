#include "common/node/store_tier.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "common/io/loop.h"
#include "common/node/condition_views.h"
#include "common/node/status_page.h"
#include "common/node/tracing/node_tracing.h"
#include "common/process/flags/peer_trust.h"
#include "common/process/memory_limit_watch.h"
#include "common/process/process_metrics.h"

namespace coppice::node {
namespace {

constexpr Micros kDrainGrace = 2 * kSecond;
constexpr Micros kReadLeasesCheck = 10 * kMillisecond;

// Returns ApplyStage::Options::pipeline_entries.
std::size_t PipelineEntries(const process::Runtime& runtime, const process::CommonFlags& flags,
                            const Tuning& tuning) {
  if (flags.write_pipeline != "auto") return flags.write_pipeline == "always" ? 1 : 0;
  const int threads = runtime.one_loop() ? 1 : runtime.io_count() + 1;
  return threads >= tuning.pipeline_threads ? tuning.pipeline_entries : 0;
}

ReplicaCore::Options CoreOptions(const process::Runtime& runtime, const StoreTier::Options& options,
                                 std::shared_ptr<io::PeerGate> gate, NodeTracing* tracing,
                                 std::function<void(const char*)> reopen) {
  const Tuning& tuning = options.tuning;
  ReplicaCore::Options core = options.core;
  core.cluster_id = options.hello.cluster_id;
  core.self = NodeId(options.hello.node_id);
  core.learner = options.hello.role == NodeRole::kLearner;
  core.from_snapshot = options.place.taken_at() != Index(0);
  core.gate.boot_nonce = options.hello.boot_nonce;
  core.gate.gap_max = runtime.one_loop() ? 0 : 500;
  core.tail.cluster_id = core.cluster_id;
  core.tail.self = core.self;
  // Otherwise CacheSizer trims the window.
  if (!options.flags.memory.resizable()) core.tail.window_bytes = tuning.tail_window_bytes;
  core.apply.waiting_bytes_max = tuning.unapplied_bytes;
  core.apply.client_bytes = options.flags.memory.client_bytes;
  core.apply.keys_max = tuning.apply_keys;
  core.apply.pipeline_entries = PipelineEntries(runtime, options.flags, tuning);
  core.upkeep = {tuning.flush_interval, tuning.flush_bytes, options.flags.memory};
  core.peers = {std::move(gate),
                process::IsPeerPortUnprotected(options.flags, options.listen_peer_urls)};
  core.tracing = core.apply.tracing = tracing;
  core.memory = options.flags.memory;
  core.reopen = std::move(reopen);
  return core;
}

CatchUp::Options CatchUpOptions(const StoreTier::Options& options) {
  const std::size_t file = options.tuning.spool_file_bytes;
  const SpoolFeed::Options feed{
      .cluster_id = options.hello.cluster_id,
      .self = NodeId(options.hello.node_id),
      .voters_only = options.hello.role == NodeRole::kVoter,
      .window_bytes = std::clamp(options.flags.memory.Current().buffer_bytes, 2 * file, 16 * file)};
  return {options.storage, options.place, options.flags.snapshot_rate, {feed, file}};
}

}  // namespace

mvcc::StoreOptions StoreTier::StoreOptions(process::Runtime& runtime,
                                           const process::CommonFlags& flags,
                                           const Tuning& tuning) {
  mvcc::StoreOptions options;
  options.loops = runtime.io_count();
  options.compaction_hashes = CompactionHasher::kRemembered;
  options.ring_bytes = tuning.event_ring_bytes;
  options.delete_table_bytes = tuning.delete_table_bytes;
  options.values = {flags.value_cache != 0 ? flags.value_cache : flags.memory.value_bytes,
                    tuning.value_min};
  options.memory = flags.memory;
  options.fragmented_bytes = tuning.fragmented_bytes;
  options.watch_bytes = &runtime.watch_bytes();
  options.load_threads = tuning.load_threads;
  options.on_load = tuning.on_load;
  options.on_load_thread = tuning.on_load_thread;
  options.write_behind = PipelineEntries(runtime, flags, tuning) != 0;
  return options;
}

StoreTier::StoreTier(process::Runtime& runtime, std::unique_ptr<mvcc::Store> store, Options options)
    : runtime_(runtime),
      store_(std::move(store)),
      options_(std::move(options)),
      watch_memory_(runtime.watch_bytes(), runtime.memory(), options_.flags.memory,
                    [this] {
                      const mvcc::MemoryUse use = store_->Memory();
                      return use.index + use.values;
                    }),
      tracing_(options_.flags, options_.hello.role, options_.hello.node_id, runtime.host(),
               metrics_),
      node_tracing_(tracing_.tracer() == nullptr
                        ? nullptr
                        : std::make_unique<NodeTracing>(*tracing_.tracer())),
      peer_gate_(std::make_shared<io::PeerGate>(options_.flags.allow_unverified_peers ||
                                                process::AuthenticatesPeers(options_.flags))),
      core_(runtime, *store_,
            CoreOptions(runtime, options_, peer_gate_, tracing(),
                        [this](const char* why) { Reopen(why); })),
      core_transport_(
          runtime.core(), core_.lineage(), options_.hello.role,
          [&](io::Accept accept) {
            return runtime.host().MakeTransport(runtime.core(), CoreTransport(), std::move(accept));
          },
          [this](const io::Hello& hello) -> io::ConnectionHandler* {
            if (hello.connection_class == io::ConnectionClass::kTail) return &core_.tail();
            return core_.log().Accept(hello);
          }),
      peer_listener_(runtime.host().MakeListener(
          runtime.core(), PeerTransport(),
          [this](const io::Hello& hello) { return ChooseLoop(hello); })),
      catch_up_(core_.turns(), runtime.host(), core_transport_, *store_, CatchUpOptions(options_)) {
  core_.SetCatchUp(catch_up_, source_finder_);
  core_.lineage().SetForcedFrom(options_.hello.replaced_cluster);
  const IoSettings settings = Settings();
  for (int i = 0; i < runtime_.io_count(); ++i) {
    ios_.push_back(
        std::make_unique<IoServices>(runtime_.io(i), i, settings, *store_, core_, metrics_));
    core_.AddIo(ios_.back().get());
  }
  resize_ = [this, events = settings.events](const MemoryPlan& plan) {
    runtime_.memory().SetLimit(plan.client_bytes);
    events.SetLimits(mvcc::EventLimits::For(plan.client_bytes, runtime_.io_count()));
    core_.turns().Now();
  };
  status_page_ =
      std::make_unique<StatusPage>(*this, options_.flags, NodeId(options_.hello.node_id));
  AddGauges();
  AddIoGauges();
  process::AddBuildMetrics(options_.hello.role, metrics_);
  process::AddProcessMetrics(runtime_, options_.flags.memory, metrics_);
}

StoreTier::~StoreTier() = default;

io::TransportOptions StoreTier::PeerTransport() const {
  io::TransportOptions transport = process::PeerTransport(options_.flags, options_.hello);
  transport.gate = peer_gate_;
  transport.replaced_cluster = [this] { return core_.lineage().forced_from(); };
  transport.hello.features |= io::kFeatureLineage;
  return transport;
}

io::TransportOptions StoreTier::CoreTransport() const {
  io::TransportOptions transport = PeerTransport();
  const std::size_t entries = PipelineEntries(runtime_, options_.flags, options_.tuning);
  if (entries == 0) return transport;
  transport.send_stage.run =
      runtime_.host().MakeOffload(runtime_.core(), "send", process::Host::Urgency::kAllWait);
  if (entries == 1) transport.send_stage.bytes_min = 1;  // everything is handed over
  return transport;
}

IoSettings StoreTier::Settings() {
  IoSettings settings;
  settings.host = &runtime_.host();
  settings.loops = runtime_.io_count();
  settings.cluster_id = options_.hello.cluster_id;
  settings.transport = PeerTransport();
  settings.lineage = &core_.lineage();
  settings.frontend = process::FrontendOptions(options_.flags, runtime_);
  settings.frontend.edge.limits = options_.limits;
  settings.frontend.edge.election_timeout = options_.core.gate.election_timeout;
  settings.frontend.edge.tracer = tracing_.tracer();
  settings.tuning = options_.tuning;
  settings.auth = options_.flags.auth;
  settings.authenticates_peers = process::AuthenticatesPeers(options_.flags);
  settings.tracing = tracing();
  settings.waits = &core_.waits();
  settings.marks = &marks_;
  settings.event_feed = core_.event_feed();
  const auto limits = mvcc::EventLimits::For(runtime_.memory().limit(), runtime_.io_count());
  settings.events = {options_.tuning.event_limits.value_or(limits), runtime_.memory()};
  settings.events.AddMetrics(metrics_);
  settings.watch_memory = &watch_memory_;
  watch_memory_.AddMetrics(metrics_);
  settings.watch_progress_interval = options_.flags.watch_progress_interval;
  return settings;
}

rpc::HttpHandler StoreTier::Http(bool client_port) {
  api::HttpSources sources{.client_port = client_port};
  sources.health = [this] {
    // Whoever sees that it is ready finds its gauges, which another loop writes.
    const bool starting = !ios_.front()->figures().ready.load(std::memory_order_acquire);
    return HealthStatusOf(*core_.board().Latest(), {.hang = runtime_.host().hang(),
                                                    .memory = store_->MemoryShortage(),
                                                    .join = core_.board().join_progress(),
                                                    .obstacle = why_unready_ ? why_unready_() : "",
                                                    .starting = starting});
  };
  sources.certificate = [this] { return certificates_.WhyNoClientConnects(); };
  sources.metrics = &metrics_;
  return api::MakeHttpHandler(std::move(sources));
}

void StoreTier::AddGauges() {
  const auto add = [this](std::string_view name, std::string_view help, auto read) {
    metrics_.AddGauge(name, help, "", std::move(read));
  };
  metrics_.AddGauge("etcd_server_id", "Always 1; the label is this node's ID",
                    fmt::format(R"(server_id="{:x}")", options_.hello.node_id), [] { return 1.0; });
  core_.read_leases().AddMetrics(metrics_, runtime_.host().clock());
  const FactsBoard& board = core_.board();
  add("etcd_server_has_leader", "1 if a leader is known",
      [&board] { return board.Latest()->condition.has_leader ? 1.0 : 0.0; });
  add("etcd_server_is_leader", "1 if this voter leads",
      [&board] { return board.Latest()->is_leader ? 1.0 : 0.0; });
  metrics_.AddCounterFunction(
      "etcd_server_leader_changes_seen_total", "Leaders heard of, the first one included", {},
      [&board] { return static_cast<double>(board.Latest()->leader_changes); });
  metrics_.AddCounterFunction("etcd_server_proposals_committed_total",
                              "The last log entry known to be committed", {},
                              [&board] { return static_cast<double>(board.commit()); });
  add("coppice_values_in_memory_bytes", "Newest values in memory, those under 128 bytes aside",
      [&store = *store_] { return static_cast<double>(store.Values().bytes); });
  metrics_.AddCounterFunction(
      "coppice_values_read_from_disk_total", "Newest values that were not in memory when needed",
      {}, [&store = *store_] { return static_cast<double>(store.Values().reads); });
  add("coppice_index_bytes", "Memory of the key index, with its history and the leases",
      [&store = *store_] { return static_cast<double>(store.Memory().index); });
  add("coppice_memory_needed_bytes", "The lowest --memory-limit at which this node's data fits",
      [this] {
        return static_cast<double>(options_.flags.memory.LimitFor(store_->Memory().demand()));
      });
  add("coppice_cluster_version", "N of the release 0.N whose features the cluster may use",
      [&board] { return static_cast<double>(board.Latest()->cluster_version); });
  add("coppice_raft_term", "The highest raft term seen",
      [&board] { return static_cast<double>(board.Latest()->term.value()); });
  const ViewFigures& view = ios_.front()->figures();
  add("coppice_applied_index", "The last log entry applied",
      [&view] { return static_cast<double>(view.applied.load(std::memory_order_relaxed)); });
  metrics_.AddCounterFunction(
      "etcd_server_proposals_applied_total", "The last log entry applied", {},
      [&view] { return static_cast<double>(view.applied.load(std::memory_order_relaxed)); });
  add("coppice_revision", "The store's revision",
      [&view] { return static_cast<double>(view.revision.load(std::memory_order_relaxed)); });
  add("coppice_staleness_seconds",
      "How long ago the last read round whose index is applied was begun; -1: none was yet",
      [&view, &clock = runtime_.host().clock()] {
        const Time fresh_as_of = view.fresh_as_of.load(std::memory_order_relaxed);
        if (fresh_as_of == 0) return -1.0;
        return static_cast<double>(clock.Now() - fresh_as_of) / kSecond;
      });
  add("coppice_reads_granted", "Reads that a proxy's connection may have in flight here",
      [&view] { return static_cast<double>(view.granted.load(std::memory_order_relaxed)); });
}

void StoreTier::AddIoGauges() {
  for (const auto& io : ios_) {
    const ViewFigures& figures = io->figures();
    metrics_.AddGauge("etcd_debugging_mvcc_watcher_total",
                      "Watches of clients and subscriptions of proxies", {},
                      [&figures] { return static_cast<double>(figures.watchers.load()); });
    metrics_.AddGauge("etcd_debugging_mvcc_slow_watcher_total",
                      "Watchers that are behind the current revision", {},
                      [&figures] { return static_cast<double>(figures.slow_watchers.load()); });
    metrics_.AddCounterFunction(
        "coppice_snapshots_sent_total", "Snapshots sent to other nodes", {},
        [&sender = io->node().sender()] { return static_cast<double>(sender.sent()); });
    metrics_.AddCounterFunction(
        "coppice_forwarded_requests_total", "Requests that proxies and other nodes sent on to here",
        {}, [&figures] {
          return static_cast<double>(figures.received.load(std::memory_order_relaxed));
        });
  }
}

io::Transport* StoreTier::ChooseLoop(const io::Hello& hello) {
  if (hello.connection_class == io::ConnectionClass::kSnapshot) {
    // To a voter that was rolled back, a learner of the abandoned history only seems to be ahead.
    const Condition& condition = facts().condition;
    const bool cut_off = facts().learner && !(condition.ready() && condition.confirmed);
    if (cut_off && hello.role == NodeRole::kVoter) return nullptr;
    // One loop knows all states that are being sent: a lost connection finds its own again.
    return &ios_.front()->transport().inner();
  }
  if (hello.connection_class != io::ConnectionClass::kRequest) return &core_transport_.inner();
  next_io_ = (next_io_ + 1) % static_cast<int>(ios_.size());
  return &ios_[static_cast<std::size_t>(next_io_)]->transport().inner();
}

Status StoreTier::ListenForPeers() {
  for (const api::Url& url : options_.listen_peer_urls) {
    COPPICE_RETURN_IF_ERROR(peer_listener_->Listen(url.host, url.port).status());
  }
  return OkStatus();
}

Status StoreTier::ListenForClients() {
  store_metrics_ = std::make_unique<StoreMetrics>(runtime_.host(), core_, catch_up_, metrics_);
  const rpc::HttpHandler http = Http(/*client_port=*/true);
  std::vector<rpc::Server*> servers;
  servers.reserve(ios_.size());
  for (auto& services : ios_) servers.push_back(&services->frontend().OpenServer(http));
  COPPICE_RETURN_IF_ERROR(listeners_.ListenForClients(servers, /*has_store=*/true, metrics_));
  status_page_->Start(http, options_.hello.role);
  if (options_.flags.listen_metrics_urls.empty()) return OkStatus();
  return listeners_.ListenForMetrics(status_page_->MakeServer(Http(/*client_port=*/false)));
}

void StoreTier::Start() {
  core_.Start();
  process::OnMemoryResize(runtime_.core(), options_.flags.memory, resize_);
  if (store_metrics_ != nullptr) store_metrics_->Start();
  for (auto& services : ios_) {
    services->loop().Post([&services = *services] { services.Start(); });
  }
}

void StoreTier::Shutdown() {
  reopens_ = false;
  if (!std::exchange(stopping_, true)) EndClientsAfterDelay();
}

void StoreTier::Reopen(const char* why) {
  if (std::exchange(stopping_, true)) return;
  reopens_ = true;
  COPPICE_LOG(kInfo, "{}", why);
  runtime_.core().Post([this] { EndClientsAfterDelay(); });
}

Status StoreTier::Close() {
  COPPICE_RETURN_IF_ERROR(core_.Stop());
  if (!reopens_) return OkStatus();
  // The next start opens whichever directory is recorded, and fetches again if that is the old one.
  if (const Status moved = core_.MoveToSnapshot(); !moved.ok()) {
    EndProcessIfInDoubt(runtime_.host(), moved);
    COPPICE_LOG(kError, "cannot install the snapshot: {}; trying again", MessageOf(moved));
  }
  return OkStatus();
}

void StoreTier::EndClientsAfterDelay() {
  core_.Drain();
  EndClients(options_.flags.shutdown_delay, /*announce_stop=*/!reopens_);
}

void StoreTier::ShutdownReplaced() {
  reopens_ = false;
  const bool was_stopping = std::exchange(stopping_, true);
  core_.Drain();
  for (auto& services : ios_) {
    services->loop().Post([&services = *services] { services.ClusterReplaced(); });
  }
  if (!was_stopping) EndClients(/*delay=*/0, /*announce_stop=*/false);
}

void StoreTier::EndClients(Micros delay, bool announce_stop) {
  using Done = process::ClientListeners::Done;
  listeners_.Drain(
      delay,
      [this, announce_stop, upstreams = core_.log().Neighbors()](int index, Done done) {
        if (index == 0 && announce_stop) {
          done = [this, upstreams, done] { status_page_->AnnounceStop(upstreams, done); };
        }
        io(index).Drain(announce_stop ? rpc::kShutdownGrace : kDrainGrace, std::move(done));
      },
      [this](const Done& done) {
        peer_listener_->Close();
        AwaitReadLeases(runtime_.core().now() + kDrainGrace, done);
      });
}

// A lease that a child has not returned by `until` is left to expire.
void StoreTier::AwaitReadLeases(Time until, const std::function<void()>& done) {
  io::Loop& loop = runtime_.core();
  if (core_.read_leases().drained() || loop.now() >= until) return done();
  loop.RunAt(loop.now() + kReadLeasesCheck, [this, until, done] { AwaitReadLeases(until, done); });
}

}  // namespace coppice::node
