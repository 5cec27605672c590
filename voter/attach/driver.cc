#include "voter/attach/driver.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/base/log.h"
#include "common/mvcc/leases.h"
#include "common/state/machine.h"
#include "voter/attach/follower.h"

namespace coppice::attach {

Driver::Driver(const Environment& environment, Options options, std::uint64_t own_cluster,
               Micros election_timeout)
    : env_(environment),
      options_(std::move(options)),
      own_cluster_(own_cluster),
      connections_(std::make_unique<Connections>(context_, options_)),
      relay_(std::make_unique<Relay>(context_, election_timeout)) {
  ReadStore();
}

Driver::~Driver() = default;

void Driver::Stop() {
  links_.clear();
  worker_.reset();
}

void Driver::AddMetrics(metrics::Registry& registry) {
  const auto read = [](const std::atomic<std::int64_t>& value, double unit = 1) {
    return [&value, unit] { return static_cast<double>(value.load()) / unit; };
  };
  registry.AddGauge("coppice_attach_mode",
                    "0 never attached, 1 loading, 2 following, 3 fencing, 4 own, 5 diverged", {},
                    read(shown_.mode));
  registry.AddGauge("coppice_attach_verified_revision",
                    "The last compaction whose hash was equal to etcd's", {},
                    read(shown_.verified_revision));
  registry.AddGauge("coppice_attach_connected", "1 if this voter leads and can use etcd", {},
                    read(shown_.connected));
  registry.AddGauge("coppice_attach_lag_seconds",
                    "How long the oldest uncopied change has waited, or etcd has been unusable", {},
                    read(shown_.lag_us, kSecond));
  registry.AddGauge("coppice_attach_lag_revisions", "Known revisions of etcd that are not copied",
                    {}, read(shown_.lag_revisions));
  registry.AddGauge("coppice_attach_etcd_alarms",
                    "etcd's alarms: 2 for NOSPACE, plus 4 for CORRUPT", {},
                    read(shown_.etcd_alarms));
  registry.AddGauge("coppice_attach_etcd_size_bytes", "The size of etcd's database, at the leader",
                    {}, read(shown_.etcd_bytes));
  registry.AddGauge("coppice_attach_etcd_quota_bytes", "etcd's quota, at the leader; 0 if unknown",
                    {}, read(shown_.etcd_quota_bytes));
  registry.AddCounterFunction("coppice_attach_barriers_total",
                              "Reads of etcd's revision for ReadIndex rounds", {},
                              read(shown_.barriers));
  registry.AddCounterFunction("coppice_attach_loads_total", "Loads of a snapshot of etcd", {},
                              read(shown_.loads));
  registry.AddCounterFunction("coppice_attach_writes_total", "Writes passed to etcd", {},
                              read(shown_.writes));
}

void Driver::Appended(std::span<const EntryPtr> entries) {
  if (entries.empty()) return;
  const Index before = newest_change_;
  newest_change_ = std::min(newest_change_, entries.front()->index() - 1);
  for (const EntryPtr& entry : entries) {
    if (state::ChangesAttachment(*entry)) newest_change_ = entry->index();
  }
  stale_ = stale_ || newest_change_ != before;
}

// A leader completes a round only after a barrier on a continuous connection.
void Driver::RoundCompleted(Time sent_at) {
  if (attached_) connections_->Witness(sent_at);
}

void Driver::Ask(node::EtcdQuestion question) {
  input_.questions.push_back(std::move(question));
  stale_ = true;
}

void Driver::ReadStore() {
  stale_ = false;
  bool has_leases = false;
  env_.store.Visit([&](const mvcc::ReadView& view) {
    replica_.applied = view.applied;
    replica_.revision = view.revision;
    replica_.compaction = view.compact_revision;
    replica_.state = view.attachment == nullptr ? mvcc::Attachment() : *view.attachment;
    replica_.rules = view.rules;
    applied_term_ = view.term;
    has_leases = view.attachment == nullptr && mvcc::LeaseCount(view) > 0;
  });
  replica_.value_bytes = env_.store.ValueBytes() / (env_.store.KeyCount() + 1);
  replica_.has_alarm = !env_.store.Alarms().empty();
  replica_.etcd_alarms = 0;
  for (const auto& [member, type] : env_.store.Alarms()) {
    if (member == kEtcdAlarmId) replica_.etcd_alarms |= AlarmBit(type);
  }
  shown_.etcd_alarms = replica_.etcd_alarms;
  replica_.memory_shortage = env_.store.MemoryShortage();
  mode_ = replica_.mode();
  const bool never = mode_ == mvcc::AttachMode::kNone;
  const bool wanted = !options_.endpoints.empty();
  attached_ = never ? wanted || newest_change_ > replica_.applied : mode_ != mvcc::AttachMode::kOwn;
  shown_.mode = static_cast<std::int64_t>(never && wanted ? mvcc::AttachMode::kLoading : mode_);
  shown_.verified_revision = replica_.state.verified_revision;
  const bool has_data = replica_.revision > 1 || has_leases || replica_.rules->revision > 1;
  if (!never || !wanted || !has_data || std::exchange(refused_, true)) return;
  COPPICE_LOG(kError,
              "--attach-etcd needs a new cluster, but this voter has data of its own, at revision "
              "{}, and exits: remove the flag, or use empty data directories",
              replica_.revision);
}

void Driver::StepAttached(Time now, voter::RaftDriver::Output& done, node::Log::Output& output) {
  // A shortage can end without an entry, as compacted rows are freed.
  if (stale_ || (attached_ && !replica_.memory_shortage.empty())) ReadStore();
  const raft::Status& status = env_.raft.status();
  const bool leads = status.role == raft::Role::kLeader && !refused_;
  context_.now = now;
  if (follower_ != nullptr && (!leads || status.term != term_)) {
    std::exchange(follower_, nullptr)->Stop();
    input_.proposed.reset();
  }
  Input input = std::exchange(input_, {});
  if (leads && follower_ == nullptr && (attached_ || !input.questions.empty())) {
    term_ = status.term;
    follower_ = std::make_unique<Follower>(
        Follower::Environment{context_, options_, env_.store, *connections_, *relay_},
        own_cluster_);
  }
  if (attached_) {
    for (const raft::ReadReady& read : done.reads) input.confirmed.push_back({read.id, read.index});
    done.reads.clear();
  }
  connections_->Take(input.replies);
  if (follower_ == nullptr) {
    for (const node::EtcdQuestion& question : input.questions) {
      output.replies.emplace_back(node::EtcdAnswer{question.call, /*again=*/true});
    }
    shown_.connected = shown_.lag_us = shown_.lag_revisions = 0;
    shown_.etcd_bytes = shown_.etcd_quota_bytes = 0;
  } else {
    StepFollower(std::move(input), done);
  }
  connections_->Step(leads, follower_ == nullptr ? 0 : follower_->link());
  for (const LinkId link : context_.out.disconnect) relay_->Disconnected(link);
  CheckReach(leads);
  Perform(std::exchange(context_.out, {}), output);
}

// When etcd fails or recovers, the voters notice within a probe interval of each other. The leader
// waits that out. This sets no timer, as heartbeats wake a voter that has peers.
void Driver::CheckReach(bool leads) {
  constexpr Micros kYieldAfter = Connections::kProbeInterval * 3 / 2;
  const bool needs_etcd = attached_ && mode_ < mvcc::AttachMode::kOwn;
  cut_off_ = needs_etcd && connections_->cut_off();
  const raft::Core& core = env_.raft.core();
  const auto could_lead = [&](NodeId id) {
    const auto condition = core.ConditionOf(id, context_.now);
    return id != env_.raft.status().leader && condition && *condition < raft::Condition::kStuck;
  };
  const bool replaceable =
      cut_off_ && leads && std::ranges::any_of(core.configuration().voters, could_lead);
  replaceable_since_ = replaceable ? std::min(replaceable_since_, context_.now) : kNever;
  const bool unfit = leads ? context_.now - kYieldAfter >= replaceable_since_
                           : needs_etcd && !connections_->AnyPrompt();
  if (std::exchange(unfit_, unfit) == unfit) return;
  stale_ = true;  // Raft is told in the next step
  if (leads && unfit)
    COPPICE_LOG(kWarn, "attach: cannot reach etcd; handing over to a voter that can");
}

raft::Condition Driver::ConditionWith(raft::Condition storage) const {
  using raft::Condition;
  if (!unfit_) return storage;
  return storage == Condition::kShortOfSpace ? Condition::kOutOfSpace
                                             : std::max(storage, Condition::kStuck);
}

void Driver::StepFollower(Input input, const voter::RaftDriver::Output& done) {
  for (const raft::ProposeResult& result : done.proposed) {
    if (result.token != kToken) continue;
    const auto* const accepted = std::get_if<raft::Accepted>(&result.outcome);
    input.proposed = accepted != nullptr ? accepted->index : Index();
  }
  replica_.caught_up = applied_term_ == term_;
  replica_.voters = env_.raft.core().configuration().voters.size();
  follower_->Step(std::move(input));
  const Follower::Figures figures = follower_->figures();
  shown_.connected = figures.connected ? 1 : 0;
  shown_.lag_us = figures.lag;
  shown_.etcd_bytes = figures.space.bytes;
  shown_.etcd_quota_bytes = figures.space.quota_bytes;
  shown_.lag_revisions = std::max<Revision>(figures.etcd_revision - replica_.revision, 0);
  shown_.barriers = static_cast<std::int64_t>(context_.barriers);
  shown_.loads = static_cast<std::int64_t>(context_.loads);
  shown_.writes = static_cast<std::int64_t>(context_.writes);
  if (!attached_ && follower_->finished()) follower_.reset();
}

void Driver::Perform(Output effects, node::Log::Output& output) {
  const auto arrive = [this](Reply reply) {
    input_.replies.push_back(std::move(reply));
    env_.turns.Now();
  };
  for (const auto& [link, endpoint] : effects.connect) {
    links_[link] = options_.connect(env_.turns.loop(), endpoint, [arrive, id = link](Reply reply) {
      reply.link = id;
      arrive(std::move(reply));
    });
  }
  for (Call& call : effects.calls) {
    Link& link = *links_.at(call.link);
    link.Start(std::move(call));
  }
  for (const auto& [link, id] : effects.cancels) links_.at(link)->Cancel(id);
  for (const LinkId link : effects.disconnect) links_.erase(link);
  for (Job& job : effects.jobs) {
    if (worker_ == nullptr) {
      worker_ =
          env_.host.MakeWorker(env_.turns.loop(), "attach", process::Host::Urgency::kOneWaits);
    }
    worker_->Run(std::move(job.work), [arrive, id = job.id] { arrive({.id = id}); });
  }
  if (effects.proposal) {
    const std::uint32_t crc = Entry::PayloadCrc(*effects.proposal);
    if (!env_.raft.Propose({kToken, RecordKind::kCommand, *std::move(effects.proposal), crc})) {
      input_.proposed = Index();
      stale_ = true;
    }
  }
  for (const Round& round : effects.rounds) {
    output.rounds.emplace_back(replica::ReadGate::UpstreamAnswer{round.id, round.index});
  }
  std::move(effects.answers.begin(), effects.answers.end(), std::back_inserter(output.replies));
  if (effects.confirm) env_.raft.Input(raft::ReadRoundRequest{*effects.confirm, false, {}, {}});
}

Time Driver::NextDeadline() const {
  return std::min(connections_->NextDeadline(),
                  follower_ == nullptr ? kNever : follower_->NextDeadline());
}

}  // namespace coppice::attach
