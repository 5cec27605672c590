#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <utility>
#include <vector>

#include "common/io/turns.h"
#include "common/links/own_lineage.h"
#include "common/node/core/applier.h"
#include "common/node/core/cache_sizer.h"
#include "common/node/core/enrollment.h"
#include "common/node/core/facts_board.h"
#include "common/node/core/log.h"
#include "common/node/core/peer_admission.h"
#include "common/node/core/snapshot_planner.h"
#include "common/node/core/status_publisher.h"
#include "common/node/core/store_upkeep.h"
#include "common/node/core/tail_server.h"
#include "common/node/core/view_audience.h"
#include "common/node/core/wait_tracker.h"
#include "common/node/ports.h"
#include "common/node/read_lease/read_leases.h"
#include "common/node/snapshot/catch_up.h"
#include "common/process/runtime.h"
#include "common/replica/read/read_gate.h"
#include "common/state/machine.h"

namespace coppice::node {

class EventFeed;

// ReplicaCore does what a voter or learner does only once: it takes committed entries from the log,
// applies them, and tells the io loops. Each turn goes the same way: what has
// arrived, the log, committed entries, the state, results, the read gate, replies. Its parts keep
// what arrives until the turn takes it, and return what they have done; none calls back. Thread:
// the core loop's; what CorePort declares, any io loop's.
class ReplicaCore final : public CorePort, private io::TurnTask {
 public:
  struct Options : StatusPublisher::Options {
    // A voter without learners that follow it keeps itself this fresh; 0: as any.
    Micros refresh_alone = 0;
    replica::TailSourceConfig tail;
    Applier::Options apply;
    StoreUpkeep::Options upkeep;
    PeerAdmission::Options peers{};
    MemoryPlan memory{};  // the store's
    NodeTracing* tracing = nullptr;
    // Called in each turn while a snapshot does not fit, in memory or on disk, beside the
    // store. The owner is to stop the node, call MoveToSnapshot, and open it again.
    std::function<void(const char* why)> reopen{};
  };

  ReplicaCore(process::Runtime& runtime, mvcc::Store& store, const Options& options);

  // Before Start. The log outlives the last turn.
  void SetLog(Log& log) { log_ = &log; }
  void AddIo(IoPort* port) { ios_.push_back(port); }
  // Both outlive the last turn. Without them a node that is too far behind its log stays so.
  void SetCatchUp(CatchUp& catch_up, SourceFinder& finder) {
    catch_up_ = &catch_up;
    snapshots_.SetSourceFinder(finder);
  }
  void SetStaticMembers(Members members) { board_.SetStaticMembers(std::move(members)); }
  void Start();
  // Says to everybody that this node is about to end.
  void Drain();
  // Stops background work; flushes what is applied.
  Status Stop();
  // After Stop: the next start opens the fetched snapshot, if the log still takes it.
  Status MoveToSnapshot() { return snapshots_.MoveAfterStop(*log_, *catch_up_); }

  // CorePort.
  void ReadsWait(int loop, int slot, Micros paused, Micros slack) override;
  void Propose(int loop, std::vector<WriteIntent> intents) override;
  void Withdraw(int loop, std::vector<std::uint64_t> tokens) override;
  void Submit(int loop, std::vector<CoreRequest> requests) override;
  void WantEvents(int loop, bool wanted) override;
  CommitIndexes commit() const override { return board_.commit_indexes(); }
  void ReadLeaseWanted() override;
  void ForwardingDown(int loop, Time since) override;

  Log& log() { return *log_; }
  io::Turns& turns() { return turns_; }  // for the log's parts
  mvcc::Store& store() { return machine_.store(); }
  links::OwnLineage& lineage() { return lineage_; }
  const links::OwnLineage& lineage() const { return lineage_; }
  WaitTracker& waits() { return waits_; }
  TailServer& tail() { return tail_; }
  ReadLeases& read_leases() { return read_leases_; }
  const replica::Registry& registry() const { return machine_.registry(); }
  const auth::Rules* rules() const { return machine_.rules().get(); }
  const FactsBoard& board() const { return board_; }
  const replica::ReadGate& gate() const { return gate_; }
  Index applied() const { return applier_.applied(); }
  Term applied_term() const { return applier_.applied_term(); }
  Term published_term() const { return published_term_; }
  ReadLeases::Progress LeaseProgress() const { return {applied(), gate_.fresh_as_of()}; }
  // Where the loops take their events. Null in the one-loop form: they come with ViewPublished.
  const std::shared_ptr<EventFeed>& event_feed() const { return feed_; }
  const Applier& applier() const { return applier_; }
  const LagVerdict& lag_verdict() const { return status_.verdict(); }

 private:
  void OnTurn(Time now) override;
  void Take(Time now, CoreRequest request);
  void TakeArrived(Time now);
  bool StepCatchUp(Time now);
  void TakeState(Time now);
  bool HasWork() const;
  void StepLog(Time now);
  void Apply(Time now);
  void Publish(Time now, Applier::Applied& batch);
  void TellAudience(const std::vector<mvcc::EventBatchPtr>& events, bool loaded);
  void TellView(int loop, std::vector<mvcc::EventBatchPtr> events);
  void StepGate(Time now);
  template <typename F>
  void TimeApply(Index committed, F apply) {
    if (committed == applied()) return apply();
    const auto note = [&](WaitStage stage) {
      const Time now = runtime_.host().clock().Now();
      waits_.Set(now, WaitPath::kAll, stage);
      status_.meter().Applying(now, applied(), committed);
    };
    note(WaitStage::kApply);
    apply();
    note(WaitStage::kNone);
  }
  void TellRegistry(const replica::RegistryChangesPtr& changes);
  void Reply(Time now);
  void TellFacts(Time now);
  void SendFacts();
  Time NextDeadline() const;
  template <typename F>
  void OnCore(int loop, F&& act);  // a call if that loop is the core's, else in its next turn
  template <typename F>
  void OnIo(int loop, F&& act);  // the same the other way

  process::Runtime& runtime_;
  const Options options_;
  io::Turns turns_;
  state::Machine machine_;
  links::OwnLineage lineage_{options_.cluster_id};
  Log* log_ = nullptr;
  CatchUp* catch_up_ = nullptr;
  std::vector<IoPort*> ios_;
  ViewAudience audience_;
  const std::shared_ptr<EventFeed> feed_;
  Revision published_ = 0;  // the newest revision that a batch added
  StoreUpkeep upkeep_;
  Applier applier_;
  SnapshotPlanner snapshots_{options_.memory, options_.learner, machine_, applier_};
  replica::ReadGate gate_;
  WaitTracker waits_;
  TailServer tail_;
  ReadLeases read_leases_;
  Enrollment enrollment_;
  FactsBoard board_;
  StatusPublisher status_;
  PeerAdmission admission_{options_.peers};
  CacheSizer caches_{turns_.loop().now(),
                     {machine_.store(), applier_, upkeep_, tail_},
                     options_.memory,
                     options_.tail.window_bytes};

  // What one part of a turn hands to the next.
  Log::Input to_log_;
  Log::Output from_log_;
  std::vector<Applier::Applied> applied_;
  std::vector<replica::ReadGate::Input> to_gate_;
  Term published_term_;  // of the last entry that the facts reflect
  Micros refresh_ = 0;   // as the read gate was told last
};

}  // namespace coppice::node
