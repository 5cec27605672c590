#include "learner/learner.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/api/advertised_urls.h"
#include "common/base/log.h"
#include "common/links/cluster_finder.h"
#include "common/process/data_dir/data_dir.h"
#include "learner/affiliation_file.h"
#include "learner/alternates.h"
#include "learner/find_cluster.h"
#include "learner/upstream_contact.h"

namespace coppice::learner {
namespace {

constexpr Micros kLeaderHeardWithin = 10 * kSecond;

}  // namespace

Learner::Learner(const LearnerOptions& options, process::Host& host, process::Storage storage)
    : options_(options),
      storage_(std::move(storage)),
      runtime_(host, {host.ThreadsFor(options.flags.threads), /*has_core=*/true,
                      options.flags.memory.client_bytes}),
      floor_(std::make_unique<process::RulesFloor>(*storage_.disk, options.data_dir)),
      mark_(std::make_unique<process::ServedMark>(*storage_.disk, options.data_dir)) {}

Learner::~Learner() = default;

StatusOr<std::unique_ptr<Learner>> Learner::Open(const LearnerOptions& options, process::Host& host,
                                                 process::Storage storage) {
  std::unique_ptr<Learner> learner(new Learner(options, host, std::move(storage)));
  COPPICE_RETURN_IF_ERROR(learner->Init());
  return learner;
}

Status Learner::Init() {
  process::Host& host = runtime_.host();
  boot_nonce_ = host.RandomId();
  boot_time_ = host.clock().UnixMicros();
  COPPICE_RETURN_IF_ERROR(process::CheckLearnerDirectory(*storage_.disk, options_.data_dir));
  COPPICE_RETURN_IF_ERROR(FindIdentity());
  COPPICE_ASSIGN_OR_RETURN(auto store, OpenSoundStore());
  Wire(std::move(store));
  if (archiver_ != nullptr) COPPICE_RETURN_IF_ERROR(archiver_->Recover());
  return tier_->ListenForPeers();
}

// Nothing is made on disk before the cluster is known: a learner whose upstream cannot be reached
// leaves nothing behind.
Status Learner::FindIdentity() {
  process::Host& host = runtime_.host();
  io::Disk& disk = *storage_.disk;
  COPPICE_ASSIGN_OR_RETURN(Identity known,
                           LoadIdentity(disk, options_.data_dir, NodeId(host.RandomId())));
  if (known.cluster_id == 0) {
    identity_ = known;
    COPPICE_ASSIGN_OR_RETURN(affiliation_, FindCluster(host, SurveyTransport(), upstream_,
                                                       options_.look_again, options_.on_undecided));
    known.cluster_id = affiliation_.cluster_id;
  }
  COPPICE_RETURN_IF_ERROR(process::CreateDataDirectory(disk, options_.data_dir));
  COPPICE_ASSIGN_OR_RETURN(lock_, disk.Lock(options_.data_dir + "/lock"));
  // Read again now that the directory is this process's: another may have had it meanwhile.
  COPPICE_ASSIGN_OR_RETURN(identity_, LoadIdentity(disk, options_.data_dir, known.id));
  if (identity_.cluster_id != 0) mark_->Load();
  floor_->BeforeOpen(/*first_start=*/identity_.cluster_id == 0);
  if (identity_.cluster_id != 0) {
    COPPICE_ASSIGN_OR_RETURN(affiliation_,
                             LoadAffiliation(disk, options_.data_dir, identity_.cluster_id));
    return OkStatus();
  }
  identity_ = known;
  COPPICE_RETURN_IF_ERROR(SaveAffiliation(disk, options_.data_dir, affiliation_));
  return SaveIdentity(disk, options_.data_dir, identity_);
}

StatusOr<std::unique_ptr<mvcc::Store>> Learner::OpenStore() {
  COPPICE_ASSIGN_OR_RETURN(const bool set_aside, kept_stores_.Recover());
  if (set_aside) {
    // Both were read for the store that is now kept.
    mark_->Forget();
    floor_->BeforeOpen(/*first_start=*/false);
  }
  COPPICE_ASSIGN_OR_RETURN(place_, process::StorePlace::Load(*storage_.disk, options_.data_dir));
  COPPICE_RETURN_IF_ERROR(process::RemoveOtherStores(storage_, place_));
  COPPICE_ASSIGN_OR_RETURN(auto engine, storage_.open_engine(place_.path()));
  mark_->Bind();
  floor_->AfterOpen();
  mvcc::StoreOptions options =
      node::StoreTier::StoreOptions(runtime_, options_.flags, options_.tuning);
  options.stops_at_memory_limit = true;
  COPPICE_ASSIGN_OR_RETURN(auto store, mvcc::Store::Open(std::move(engine), options));
  // A learner does not depend on the flush, and its next one reports a full disk.
  const Status flushed = node::RecoverSpool(*storage_.disk, place_, *store, /*replay=*/true);
  if (flushed.code() != StatusCode::kResourceExhausted) COPPICE_RETURN_IF_ERROR(flushed);
  return store;
}

// Other learners refuse to start, and leave the decision to the operator.
StatusOr<std::unique_ptr<mvcc::Store>> Learner::OpenSoundStore() {
  auto store = OpenStore();
  if (!options_.archive.open_target || store.status().code() != StatusCode::kDataLoss) return store;
  COPPICE_LOG(kError, "this learner's store is corrupt, so it will fetch a new one: {}",
              MessageOf(store.status()));
  COPPICE_RETURN_IF_ERROR(kept_stores_.Keep(identity_, KeptStores::kCorrupt));
  mark_->Forget();
  floor_->BeforeOpen(/*first_start=*/false);
  return OpenStore();
}

// Without a leader there may be no new store to fetch, and most of this one can still be read.
void Learner::OnCorruptStore() {
  const Time fresh_as_of = tier_->core().gate().fresh_as_of();
  if (stopping_ || replaced() || drops_store_ || fresh_as_of == 0 ||
      runtime_.core().now() - fresh_as_of > kLeaderHeardWithin) {
    return;
  }
  drops_store_ = kept_monitor_->RequestSwitch("cannot fetch a new store and keep the corrupt one");
  if (drops_store_) tier_->Shutdown();
}

void Learner::Wire(std::unique_ptr<mvcc::Store> store) {
  node::StoreTier::Options options;
  options.flags = options_.flags;
  options.listen_peer_urls = options_.listen_peer_urls;
  options.limits = options_.flags.limits;
  options.tuning = options_.tuning;
  options.hello = OwnHello();
  options.storage = storage_;
  options.place = place_;
  options.core.judge_contact = UpstreamContact(options_.ready_max_staleness);
  options.core.apply.floor = floor_.get();
  options.core.apply.mark = mark_.get();
  options.core.gate.election_timeout = options_.election_timeout;
  tier_ = std::make_unique<node::StoreTier>(runtime_, std::move(store), std::move(options));
  if (options_.archive.open_target) {
    const SegmentSpool spool(*storage_.disk, options_.data_dir,
                             options_.archive.location.ToString());
    archiver_ = std::make_unique<Archiver>(options_.archive, options_.flags.name, *tier_, spool,
                                           [this] { OnCorruptStore(); });
  }
  kept_monitor_ = std::make_unique<KeptStoreMonitor>(
      kept_stores_, *tier_, options_.delete_kept_stores_when_full,
      [this] { return archiver_ != nullptr && archiver_->ReleaseDiskSpace(); });
  for (int i = 0; i < tier_->io_count(); ++i) {
    tier_->io(i).forwarder().SetFallback(upstream_);
  }
  node::ReplicaCore& core = tier_->core();
  tail_ = std::make_unique<LogTail>(core.turns(), tier_->transport(), core.registry(),
                                    TailOptions(), Rng(runtime_.host().RandomId()));
  core.SetLog(*tail_);
  // An empty store would fit any history with this cluster ID.
  core.lineage().AddTermsOf(affiliation_.lineage);
  lookout_transport_ = runtime_.host().MakeTransport(runtime_.core(), SurveyTransport(), nullptr);
  links::Lookout::Owner& owner = *this;
  lookout_ = std::make_unique<links::Lookout>(runtime_.core(), *lookout_transport_, core.lineage(),
                                              links::Lookout::Options(), owner);
}

io::Hello Learner::OwnHello() const {
  io::Hello hello;
  hello.cluster_id = identity_.cluster_id;
  hello.node_id = identity_.id.value();
  hello.boot_nonce = boot_nonce_;
  hello.role = NodeRole::kLearner;
  hello.replaced_cluster = affiliation_.forced_from;
  return hello;
}

io::TransportOptions Learner::SurveyTransport() const {
  io::TransportOptions transport = process::PeerTransport(options_.flags, OwnHello());
  transport.hello.cluster_id = 0;
  transport.hello.features |= io::kFeatureLineage;
  return transport;
}

LogTail::Options Learner::TailOptions() const {
  LogTail::Options options;
  options.sink.cluster_id = identity_.cluster_id;
  options.sink.self = identity_.id;
  options.sink.buffer_bytes_max =
      std::min(options.sink.buffer_bytes_max, options_.flags.memory.buffer_bytes);
  options.sink.served = mark_->recovered().index;
  options.upstreams = upstream_;
  options.relay_fan_out = static_cast<std::size_t>(options_.relay_fan_out);
  options.data_dir = options_.data_dir;
  options.own.id = identity_.id;
  options.own.name = options_.flags.name;
  options.own.role = NodeRole::kLearner;
  options.own.zone = options_.flags.zone;
  options.own.boot = boot_time_;
  options.own.read_defaults =
      api::ReadDefaultsOf(options_.flags.advertise_client_urls, options_.flags.listen_client_urls);
  options.advertise_client_urls = options_.flags.advertise_client_urls;
  for (const api::ListenUrl& listen : options_.flags.listen_client_urls) {
    options.listen_client_urls.push_back(listen.url);
  }
  options.advertise_peer_urls = options_.advertise_peer_urls;
  options.listen_peer_urls = options_.listen_peer_urls;
  options.listen_metrics_urls = options_.flags.listen_metrics_urls;
  if (archiver_ != nullptr)
    options.on_applied = std::bind_front(&Archiver::Applied, archiver_.get());
  return options;
}

void Learner::Start() {
  runtime_.core().Post([this] {
    tail_->Start(tier_->core().applied(), tier_->core().applied_term());
    lookout_->Start(affiliation_);
    tier_->Start();
    kept_monitor_->Start();
    if (archiver_ != nullptr) archiver_->Start();
    if (options_.look_again) FollowSrvRecords();
  });
}

// Once a leader has answered, the registry knows the voters.
void Learner::FollowSrvRecords() {
  if (tail_->heard_at() != 0) return;
  if (std::vector<api::Url> urls = options_.look_again(); !urls.empty()) {
    upstream_ = urls;
    tail_->SetUpstreams(urls);
    for (int i = 0; i < tier_->io_count(); ++i) {
      runtime_.io(i).Post([this, i, urls] { tier_->io(i).forwarder().SetFallback(urls); });
    }
  }
  io::Loop& loop = runtime_.core();
  loop.RunAt(loop.now() + links::ClusterFinder::kLookAgainEvery, [this] { FollowSrvRecords(); });
}

Status Learner::Run() {
  Start();
  runtime_.Run([this] { Shutdown(); });
  return Finish();
}

// Told to stop as it was about to begin anew, it does so at its next start.
void Learner::Shutdown() {
  stopping_ = true;
  if (!std::exchange(replaced_by_, std::nullopt)) tier_->Shutdown();
}

Status Learner::Finish() {
  tail_->Stop();
  const Status closed = tier_->Close();
  if (archiver_ != nullptr) archiver_->Finish();
  if (!replaced() && !drops_store_) return closed;
  const bool keep = kept_monitor_->KeepsStore();
  if (keep && !closed.ok()) {
    COPPICE_LOG(kError, "the kept store lacks the writes since its last flush: {}",
                MessageOf(closed));
  }
  // They have the store open, and maybe another node's state that was being fetched.
  kept_monitor_.reset();
  lookout_.reset();
  tail_.reset();
  archiver_.reset();
  tier_.reset();
  return LetGoOfState(keep);
}

// If this fails, the next start confirms the cluster again.
void Learner::OnConfirmed() {
  affiliation_.provisional = false;
  affiliation_.lineage = tier_->core().lineage().Get();
  SaveAffiliation(*storage_.disk, options_.data_dir, affiliation_).IgnoreError();
}

std::vector<links::Lookout::Place> Learner::Places() const {
  const replica::Registry& registry = tier_->core().registry();
  std::vector<links::Lookout::Place> places;
  const auto place_of = [&](const api::Url& url) -> links::Lookout::Place& {
    for (links::Lookout::Place& place : places) {
      if (place.address.host == url.host && place.address.port == url.port) return place;
    }
    places.push_back({url.Address(), false, RegisteredAlternates(registry, url)});
    return places.back();
  };
  for (const api::Url& url : upstream_) place_of(url).upstream = true;
  for (const auto& [id, node] : registry.nodes()) {
    const replica::Registration& other = node.registration;
    if (other.role != NodeRole::kVoter || other.peer_urls.empty()) continue;
    const auto url = api::ParseUrl("registry", other.peer_urls.front());
    if (url.ok()) place_of(*url).registered = id;
  }
  return places;
}

bool Learner::OnReplaced(const links::Replacement& replacement) {
  if (stopping_ ||
      !kept_monitor_->RequestSwitch("cannot follow the new cluster and keep the old one's data")) {
    return false;
  }
  const std::uint64_t cluster_id = replacement.cluster_id;
  if (cluster_id == identity_.cluster_id) {
    COPPICE_LOG(kWarn,
                "cluster {:x} was recreated with the same ID: this learner cancels its watches "
                "and resynchronizes",
                cluster_id);
  } else {
    COPPICE_LOG(kWarn,
                "cluster {:x} has replaced cluster {:x}: this learner cancels its watches "
                "and follows the new cluster",
                cluster_id, identity_.cluster_id);
  }
  replaced_by_ = replacement;
  tier_->ShutdownReplaced();
  return true;
}

// The state goes first: with the new cluster's id it would be taken for that one's. A start after a
// crash between the two has no state and the old id, and comes here again.
Status Learner::LetGoOfState(bool keep) {
  io::Disk& disk = *storage_.disk;
  const std::string_view what = replaced() ? KeptStores::kOldCluster : KeptStores::kCorrupt;
  const Status moved = keep ? kept_stores_.Keep(identity_, what) : kept_stores_.Discard();
  if (!replaced())
    return moved.ok() ? moved : Annotate(moved, "cannot set the corrupt store aside");
  if (!moved.ok()) return Annotate(moved, "cannot set the old cluster's store aside");
  COPPICE_RETURN_IF_ERROR(SaveAffiliation(disk, options_.data_dir, *replaced_by_));
  identity_.cluster_id = replaced_by_->cluster_id;
  return SaveIdentity(disk, options_.data_dir, identity_);
}

}  // namespace coppice::learner
