#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/links/cluster_finder.h"
#include "learner/learner.h"
#include "proxy/proxy.h"
#include "test/sim/disk.h"
#include "test/sim/grpc_server.h"
#include "test/sim/plan.h"
#include "test/sim/ports.h"
#include "test/sim/process.h"
#include "test/sim/served_revision.h"
#include "voter/attach/options.h"
#include "voter/bootstrap/first_start.h"
#include "voter/voter.h"

namespace coppice::sim {

constexpr std::uint16_t kPeerPort = 2380;
constexpr std::uint16_t kClientPort = 2379;
constexpr std::uint16_t kNamespacePort = 2381;  // with kNamespace

// A machine of the cluster with what outlives a process: its clock, its disk, its place in the
// network; and the process that runs on it, if one does: the production's Voter, Learner or Proxy,
// wired to this machine. Thread: the world's.
class Machine {
 public:
  struct Hooks {
    std::function<void(Machine&)> after_turn;
    // The process has ended by itself (an I/O error, or SIGTERM); it is gone by now.
    std::function<void(Machine&)> ended;
    // It does not start.
    std::function<void(Machine&, const Status&)> refused;
    // It is about to be destroyed: the last look at it.
    std::function<void(Machine&)> ending;
  };
  struct Names {
    std::vector<std::string> voters;
    std::string upstream;                  // a learner's: one host, or empty: the voters
    std::vector<std::string> neighbors{};  // that a voter asks which is added later
    std::string zone{};
  };
  // A copy of the disk at one instant.
  struct Image {
    std::map<std::string, std::string> files;
    std::map<std::string, std::shared_ptr<mvcc::MemoryDisk>> stores;
  };

  Machine(Fabric& fabric, const Plan& plan, NodeRole role, std::string name, HostId host,
          Names names, Hooks hooks);
  ~Machine();
  Machine(const Machine&) = delete;
  Machine& operator=(const Machine&) = delete;

  const std::string& name() const { return name_; }
  NodeRole role() const { return role_; }
  HostId host() const { return host_; }
  bool up() const { return process_ != nullptr; }
  // Under which the machine is found, too.
  static std::string SecondName(const std::string& name);

  // `moved`: the second one that it has.
  std::string peer_url(bool moved = false) const;
  void Start();
  // Ends the process without a word. `power_loss`: what the disk was not told to keep is lost or
  // torn. Otherwise files are as the process left them, and only the state store falls back to its
  // last flush.
  void Kill(bool power_loss, Rng& rng);
  void Stop();  // SIGTERM
  void Pause(Micros time);
  void Wipe();                       // a new, empty disk; while down
  Image Copy();                      // not with RocksDB
  void Restore(const Image& image);  // while down
  // A file on a voter's disk other than those with which it asks to join. Empty: there is none.
  std::string FileOfData();

  MachineClock& clock() { return clock_; }
  SimDisk& disk() { return disk_; }
  // What writing to the state store returns, unless it is OK.
  void SetStoreFailure(const Status& status);
  Process* process() { return process_.get(); }
  voter::Voter* voter() { return voter_.get(); }
  learner::Learner* learner() { return learner_.get(); }
  proxy::Proxy* proxy() { return proxy_.get(); }
  node::StoreTier* tier_of_store();  // null: a proxy, or not started
  const std::vector<Time>& started_at() const { return started_at_; }
  // The last process, a learner or proxy, ended because it took its cluster for replaced. A real
  // one rebuilds its components at that point; here the world starts it again.
  bool saw_replacement() const { return saw_replacement_; }
  // The running process has called a peer's history foreign, or its own cluster replaced.
  bool SeesAnotherHistory();
  // Its log or identity was damaged on purpose: it may refuse to start.
  bool damaged = false;
  // A voter that has taken part, and lost its disk: it must not take part again.
  bool amnesiac = false;
  // A spare one, which is no member of the cluster (yet).
  bool absent = false;
  // A voter that was removed from the cluster, or may have been.
  bool removed = false;
  // A voter that does not start any more with the disk that it has, and has said so.
  bool refused = false;
  // A voter that was added, or is to be, to the running cluster.
  bool joins = false;
  // A voter in the place of one whose disk was lost, until it has its vote.
  bool replaces = false;
  // A voter with --rejoin that has lost its volume, until it has a vote again.
  bool rejoining = false;
  // It is not started for now.
  bool held_down = false;
  WorkTimes work_times;
  // Which member it is, or was last.
  NodeId member;
  ServedRevision served;
  // Of a voter, from its next start on.
  attach::Options attach_options;
  std::function<void(voter::VoterOptions&)> change_flags;
  learner::ArchiveOptions archive_options;  // of a learner
  // It is to run, and to be like the others in the end.
  bool expected() const { return !damaged && !absent && !removed; }

 private:
  void Begin();
  void StartVoter();
  void OpenVoter();
  voter::VoterOptions OptionsOfVoter() const;
  void StartLearner();
  void JoinCluster(NodeId id, const links::Affiliation& found);
  void OpenLearner();
  void StartProxy();
  void OpenPort();
  process::Storage StorageOf();
  StatusOr<std::unique_ptr<mvcc::KvEngine>> OpenStore(const std::string& path);
  std::string RocksDbPath(const std::string& name);
  process::CommonFlags Flags() const;
  node::Tuning Tuning() const;
  void Refuse(const Status& status);
  void EndIfReplaced();
  void Ended();
  void Destroy();

  Fabric& fabric_;
  const Plan& plan_;
  const NodeRole role_;
  const std::string name_;
  const HostId host_;
  const Names names_;
  const Hooks hooks_;
  MachineClock clock_;
  SimDisk disk_;
  std::map<std::string, std::shared_ptr<mvcc::MemoryDisk>> rows_;  // by the store's directory
  std::string rocksdb_;  // a real directory, if this seed runs the real RocksDB
  Status store_failure_;
  std::uint64_t starts_ = 0;
  std::vector<Time> started_at_;
  bool powered_ = true;
  bool saw_replacement_ = false;
  links::Replacement follow_;  // for the next proxy

  std::unique_ptr<Process> process_;
  std::unique_ptr<io::Loop> find_loop_;
  std::unique_ptr<io::Transport> find_transport_;
  std::unique_ptr<links::ClusterFinder> finder_;
  std::unique_ptr<voter::FirstStart> first_start_;
  std::unique_ptr<voter::Voter> voter_;
  std::unique_ptr<learner::Learner> learner_;
  std::unique_ptr<proxy::Proxy> proxy_;
  std::unique_ptr<GrpcPort> port_;
};

}  // namespace coppice::sim
