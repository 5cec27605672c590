#pragma once

#include <cstdint>
#include <unordered_map>

#include "common/base/status.h"
#include "common/base/time.h"
#include "common/io/loop.h"
#include "common/rpc/server.h"

namespace coppice::api {

// LeaderMonitor enforces `hasleader` for the long-lived calls of one loop: streams, Lock and
// Campaign. A new call is refused while no leader is known. An open call survives an election, and
// ends after three election timeouts without a leader, as in etcd (v3rpc/interceptor.go).
//
// A stalled node counts as leaderless, except for lease keep-alives: the leader may still be able
// to renew leases, and would otherwise expire them.
//
// The requests that such a call makes must not set Consistency::require_leader, which would fail
// them during an election. Thread: the loop's.
class LeaderMonitor {
 public:
  LeaderMonitor(io::Loop& loop, Micros election_timeout)
      : loop_(loop), election_timeout_(election_timeout) {}
  ~LeaderMonitor() {
    CancelTimer(others_);
    CancelTimer(keep_alives_);
  }
  LeaderMonitor(const LeaderMonitor&) = delete;
  LeaderMonitor& operator=(const LeaderMonitor&) = delete;

  // Reports whether the node has a leader. A node that detects the loss by a timeout passes in
  // `last_seen` when it last had evidence of one; kNever means "until now".
  void Update(bool has_leader, Time last_seen = kNever, bool stalled = false);
  bool has_leader() const { return others_.has_leader; }

  // Monitors `call` until Remove if it requires a leader. Returns false, having finished the call,
  // if it requires one and there is none.
  bool Add(rpc::Call& call, bool keep_alive = false);
  void Remove(rpc::Call& call) {
    others_.calls.erase(&call);
    keep_alives_.calls.erase(&call);
  }

 private:
  struct Group {
    bool has_leader = true;
    io::Loop::TimerId timer = 0;
    std::unordered_map<rpc::Call*, std::uint64_t> calls;  // with their order of arrival
  };

  void UpdateGroup(Group& group, bool has_leader, Time last_seen);
  static void EndCalls(Group& group);
  void CancelTimer(Group& group);

  io::Loop& loop_;
  const Micros election_timeout_;
  std::uint64_t added_ = 0;
  Group keep_alives_;
  Group others_;
};

// Returns the status that ends a stream whose request failed with `status`. etcd's clients give up
// watches and leases on "no leader", so a request that found none in time is reported as a timeout.
Status StreamStatusOf(const Status& status);

}  // namespace coppice::api
