#include "test/sim/machine.h"

#include <fmt/format.h>
#include <stdlib.h>

#include <filesystem>
#include <utility>

#include "common/base/check.h"
#include "common/io/disk/replace_file.h"
#include "common/mvcc/rocksdb/rocksdb_engine.h"
#include "common/node/testing/memory_files.h"
#include "learner/affiliation_file.h"
#include "learner/identity_file.h"
#include "test/sim/metric_coverage.h"

namespace coppice::sim {
namespace {

bool EraseDeleteTable(std::shared_ptr<mvcc::MemoryDisk> rows) {
  constexpr auto kMeta = mvcc::KvEngine::Family::kMeta;
  mvcc::MemoryEngine engine(std::move(rows));
  std::vector<mvcc::KvEngine::Write> erasures;
  const Status read = engine.Scan(kMeta, "deletes/", "deletes0", [&](auto key, auto /*value*/) {
    erasures.push_back({kMeta, std::string(key), "", true});
    return true;
  });
  return read.ok() && !erasures.empty() && engine.Apply(erasures).ok();
}

constexpr const char* kDataDir = "data";

api::Url PeerUrl(const std::string& host) {
  return {host, kPeerPort};
}

api::ListenUrl NamespaceUrl(const std::string& host, std::uint16_t port, std::string_view prefix) {
  const auto urls = api::ParseListenUrls(
      "--listen-client-urls", fmt::format("http://{}:{}?namespace={}", host, port, prefix));
  COPPICE_CHECK(urls.ok());
  return urls->front();
}

std::uint64_t IncarnationOf(HostId host, std::uint64_t starts) {
  return static_cast<std::uint64_t>(host) << 16 | starts;
}

}  // namespace

std::string Machine::SecondName(const std::string& name) {
  return name + "-moved";
}

Machine::Machine(Fabric& fabric, const Plan& plan, NodeRole role, std::string name, HostId host,
                 Names names, Hooks hooks)
    : fabric_(fabric),
      plan_(plan),
      role_(role),
      name_(std::move(name)),
      host_(host),
      names_(std::move(names)),
      hooks_(std::move(hooks)),
      clock_(fabric.scheduler, plan.ClockOf(host).start, plan.ClockOf(host).ppm),
      disk_(fabric, static_cast<std::uint64_t>(host)) {}

Machine::~Machine() {
  if (process_ != nullptr) {
    process_->Die();
    Destroy();
  }
  if (!rocksdb_.empty()) std::filesystem::remove_all(rocksdb_);
}

node::StoreTier* Machine::tier_of_store() {
  if (voter_ != nullptr) return &voter_->tier();
  return learner_ != nullptr && !saw_replacement_ ? &learner_->tier() : nullptr;
}

process::CommonFlags Machine::Flags() const {
  process::CommonFlags flags;
  flags.name = name_;
  flags.zone = names_.zone;
  flags.listen_client_urls = {{{name_, kClientPort}, {}}};
  if (plan_.lasting.on) {
    flags.listen_client_urls.push_back(NamespaceUrl(name_, kNamespacePort, kNamespace));
    flags.listen_client_urls.push_back(NamespaceUrl(name_, kKeysPort, kKeysNamespace));
  }
  flags.memory.client_bytes = plan_.lasting.client_bytes;
  flags.threads = plan_.threads;
  flags.watch_progress_interval = plan_.watch_progress_interval;
  flags.value_cache = plan_.value_cache;
  flags.auth.bcrypt_cost = kBcryptCost;
  flags.auth.token_ttl = plan_.auth.token_ttl;
  // The simulated transport skips the proof.
  if (plan_.Has(FaultKind::kVolumeLoss)) flags.peer_secret = "secret";
  return flags;
}

// With a pipeline, slow apply does not hold up the core loop.
node::Tuning Machine::Tuning() const {
  node::Tuning tuning = plan_.tuning;
  if (plan_.lasting.AppliesSlowly(host_)) tuning.pipeline_entries = tuning.pipeline_threads = 1;
  return tuning;
}

process::Storage Machine::StorageOf() {
  process::Storage storage;
  storage.disk = &disk_;
  storage.open_engine = [this](const std::string& path) {
    // The rows are elsewhere, but a learner that switches clusters renames this directory.
    if (role_ == NodeRole::kLearner) (void)disk_.memory().CreateDirectories(path);
    return OpenStore(path);
  };
  storage.remove_engine = [this](const std::string& path) {
    const std::string name = path.substr(path.rfind('/') + 1);
    rows_.erase(name);
    node::RemoveMemoryFiles(disk_.memory(), path);
    return plan_.rocksdb ? mvcc::RemoveRocksDb(RocksDbPath(name)) : OkStatus();
  };
  return storage;
}

std::string Machine::RocksDbPath(const std::string& name) {
  if (rocksdb_.empty()) {
    rocksdb_ = (std::filesystem::temp_directory_path() / "coppice-sim-XXXXXX").string();
    COPPICE_CHECK(::mkdtemp(rocksdb_.data()) != nullptr, "a temporary directory can be made");
  }
  return rocksdb_ + "/" + name;
}

StatusOr<std::unique_ptr<mvcc::KvEngine>> Machine::OpenStore(const std::string& path) {
  const std::string name = path.substr(path.rfind('/') + 1);
  if (!plan_.rocksdb) {
    std::shared_ptr<mvcc::MemoryDisk>& rows = rows_[name];
    if (rows == nullptr) rows = std::make_shared<mvcc::MemoryDisk>();
    COPPICE_RETURN_IF_ERROR(node::ImportMemoryFiles(disk_.memory(), path, *rows));
    node::RemoveMemoryFiles(disk_.memory(), path);
    if (plan_.loses_delete_tables && starts_ % 2 == 0 && EraseDeleteTable(rows)) {
      fabric_.coverage.Add("delete-tables-lost");
    }
    rows->SetFailure(store_failure_);
    return std::make_unique<SimEngine>(rows, *process_, plan_.flush_chance, plan_.snapshot_files);
  }
  fabric_.coverage.Add("stores-in-rocksdb");
  mvcc::RocksDbOptions options;
  options.no_background_work = true;
  COPPICE_ASSIGN_OR_RETURN(auto store, mvcc::OpenRocksDb(RocksDbPath(name), options));
  return std::make_unique<SimEngine>(std::move(store), store_failure_, *process_,
                                     plan_.flush_chance);
}

void Machine::SetStoreFailure(const Status& status) {
  for (const auto& [name, rows] : rows_) rows->SetFailure(status);
  store_failure_ = status;
}

void Machine::Start() {
  COPPICE_CHECK(process_ == nullptr);
  if (!powered_) served.Forget();
  if (!std::exchange(powered_, true)) fabric_.network.StartHost(host_);
  ++starts_;
  started_at_.push_back(fabric_.scheduler.now());
  refused = saw_replacement_ = false;
  Process::Options options;
  options.name = name_;
  options.host = host_;
  options.incarnation = IncarnationOf(host_, starts_);
  options.threads = plan_.threads;
  options.hesitation = plan_.hesitation;
  options.hesitation_max = plan_.hesitation_max;
  options.work_times = &work_times;
  process_ = std::make_unique<Process>(fabric_, clock_, std::move(options));
  process_->SetOnEnd([this] { Ended(); });
  process_->SetAfterTurn([this] {
    hooks_.after_turn(*this);
    EndIfReplaced();
  });
  disk_.SetProcess(process_.get());
  fabric_.running = process_.get();
  Begin();
  fabric_.running = nullptr;
  process_->EndOfTurn();
}

void Machine::Begin() {
  switch (role_) {
    case NodeRole::kVoter:
      return StartVoter();
    case NodeRole::kLearner:
      return StartLearner();
    case NodeRole::kProxy:
      return StartProxy();
  }
}

voter::VoterOptions Machine::OptionsOfVoter() const {
  voter::VoterOptions options;
  options.flags = Flags();
  options.data_dir = kDataDir;
  options.listen_peer_urls = {PeerUrl(name_)};
  options.advertise_peer_urls = {PeerUrl(name_)};
  for (const std::string& name : joins ? names_.neighbors : names_.voters) {
    options.initial_cluster.emplace_back(name, PeerUrl(name));
  }
  options.joins = joins;
  options.rejoin = plan_.Has(FaultKind::kVolumeLoss);
  options.replace_after = plan_.replace_after;
  options.heartbeat_interval = plan_.heartbeat;
  options.election_timeout = plan_.election_timeout;
  options.tuning = Tuning();
  options.wal_segment_bytes = plan_.wal_segment_bytes;
  options.raft_window_bytes = plan_.raft_window_bytes;
  options.log_entries_kept = plan_.log_entries_kept;
  options.log_bytes_kept = 0;
  options.corrupt_check_interval = plan_.corrupt_check_interval;
  options.attach = attach_options;
  if (change_flags) change_flags(options);
  return options;
}

std::string Machine::peer_url(bool moved) const {
  return PeerUrl(moved ? SecondName(name_) : name_).ToString();
}

void Machine::StartVoter() {
  const voter::VoterOptions options = OptionsOfVoter();
  const auto due = voter::FirstStart::IsDue(options, disk_);
  if (!due.ok()) return Refuse(due.status());
  if (!*due) return OpenVoter();
  // As voter::PassFirstStart does, but without a thread that waits.
  find_loop_ = process_->MakeLoop("first");
  first_start_ = std::make_unique<voter::FirstStart>(options, *process_, *find_loop_, disk_);
  find_loop_->Post([this] {
    first_start_->Start([this](const Status& status) {
      fabric_.scheduler.After(0, [this, status, starts = starts_] {
        if (starts != starts_ || process_ == nullptr || process_->dead()) return;
        if (!status.ok()) return Refuse(status);
        first_start_.reset();
        process_->Forget(*find_loop_);
        find_loop_.reset();
        fabric_.running = process_.get();
        OpenVoter();
        fabric_.running = nullptr;
        process_->EndOfTurn();
      });
    });
  });
  process_->Kick();
}

void Machine::OpenVoter() {
  auto voter = voter::Voter::Open(OptionsOfVoter(), *process_, StorageOf());
  if (!voter.ok()) return Refuse(voter.status());
  voter_ = *std::move(voter);
  voter_->Start();
  OpenPort();
}

void Machine::StartLearner() {
  const auto loaded = learner::LoadIdentity(disk_, kDataDir, NodeId(process_->RandomId()));
  if (!loaded.ok()) return Refuse(loaded.status());
  const learner::Identity identity = *loaded;
  if (identity.cluster_id != 0) return OpenLearner();
  // As learner::FindCluster does, but without a thread that waits.
  io::TransportOptions transport;
  transport.hello.node_id = identity.id.value();
  transport.hello.boot_nonce = process_->RandomId();
  transport.hello.role = NodeRole::kLearner;
  transport.hello.features |= io::kFeatureLineage;
  std::vector<api::Url> upstream;
  for (const std::string& name : names_.voters) upstream.push_back(PeerUrl(name));
  find_loop_ = process_->MakeLoop("find");
  find_transport_ = process_->MakeTransport(*find_loop_, transport, nullptr);
  links::ClusterFinder::Callbacks callbacks;
  callbacks.found = [this, id = identity.id](const links::Affiliation& found) {
    fabric_.scheduler.After(0, [this, id, found, starts = starts_] {
      if (starts == starts_ && process_ != nullptr && !process_->dead()) JoinCluster(id, found);
    });
  };
  finder_ =
      std::make_unique<links::ClusterFinder>(*find_loop_, *find_transport_, upstream, callbacks);
  find_loop_->Post([this] { finder_->Start(); });
  process_->Kick();
}

void Machine::JoinCluster(NodeId id, const links::Affiliation& found) {
  finder_.reset();
  find_transport_.reset();
  process_->Forget(*find_loop_);
  find_loop_.reset();
  Status saved = disk_.CreateDirectories(kDataDir);
  if (saved.ok()) saved = learner::SaveAffiliation(disk_, kDataDir, found);
  if (saved.ok()) saved = learner::SaveIdentity(disk_, kDataDir, {id, found.cluster_id});
  if (!saved.ok()) return Refuse(saved);
  fabric_.running = process_.get();
  OpenLearner();
  fabric_.running = nullptr;
  process_->EndOfTurn();
}

void Machine::OpenLearner() {
  learner::LearnerOptions options;
  options.flags = Flags();
  options.data_dir = kDataDir;
  options.listen_peer_urls = {PeerUrl(name_)};
  options.advertise_peer_urls = {PeerUrl(name_)};
  if (names_.upstream.empty()) {
    for (const std::string& name : names_.voters) options.upstream.push_back(PeerUrl(name));
  } else {
    options.upstream.push_back(PeerUrl(names_.upstream));
  }
  options.relay_fan_out = plan_.relay_fan_out;
  options.archive = archive_options;
  options.tuning = Tuning();
  auto learner = learner::Learner::Open(options, *process_, StorageOf());
  if (!learner.ok()) return Refuse(learner.status());
  learner_ = *std::move(learner);
  learner_->Start();
  OpenPort();
}

void Machine::StartProxy() {
  proxy::ProxyOptions options;
  options.flags = Flags();
  for (const std::string& name : names_.voters) options.upstreams.push_back(PeerUrl(name));
  options.watch_buffer_bytes = plan_.tuning.event_ring_bytes;
  options.event_limits = plan_.tuning.event_limits;
  if (options.event_limits) options.event_limits->reserved = options.watch_buffer_bytes;
  options.connections = plan_.connections;
  proxy_ = std::make_unique<proxy::Proxy>(options, *process_, std::exchange(follow_, {}));
  proxy_->Start();
  OpenPort();
}

void Machine::OpenPort() {
  std::vector<GrpcPort::Target> targets;
  if (node::StoreTier* const tier = tier_of_store()) {
    for (int i = 0; i < tier->io_count(); ++i) {
      targets.push_back({&process_->SlotOf(tier->io(i).loop()), &tier->io(i).frontend().methods()});
    }
  } else {
    for (int i = 0; i < proxy_->runtime().io_count(); ++i) {
      proxy::ProxyLoop& loop = proxy_->loop(i);
      targets.push_back({&process_->SlotOf(loop.loop()), &loop.frontend().methods()});
    }
  }
  port_ = std::make_unique<GrpcPort>(*process_, kClientPort, std::move(targets));
  if (plan_.lasting.on) {
    port_->Listen(kNamespacePort, /*listener=*/1);
    port_->Listen(kKeysPort, /*listener=*/2);
  }
  process_->Kick();
}

void Machine::Refuse(const Status& status) {
  if (process_->dead()) return;  // it died within: Ended follows
  process_->Die();
  process_->SetOnEnd([this, status] {
    Destroy();
    hooks_.refused(*this, status);
  });
  // Die tells a handler that was set before.
}

void Machine::Kill(bool power_loss, Rng& rng) {
  if (process_ == nullptr) return;
  process_->Die();
  if (power_loss) {
    fabric_.network.StopHost(host_, true);
    powered_ = false;
  }
  Destroy();
  if (power_loss) disk_.memory().Crash(rng);
}

void Machine::Stop() {
  if (voter_ == nullptr && learner_ == nullptr && proxy_ == nullptr) return;
  process::Runtime& runtime = voter_ != nullptr     ? voter_->runtime()
                              : learner_ != nullptr ? learner_->runtime()
                                                    : proxy_->runtime();
  runtime.core().Post([this] {
    if (voter_ != nullptr) voter_->Shutdown();
    if (learner_ != nullptr) learner_->Shutdown();
    if (proxy_ != nullptr) proxy_->Shutdown();
  });
  process_->SetAfterTurn([this, &runtime] {
    hooks_.after_turn(*this);
    if (process_->dead() || !runtime.core().stopped()) return;
    // Every loop is told at once, so this is the end of all of them.
    if (voter_ != nullptr) (void)voter_->Finish();
    if (learner_ != nullptr) (void)learner_->Finish();
    process_->Die();
  });
  process_->Kick();
}

void Machine::Pause(Micros time) {
  if (process_ != nullptr) process_->PauseUntil(fabric_.scheduler.now() + time);
}

void Machine::Wipe() {
  COPPICE_CHECK(process_ == nullptr);
  for (const auto& [path, bytes] : disk_.memory().Image()) {
    // An error that a fault has planted for the process may strike here, once.
    const std::string folder = path.substr(0, path.rfind('/'));
    io::MemoryDisk& disk = disk_.memory();
    if (!disk.Remove(path).ok()) (void)disk.Remove(path);
    if (!disk.SyncDirectory(folder).ok()) (void)disk.SyncDirectory(folder);  // for ever
  }
  rows_.clear();
  served.Forget();
  if (!rocksdb_.empty()) std::filesystem::remove_all(rocksdb_);
  rocksdb_.clear();
  damaged = refused = false;
}

Machine::Image Machine::Copy() {
  COPPICE_CHECK(!plan_.rocksdb);
  Image image{disk_.memory().Image(), {}};
  for (const auto& [name, rows] : rows_) image.stores[name] = rows->Clone();
  return image;
}

void Machine::Restore(const Image& image) {
  Wipe();  // which keeps the directories, and forgets the served revision
  for (const auto& [path, bytes] : image.files) {
    COPPICE_CHECK(io::ReplaceFile(disk_.memory(), path, bytes).ok());
  }
  for (const auto& [name, rows] : image.stores) rows_[name] = rows->Clone();
}

std::string Machine::FileOfData() {
  for (const auto& [path, bytes] : disk_.memory().Image()) {
    const bool asks = joins && (path.ends_with("/joined") || path.ends_with("/lock"));
    if (!asks) return path;
  }
  return {};
}

bool Machine::SeesAnotherHistory() {
  if (proxy_ != nullptr) {
    return proxy_->replacement().cluster_id != 0 || proxy_->lineage().has_met_foreign();
  }
  if (learner_ != nullptr && (learner_->replaced() || learner_->tail().other_history_at() != 0)) {
    return true;
  }
  node::StoreTier* const tier = tier_of_store();
  return tier != nullptr && tier->core().lineage().has_met_foreign();
}

void Machine::EndIfReplaced() {
  if (process_->dead()) return;
  if (learner_ != nullptr && learner_->replaced() && learner_->runtime().core().stopped()) {
    process_->DropInput();
    port_.reset();  // Finish destroys the services behind it
    (void)learner_->Finish();
    served.Forget();
  } else if (proxy_ != nullptr && proxy_->runtime().core().stopped()) {
    follow_ = proxy_->replacement();
  } else {
    return;
  }
  saw_replacement_ = true;
  process_->Die();
}

void Machine::Ended() {
  const bool power_loss = disk_.TakePowerLoss();
  if (power_loss) {
    fabric_.network.StopHost(host_, true);
    powered_ = false;
  }
  Destroy();
  if (power_loss) disk_.memory().Crash(disk_.rng());
  hooks_.ended(*this);
}

void Machine::Destroy() {
  hooks_.ending(*this);
  CountMetrics(*this, fabric_.coverage);
  fabric_.network.StopHost(host_, false);
  process_->DropInput();
  port_.reset();
  finder_.reset();
  find_transport_.reset();
  first_start_.reset();
  find_loop_.reset();
  voter_.reset();
  learner_.reset();
  proxy_.reset();
  process_->LoopsGone();
  process_.reset();
  disk_.SetProcess(nullptr);
  for (const auto& [name, rows] : rows_) rows->Crash();
}

}  // namespace coppice::sim
