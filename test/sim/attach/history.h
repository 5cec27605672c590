#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/api/node.h"
#include "common/mvcc/store.h"
#include "common/mvcc/testing/model.h"
#include "common/mvcc_types/attachment.h"
#include "test/sim/ports.h"
#include "test/sim/process.h"

namespace coppice::sim {

// Parses a put, deletion, transaction, compaction, grant or revocation. It must be valid.
mvcc::Command CommandOf(api::Method method, std::string_view request);
// The response to a command that succeeded, without its header.
std::string BodyOf(const mvcc::CommandResult& result);

// Keyspace holds keys twice: the reference model answers requests, and a store makes hashes and
// snapshots.
class Keyspace {
 public:
  Keyspace();
  mvcc::CommandResult Apply(const mvcc::Command& command);
  const mvcc::testing::Model& model() const { return model_; }
  mvcc::Store& store() { return *store_; }

 private:
  mvcc::testing::Model model_;
  std::unique_ptr<mvcc::Store> store_;
  Index index_;
};

// TrueHistory is what an attached cluster must serve: etcd's commands until the cutover commits,
// and then those of the cluster's own log. It stops growing if etcd is restored. A revision counts
// as acknowledged as soon as it is here, since a direct client could have read it.
// All times are true time. Thread: the world's.
class TrueHistory {
 public:
  // Of all machines' clocks against true time (Plan::ClockOf), in percent.
  static constexpr int kSkew = 2;
  static constexpr int kRival = 1;  // the number of the second attached cluster; the first has 0

  TrueHistory(Fabric& fabric, std::vector<Violation>& violations);

  void AppliedByEtcd(const mvcc::Command& command, bool expiry);
  void Committed(const EntryPtr& entry, int cluster = 0);
  // Writes reach a `disguised` etcd until the cluster has compared its copy.
  void Restored(bool disguised) {
    restored_at_ = now();
    disguised_ = disguised;
  }

  const mvcc::testing::Model& model() const { return keys_.model(); }
  mvcc::Store& store() { return keys_.store(); }
  // As committed.
  const mvcc::Attachment& state(int cluster) const {
    return states_.at(static_cast<std::size_t>(cluster));
  }
  mvcc::AttachMode mode(int cluster = 0) const { return state(cluster).mode; }
  bool taken_over() const { return taken_over_at_ != kNever; }  // by either cluster
  Time taken_over_at() const { return taken_over_at_; }
  Time restored_at() const { return restored_at_; }  // or kNever
  Revision RevisionAt(Time time) const;              // the newest before it
  // The highest revision that a watch response may carry. A watch with a start revision is
  // confirmed at the newest one that its node has returned, which may come from a restored etcd.
  Revision WatchHeaderMax(bool confirms_resume) const;

  // A client was told that the command succeeded.
  void Acknowledged(const mvcc::Command& command, Revision revision, std::string_view body);
  // etcd's answer to a keep-alive has reached a voter.
  void Relayed(std::int64_t lease);
  // The answer to a client's request has reached a voter, with `revision` in its header.
  void Answered(Revision revision);
  // A grant or keep-alive that was sent at `sent` was answered. `ttl` 0: the lease is gone.
  void Renewed(std::int64_t lease, Time sent, std::int64_t ttl);

  void Violated(std::string property, std::string_view what);

 private:
  struct Written {
    Revision revision = 0;
    std::string body;
  };
  struct LeaseLife {
    Time promised = 0;             // until when it lives, counted from a request
    Time promised_if_own = 0;      // ...or from etcd's answer, if the cluster itself expires it
    std::vector<Time> relayed_at;  // when each of etcd's responses to a keep-alive reached a voter
    Time ended_at = kNever;
    bool expired = false;
    bool ended_own = false;
  };

  Time now() const { return fabric_.scheduler.now(); }
  void Apply(const mvcc::Command& command, bool expiry);
  void CheckLease(std::int64_t id);

  Fabric& fabric_;
  std::vector<Violation>& violations_;
  Keyspace keys_;
  // They apply each cluster's log, to tell the mode at each entry.
  std::array<std::unique_ptr<mvcc::Store>, 2> replicas_;
  std::array<mvcc::Attachment, 2> states_;
  Time taken_over_at_ = kNever;
  Time restored_at_ = kNever;
  bool disguised_ = false;
  Revision restored_revision_ = 0;          // the highest that a voter may have passed on
  std::vector<Time> made_at_;               // of revision 2, 3, ...
  std::map<std::string, Written> written_;  // by the encoded command, which has a unique tag
  std::map<std::int64_t, LeaseLife> leases_;
};

}  // namespace coppice::sim
