#include "common/node/core/replica_core.h"

#include <sysexits.h>

#include <algorithm>
#include <iterator>
#include <memory>

#include "common/base/check.h"
#include "common/base/log.h"
#include "common/base/mutant.h"
#include "common/node/event_feed.h"
#include "common/node/tracing/node_tracing.h"

namespace coppice::node {

using replica::ReadGate;
using replica::TailSource;

namespace {

constexpr Micros kRefresh = 100 * kMillisecond;  // of a voter with learners

static_assert(process::kThreadsMax - 1 <= replica::kGateLoopsMax);

}  // namespace

ReplicaCore::ReplicaCore(process::Runtime& runtime, mvcc::Store& store, const Options& options)
    : runtime_(runtime),
      options_(options),
      turns_(runtime.core(), *this),
      machine_(store),
      audience_(runtime.io_count()),
      feed_(runtime.one_loop() ? nullptr : std::make_shared<EventFeed>(runtime.io_count())),
      upkeep_(turns_, runtime.host(), store, options.upkeep),
      applier_(turns_, runtime.host(), machine_, options.apply, [this] { upkeep_.StepWriter(); }),
      gate_(options.gate),
      tail_(turns_, options.tail, options.tracing),
      read_leases_(options.self, runtime.io_count(), machine_, tail_),
      enrollment_(machine_.registry()),
      board_(machine_.registry()),
      status_(options_, {machine_, applier_, gate_, enrollment_, read_leases_}, board_,
              runtime.host()) {}

template <typename F>
void ReplicaCore::OnIo(int loop, F&& act) {
  IoPort& port = *ios_[static_cast<std::size_t>(loop)];
  io::Loop& target = runtime_.io(loop);
  if (&target == &turns_.loop()) return act(port);
  target.Post([&port, act = std::forward<F>(act)]() mutable { act(port); });
}

void ReplicaCore::Start() {
  COPPICE_CHECK(static_cast<int>(ios_.size()) == runtime_.io_count() && log_ != nullptr);
  if (const Status status = machine_.Load(); !status.ok()) {
    COPPICE_LOG(kError, "the store cannot be read, so this process exits: {}", MessageOf(status));
    runtime_.host().EndProcess(EX_IOERR);
  }
  lineage_.Add({machine_.terms(), {applied(), applied_term()}, machine_.predecessors()});
  admission_.Applied(applied(), machine_.rules().get());
  board_.SetMembership(machine_.membership());
  TellRegistry(std::make_shared<const replica::RegistryChanges>(registry().Contents()));
  tail_.Add(TailSource::Restarted{applied(), applied_term()});
  to_gate_.emplace_back(ReadGate::Applied{applied()});
  enrollment_.WayChanged(turns_.loop().now(), *log_);
  turns_.Now();
}

void ReplicaCore::Drain() {
  Facts next = board_.facts();
  next.condition.stopping = true;
  if (board_.Set(std::move(next))) SendFacts();
  read_leases_.Drain();
  turns_.Now();
}

Status ReplicaCore::Stop() {
  upkeep_.Stop();
  applier_.Stop();
  if (catch_up_ != nullptr) catch_up_->Stop();
  if (snapshots_.discards_store()) return OkStatus();
  COPPICE_RETURN_IF_ERROR(store().upkeep().Flush());
  applier_.SaveFloor();
  return OkStatus();
}

// --- What io loops ask for.

template <typename F>
void ReplicaCore::OnCore(int loop, F&& act) {
  if (&runtime_.io(loop) == &turns_.loop()) return act();
  turns_.loop().Post(std::forward<F>(act));
}

void ReplicaCore::ReadsWait(int loop, int slot, Micros paused, Micros slack) {
  OnCore(loop, [this, loop, slot, paused, slack] {
    to_gate_.emplace_back(ReadGate::LocalWaiting{loop, slot, paused, slack});
    if (audience_.ReadsQueued(loop)) TellView(loop, {});
    turns_.Now();
  });
}

void ReplicaCore::Propose(int loop, std::vector<WriteIntent> intents) {
  OnCore(loop, [this, loop, intents = std::move(intents)]() mutable {
    to_log_.writes.push_back({loop, std::move(intents)});
    turns_.Now();
  });
}

void ReplicaCore::Withdraw(int loop, std::vector<std::uint64_t> tokens) {
  OnCore(loop, [this, loop, tokens = std::move(tokens)]() mutable {
    to_log_.withdrawn.emplace_back(loop, std::move(tokens));
    turns_.Now();
  });
}

void ReplicaCore::Submit(int loop, std::vector<CoreRequest> requests) {
  OnCore(loop, [this, requests = std::move(requests)]() mutable {
    for (CoreRequest& request : requests) Take(turns_.loop().now(), std::move(request));
    turns_.Now();
  });
}

void ReplicaCore::Take(Time now, CoreRequest request) {
  if (auto* job = std::get_if<DefragmentStore>(&request)) return upkeep_.Take(*job);
  if (auto* job = std::get_if<AwaitErased>(&request)) return upkeep_.Take(*job);
  const auto* const bundle = std::get_if<replica::RenewBundle>(&request);
  if (bundle != nullptr && !log_->standing().leads) return enrollment_.Received(now, *bundle);
  to_log_.requests.push_back(std::move(request));
}

void ReplicaCore::ReadLeaseWanted() {
  turns_.loop().Post([this] { turns_.Now(); });
}

void ReplicaCore::ForwardingDown(int loop, Time since) {
  turns_.loop().Post([this, loop, since] {
    status_.ForwardingDown(loop, since);
    turns_.Now();
  });
}

void ReplicaCore::WantEvents(int loop, bool wanted) {
  OnCore(loop, [this, loop, wanted] {
    const bool left_over = feed_ != nullptr && feed_->Holds(loop);
    if (audience_.SetWatching(loop, wanted) || left_over) TellView(loop, {});
  });
}

// --- A turn.

void ReplicaCore::OnTurn(Time now) {
  if (catch_up_ != nullptr && catch_up_->moving()) {
    if (!catch_up_->move_done()) return;  // the loop goes on serving its connections
    TakeState(now);
  }
  TakeArrived(now);
  TimeApply(applier_.given(), [&] { applier_.Resume(now, *log_, applied_); });
  do {
    StepLog(now);
    Apply(now);
    StepGate(now);
    log_->AfterApply(now, from_log_);
    read_leases_.Step(now, LeaseProgress());
  } while (HasWork());
  const bool installs = StepCatchUp(now);
  tail_.Step(now, *log_);
  waits_.Observe(now, *log_, applier_, gate_);
  Reply(now);
  TellFacts(now);
  caches_.Step(now, *log_);
  if (status_.had_round()) applier_.LowerFloor();
  upkeep_.FlushThrough(std::max(applier_.floor(), log_->standing().flush_through));
  const Condition& condition = board_.facts().condition;
  const bool replays =
      applier_.overflow_bytes() > 0 || (!condition.ready() && !applier_.caught_up());
  upkeep_.Hurry(replays || condition.low_on_disk);
  upkeep_.Step(now, applied(), applier_.lent());
  turns_.At(NextDeadline());
  if (installs) snapshots_.BeginMove(*log_, *catch_up_);
}

// From the learners that follow this node, and from followers if it leads.
void ReplicaCore::TakeArrived(Time now) {
  TailServer::Arrived arrived = tail_.BeginTurn();
  std::move(arrived.rounds.begin(), arrived.rounds.end(), std::back_inserter(to_gate_));
  if (arrived.applied != Index(0)) status_.meter().Reported(now, arrived.applied);
  for (replica::RenewBundle& bundle : arrived.renewals) Take(now, std::move(bundle));
  to_log_.first_of_turn = true;
  read_leases_.BeginTurn(now, std::move(arrived.read_leases));
}

// Returns true if a snapshot is to be installed at the end of this turn.
bool ReplicaCore::StepCatchUp(Time now) {
  const SnapshotPlanner::Input input{std::exchange(from_log_.needs_state, {}), status_.skip_to(),
                                     status_.verdict().takes_entries};
  if (catch_up_ == nullptr || !snapshots_.Step(now, input, *log_, *catch_up_)) return false;
  const char* const why = snapshots_.WhyReopen(*catch_up_);
  if (why != nullptr) options_.reopen(why);
  return why == nullptr;
}

// Puts what was fetched in the place of this node's state, under its readers. A crash on the way is
// completed at the next start.
void ReplicaCore::TakeState(Time now) {
  const Index index = catch_up_->fetched()->applied;
  const Term term = catch_up_->fetched()->term;
  const bool keeps_log = snapshots_.KeepsLog(*catch_up_);
  StatusOr<std::unique_ptr<mvcc::Generation>> state = catch_up_->EndMove();
  if (!state.ok()) {
    EndProcessIfInDoubt(runtime_.host(), state.status());
    COPPICE_LOG(kError, "cannot install the snapshot: {}; trying again", MessageOf(state.status()));
    return;
  }
  admission_.Installing(**state);
  lineage_.Add(state::LineageOf(**state, {index, term}));
  if (const Status installed = machine_.Install(*std::move(state)); !installed.ok()) {
    COPPICE_LOG(kError, "the snapshot is unusable, so this process exits: {}",
                MessageOf(installed));
    return runtime_.host().EndProcess(EX_IOERR);
  }
  board_.SetMembership(machine_.membership());
  admission_.Applied(index, machine_.rules().get());
  read_leases_.FollowList();
  applier_.Restart(index, term);
  if (keeps_log) {
    log_->SkippedTo(index);
  } else {
    log_->StateTaken(index, term);
    tail_.Add(TailSource::Restarted{index, term});
  }
  to_gate_.emplace_back(ReadGate::Applied{index});
  TellRegistry(std::make_shared<const replica::RegistryChanges>(registry().Contents()));
  status_.SnapshotInstalled();
  TellFacts(now);  // before the view, as some reads are answered from both
  store().Visit([this](const mvcc::ReadView& view) { published_ = view.revision; });
  for (int loop = 0; loop < static_cast<int>(ios_.size()); ++loop) TellView(loop, {});
  turns_.Now();
}

// Steps bring more to do at once, such as an entry that is durable now.
bool ReplicaCore::HasWork() const {
  // A learner chooses its upstream by these.
  const bool news =
      options_.learner && (to_log_.round_confirmed != 0 || !to_log_.registry_changes.empty());
  return log_->HasWork() || !to_log_.rounds.empty() || news || read_leases_.HasWork();
}

void ReplicaCore::StepLog(Time now) {
  enrollment_.Step(now, *log_, to_log_);
  status_.TellLag(log_->standing(), to_log_);
  to_log_.wants_reopen = snapshots_.wants_reopen();
  read_leases_.BeforeLog(to_log_);
  log_->Step(now, std::exchange(to_log_, {}), from_log_);
  applier_.KeepMemoryLimit(log_->standing().keeps_memory_limit);
  read_leases_.AfterLog(now, from_log_);
  if (std::exchange(from_log_.way_changed, false)) {
    enrollment_.WayChanged(now, *log_);
    status_.StateChanged();
  }
  if (from_log_.answer) status_.RoundAnswered(now, *from_log_.answer);
  from_log_.answer.reset();
  std::move(from_log_.rounds.begin(), from_log_.rounds.end(), std::back_inserter(to_gate_));
  from_log_.rounds.clear();
  for (TailSource::Input& input : from_log_.tail) tail_.Add(std::move(input));
  from_log_.tail.clear();
}

void ReplicaCore::Apply(Time now) {
  if (!from_log_.committed.empty()) {
    lineage_.Committed(from_log_.committed);
    admission_.Committed(from_log_.committed);
    if (options_.tracing != nullptr) options_.tracing->Committed(from_log_.committed);
    tail_.Add(TailSource::Committed{from_log_.committed});
    TimeApply(from_log_.committed.back()->index(),
              [&] { applier_.Apply(now, from_log_.committed, *log_, applied_); });
    from_log_.committed.clear();
  }
  tail_.Step(now, *log_);
  if ((COPPICE_MUTANT(kServeBesideApply) || COPPICE_MUTANT(kServeAtHandOver)) && applier_.lent()) {
    to_gate_.emplace_back(ReadGate::Applied{applied() + 1});
  }
  for (Applier::Applied& batch : applied_) Publish(now, batch);
  applied_.clear();
}

// The store has taken these entries: tells whoever waits for it.
void ReplicaCore::Publish(Time now, Applier::Applied& batch) {
  admission_.Applied(applied(), machine_.rules().get());
  log_->Applied(batch.entries, batch.out);
  if (batch.registry != nullptr) TellRegistry(batch.registry);
  const bool members_changed = board_.facts().membership != machine_.membership();
  if (members_changed) board_.SetMembership(machine_.membership());
  read_leases_.FollowList();
  published_term_ = batch.entries.back()->term();
  if (batch.registry != nullptr || batch.out.alarms_changed || members_changed ||
      batch.out.attachment_changed || board_.facts().version != machine_.version() ||
      board_.facts().read_leases != read_leases_.board()) {
    status_.StateChanged();
    TellFacts(now);  // before the view, as some reads are answered from both
  }
  const std::vector<mvcc::EventBatchPtr>& events = batch.out.events;
  if (!events.empty()) published_ = events.back()->revision;
  published_ = std::max(published_, batch.out.loaded);
  std::size_t written = 0;
  for (const EntryPtr& entry : batch.entries) written += entry->record().size();
  for (const mvcc::EventBatchPtr& each : events) written += each->bytes;
  caches_.Wrote(now, written);
  TellAudience(events, batch.out.loaded != 0);
  // Resting loops must pass new users and roles on to their proxies.
  const bool new_rules = rules()->index >= batch.entries.front()->index();
  for (int loop = 1; new_rules && loop < runtime_.io_count(); ++loop) TellView(loop, {});
  to_gate_.emplace_back(ReadGate::Applied{batch.entries.back()->index()});
}

void ReplicaCore::TellAudience(const std::vector<mvcc::EventBatchPtr>& events, bool loaded) {
  const EventFeed::Loops watching = audience_.watching();
  if (feed_ == nullptr) return TellView(0, watching.any() ? events : EventFeed::Batches());
  const EventFeed::Loops woken = feed_->Push(watching, events);
  for (const int loop : audience_.Published(loaded ? watching : woken)) TellView(loop, {});
}

void ReplicaCore::TellView(int loop, std::vector<mvcc::EventBatchPtr> events) {
  OnIo(loop, [revision = published_, events = std::move(events)](IoPort& io) {
    io.ViewPublished(revision, events);
  });
}

void ReplicaCore::StepGate(Time now) {
  const bool often = tail_.learners() > 0 || log_->NeedsRounds() || read_leases_.NeedsRounds();
  const Micros refresh = often ? kRefresh : options_.refresh_alone;
  if (options_.refresh_alone != 0 && std::exchange(refresh_, refresh) != refresh) {
    to_gate_.emplace_back(ReadGate::SetRefresh{refresh});
  }
  if (now >= gate_.NextDeadline()) to_gate_.emplace_back(ReadGate::Timer{});
  if (to_gate_.empty()) return;
  ReadGate::Output out;
  gate_.Step(now, to_gate_, out);
  if (options_.tracing != nullptr)
    options_.tracing->rounds.Observe(to_gate_, out, log_->standing().leads);
  to_gate_.clear();
  if (out.publish_fresh) {
    // A view that is newer than the round's index is as fresh.
    store().PublishFresh(*out.publish_fresh);
    to_log_.round_confirmed = *out.publish_fresh;
    tail_.Add(TailSource::RoundConfirmed{*out.publish_fresh});
  }
  if (!status_.had_round() && (gate_.fresh_as_of() != 0 || !out.serve.empty())) {
    status_.FirstRoundCompleted();
    TellFacts(now);  // before the reads, so that proxies get the rules ahead of the data
  }
  for (const ReadGate::ServeLoop& serve : out.serve) {
    audience_.ReadsServed(serve.loop);
    OnIo(serve.loop, [slot = serve.slot](IoPort& io) { io.ServeAsked(slot); });
  }
  tail_.Answer(now, *log_, out, status_.applied_anywhere());
  to_log_.rounds = std::move(out.send);
}

void ReplicaCore::TellRegistry(const replica::RegistryChangesPtr& changes) {
  enrollment_.RegistryChanged();
  to_log_.registry_changes.push_back(changes);
  for (int loop = 0; loop < static_cast<int>(ios_.size()); ++loop) {
    OnIo(loop, [changes](IoPort& io) { io.RegistryChanged(changes); });
  }
}

void ReplicaCore::TellFacts(Time now) {
  status_.StepJoin(now, *log_, catch_up_);
  if (status_.Update(now, *log_, catch_up_ != nullptr && catch_up_->needed())) SendFacts();
}

void ReplicaCore::SendFacts() {
  for (int loop = 0; loop < static_cast<int>(ios_.size()); ++loop) {
    OnIo(loop, [facts = board_.pointer()](IoPort& io) { io.FactsChanged(facts); });
  }
}

void ReplicaCore::Reply(Time now) {
  if (board_.facts().defragmentations != upkeep_.defragmentations()) {
    // Before the replies, so that the client's next Status shows the new size on every loop.
    Facts next = board_.facts();
    next.defragmentations = upkeep_.defragmentations();
    if (board_.Set(std::move(next), now)) SendFacts();
  }
  upkeep_.TakeReplies(from_log_.replies);
  for (int loop = 0; loop < static_cast<int>(ios_.size()); ++loop) {
    if (std::vector<WriteOutcome> outcomes = log_->TakeOutcomes(loop); !outcomes.empty()) {
      OnIo(loop, [outcomes = std::move(outcomes)](IoPort& io) mutable {
        io.WritesDone(std::move(outcomes));
      });
    }
    std::vector<CoreReply> own;
    for (CoreReply& reply : from_log_.replies) {
      if (CallOf(reply).loop == loop) own.push_back(std::move(reply));
    }
    if (!own.empty()) OnIo(loop, [own = std::move(own)](IoPort& io) { io.Complete(own); });
  }
  from_log_.replies.clear();
}

Time ReplicaCore::NextDeadline() const {
  Time next = std::min({log_->NextDeadline(), applier_.NextDeadline(), gate_.NextDeadline(),
                        tail_.NextDeadline(), enrollment_.NextDeadline(), upkeep_.NextDeadline()});
  if (catch_up_ != nullptr) next = std::min(next, catch_up_->NextDeadline());
  return std::min(
      {next, status_.NextDeadline(), caches_.NextDeadline(), read_leases_.NextDeadline()});
}

}  // namespace coppice::node
