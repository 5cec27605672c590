#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "test/sim/archive/archive.h"
#include "test/sim/client.h"
#include "test/sim/committed_log.h"
#include "test/sim/durability.h"
#include "test/sim/elections.h"
#include "test/sim/faults.h"
#include "test/sim/lasting.h"
#include "test/sim/machine.h"
#include "test/sim/members.h"
#include "test/sim/plan.h"
#include "test/sim/ports.h"
#include "test/sim/read_lease_faults.h"
#include "test/sim/run.h"
#include "test/sim/safety.h"
#include "test/sim/snapshots.h"
#include "test/sim/stamp_checker.h"
#include "test/sim/streams.h"
#include "test/sim/trace_file.h"
#include "test/sim/volume_loss.h"

namespace coppice::sim {

// A cluster, its clients and its faults, from the first start to the verdict. Thread: one.
class World {
 public:
  World(const Plan& plan, const RunOptions& options);
  ~World();

  RunResult Run();

  // For the faults.
  const Plan& plan() const { return plan_; }
  Scheduler& scheduler() { return scheduler_; }
  Network& network() { return network_; }
  Coverage& coverage() { return coverage_; }
  std::size_t machines() const { return machines_.size(); }
  Machine& machine(std::size_t index) { return *machines_[index]; }
  // Starts it again after `pause`, unless it is up by then.
  void StartLater(Machine& machine, Micros pause);
  void Kill(Machine& machine, bool power_loss, Rng& rng);
  const CommittedLog& log() const { return log_; }
  void Violated(std::string property, std::string what);
  // A voter that was removed, or lost its disk, gets an empty one, to be added as another member.
  void Renew(Machine& machine);
  // Empties the disk of a voter that is down.
  void LoseVolume(Machine& machine);
  void RunUntil(Time until);
  bool failed() const { return !violations_.empty() || !workload_->Violations().empty(); }

 private:
  static constexpr Micros kLook = 100 * kMillisecond;  // between checks for the end of a phase

  void Build();
  void AddMachine(NodeRole role, const std::string& name, Machine::Names names);
  void AddClients();
  std::unique_ptr<SimClient> MakeClient(int index, HostId host, std::uint16_t port);
  void AwaitReadLeases();
  bool Settle();
  bool Converged(std::string* why);
  void Heal();
  void CheckNoneCorrupt();
  void AfterTurn(Machine& machine);
  void NoteMember(Machine& machine, NodeId id);
  void Ending(Machine& machine);
  void Refused(Machine& machine, const Status& status);
  Aftermath Gather();
  void Finish(RunResult& result);

  const Plan plan_;
  const RunOptions options_;
  Scheduler scheduler_;
  Trace trace_;
  Coverage coverage_;
  Network network_;
  Fabric fabric_;
  TraceFile trace_file_;
  std::vector<Violation> violations_;
  RaftSafety safety_;
  Durability durability_;
  Elections elections_;
  CommittedLog log_;
  Snapshots snapshots_;
  VolumeLoss volume_loss_;
  SimArchive archive_{plan_, coverage_, /*prunes=*/true};
  std::vector<std::unique_ptr<Machine>> machines_;  // voters, learners, proxies
  std::vector<Endpoint> endpoints_;
  std::vector<std::unique_ptr<SimClient>> clients_;   // the last one is the operator's
  std::vector<std::unique_ptr<SimClient>> patients_;  // of the lasting phase: one for each port
  std::unique_ptr<Lasting> lasting_;                  // null: there is none
  std::unique_ptr<Workload> workload_;
  std::unique_ptr<Faults> faults_;
  std::string term_leader_;
  std::map<std::string, Index> applied_at_end_;   // of stores, when their process ended
  std::map<std::string, std::string> upstreams_;  // of learners, as last seen
  std::unique_ptr<MemberChanger> members_;
  std::unique_ptr<Streams> streams_;
  std::unique_ptr<ReadLeaseFaults> lease_faults_;
  std::unique_ptr<StampChecker> stamps_;
};

}  // namespace coppice::sim
