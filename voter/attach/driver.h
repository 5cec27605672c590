#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "common/base/metrics.h"
#include "common/io/turns.h"
#include "common/node/core/log.h"
#include "common/process/host.h"
#include "voter/attach/effects.h"
#include "voter/attach/options.h"
#include "voter/raft_driver.h"

namespace coppice::attach {

class Connections;
class Follower;
class Relay;

// Driver connects a Follower to a voter's Raft log, store, links and worker thread, while the voter
// leads. The connections and the writes in flight outlast its terms. In a cluster that is not
// attached, each of its methods only tests a flag. Thread: the core loop's.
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
  // The voter is attached, and no member of etcd answers it.
  bool cut_off() const { return cut_off_; }
  // Returns the condition to report to Raft, given that of the voter's storage. One that is cut off
  // counts as stuck, so a leader hands over, and only to a voter that reaches etcd.
  raft::Condition ConditionWith(raft::Condition storage) const;

  // These entries replace the log from the first one's index on.
  void Appended(std::span<const EntryPtr> entries);
  // Entries were applied, or a snapshot was installed.
  void Applied(bool snapshot) { stale_ = stale_ || snapshot || attached_ || follower_ != nullptr; }
  // A ReadIndex round has gone to this voter's Raft core.
  void RoundBegan(std::uint64_t id) {
    if (attached_) input_.rounds.push_back(id);
  }
  // Notes this voter's completed rounds, at whichever leader.
  void RoundCompleted(Time sent_at);
  void Ask(node::EtcdQuestion question);
  // After each step of Raft. While attached, it takes the confirmed rounds out of `done`.
  void Step(Time now, voter::RaftDriver::Output& done, node::Log::Output& output) {
    if (HasWork() || attached_ || follower_ != nullptr || !links_.empty()) {
      StepAttached(now, done, output);
    }
  }
  bool HasWork() const { return stale_ || !input_.replies.empty() || !input_.questions.empty(); }
  Time NextDeadline() const;
  void Stop();

 private:
  void StepAttached(Time now, voter::RaftDriver::Output& done, node::Log::Output& output);
  void StepFollower(Input input, const voter::RaftDriver::Output& done);
  void CheckReach(bool leads);
  void ReadStore();
  void Perform(Output effects, node::Log::Output& output);

  const Environment env_;
  const Options options_;
  const std::uint64_t own_cluster_;
  bool stale_ = true;  // `replica_` is
  bool attached_ = false;
  bool refused_ = false;
  mvcc::AttachMode mode_ = mvcc::AttachMode::kNone;
  Index newest_change_;  // no later entry of the log is an mvcc::AttachOp
  Context context_;
  Replica& replica_ = context_.replica;
  Term applied_term_;
  Term term_;  // of the follower
  Input input_;
  std::unique_ptr<Connections> connections_;
  std::unique_ptr<Relay> relay_;
  std::unique_ptr<Follower> follower_;
  std::map<LinkId, std::unique_ptr<Link>> links_;
  bool cut_off_ = false;
  bool unfit_ = false;               // to lead
  Time replaceable_since_ = kNever;  // it leads and is cut off, and another voter is not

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
