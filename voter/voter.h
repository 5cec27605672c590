#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/node/store_tier.h"
#include "voter/bootstrap/boot.h"
#include "voter/membership/directories.h"
#include "voter/options.h"
#include "voter/raft_log.h"

namespace coppice::voter {

// Voter is the process of a Raft voter: it opens the data directory and joins the parts, RaftLog
// and what voters share with learners (node::StoreTier). Thread: built on main's, then the core
// loop's.
class Voter {
 public:
  // Opens the data directory, which a first start (FirstStart) has admitted unless the voter is
  // alone in its cluster, and binds the peer addresses. Errors say what is wrong and what to do;
  // nothing was changed on disk by those that come from the flags or a foreign directory. `host`
  // and the disk outlive the voter.
  static StatusOr<std::unique_ptr<Voter>> Open(const VoterOptions& options, process::Host& host,
                                               process::Storage storage);
  ~Voter();

  // Before Run: compares this voter's keys with the others' (voter/maintenance/initial_check.h).
  // Blocks.
  Status CompareWithOthers();
  // Binds the addresses for clients and metrics.
  Status ListenForClients() { return tier_->ListenForClients(); }
  // Until a signal; OK after an orderly end.
  Status Run();
  // What Run is made of, for an owner that turns the loops itself: begins the work on the core
  // loop; on that loop, ends it in order until every loop is stopped; and then saves what is
  // applied.
  void Start();
  void Shutdown();
  Status Finish();

  process::Runtime& runtime() { return runtime_; }
  node::StoreTier& tier() { return *tier_; }
  const RaftDriver& driver() const { return log_->driver(); }
  const wal::Recovered& recovered() const { return recovered_; }  // what its log held at the start

 private:
  Voter(const VoterOptions& options, process::Host& host, process::Storage storage);
  Status Init();
  Status OpenDirectories(const std::string& member);
  Status OpenStore(std::unique_ptr<mvcc::Store>& store, std::optional<BootLog>& boot);
  Status CheckLog(wal::Wal& wal, mvcc::Store& store, std::optional<BootLog>& boot);
  Status ReopenStore(std::unique_ptr<mvcc::Store>& store, std::optional<BootLog>& boot,
                     raft::BootState& state);
  Status SettleMembers(mvcc::Store& store, bool forces, raft::BootState& boot);
  Status RecoverIdentity(mvcc::Store& store, const raft::BootState& boot);
  StatusOr<raft::BootState> OpenState(std::unique_ptr<mvcc::Store>& store,
                                      std::unique_ptr<wal::Wal>& wal);
  void Wire(const raft::BootState& boot, std::unique_ptr<mvcc::Store> store,
            std::unique_ptr<wal::Wal> wal);
  io::Hello OwnHello() const;
  node::StoreTier::Options TierOptions() const;
  RaftLog::Options LogOptions() const;
  Status CheckNotRemoved(const raft::Configuration& configuration) const;
  node::Members StaticMembers() const;

  const VoterOptions options_;
  const process::Storage storage_;
  process::Runtime runtime_;
  std::unique_ptr<io::File> lock_;
  process::StorePlace place_;
  const std::unique_ptr<process::RulesFloor> floor_;
  const std::unique_ptr<process::ServedMark> mark_;
  io::RestoredState restored_;
  wal::Recovered recovered_;
  Cluster cluster_;
  std::string own_host_;  // replaces a wildcard in advertised client URLs
  Directories directories_;
  std::uint64_t boot_nonce_ = 0;
  std::int64_t boot_time_ = 0;
  std::unique_ptr<node::StoreTier> tier_;
  std::unique_ptr<RaftLog> log_;
};

}  // namespace coppice::voter
