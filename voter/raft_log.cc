#include "voter/raft_log.h"

#include <sysexits.h>

#include <algorithm>

#include "common/base/log.h"
#include "common/base/mutant.h"
#include "common/mvcc/quota.h"
#include "common/mvcc/stamps/stamp_reader.h"
#include "common/mvcc_types/ops.h"
#include "common/replica/registry/registry.h"
#include "common/state/machine.h"

namespace coppice::voter {

using replica::ReadGate;
using replica::TailSource;
using Admits = node::LagVerdict::Admits;

namespace {

constexpr std::uint64_t kNoToken = UINT64_MAX;  // nobody waits for the outcome
constexpr std::size_t kSmallCommandBytes = 8U << 10;

}  // namespace

RaftLog::RaftLog(const Environment& environment, Options options, Rng rng,
                 std::unique_ptr<raft::Core> core, std::unique_ptr<wal::Wal> wal)
    : options_(std::move(options)),
      env_(environment),
      cluster_(ClusterAsOf(environment.cluster, core->configuration())),
      proposals_(options_.loops, options_.commands.space.memory.client_bytes),
      peers_(env_.turns, env_.transport, cluster_.Others(), env_.directories, env_.host.clock(),
             Rng(rng.Next())),
      leader_link_(env_.turns, env_.transport, Rng(rng.Next())),
      driver_(env_.turns, env_.host, peers_, options_.driver, std::move(core), std::move(wal)),
      attach_({env_.turns, env_.host, env_.store, driver_}, options_.attach, cluster_.id,
              options_.election_timeout),
      commands_({env_.turns, env_.host, env_.transport, env_.disk, env_.store, driver_.core()},
                options_.commands, options_.election_timeout, Rng(rng.Next())),
      budget_({options_.entries_kept, options_.bytes_kept, options_.commands.space.quota_bytes}) {
  stamper_.Raise(mvcc::NewestStampTime(env_.store));
  const wal::Wal& log = driver_.wal();
  has_unreported_snapshot_ = log.last_index() != Index(0) && log.first_index() > log.last_index();
  // Of what is applied: a removal that is in the log alone may never come to be.
  const StatusOr<std::string> applied = env_.store.GetMeta(state::kConfigurationKey);
  replica::Membership members;
  if (!applied.ok() || applied->empty() || !replica::MembershipIn(*applied, members)) return;
  removed_members_ = members.removed.size();
  peers_.SetRemoved(members.removed);
}

void RaftLog::AddMetrics(metrics::Registry& registry) {
  proposals_.AddMetrics(registry);
  peers_.AddMetrics(registry);
  replacements_ = &registry.AddCounter("coppice_member_replacements_total",
                                       "Members that this voter, as leader, replaced for --rejoin");
  attach_.AddMetrics(registry);
  commands_.AddMetrics(registry);
  gauges_.AddTo(registry);
}

// It sets no timer: a voter takes a turn at least once a second.
void RaftLog::SampleMetrics(Time now) {
  sample_at_ = now + PeerMetrics::kInterval;
  peers_.Sample(now, options_.on_voter_connection);
  const auto clock = peers_.ReadClocks(cluster_.self, driver_.core().configuration());
  gauges_.Sample(driver_.wal(), stamper_.AheadOf(clock));
  if (leads() && !attach_.attached() && stamper_.TakeContradiction(clock)) {
    (void)ProposeOwn(RecordKind::kCommand, mvcc::EncodeCommand(mvcc::TxnOp()), /*stamped=*/true);
  }
}

void RaftLog::Start() {
  driver_.Input(raft::Timer{});  // the first step hands out the entries known to be committed
  peers_.Start();
  env_.turns.Now();
}

void RaftLog::Resign() {
  if (!leads()) return;
  driver_.Input(raft::ResignLeadership{});
  env_.turns.Now();
}

void RaftLog::Stop() {
  peers_.Stop();
  leader_link_.Stop();
  attach_.Stop();
}

io::ConnectionHandler* RaftLog::Accept(const io::Hello& hello) {
  return peers_.AcceptFrom(NodeId(hello.node_id));
}

void RaftLog::Step(Time now, Input input, Output& output) {
  stepped_at_ = now;
  if (departure_.exited()) return;
  if (env_.directories.in_doubt()) return departure_.ExitDirectoriesInDoubt();
  if (peers_.forgetful()) return departure_.ExitWrongDirectory(cluster_.voters.size() == 1);
  if (const auto receipt = peers_.TakeReceipt(); receipt && HasLost(driver_.core(), *receipt)) {
    return departure_.ExitOutdated();
  }
  if (now >= departure_.due()) return departure_.ExitRemoved();
  if (attach_.refused()) return departure_.Exit(EX_CONFIG);
  if (now >= sample_at_) SampleMetrics(now);
  if (reopen_.Step(now, input.wants_reopen, peers_.TakeHeard())) peers_.ClaimReopen();
  TakeInput(now, input, output);
  std::vector<raft::Input> from_peers = peers_.TakeArrived();
  NoteSenders(from_peers);
  if (leadership_) leadership_->ChangeMembers(now);
  for (raft::Input& arrived : from_peers) driver_.Input(std::move(arrived));
  DropOldEntries(now);
  if (driver_.has_notes()) {
    driver_.SetPreface(
        stamper_.Next(peers_.ReadClocks(cluster_.self, driver_.core().configuration())));
  }
  done_.Clear();
  driver_.Step(now, done_);
  if (leadership_) leadership_->AfterRaft(now, done_);
  for (const raft::ProposeResult& result : done_.proposed) proposals_.Proposed(result);
  proposals_.Appended(done_.appended);
  NoteEntries(done_.appended);
  FollowMembers(now, output);
  output.committed = std::move(done_.committed);
  attach_.Step(now, done_, output);
  for (const raft::ReadReady& read : done_.reads) {
    output.rounds.emplace_back(ReadGate::UpstreamAnswer{read.id, read.index});
  }
  for (const raft::ReadRefused& read : done_.reads_refused) {
    output.rounds.emplace_back(ReadGate::UpstreamRefused{read.id});
  }
  for (const ReadGate::Input& arrived : leader_link_.TakeArrived()) {
    output.way_changed =
        output.way_changed || std::holds_alternative<ReadGate::UpstreamUp>(arrived);
    output.rounds.push_back(arrived);
  }
  output.answer = leader_link_.TakeAnswer();
  output.read_leases = leader_link_.TakeReadLeases();
  if (done_.fetch_snapshot && !std::exchange(has_unreported_snapshot_, false)) {
    output.needs_state = done_.fetch_snapshot->index;
  }
  if (done_.status_changed) FollowLeader(output);
  if (done_.status_changed || told_changes_ != peers_.changes()) TellSubscribers(output);
}

void RaftLog::NoteEntries(std::span<const EntryPtr> entries) {
  if (entries.empty()) return;
  attach_.Appended(entries);
  stamper_.Appended(entries);
  newest_change_ = std::min(newest_change_, entries.front()->index() - 1);
  for (const EntryPtr& entry : entries) {
    if (state::ChangesLeasedPrefixes(*entry)) newest_change_ = entry->index();
  }
}

// Leadership begins and ends here, so it sees the entries that its last step has committed. A
// voter that cannot write its log reports that it does not lead, which also ends it.
void RaftLog::AfterApply(Time now, Output& output) {
  if (leadership_ && (!leads() || leadership_->term() != driver_.status().term)) {
    ProposalBatch refused;
    leadership_->End(refused, output.replies);
    leadership_.reset();
    for (Input::Writes& writes : refused.writes) Propose(std::move(writes), Admits::kAll);
  }
  if (!leads()) return;
  if (!leadership_) {
    const Leadership::Environment environment{env_.core, env_.host,   driver_,       peers_,
                                              cluster_,  lease_ages_, session_tick_, replacements_};
    leadership_.emplace(now, environment, options_.leadership);
  }
  leadership_->AfterApply(now, output.replies);
}

// The leader's own proposals come again if they are dropped here.
void RaftLog::ProposeBatch(Time now, Input& input) {
  ProposalBatch batch{std::move(input.writes)};
  if (leadership_) leadership_->Step(now, input, batch);
  ProposeOwnCommands(now, input);
  for (Input::Writes& writes : batch.writes) {
    // A voter that is elected in this step must not propose them unchecked. They come again.
    if (!leadership_ || commands_.holds_writes()) writes.refusal = Input::Refusal::kNotLeader;
    Propose(std::move(writes), input.verdict.admits);
  }
  if (input.verdict.admits != Admits::kAll) return;
  for (std::string& payload : batch.control) {
    if (attach_.starting() || !ProposeOwn(RecordKind::kControl, std::move(payload))) break;
  }
  for (std::string& payload : batch.commands) {
    if (!ProposeOwn(RecordKind::kCommand, std::move(payload))) break;
  }
}

void RaftLog::TakeInput(Time now, Input& input, Output& output) {
  lease_ages_.Step(now, env_.core.gate().fresh_as_of(), env_.core.published_term(),
                   driver_.status().round_trip);
  session_tick_.Observe(now, *env_.core.rules());
  ProposeBatch(now, input);
  std::optional<NodeId> successor;
  for (node::CoreRequest& request : input.requests) {
    if (auto* question = std::get_if<node::EtcdQuestion>(&request)) {
      attach_.Ask(std::move(*question));
    } else if (const auto* transfer = std::get_if<node::TransferLeadership>(&request)) {
      successor = transfer->to;
    } else if (!leadership_) {
      Leadership::Decline(request, output.replies);
    }
  }
  if (input.round_confirmed != 0) attach_.RoundCompleted(input.round_confirmed);
  if (successor) driver_.Input(raft::TransferLeadership{*successor});
  for (const ReadGate::SendRound& round : input.rounds) SendRound(round);
  if (!leadership_ && !input.renewals.empty()) leader_link_.SendRenewals(input.renewals);
  for (const replica::ToGrantor& message : input.read_leases) leader_link_.SendReadLease(message);
  driver_.SetRecordsCommit(input.verdict.admits != Admits::kAll);
  driver_.SetTakesEntries(input.verdict.takes_entries);
  driver_.SetCondition(attach_.ConditionWith(commands_.condition()), input.lag.wait_max);
  if (!slow_leader_.MayHandOver(now, input.verdict.hand_over)) return;
  const NodeId faster = driver_.core().FasterVoter(input.lag.slow_wait, now);
  if (faster == NodeId() || successor) return;
  slow_leader_.Attempted(now);
  driver_.Input(raft::TransferLeadership{faster});
}

void RaftLog::NoteSenders(const std::vector<raft::Input>& arrived) {
  for (const raft::Input& input : arrived) {
    const auto* const received = std::get_if<raft::Received>(&input);
    if (received != nullptr && cluster_.members.Find(received->from) != nullptr) {
      if (leadership_) leadership_->Heard(received->from);
      if (const auto due = ReceiptFor(driver_.core(), *received)) peers_.Send(received->from, *due);
    }
  }
}

// A configuration counts from when it is in the log, committed or not (thesis section 4.1).
void RaftLog::FollowMembers(Time now, Output& output) {
  const bool changed = std::any_of(
      done_.appended.begin(), done_.appended.end(),
      [](const EntryPtr& entry) { return entry->kind() == RecordKind::kConfiguration; });
  // Entries of another leader, or a snapshot, may have taken the place of one.
  if (changed || driver_.core().configuration_index() != members_index_) {
    output.way_changed = TakeMembers() || output.way_changed;
  }
  if (removed_ || peers_.removed()) departure_.NoteRemoval(now);
}

// True if somebody has another address, or came, or went.
bool RaftLog::TakeMembers() {
  members_index_ = driver_.core().configuration_index();
  Cluster next = ClusterAsOf(cluster_, driver_.core().configuration());
  if (leadership_) leadership_->ConfigurationChanged();
  if (next.members == cluster_.members) return false;
  std::swap(cluster_, next);
  peers_.SetMembers(cluster_.Others());
  // The silence of a member that has just started counts from now.
  for (const replica::Member& member : cluster_.members.members) {
    const replica::Member* const was = next.members.Find(member.id);
    const bool started = was == nullptr || was->directory != member.directory;
    if (leadership_ && started) leadership_->Heard(member.id);
  }
  const PeerAddress* const leader = cluster_.Find(leader_);
  const PeerAddress* const before = next.Find(leader_);
  const bool same = leader != nullptr && before != nullptr && *leader == *before;
  if (!same && leader_ != cluster_.self) leader_link_.SetLeader(leader);
  return true;
}

void RaftLog::ProposeOwnCommands(Time now, const Input& input) {
  const OwnCommands::Input own{cluster_.Find(leader_), peers_.Connected(leader_),
                               !attach_.attached(), input.stuck, input.failing};
  for (const mvcc::Command& command : commands_.Step(now, cluster_, own)) {
    if (!ProposeOwn(RecordKind::kCommand, mvcc::EncodeCommand(command))) {
      COPPICE_LOG(kWarn, "proposal queue is full; alarm or auto-compaction postponed");
    }
  }
}

void RaftLog::DropOldEntries(Time now) {
  Index flushed = env_.store.upkeep().flushed();
  if (COPPICE_MUTANT(kCutUnflushedLog)) {
    env_.store.Visit([&flushed](const mvcc::ReadView& view) { flushed = view.applied; });
  }
  if (!budget_.IsDue(now, flushed)) return;
  const auto drop =
      budget_.Step(now, {driver_.wal().last_index(), applied_, flushed, driver_.wal().bytes(),
                         commands_.space().log_free_bytes(), env_.store.HistoryBytes()});
  if (drop) driver_.DropLog(drop->through, drop->bytes_kept);
}

// The log begins anew after the state that another node gave.
void RaftLog::StateTaken(Index index, Term term) {
  raft::SnapshotSaved snapshot{index, term, driver_.core().configuration()};
  const StatusOr<std::string> saved = env_.store.GetMeta(state::kConfigurationKey);
  const bool known = saved.ok() && !saved->empty() && !COPPICE_MUTANT(kStateWithoutMembers);
  if (known) raft::DecodeConfiguration(*saved, snapshot.configuration);
  driver_.SnapshotTaken(snapshot);
  SkippedTo(index);
}

void RaftLog::SkippedTo(Index index) {
  applied_ = index;
  driver_.Applied(index);
  proposals_.Overtaken();
  lease_ages_.Reset();
  stamper_.Raise(mvcc::NewestStampTime(env_.store));
  attach_.Applied(/*snapshot=*/true);
  replica::Membership members;
  const StatusOr<std::string> saved = env_.store.GetMeta(state::kConfigurationKey);
  if (saved.ok() && replica::MembershipIn(*saved, members)) MembersApplied(members);
}

std::vector<api::Url> RaftLog::Neighbors() const {
  std::vector<api::Url> others;
  for (const PeerAddress& voter : cluster_.Others()) {
    others.push_back({voter.host, voter.port});
    for (const auto& [host, port] : voter.alternates) others.push_back({host, port});
  }
  return others;
}

void RaftLog::Propose(Input::Writes writes, node::LagVerdict::Admits admits) {
  for (node::WriteIntent& intent : writes.intents) {
    const bool busy = admits == Admits::kNone ||
                      (admits == Admits::kSmall && intent.payload.size() >= kSmallCommandBytes);
    const bool refused = busy || writes.refusal == Input::Refusal::kBusy;
    const bool has_room = !refused && proposals_.HasRoom(intent.cost) && FitsQuota(intent.cost);
    raft::Proposal proposal;
    proposal.token = proposals_.Add(writes.loop, intent.token, intent.cost);
    proposal.payload = std::move(intent.payload);
    proposal.payload_crc = intent.payload_crc;
    proposal.note = std::move(intent.source);
    const std::uint64_t token = proposal.token;
    if (writes.refusal == Input::Refusal::kNotLeader || (!refused && !has_room)) {
      // Not proposed: its I/O loop keeps it, and retries until its deadline. It cannot wait here,
      // because the read leases that it touches are checked in the step that proposes it.
      proposals_.Proposed({token, raft::NotLeader{}});
    } else if (refused || !driver_.Propose(std::move(proposal))) {
      proposals_.Proposed({token, raft::Busy{}});
    }
  }
}

bool RaftLog::FitsQuota(const mvcc::CommandCost& cost) {
  const auto used = [this] { return mvcc::QuotaUsedBytes(env_.store, env_.store.DiskBytes()); };
  const auto verdict = quota_.Admit(env_.turns.loop().now(), cost, proposals_.pending_cost(), used);
  if (verdict == QuotaGate::Verdict::kRaiseAlarm && leads()) {
    COPPICE_LOG(
        kWarn,
        "raising the NOSPACE alarm: the store uses {} of its quota of {} bytes, and a write "
        "needs {}. Delete keys and compact, then run `alarm disarm`",
        used(), options_.commands.space.quota_bytes, cost.growth);
    const mvcc::AlarmOp alarm{true, cluster_.self, mvcc::AlarmType::kNoSpace};
    (void)ProposeOwn(RecordKind::kCommand, mvcc::EncodeCommand(alarm));
  }
  return verdict == QuotaGate::Verdict::kPropose;
}

bool RaftLog::ProposeOwn(RecordKind kind, std::string payload, bool stamped) {
  raft::Proposal proposal;
  proposal.token = kNoToken;
  proposal.kind = kind;
  const bool expiry = kind == RecordKind::kCommand && mvcc::IsLeaseRevokeCommand(payload);
  if (expiry || stamped) proposal.note = mvcc::kSourceCluster;
  proposal.payload_crc = Entry::PayloadCrc(payload);
  proposal.payload = std::move(payload);
  return driver_.Propose(std::move(proposal));
}

void RaftLog::SendRound(const ReadGate::SendRound& round) {
  if (leader_ != cluster_.self)
    return leader_link_.SendRound(round, driver_.core().status().term, applied_);
  attach_.RoundBegan(round.id);
  driver_.Input(
      raft::ReadRoundRequest{round.id, round.relaxed, round.witness.voter, round.witness.term});
}

void RaftLog::FollowLeader(Output& output) {
  const raft::Status& status = driver_.status();
  const bool led = leadership_.has_value();
  if (leads() && !led) slow_leader_.Elected(status.appointed);
  if (status.leader == leader_ && led == leads()) return;
  if (leads()) {
    COPPICE_LOG(kInfo, "became leader at term {}", status.term.value());
  } else {
    COPPICE_LOG(kInfo, "leader is {:x} at term {}", status.leader.value(), status.term.value());
  }
  output.way_changed = true;
  if (status.leader == leader_) return;
  leader_ = status.leader;
  const bool self = leader_ == cluster_.self;
  leader_link_.SetLeader(self ? nullptr : cluster_.Find(leader_));
  output.rounds.emplace_back(ReadGate::UpstreamDown{});
  if (self) output.rounds.emplace_back(ReadGate::UpstreamUp{});
}

void RaftLog::TellSubscribers(Output& output) {
  told_changes_ = peers_.changes();
  output.tail.emplace_back(TailSource::LeaderIs{driver_.status().leader, driver_.status().term});
  TailSource::LeaderChanged changed;
  changed.leader = leads();
  for (const PeerAddress& voter : cluster_.Others()) {
    if (!peers_.Connected(voter.id)) continue;
    changed.followers.push_back(cluster_.members.Find(voter.id)->peer_urls.front());
  }
  output.tail.emplace_back(std::move(changed));
}

replica::Registration RaftLog::Own() const {
  replica::Registration own = options_.own;
  const replica::Member* const member = cluster_.members.Find(cluster_.self);
  if (member != nullptr) own.peer_urls = member->peer_urls;
  return own;
}

// Who was removed is told so whenever it comes back, and the registry forgets it.
void RaftLog::MembersApplied(const replica::Membership& members) {
  removed_ = members.HasRemoved(cluster_.self);
  if (members.removed.size() == removed_members_) return;
  const std::size_t known = std::exchange(removed_members_, members.removed.size());
  peers_.SetRemoved(members.removed);
  if (!leads()) return;
  for (std::size_t i = known; i < members.removed.size(); ++i) {
    const replica::RegistryRemove gone{members.removed[i], "it was removed from the cluster"};
    (void)ProposeOwn(RecordKind::kControl, replica::EncodeRegistryChange(gone));
  }
}

bool RaftLog::HasWork() const {
  if (departure_.exited()) return false;
  return (leadership_ && leadership_->HasWork(stepped_at_)) || driver_.HasWork() ||
         peers_.HasArrived() || leader_link_.HasArrived() || attach_.HasWork();
}

Time RaftLog::NextDeadline() const {
  if (departure_.exited()) return kNever;
  const Time leader_due = leadership_ ? leadership_->NextDeadline(stepped_at_) : kNever;
  return std::min({driver_.NextDeadline(), commands_.NextDeadline(), attach_.NextDeadline(),
                   leader_due, departure_.due(), reopen_.NextDeadline()});
}

node::Log::Standing RaftLog::standing() const {
  const raft::Status& status = driver_.status();
  return {status.leader,
          status.term,
          status.commit,
          leads(),
          NodeId(),
          status.round_trip,
          driver_.core().status().last_index,
          newest_change_,
          attach_.attached(),
          driver_.stalled(),
          commands_.space().state().low_on_disk,
          commands_.keeps_memory_limit(),
          budget_.flush_through(),
          leads() ? driver_.commit_stalled() : leader_link_.commit_stalled(),
          attach_.cut_off(),
          commands_.space().log_free_bytes(),
          reopen_.granted()};
}

void RaftLog::Applied(std::span<const EntryPtr> entries, mvcc::ApplyOutput& out) {
  applied_ = entries.back()->index();
  driver_.Applied(applied_);
  proposals_.Applied(entries, out);
  lease_ages_.Applied(stepped_at_, out.leases);
  session_tick_.Observe(stepped_at_, *env_.core.rules());
  if (leadership_) leadership_->Applied(stepped_at_, entries, out);
  attach_.Applied(/*snapshot=*/false);
  replica::Membership members;
  if (entries.back()->kind() == RecordKind::kConfiguration &&
      replica::MembershipIn(entries.back()->payload(), members)) {
    MembersApplied(members);
  }
}

std::vector<node::WriteOutcome> RaftLog::TakeOutcomes(int loop) {
  std::vector<node::WriteOutcome> outcomes = proposals_.Take(loop);
  if (leadership_) leadership_->TakeNotices(loop, outcomes);
  return outcomes;
}

StatusOr<std::vector<EntryPtr>> RaftLog::Read(Index from, Index to, std::size_t bytes_max) const {
  std::vector<EntryPtr> entries;
  if (from < first_index()) return entries;
  COPPICE_RETURN_IF_ERROR(driver_.wal().Read(from, to, bytes_max, entries));
  return entries;
}

}  // namespace coppice::voter
