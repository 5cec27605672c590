#include "voter/voter.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/api/advertised_urls.h"
#include "common/base/log.h"
#include "common/base/mutant.h"
#include "common/node/status_page.h"
#include "common/process/data_dir/data_dir.h"
#include "common/process/data_dir/initial_cluster.h"
#include "common/process/data_dir/restored.h"
#include "common/state/machine.h"
#include "voter/bootstrap/new_cluster.h"
#include "voter/bootstrap/recover_members.h"
#include "voter/bootstrap/restored_state.h"
#include "voter/leader_contact.h"
#include "voter/maintenance/initial_check.h"
#include "voter/membership/member_rules.h"
#include "voter/membership/outdated.h"

namespace coppice::voter {
namespace {

// Without learners a voter asks for a read round when it has reads, and else just often enough for
// its staleness to mean something to who looks at it.
constexpr Micros kRefreshAlone = 1000 * kMillisecond;
constexpr Micros kVoterTtl = 600 * kSecond;  // voters stay listed while they are down

// The host at which the other voters reach this one, which `member update` may have changed.
std::string PeerHostOf(Cluster cluster, const replica::Membership& newest) {
  if (newest.Find(cluster.self) != nullptr) cluster.SetMembers(newest);
  const PeerAddress* const own = cluster.Find(cluster.self);
  return own != nullptr ? own->host : std::string();
}

std::size_t BootWindowBytes(const VoterOptions& options) {
  return std::min(options.raft_window_bytes, options.flags.memory.Current().buffer_bytes);
}

}  // namespace

Voter::Voter(const VoterOptions& options, process::Host& host, process::Storage storage)
    : options_(options),
      storage_(std::move(storage)),
      runtime_(host, {host.ThreadsFor(options.flags.threads), /*has_core=*/true,
                      options.flags.memory.client_bytes}),
      floor_(std::make_unique<process::RulesFloor>(*storage_.disk, options.member_dir())),
      mark_(std::make_unique<process::ServedMark>(*storage_.disk, options.member_dir())) {}

Voter::~Voter() = default;

StatusOr<std::unique_ptr<Voter>> Voter::Open(const VoterOptions& options, process::Host& host,
                                             process::Storage storage) {
  std::unique_ptr<Voter> voter(new Voter(options, host, std::move(storage)));
  COPPICE_RETURN_IF_ERROR(voter->Init());
  return voter;
}

Status Voter::OpenStore(std::unique_ptr<mvcc::Store>& store, std::optional<BootLog>& boot) {
  COPPICE_RETURN_IF_ERROR(process::RemoveOtherStores(storage_, place_));
  COPPICE_ASSIGN_OR_RETURN(auto engine, storage_.open_engine(place_.path()));
  mark_->Bind();
  floor_->AfterOpen();
  COPPICE_ASSIGN_OR_RETURN(
      store, mvcc::Store::Open(std::move(engine), node::StoreTier::StoreOptions(
                                                      runtime_, options_.flags, options_.tuning)));
  const mvcc::ReadView& view = store->View(0);
  boot.emplace(view.applied, view.term, BootWindowBytes(options_), recovered_.hard_state.commit);
  store->Quiesce(0, true);
  return OkStatus();
}

Status Voter::OpenDirectories(const std::string& member) {
  const Directories::Owner owner{cluster_.files_id, cluster_.self};
  COPPICE_ASSIGN_OR_RETURN(auto found, Directories::Load(*storage_.disk, member, owner));
  // A new directory gets its identity first. One with a log waits until the log has confirmed it.
  if (!HasLog(*storage_.disk, member)) {
    COPPICE_RETURN_IF_ERROR(RecordIdentity(*storage_.disk, member, cluster_));
  }
  // Alone it asks nobody; those that are added to it remember this directory.
  if (cluster_.voters.size() == 1) {
    if (!found) {
      COPPICE_ASSIGN_OR_RETURN(
          found, Directories::Make(*storage_.disk, member, owner, runtime_.host().RandomId()));
    }
    if (found->stage() == Directories::Stage::kAsking) {
      COPPICE_RETURN_IF_ERROR(found->SetStage(Directories::Stage::kAdmitted));
    }
  }
  if (!found || found->stage() == Directories::Stage::kAsking) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      fmt::format("the other voters have not admitted {} yet: restart this voter",
                                  options_.data_dir));
  }
  directories_ = *std::move(found);
  return OkStatus();
}

// Whether the log goes on where the state ends. One that a snapshot was to replace is replaced now.
Status Voter::CheckLog(wal::Wal& wal, mvcc::Store& store, std::optional<BootLog>& boot) {
  const Index taken_at = place_.taken_at();
  const bool keep = COPPICE_MUTANT(kKeepOldLog);
  const bool replaced = taken_at != Index(0) && recovered_.first_index <= taken_at && !keep;
  COPPICE_RETURN_IF_ERROR(node::RecoverSpool(*storage_.disk, place_, store, replaced));
  if (replaced) {
    store.Visit([&](const mvcc::ReadView& view) {
      boot.emplace(view.applied, view.term, BootWindowBytes(options_));
    });
    // The spool may have taken the store beyond the snapshot, also in an interrupted start.
    const Index last = std::max(taken_at, boot->applied());
    COPPICE_RETURN_IF_ERROR(wal.Restart(last));
    recovered_.first_index = last + 1;
    recovered_.last_index = last;
  }
  const Index applied = boot->applied();
  if (applied <= recovered_.last_index && applied + 1 >= recovered_.first_index) return OkStatus();
  return MakeStatus(
      StatusCode::kDataLoss,
      fmt::format("{}: the store has applied entry {}, but the log has entries {} to {}: part of "
                  "the log is missing. Put the missing files back, or replace the member",
                  options_.data_dir, applied.value(), recovered_.first_index.value(),
                  recovered_.last_index.value()));
}

StatusOr<raft::BootState> Voter::OpenState(std::unique_ptr<mvcc::Store>& store,
                                           std::unique_ptr<wal::Wal>& wal) {
  const std::string member = options_.member_dir();
  COPPICE_RETURN_IF_ERROR(process::CheckVoterDirectory(*storage_.disk, options_.data_dir));
  COPPICE_RETURN_IF_ERROR(process::CreateDataDirectory(*storage_.disk, member));
  COPPICE_ASSIGN_OR_RETURN(lock_, storage_.disk->Lock(member + "/lock"));
  COPPICE_RETURN_IF_ERROR(OpenDirectories(member));
  NewCluster new_cluster(options_, *storage_.disk);
  COPPICE_RETURN_IF_ERROR(new_cluster.TakeFlag());
  if (!new_cluster.due())
    COPPICE_RETURN_IF_ERROR(CheckNotOutdated(*storage_.disk, options_.data_dir));
  COPPICE_ASSIGN_OR_RETURN(place_, process::StorePlace::Load(*storage_.disk, member));
  if (HasLog(*storage_.disk, member)) mark_->Load();
  floor_->BeforeOpen(/*first_start=*/!HasLog(*storage_.disk, member));
  COPPICE_ASSIGN_OR_RETURN(restored_, LoadRestoredState(*storage_.disk, member));
  // The log first: it knows whose directory this is, and refuses before the store is touched.
  wal::WalOptions wal_options;
  wal_options.cluster_id = cluster_.files_id;
  wal_options.node_id = cluster_.self.value();
  wal_options.segment_bytes = options_.wal_segment_bytes;
  Status opened = OkStatus();
  std::optional<BootLog> boot;
  // Entries come once the whole log is verified. They are not gathered first: what is applied needs
  // no memory, however long the log.
  const auto replay = [&](const EntryPtr& entry) {
    if (!boot && opened.ok()) opened = OpenStore(store, boot);
    if (boot) boot->Replay(entry);
  };
  COPPICE_ASSIGN_OR_RETURN(
      wal, wal::Wal::Open(*storage_.disk, member + "/wal", wal_options, replay, recovered_));
  if (!boot && opened.ok()) opened = OpenStore(store, boot);
  COPPICE_RETURN_IF_ERROR(opened);
  // From here on a directory without its log is one that has lost it.
  COPPICE_RETURN_IF_ERROR(directories_.SetStage(Directories::Stage::kTakesPart));
  COPPICE_ASSIGN_OR_RETURN(auto restored, process::Restored::Load(*storage_.disk, member));
  COPPICE_RETURN_IF_ERROR(restored.Start(*storage_.disk));
  COPPICE_RETURN_IF_ERROR(CheckLog(*wal, *store, boot));
  raft::BootState state = boot->Finish(recovered_, {});
  if (!CommitThrough(mark_->recovered().index, mark_->recovered().term, state)) mark_->Forget();
  COPPICE_RETURN_IF_ERROR(SettleMembers(*store, new_cluster.due(), state));
  COPPICE_RETURN_IF_ERROR(
      new_cluster.Make(runtime_.host().RandomId(), cluster_, state, *wal, *store));
  if (new_cluster.emptied_log()) COPPICE_RETURN_IF_ERROR(ReopenStore(store, boot, state));
  const replica::Membership members = NewestMembers(state);
  COPPICE_RETURN_IF_ERROR(CheckFlagsAgainstMembers(options_, cluster_.self, members));
  own_host_ = PeerHostOf(cluster_, members);
  return state;
}

// After NewCluster has emptied the log, the voter starts as if it had installed a snapshot.
Status Voter::ReopenStore(std::unique_ptr<mvcc::Store>& store, std::optional<BootLog>& boot,
                          raft::BootState& state) {
  recovered_.hard_state = {state.hard_state.term, state.hard_state.vote, state.last_index};
  recovered_.first_index = state.last_index + 1;
  recovered_.last_index = state.last_index;
  mark_->Forget();
  store.reset();
  COPPICE_RETURN_IF_ERROR(OpenStore(store, boot));
  state = boot->Finish(recovered_, ConfigurationOf(cluster_.members));
  return OkStatus();
}

// Sets the configuration that Raft starts from, and records this voter's identity.
Status Voter::SettleMembers(mvcc::Store& store, bool forces, raft::BootState& boot) {
  COPPICE_ASSIGN_OR_RETURN(const std::string saved, store.GetMeta(state::kConfigurationKey));
  const bool stored = !saved.empty() && raft::DecodeConfiguration(saved, boot.configuration);
  if (cluster_.by_files) {
    Status recovered = RecoverIdentity(store, boot);
    if (!recovered.ok() && !forces) return recovered;
  }
  if (!stored) boot.configuration = ConfigurationOf(cluster_.members);
  COPPICE_RETURN_IF_ERROR(CheckNotRemoved(boot.configuration));
  return RecordIdentity(*storage_.disk, options_.member_dir(), cluster_);
}

Status Voter::RecoverIdentity(mvcc::Store& store, const raft::BootState& boot) {
  COPPICE_ASSIGN_OR_RETURN(const auto restored,
                           process::Restored::Load(*storage_.disk, options_.member_dir()));
  state::Machine machine(store);
  COPPICE_RETURN_IF_ERROR(machine.Load());
  std::vector<replica::Member> hints =
      process::FounderIdentity(options_.initial_cluster, options_.cluster_token,
                               options_.flags.name)
          .members.members;
  hints.push_back(cluster_.members.members.front());
  auto members =
      RecoverMembers(restored.FoundersHash(cluster_.id), boot, machine.registry(), hints);
  if (!members) {
    return MakeStatus(
        StatusCode::kFailedPrecondition,
        fmt::format("{} was written by an older release and does not record all members of cluster "
                    "{:x}: start once with the original --name, --initial-cluster and "
                    "--initial-cluster-token. After that they may change",
                    options_.data_dir, cluster_.id));
  }
  COPPICE_LOG(kInfo, "recovered the {} members of cluster {:x} from {}", members->members.size(),
              cluster_.id, options_.data_dir);
  cluster_.SetMembers(*std::move(members));
  cluster_.by_files = false;
  return OkStatus();
}

Status Voter::CheckNotRemoved(const raft::Configuration& configuration) const {
  replica::Membership members;
  const bool known = replica::DecodeMembership(configuration.members, members) &&
                     members.HasRemoved(cluster_.self);
  const bool told =
      storage_.disk->Open(RemovedFile(options_.data_dir), io::Disk::Mode::kMustExist).ok();
  if (!known && !told) return OkStatus();
  return MakeStatus(
      StatusCode::kFailedPrecondition,
      fmt::format(
          "this voter was removed from the cluster. If --rejoin has replaced it, use the new "
          "data directory. Otherwise, to rejoin, remove {}, add it as a new member, and "
          "start it with --initial-cluster-state existing",
          options_.data_dir));
}

Status Voter::Init() {
  COPPICE_ASSIGN_OR_RETURN(cluster_, ClusterOf(options_, *storage_.disk));
  boot_nonce_ = runtime_.host().RandomId();
  // A lone attached voter may start again with an empty disk. Under the old cluster ID, learners
  // would take its new log for the continuation of the old one. --rejoin needs the derived ID.
  if (!options_.attach.endpoints.empty() && cluster_.voters.size() == 1 && !options_.rejoin &&
      !HasIdentity(options_, *storage_.disk)) {
    cluster_.id = cluster_.files_id = boot_nonce_;
  }
  boot_time_ = runtime_.host().clock().UnixMicros();
  std::unique_ptr<mvcc::Store> store;
  std::unique_ptr<wal::Wal> wal;
  COPPICE_ASSIGN_OR_RETURN(const raft::BootState boot, OpenState(store, wal));
  Wire(boot, std::move(store), std::move(wal));
  return tier_->ListenForPeers();
}

node::Members Voter::StaticMembers() const {
  node::Members members;
  for (const replica::Member& voter : cluster_.members.members) {
    replica::Registration member;
    member.id = voter.id;
    member.name = voter.name;
    member.role = NodeRole::kVoter;
    member.peer_urls = voter.peer_urls;
    if (voter.id == cluster_.self) {
      member.name = options_.flags.name;
      // A wildcard is reached where the other voters reach this one.
      std::vector<api::Url> listening;
      for (const api::ListenUrl& listen : options_.flags.listen_client_urls) {
        listening.push_back(listen.url);
      }
      member.client_urls =
          process::AdvertisedUrls(options_.flags.advertise_client_urls, listening, own_host_);
      member.read_defaults = api::ReadDefaultsOf(options_.flags.advertise_client_urls,
                                                 options_.flags.listen_client_urls);
      replica::SeparateNamespaces(member);
    }
    members.push_back(std::move(member));
  }
  return members;
}

io::Hello Voter::OwnHello() const {
  io::Hello hello;
  hello.cluster_id = cluster_.id;
  hello.replaced_cluster = cluster_.replaced;
  hello.node_id = cluster_.self.value();
  hello.boot_nonce = boot_nonce_;
  hello.directory_id = directories_.own();
  hello.restored = restored_;
  hello.role = NodeRole::kVoter;
  return hello;
}

node::StoreTier::Options Voter::TierOptions() const {
  node::StoreTier::Options options;
  options.flags = options_.flags;
  options.listen_peer_urls = options_.listen_peer_urls;
  options.limits = options_.flags.limits;
  // As etcd: a lease outlives an election.
  options.limits.lease_ttl_min = (options_.election_timeout * 3 / 2 + kSecond - 1) / kSecond;
  options.tuning = options_.tuning;
  options.hello = OwnHello();
  options.storage = storage_;
  options.place = place_;
  options.core.quota_bytes = options_.quota_bytes;
  options.core.refresh_alone = kRefreshAlone;
  options.core.judge_contact = LeaderContact(options_.election_timeout, kRefreshAlone);
  options.core.gate.election_timeout = options_.election_timeout;
  options.core.slow_wait = raft::SlowDelay(options_.election_timeout);
  options.core.apply.stall_max = options_.election_timeout;
  options.core.apply.floor = floor_.get();
  options.core.apply.mark = mark_.get();
  options.core.tail.reads_wal = true;
  options.core.tail.state_interval = options_.heartbeat_interval;
  return options;
}

RaftLog::Options Voter::LogOptions() const {
  RaftLog::Options options;
  options.loops = runtime_.io_count();
  options.driver.election_timeout = options_.election_timeout;
  options.driver.tracing = tier_->tracing();
  options.driver.syncs =
      &tier_->metrics().AddHistogram("etcd_disk_wal_fsync_duration_seconds", "Syncs of the log");
  tier_->status_page().SetLogSyncs(*options.driver.syncs);
  options.on_voter_connection = [&page = tier_->status_page()](NodeId voter, bool connected) {
    page.OnVoterConnection(voter, connected);
  };
  options.commands.auto_compaction = options_.auto_compaction;
  options.commands.corrupt_check_interval = options_.corrupt_check_interval;
  options.attach = options_.attach;
  options.election_timeout = options_.election_timeout;
  options.round_interval = kRefreshAlone;
  options.leadership = {options_.election_timeout, options_.learners_max, options_.replace_after,
                        options_.flags.auth.token_ttl};
  options.entries_kept = options_.log_entries_kept;
  options.bytes_kept = options_.log_bytes_kept;
  options.commands.space.self = cluster_.self;
  options.commands.space.data_dir = options_.data_dir;
  options.commands.space.memory = options_.flags.memory;
  if (options_.quota_bytes != 0) options.commands.space.quota_bytes = options_.quota_bytes;
  for (const replica::Registration& member : StaticMembers()) {
    if (member.id == cluster_.self) options.own = member;
  }
  options.own.boot = boot_time_;
  options.own.ttl = kVoterTtl;
  options.own.zone = options_.flags.zone;
  return options;
}

void Voter::Wire(const raft::BootState& boot, std::unique_ptr<mvcc::Store> store,
                 std::unique_ptr<wal::Wal> wal) {
  tier_ = std::make_unique<node::StoreTier>(runtime_, std::move(store), TierOptions());
  tier_->certificates().Watch(options_.attach_flags.tls(),
                              {"--attach-cert", "", "--attach-cacert"});
  node::ReplicaCore& core = tier_->core();
  core.SetStaticMembers(StaticMembers());
  Rng rng(runtime_.host().RandomId());
  raft::Config config;
  config.id = cluster_.self;
  config.heartbeat_interval = options_.heartbeat_interval;
  config.election_timeout = options_.election_timeout;
  // Otherwise node::CacheSizer trims the window.
  if (!options_.flags.memory.resizable()) config.window_bytes_max = options_.raft_window_bytes;
  config.term_id_seed = runtime_.host().RandomId();
  auto raft =
      std::make_unique<raft::Core>(config, boot, Rng(rng.Next()), runtime_.core().Refresh());
  const RaftLog::Environment environment{
      core,           core.turns(), runtime_.host(), tier_->transport(),
      *storage_.disk, core.store(), cluster_,        directories_};
  RaftLog::Options options = LogOptions();
  options.driver.applied = boot.applied;
  log_ = std::make_unique<RaftLog>(environment, std::move(options), Rng(rng.Next()),
                                   std::move(raft), std::move(wal));
  log_->NoteEntries(raft::UnappliedEntries(boot));
  core.SetLog(*log_);
  log_->AddMetrics(tier_->metrics());
  const double quota = static_cast<double>(
      options_.quota_bytes != 0 ? options_.quota_bytes : SpaceWatch::Options().quota_bytes);
  tier_->metrics().AddGauge("etcd_server_quota_backend_bytes", "Store size that raises NOSPACE", {},
                            [quota] { return quota; });
}

Status Voter::CompareWithOthers() {
  return PassInitialCheck(runtime_.host(), process::PeerTransport(options_.flags, OwnHello()),
                          log_->cluster(), tier_->core().store());
}

void Voter::Start() {
  runtime_.core().Post([this] {
    tier_->core().tail().Add(replica::TailSource::PathChanged{{cluster_.self}, true});
    log_->Start();
    tier_->Start();
  });
}

Status Voter::Run() {
  Start();
  runtime_.Run([this] { Shutdown(); });
  return Finish();
}

void Voter::Shutdown() {
  log_->Resign();
  tier_->Shutdown();
}

Status Voter::Finish() {
  log_->Stop();
  return tier_->Close();
}

}  // namespace coppice::voter
