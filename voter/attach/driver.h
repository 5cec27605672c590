#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>

#include "common/base/metrics.h"
#include "common/io/turns.h"
#include "common/node/core/log.h"
#include "common/process/host.h"
#include "voter/attach/effects.h"
#include "voter/attach/options.h"
#include "voter/raft_driver.h"

namespace coppice::attach {

class Follower;

// Driver connects a Follower to a voter's Raft log, store, link and worker thread, while the voter
// leads. In a cluster that is not attached, each of its methods only tests a flag.
// Thread: the core loop's.
class Driver {
 public:
  // All of it outlives the driver.
  struct Environment {
    io::Turns& turns;
    process::Host& host;
    const mvcc::Store& store;
    voter::RaftDriver& raft;
  };
  static constexpr std::uint64_t kToken = UINT64_MAX - 2;  // of its proposals

  Driver(const Environment& environment, Options options, std::uint64_t own_cluster,
         Micros election_timeout);
  ~Driver();
  void AddMetrics(metrics::Registry& registry);

  // Whether keys and leases belong to etcd, or may once the log is applied.
  bool attached() const { return attached_; }
  // The voter is to attach, and the log has no record of that yet. Nodes must not register, or they
  // would serve their empty stores.
  bool starting() const { return attached_ && mode_ == mvcc::AttachMode::kNone; }
  // The voter is to attach, but its cluster has data of its own. That was logged.
  bool refused() const { return refused_; }

  // These entries replace the log from the first one's index on.
  void Appended(std::span<const EntryPtr> entries);
  // Entries were applied, or a snapshot was installed.
  void Applied(bool snapshot) { stale_ = stale_ || snapshot || attached_ || follower_ != nullptr; }
  // A ReadIndex round has gone to this voter's Raft core.
  void RoundBegan(std::uint64_t id) {
    if (attached_) input_.rounds.push_back(id);
  }
  void SetClusterVersion(MinorVersion version) { replica_.version = version; }
  void Ask(std::vector<node::EtcdQuestion> questions);
  // After each step of Raft. While attached, it takes the confirmed rounds out of `done`.
  void Step(Time now, voter::RaftDriver::Output& done, node::Log::Output& output) {
    if (HasWork() || attached_ || follower_ != nullptr) StepAttached(now, done, output);
  }
  bool HasWork() const { return stale_ || !input_.replies.empty() || !input_.questions.empty(); }
  Time NextDeadline() const;
  void Stop();

 private:
  void StepAttached(Time now, voter::RaftDriver::Output& done, node::Log::Output& output);
  void ReadStore();
  void Perform(Output effects, node::Log::Output& output);

  const Environment env_;
  const Options options_;
  const std::uint64_t own_cluster_;
  const Micros election_timeout_;
  bool stale_ = true;  // `replica_` is
  bool attached_ = false;
  bool refused_ = false;
  mvcc::AttachMode mode_ = mvcc::AttachMode::kNone;
  Index newest_change_;  // no later entry of the log is an mvcc::AttachOp
  Replica replica_;
  Term applied_term_;
  Term term_;  // of the follower
  Input input_;
  std::unique_ptr<Follower> follower_;
  std::unique_ptr<Link> link_;
  CallId last_id_ = 0;

  // For any thread.
  struct Shown {
    std::atomic<std::int64_t> mode{0};
    std::atomic<std::int64_t> verified_revision{0};
    std::atomic<std::int64_t> connected{0};
    std::atomic<std::int64_t> lag_us{0};
    std::atomic<std::int64_t> lag_revisions{0};
    std::atomic<std::int64_t> etcd_alarms{0};
    std::atomic<std::int64_t> etcd_bytes{0};
    std::atomic<std::int64_t> etcd_quota_bytes{0};
    std::atomic<std::int64_t> barriers{0};
    std::atomic<std::int64_t> loads{0};
    std::atomic<std::int64_t> writes{0};
  } shown_;
  std::unique_ptr<process::Host::Worker> worker_;  // made for the first job
};

}  // namespace coppice::attach
